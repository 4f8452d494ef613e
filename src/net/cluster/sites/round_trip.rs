//! Estimates the round trip to a site as TCP does (RFC 6298), and derives time limits from it. Pure.

use std::time::Duration;

use coffer_core::set::Distance;

/// Assumed until the first sample. No two regions are farther apart.
const INITIAL: Duration = Duration::from_millis(500);
/// A pause of either process must not stretch the limits for minutes.
const SAMPLE_MAX: Duration = Duration::from_secs(3);
const HEDGE_MARGIN_MIN: Duration = Duration::from_millis(250);
/// Time for a busy node, and for a lost SYN.
const SILENCE_MARGIN: Duration = Duration::from_secs(2);
/// A hedge, TCP, TLS, a request, and one to spare.
const ROUND_TRIPS_PER_SEARCH: u32 = 5;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RoundTripEstimator {
    smoothed: Option<Duration>,
    deviation: Duration,
    shortest: Option<Duration>,
}

impl RoundTripEstimator {
    pub fn record(&mut self, sample: Duration) {
        let sample = sample.min(SAMPLE_MAX);
        let smoothed = self.smoothed.unwrap_or(sample);
        self.deviation = (self.deviation * 3 + smoothed.abs_diff(sample)) / 4;
        self.smoothed = Some((smoothed * 7 + sample) / 8);
        self.shortest = Some(self.shortest.unwrap_or(sample).min(sample));
    }

    pub fn distance(&self) -> Distance {
        Distance { round_trip: self.shortest, allowance: self.round_trip() * ROUND_TRIPS_PER_SEARCH }
    }

    fn round_trip(&self) -> Duration {
        self.smoothed.unwrap_or(INITIAL)
    }

    /// Time without a response after which other nodes are tried too.
    pub fn hedge_delay(&self) -> Duration {
        self.round_trip() + (self.deviation * 4).max(HEDGE_MARGIN_MIN)
    }

    /// Time without a response after which a call fails.
    pub fn silence_limit(&self) -> Duration {
        SILENCE_MARGIN + self.distance().allowance
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(samples_ms: impl IntoIterator<Item = u64>) -> RoundTripEstimator {
        let mut estimator = RoundTripEstimator::default();
        samples_ms.into_iter().for_each(|sample| estimator.record(Duration::from_millis(sample)));
        estimator
    }

    #[test]
    fn limits_grow_with_the_distance() {
        assert_eq!(after([0]).silence_limit(), Duration::from_secs(2));
        assert_eq!(after([400]).silence_limit(), Duration::from_secs(4));
        assert_eq!(after([400; 50]).hedge_delay(), Duration::from_millis(650));
    }

    #[test]
    fn a_line_with_a_varying_queue_is_not_hedged() {
        assert!(after([300, 900].repeat(20)).hedge_delay() > Duration::from_millis(900));
    }

    #[test]
    fn one_long_pause_has_a_bounded_effect() {
        assert!(after([10, 3_600_000]).round_trip() < Duration::from_millis(400));
    }
}
