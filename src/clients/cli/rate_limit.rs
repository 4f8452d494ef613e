//! `VAULT_RATE_LIMIT`: requests per second of this process, with a burst.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Longest time that a burst may stand for. Keeps the arithmetic of instants in range.
const WINDOW_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// A limit with the generic cell rate algorithm.
#[derive(Debug)]
pub struct RateLimit {
    interval: Duration,
    /// Time for which a burst may run ahead of the rate.
    window: Duration,
    /// Time until which earlier requests have used the rate.
    used_until: Mutex<Instant>,
}

impl RateLimit {
    /// Parses `RATE` or `RATE:BURST`. The default burst is the rate.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (rate, burst) = text.split_once(':').unwrap_or((text, text));
        let positive = |text: &str| text.parse::<f64>().ok().filter(|number| *number > 0.0);
        let (rate, burst) = (positive(rate)?, positive(burst)?.max(1.0));
        let duration = |requests: f64| Duration::try_from_secs_f64(requests / rate).ok().filter(|duration| *duration <= WINDOW_MAX);
        Some(Self { interval: duration(1.0)?, window: duration(burst)?, used_until: Mutex::new(Instant::now()) })
    }

    /// Counts a request, and returns how long it must wait.
    pub(crate) fn reserve(&self, now: Instant) -> Duration {
        let mut used_until = self.used_until.lock();
        *used_until = now.max(*used_until) + self.interval;
        used_until.duration_since(now).saturating_sub(self.window)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_beyond_the_burst_wait() {
        for (text, expected) in [("2", [0, 0, 500, 1000]), ("0.5", [0, 2000, 4000, 6000]), ("4:3", [0, 0, 0, 250])] {
            let limit = RateLimit::parse(text).unwrap();
            let now = Instant::now();
            assert_eq!([(); 4].map(|()| limit.reserve(now).as_millis()), expected, "{text}");
            assert_eq!(limit.reserve(now + Duration::from_secs(60)), Duration::ZERO);
        }
        for text in ["0", "-1", "fast", "1:", "NaN", "1e-30", "1:inf"] {
            assert!(RateLimit::parse(text).is_none(), "{text}");
        }
    }
}
