//! The times that a request has waited, by their cause. They are task-local, so any code that the request runs can add to them.

use std::cell::Cell;
use std::time::Duration;

use tokio::task::futures::TaskLocalFuture;
use tokio::time::Instant;

tokio::task_local! {
    static CURRENT: Cell<WaitTimes>;
}

/// The cause of a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitCause {
    /// Admission control, and other writers of the same rows.
    Queue,
    /// The Raft log: the disks of a quorum, and the network between them.
    Disk,
    /// The primary, or the confirmation of a secondary.
    OtherSites,
    /// A database, a directory or a cloud.
    External,
}

impl WaitCause {
    /// All causes, with their names in metrics.
    pub const ALL: [(Self, &str); 4] =
        [(Self::Queue, "queue"), (Self::Disk, "disk"), (Self::OtherSites, "other_sites"), (Self::External, "external")];
}

/// The waits of one request.
#[derive(Clone, Copy, Debug, Default)]
pub struct WaitTimes {
    by_cause: [Duration; 4],
    /// The wait for a slot, before the request began.
    pub admission: Duration,
    is_waiting: bool,
}

impl WaitTimes {
    /// Runs a request that has waited `admission` for its slot.
    pub fn scope<F: Future>(admission: Duration, request: F) -> TaskLocalFuture<Cell<Self>, F> {
        let mut times = Self { admission, ..Self::default() };
        times.by_cause[WaitCause::Queue as usize] = admission;
        CURRENT.scope(Cell::new(times), request)
    }

    /// Returns the times of the running request.
    pub fn current() -> Self {
        CURRENT.try_with(Cell::get).unwrap_or_default()
    }

    /// Returns the time of one cause.
    pub fn of(&self, cause: WaitCause) -> Duration {
        self.by_cause[cause as usize]
    }
}

/// Adds the time until it is dropped to the running request. A wait within another one counts for the outer one.
#[derive(Debug)]
pub struct WaitTimer(Option<(WaitCause, Instant)>);

impl WaitTimer {
    /// Begins a wait.
    pub fn start(cause: WaitCause) -> Self {
        let was_waiting = CURRENT.try_with(|times| times.replace(WaitTimes { is_waiting: true, ..times.get() }).is_waiting);
        Self(was_waiting.is_ok_and(|was_waiting| !was_waiting).then(|| (cause, Instant::now())))
    }
}

impl Drop for WaitTimer {
    fn drop(&mut self) {
        let Some((cause, began)) = self.0 else { return };
        // Fails only for a request that is being cancelled.
        let _ = CURRENT.try_with(|cell| {
            let mut times = WaitTimes { is_waiting: false, ..cell.get() };
            times.by_cause[cause as usize] += began.elapsed();
            cell.set(times);
        });
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test]
    async fn a_wait_counts_once_for_its_outermost_cause() {
        let pause = Duration::from_millis(1);
        let request = async {
            let external = WaitTimer::start(WaitCause::External);
            let nested = WaitTimer::start(WaitCause::OtherSites);
            sleep(pause).await;
            drop((nested, external));
            let disk = WaitTimer::start(WaitCause::Disk);
            sleep(pause).await;
            drop(disk);
            WaitTimes::current()
        };
        let times = WaitTimes::scope(pause, request).await;
        assert_eq!(WaitCause::ALL.map(|(cause, _)| times.of(cause).is_zero()), [false, false, true, false]);
    }
}
