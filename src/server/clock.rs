//! The wall clock of a server, whose jumps show against the monotonic clock.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use coffer_types::limits::{CLOCK_JUMP_HOLD, CLOCK_JUMP_MIN};
use coffer_types::{Clock, Timestamp};

const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// A wall clock, with the detection of jumps.
pub struct WatchedClock {
    wall: Arc<dyn Clock>,
    started: Instant,
    detector: Mutex<JumpDetector>,
}

/// An offset is the wall time minus the monotonic time.
struct JumpDetector {
    offset: Duration,
    /// The monotonic time of the last jump, and the offset before the first one of its series.
    jump: Option<(Duration, Duration)>,
}

impl JumpDetector {
    /// Returns the time since the last jump.
    fn observe(&mut self, monotonic: Duration, wall: Duration) -> Option<Duration> {
        let offset = wall.saturating_sub(monotonic);
        let previous = std::mem::replace(&mut self.offset, offset);
        self.jump.take_if(|(at, _)| monotonic.saturating_sub(*at) >= CLOCK_JUMP_HOLD);
        if offset.abs_diff(previous) >= CLOCK_JUMP_MIN {
            let original = self.jump.map_or(previous, |(_, original)| original);
            self.jump = (offset.abs_diff(original) >= CLOCK_JUMP_MIN).then_some((monotonic, original));
            let seconds = offset.as_secs_f64() - previous.as_secs_f64();
            tracing::warn!(seconds = seconds.round(), is_expiry_held = self.jump.is_some(), "the wall clock has jumped");
        }
        self.jump.map(|(at, _)| monotonic.saturating_sub(at))
    }
}

fn since_epoch(clock: &dyn Clock) -> Duration {
    Duration::from_millis(clock.now().0)
}

impl WatchedClock {
    /// Takes the present time of `wall` for right.
    pub fn new(wall: Arc<dyn Clock>) -> Arc<Self> {
        let detector = Mutex::new(JumpDetector { offset: since_epoch(&*wall), jump: None });
        Arc::new(Self { wall, started: Instant::now(), detector })
    }

    /// Dates each jump, also on a standby, where nothing else asks for one. Runs until `stop`.
    pub async fn watch(self: Arc<Self>, stop: CancellationToken) {
        while stop.run_until_cancelled(tokio::time::sleep(WATCH_INTERVAL)).await.is_some() {
            self.since_jump();
        }
    }
}

impl Clock for WatchedClock {
    fn now(&self) -> Timestamp {
        self.wall.now()
    }

    fn since_jump(&self) -> Option<Duration> {
        self.detector.lock().observe(self.started.elapsed(), since_epoch(&*self.wall))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each step is a monotonic time and the error of the wall clock, in seconds. Returns the last time since a jump.
    fn since_jump(steps: &[(u64, i64)]) -> Option<u64> {
        const ORIGIN: u64 = 1_800_000_000;
        let mut detector = JumpDetector { offset: Duration::from_secs(ORIGIN), jump: None };
        let observe = |(at, error): &(u64, i64)| {
            detector.observe(Duration::from_secs(*at), Duration::from_secs((ORIGIN + at).saturating_add_signed(*error)))
        };
        steps.iter().map(observe).last().unwrap().map(|time| time.as_secs())
    }

    #[test]
    fn a_jump_counts_until_the_clock_returns_or_the_hold_ends() {
        assert_eq!(since_jump(&[(1, 9), (2, 18)]), None);
        assert_eq!(since_jump(&[(1, -10), (3, -10)]), Some(2));
        assert_eq!(since_jump(&[(1, 7200), (5, 3600), (9, 0)]), None);
        assert_eq!(since_jump(&[(1, 7200), (300, 7200)]), Some(299));
        assert_eq!(since_jump(&[(1, 7200), (301, 7200)]), None);
    }
}
