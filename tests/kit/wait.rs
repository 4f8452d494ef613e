//! Waiting for events by polling.

use std::time::{Duration, Instant};

const INTERVAL_MIN: Duration = Duration::from_millis(20);
const INTERVAL_MAX: Duration = Duration::from_millis(50);

/// Polls `poll` until it returns a value.
///
/// # Errors
/// After `limit`. The error contains `what`.
pub fn wait_for<T>(what: &str, limit: Duration, mut poll: impl FnMut() -> Option<T>) -> anyhow::Result<T> {
    let start = Instant::now();
    loop {
        if let Some(value) = poll() {
            return Ok(value);
        }
        anyhow::ensure!(start.elapsed() < limit, "timed out after {limit:?}, waiting for: {what}");
        // Benchmarks measure short waits, and long ones must not load the machine.
        std::thread::sleep((start.elapsed() / 20).clamp(INTERVAL_MIN, INTERVAL_MAX));
    }
}

/// Polls `done` until it returns true. Panics with `what` after `limit`.
#[track_caller]
pub fn wait_until(what: &str, limit: Duration, mut done: impl FnMut() -> bool) {
    wait_for(what, limit, || done().then_some(())).unwrap();
}

/// Waits until `count` returns `target` or more, however slow the machine is. Panics if the count doesn't grow for `stall`.
#[track_caller]
pub fn wait_for_count(what: &str, stall: Duration, target: usize, count: impl Fn() -> usize) {
    let mut reached = count();
    while reached < target {
        wait_until(&format!("there are more than {reached} {what}"), stall, || count() > reached);
        reached = count();
    }
}
