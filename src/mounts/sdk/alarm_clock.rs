//! The clock of periodic functions. It records when their result may change, so that an idle mount isn't polled.

use std::sync::atomic::{AtomicU64, Ordering};

use coffer_types::Timestamp;

const NEVER: u64 = u64::MAX;

/// The time of one run. Each way to read it sets the alarm, so a function can't depend on the time and miss its next run.
#[derive(Debug)]
pub struct AlarmClock {
    now: Timestamp,
    alarm_ms: AtomicU64,
}

impl AlarmClock {
    /// Creates a clock without an alarm.
    pub fn new(now: Timestamp) -> Self {
        Self { now, alarm_ms: AtomicU64::new(NEVER) }
    }

    /// Reports whether `deadline` is now or earlier, and sets the alarm for it.
    pub fn has_reached(&self, deadline: Timestamp) -> bool {
        self.alarm_ms.fetch_min(deadline.0, Ordering::Relaxed);
        deadline <= self.now
    }

    /// Reports whether the second `secs` since 1970 is over, and sets the alarm for its end.
    pub fn is_after_second(&self, secs: u64) -> bool {
        self.has_reached(Timestamp::from_secs(secs.saturating_add(1)))
    }

    /// Returns the time, and implies [`Self::poll_again`]. Compare deadlines with [`Self::has_reached`] instead.
    pub fn now(&self) -> Timestamp {
        self.poll_again();
        self.now
    }

    /// Requests a run at the next interval, for a result that depends on more than the time and the mount's own rows.
    pub fn poll_again(&self) {
        self.alarm_ms.store(0, Ordering::Relaxed);
    }

    /// Returns the earliest time for the next run; `None` if only a write can cause work.
    pub fn alarm(&self) -> Option<Timestamp> {
        let alarm_ms = self.alarm_ms.load(Ordering::Relaxed);
        (alarm_ms != NEVER).then_some(Timestamp(alarm_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_alarm_is_the_earliest_deadline_unless_the_time_was_read() {
        let clock = AlarmClock::new(Timestamp(10));
        assert_eq!(clock.alarm(), None);
        assert_eq!([30, 11, 20].map(|ms| clock.has_reached(Timestamp(ms))), [false; 3]);
        assert_eq!(clock.alarm(), Some(Timestamp(11)));
        assert!(clock.has_reached(clock.now()));
        assert_eq!(clock.alarm(), Some(Timestamp(0)));
    }
}
