//! Spreads the items of a batch over the cores.
//!
//! Results come back in the order of the items, and no item sees another's result, so nothing depends on scheduling. The
//! threads are those of rayon's global pool, which starts with the first large batch. A process must not fork after that.

use std::cell::Cell;
use std::hint::black_box;

use rayon::prelude::*;

/// More than the deepest call of a signing phase uses. k256's `mul_by_generator` alone takes 32 kB.
const WIPED_STACK_BYTES: usize = 64 << 10;

thread_local! {
    static STAYS_ON_THREAD: Cell<bool> = const { Cell::new(false) };
}

/// From now on, signing that the calling thread starts uses no other thread.
///
/// For simulations that replace one thread's source of randomness: the DKLs23 library draws on the thread that runs it.
pub fn keep_on_this_thread() {
    STAYS_ON_THREAD.set(true);
}

/// The cost of one item, which decides how many items justify waking other threads.
#[derive(Debug, Clone, Copy)]
pub enum Cost {
    /// A few curve multiplications: about 0.1 ms.
    Curve,
    /// A round of ECDSA signing: up to a millisecond, or several in the DKLs23 library.
    ObliviousTransfer,
}

impl Cost {
    /// The fewest items that one thread takes.
    fn items_per_thread(self) -> usize {
        match self {
            Self::Curve => 8,
            Self::ObliviousTransfer => 1,
        }
    }
}

/// Applies `work` to every item. A small batch stays on the calling thread.
pub(super) fn map<T: Send, R: Send>(
    cost: Cost,
    items: impl IntoIterator<Item = T>,
    work: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    let items: Vec<T> = items.into_iter().collect();
    let work = |item| {
        let result = in_own_frame(&work, item);
        wipe_stack();
        result
    };
    if items.len() < 2 * cost.items_per_thread() || STAYS_ON_THREAD.get() {
        return items.into_iter().map(work).collect();
    }
    items.into_par_iter().with_min_len(cost.items_per_thread()).map(work).collect()
}

/// Like `map`. Every item runs, and the error is that of the first item that failed.
pub fn try_map<T: Send, R: Send, E: Send>(
    cost: Cost,
    items: impl IntoIterator<Item = T>,
    work: impl Fn(T) -> Result<R, E> + Sync,
) -> Result<Vec<R>, E> {
    map(cost, items, work).into_iter().collect()
}

/// Keeps the locals of `work` below the caller's frame, where [`wipe_stack`] reaches them.
#[inline(never)]
fn in_own_frame<T, R>(work: &impl Fn(T) -> R, item: T) -> R {
    work(item)
}

/// Pool threads live as long as the process, and so would the copies of secrets on their stacks.
#[inline(never)]
fn wipe_stack() {
    black_box(&mut [0u8; WIPED_STACK_BYTES]);
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[test]
    fn a_batch_stays_on_the_calling_thread_if_it_is_small_or_told_to() {
        let caller = thread::current().id();
        let on_caller = |cost, count| map(cost, 0..count, |_| thread::current().id() == caller);
        assert_eq!(on_caller(Cost::ObliviousTransfer, 1), [true]);
        assert_eq!(on_caller(Cost::ObliviousTransfer, 2), [false; 2]);
        assert_eq!(on_caller(Cost::Curve, 15), [true; 15]);
        assert_eq!(on_caller(Cost::Curve, 16), [false; 16]);
        keep_on_this_thread();
        assert_eq!(on_caller(Cost::ObliviousTransfer, 16), [true; 16]);
    }

    #[test]
    fn results_and_errors_follow_the_order_of_the_items() {
        assert_eq!(map(Cost::ObliviousTransfer, 0..500, |item| item), Vec::from_iter(0..500));
        let failing = |item| if item % 200 == 199 { Err(item) } else { Ok(item) };
        assert_eq!(try_map(Cost::ObliviousTransfer, 0..500, failing), Err(199));
    }
}
