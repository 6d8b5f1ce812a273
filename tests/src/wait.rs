//! Waits for conditions, with a deadline that names what was waited for.

use std::time::{Duration, Instant};

/// The pause between two questions is a quarter of the time waited so far, within these bounds. Each question costs the node CPU.
const SHORTEST_PAUSE: Duration = Duration::from_millis(20);
/// The benchmarks, which are optimized, time some waits.
const LONGEST_PAUSE: Duration = if cfg!(debug_assertions) { Duration::from_millis(200) } else { SHORTEST_PAUSE };

/// Polls until `ready` gives a value; panics after `deadline`.
pub fn until<T>(what: &str, deadline: Duration, ready: impl FnMut() -> Option<T>) -> T {
    poll(what, |waited| (waited / 4).clamp(SHORTEST_PAUSE, LONGEST_PAUSE), deadline, ready)
}

/// The same, for what is measured or must be caught in the act: asks every `pause`.
pub fn until_polling<T>(what: &str, pause: Duration, deadline: Duration, ready: impl FnMut() -> Option<T>) -> T {
    poll(what, |_| pause, deadline, ready)
}

fn poll<T>(
    what: &str,
    pause: impl Fn(Duration) -> Duration,
    deadline: Duration,
    mut ready: impl FnMut() -> Option<T>,
) -> T {
    let start = Instant::now();
    loop {
        if let Some(value) = ready() {
            return value;
        }
        assert!(start.elapsed() < deadline, "{what}: not within {deadline:?}");
        std::thread::sleep(pause(start.elapsed()));
    }
}

/// The same for plain conditions.
pub fn until_true(what: &str, deadline: Duration, mut ready: impl FnMut() -> bool) {
    until(what, deadline, || ready().then_some(()));
}
