//! Lets a caller answer its client before the socket tasks act on its command.
//!
//! A thread that is woken often takes the core of the thread that woke it, and the caller then waits for the socket's work.

use std::cell::RefCell;
use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

use tokio::runtime::Handle as Runtime;

thread_local! {
    /// `Some` while the thread is in [`Wakeups::hold`].
    static HELD: RefCell<Option<Wakeups>> = const { RefCell::new(None) };
}

/// The wake-ups and task starts that a command has caused. They run when this is dropped.
#[derive(Default)]
#[must_use]
pub struct Wakeups(Vec<Box<dyn FnOnce() + Send>>);

impl fmt::Debug for Wakeups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Wakeups").field(&self.0.len()).finish()
    }
}

impl Wakeups {
    /// Runs a command, which must not wait for a socket, and holds back the wake-ups that it causes on this thread.
    pub fn hold<T>(command: impl FnOnce() -> T) -> (T, Self) {
        /// Also ends the holding if the command panics.
        struct Holding(Option<Wakeups>);
        impl Drop for Holding {
            fn drop(&mut self) {
                drop(HELD.replace(self.0.take()));
            }
        }

        let _holding = Holding(HELD.replace(Some(Self::default())));
        let answer = command();
        (answer, HELD.take().unwrap_or_default())
    }
}

impl Drop for Wakeups {
    fn drop(&mut self) {
        self.0.drain(..).for_each(|wake| wake());
    }
}

/// Runs `wake` now, unless the thread is in [`Wakeups::hold`].
pub(super) fn wake_or_hold(wake: impl FnOnce() + Send + 'static) {
    // A thread that is ending has lost its variables, and may still drop a connection.
    if HELD.try_with(|held| held.borrow().is_some()) == Ok(true) {
        HELD.with_borrow_mut(|held| held.get_or_insert_default().0.push(Box::new(wake)));
    } else {
        wake();
    }
}

struct Holdable(Waker);

impl Wake for Holdable {
    fn wake(self: Arc<Self>) {
        wake_or_hold(move || self.0.wake_by_ref());
    }
}

/// Spawns a task whose start and wake-ups [`Wakeups::hold`] can hold back.
pub(super) fn spawn(runtime: &Runtime, task: impl Future<Output = ()> + Send + 'static) {
    let runtime = runtime.clone();
    wake_or_hold(move || drop(runtime.spawn(holdable(task))));
}

/// Routes a task's wake-ups through [`wake_or_hold`]. Spawn the result, because it keeps its first waker.
async fn holdable<T>(task: impl Future<Output = T>) -> T {
    let own = poll_fn(|context| context.waker().clone().into()).await;
    let waker = Waker::from(Arc::new(Holdable(own)));

    let mut task = pin!(task);
    poll_fn(|_| task.as_mut().poll(&mut Context::from_waker(&waker))).await
}

#[cfg(test)]
mod tests {
    use std::panic::catch_unwind;

    use tokio::sync::oneshot;
    use tokio::task::{JoinHandle, yield_now};

    use super::*;

    async fn waiting_task() -> (oneshot::Sender<()>, JoinHandle<bool>) {
        let (sender, receiver) = oneshot::channel();
        let task = tokio::spawn(holdable(async { receiver.await.is_ok() }));
        yield_now().await;
        (sender, task)
    }

    /// The runtime has one thread, so a task that was woken runs when the test yields.
    async fn has_run(task: &JoinHandle<bool>) -> bool {
        yield_now().await;
        task.is_finished()
    }

    #[tokio::test]
    async fn a_task_runs_when_its_wakeup_is_dropped() {
        let (sender, task) = waiting_task().await;
        let (sent, wakeups) = Wakeups::hold(|| sender.send(()));
        assert_eq!(sent, Ok(()));
        assert!(!has_run(&task).await);

        drop(wakeups);
        assert!(has_run(&task).await);
    }

    #[tokio::test]
    async fn a_task_that_a_command_spawns_starts_when_the_wakeups_are_dropped() {
        let (sender, mut started) = oneshot::channel();
        let ((), wakeups) = Wakeups::hold(|| spawn(&Runtime::current(), async { sender.send(()).unwrap() }));
        yield_now().await;
        assert!(started.try_recv().is_err());

        drop(wakeups);
        assert_eq!(started.await, Ok(()));
    }

    #[tokio::test]
    async fn a_command_that_panics_holds_nothing_back() {
        let (sender, task) = waiting_task().await;
        let command = std::panic::AssertUnwindSafe(|| {
            drop(sender);
            std::panic::resume_unwind(Box::new(()))
        });
        assert!(catch_unwind(|| Wakeups::hold::<()>(command)).is_err());
        assert!(has_run(&task).await);

        let (sender, task) = waiting_task().await;
        drop(sender);
        assert!(has_run(&task).await);
    }
}
