//! Rate limit for log lines that unauthenticated clients can cause: one a minute, with the number of suppressed ones.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Interval of the log lines.
const EVERY: Duration = Duration::from_secs(60);

/// Time of the last log line, and the events since.
#[derive(Debug, Default)]
pub struct LogRateLimit(Mutex<Option<(Instant, u64)>>);

impl LogRateLimit {
    /// Returns the number of suppressed events if a line may be logged now.
    pub fn check(&self, now: Instant) -> Option<u64> {
        let mut last = self.0.lock();
        match &mut *last {
            Some((at, suppressed)) if now.saturating_duration_since(*at) < EVERY => {
                *suppressed += 1;
                None
            }
            other => Some(other.replace((now, 0)).map_or(0, |(_, suppressed)| suppressed)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_events_are_logged_once_a_minute() {
        let log = LogRateLimit::default();
        let start = Instant::now();
        let at = |secs| start + Duration::from_secs(secs);
        assert_eq!(log.check(at(0)), Some(0));
        for secs in 1..60 {
            assert_eq!(log.check(at(secs)), None);
        }
        assert_eq!(log.check(at(60)), Some(59));
        assert_eq!(log.check(at(61)), None);
    }
}
