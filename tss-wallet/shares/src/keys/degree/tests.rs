//! Lets a test choose the degree of each dealing. The ceremonies that use it are in `simulator/degree.rs`.

use std::cell::RefCell;
use std::collections::VecDeque;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Degree {
    /// t−1
    Full,
    /// t−2
    Low,
}

thread_local! {
    static PLANNED: RefCell<VecDeque<Degree>> = const { RefCell::new(VecDeque::new()) };
}

/// Runs `deal`, whose polynomials get these degrees in the order in which it draws them.
pub(crate) fn with_degrees<T>(degrees: &[Degree], deal: impl FnOnce() -> T) -> T {
    PLANNED.set(degrees.iter().copied().collect());
    let dealt = deal();
    assert!(PLANNED.take().is_empty(), "fewer polynomials were dealt than planned");
    dealt
}

/// The threshold that a dealer really uses.
pub(crate) fn dealt_threshold(threshold: u8) -> u8 {
    match PLANNED.with_borrow_mut(VecDeque::pop_front) {
        Some(Degree::Low) => threshold - 1,
        Some(Degree::Full) | None => threshold,
    }
}
