//! Delays the answer to `stop` until the node has closed its files, so that the caller can copy or delete them at once.
//!
//! The connection moves to a thread of its own, which outlives the server and its runtime.

use std::io::{self, Write as _};
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tokio::net::TcpStream;

/// Many client libraries give up after 30 s. A shutdown that takes longer goes on after the answer.
const MAX_DELAY: Duration = Duration::from_secs(25);
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// Holds back the answers to `stop`, for at most 25 s each. Dropping it sends them.
#[must_use]
pub struct StopAnswers(Arc<Held>);

impl StopAnswers {
    pub(super) fn new() -> Self {
        Self(Arc::default())
    }

    pub(super) fn downgrade(&self) -> Weak<Held> {
        Arc::downgrade(&self.0)
    }
}

/// The threads that wait with an answer. Each sends it when its `Sender` is dropped.
#[derive(Default)]
pub(super) struct Held(Mutex<Vec<(Sender<()>, JoinHandle<()>)>>);

impl Held {
    pub(super) fn add(&self, stream: TcpStream, answer: Vec<u8>) -> io::Result<()> {
        let mut stream = stream.into_std()?;
        stream.set_nonblocking(false)?;
        stream.set_write_timeout(Some(WRITE_TIMEOUT))?;
        let (release, released) = mpsc::channel();
        let thread = thread::Builder::new().name("rpc-stop".to_owned()).spawn(move || {
            let _ = released.recv_timeout(MAX_DELAY);
            // The client may have left, and the log is closed by now.
            let _ = stream.write_all(&answer);
        })?;
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push((release, thread));
        Ok(())
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        for (release, thread) in self.0.get_mut().unwrap_or_else(PoisonError::into_inner).drain(..) {
            drop(release);
            let _ = thread.join();
        }
    }
}
