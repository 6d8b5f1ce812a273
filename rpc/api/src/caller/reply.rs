//! Whether the reply to a call reaches its client. A wallet needs that to tell a retry from a second payment.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::oneshot;

tokio::task_local! {
    static REPLY: Option<Reply>;
}

/// What has become of a reply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Delivery {
    /// The client waits for it.
    #[default]
    Pending,
    /// The client has closed the connection. One that has closed only its sending side can still get the reply.
    HungUp,
    /// It goes to a connection that is open.
    Delivered,
}

type Watcher = Arc<dyn Fn() + Send + Sync>;

#[derive(Default)]
struct State {
    delivery: Delivery,
    joined: Option<String>,
    watchers: Vec<Watcher>,
    /// Tells the work queue that the call has begun to wait.
    on_wait: Option<oneshot::Sender<()>>,
    /// Values whose drop must wait for the reply, such as the wake-ups of peers' sockets.
    kept: Vec<Box<dyn Send>>,
}

/// The reply to one request, shared by its connection and the calls that work on it.
#[derive(Clone, Default)]
pub struct Reply(Arc<Mutex<State>>);

impl Reply {
    /// The reply to the current call. `None` if the call has no connection.
    pub fn current() -> Option<Self> {
        REPLY.try_with(Option::clone).ok().flatten()
    }

    /// Runs a call that this reply answers.
    pub fn scope<F: Future>(self, call: F) -> impl Future<Output = F::Output> {
        REPLY.scope(Some(self), call)
    }

    /// Lets a task that the current call spawns answer the same reply.
    pub fn inherit<F: Future>(task: F) -> impl Future<Output = F::Output> {
        REPLY.scope(Self::current(), task)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn delivery(&self) -> Delivery {
        self.state().delivery
    }

    /// Records what has become of the reply, and runs the watchers. `Delivered` is final.
    pub fn report(&self, delivery: Delivery) {
        let watchers = {
            let mut state = self.state();
            if [delivery, Delivery::Delivered].contains(&state.delivery) {
                return;
            }
            state.delivery = delivery;
            state.watchers.clone()
        };
        watchers.iter().for_each(|watcher| watcher());
    }

    /// Runs `watcher` after every later change of [`Self::delivery`].
    pub fn watch(&self, watcher: impl Fn() + Send + Sync + 'static) {
        self.state().watchers.push(Arc::new(watcher));
    }

    pub fn is_watched(&self) -> bool {
        !self.state().watchers.is_empty()
    }

    /// Notes that the call waits, as for an approval or for another call. It then stops counting against `-rpcthreads`.
    pub fn note_waiting(&self) {
        if let Some(on_wait) = self.state().on_wait.take() {
            // The call may have given its place back already.
            let _ = on_wait.send(());
        }
    }

    /// Completes at the next [`Self::note_waiting`].
    pub fn next_wait(&self) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        self.state().on_wait = Some(sender);
        receiver
    }

    /// Notes that the call has joined the payment with this session ID, and made none of its own.
    pub fn note_joined(&self, session: String) {
        self.state().joined = Some(session);
    }

    /// The payment that the call has joined.
    pub fn joined(&self) -> Option<String> {
        self.state().joined.clone()
    }

    /// Forgets the joined payment, before the next call of a batch.
    pub fn take_joined(&self) -> Option<String> {
        self.state().joined.take()
    }

    /// Drops a value once the reply is written or given up, or before the next call of a batch.
    pub fn keep_until_sent(&self, value: impl Send + 'static) {
        self.state().kept.push(Box::new(value));
    }

    /// Drops the values of [`Self::keep_until_sent`].
    pub fn drop_kept(&self) {
        let kept = std::mem::take(&mut self.state().kept);
        drop(kept);
    }

    /// Whether both are the reply to the same request.
    pub fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Reply").field(&self.delivery()).finish()
    }
}

/// A connection's side of a reply. Dropping it before the delivery counts as a hang-up.
#[derive(Default)]
pub struct Owed(pub Reply);

impl Drop for Owed {
    fn drop(&mut self) {
        self.0.report(Delivery::HungUp);
        self.0.drop_kept();
    }
}
