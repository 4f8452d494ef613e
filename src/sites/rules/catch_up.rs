//! Estimates how long a secondary or a Raft follower needs for the records that it lacks, at the rate at which it has acknowledged records.

use std::collections::VecDeque;
use std::time::Duration;

/// Records that are younger count as in flight. Covers a change of the secondary's active node.
const IN_FLIGHT: Duration = Duration::from_secs(2);
const SAMPLES_MAX: usize = 256;

/// The progress of one secondary.
#[derive(Debug, Default)]
pub struct CatchUpMeter {
    /// The samples whose end the secondary still lacks, the oldest first.
    samples: VecDeque<LogSample>,
    has_evidence: bool,
}

/// The primary's log at one time.
#[derive(Clone, Copy, Debug)]
pub struct LogSample {
    /// Monotonic time, from any origin.
    pub at: Duration,
    /// The last record.
    pub end: u64,
    /// The last record that the secondary has acknowledged.
    pub acknowledged: u64,
}

impl CatchUpMeter {
    /// Adds `sample`, and returns the estimate in whole seconds. Zero while the secondary keeps up.
    pub fn estimate(&mut self, sample: LogSample) -> Duration {
        if self.samples.len() < SAMPLES_MAX {
            self.samples.push_back(sample);
        }
        let count = self.samples.len();
        self.samples.retain(|earlier| earlier.end > sample.acknowledged);
        self.has_evidence |= self.samples.len() < count;
        let Some(oldest) = self.samples.front().filter(|oldest| sample.at.saturating_sub(oldest.at) >= IN_FLIGHT) else {
            return Duration::ZERO;
        };
        self.has_evidence = true;
        let behind = sample.end.saturating_sub(sample.acknowledged);
        let progress = sample.acknowledged.saturating_sub(oldest.acknowledged).max(1);
        Duration::from_secs(sample.at.saturating_sub(oldest.at).as_secs().saturating_mul(behind) / progress)
    }

    /// Reports whether the estimate means anything. The first records that the secondary lacks may be in flight, or a backlog.
    pub fn has_evidence(&self) -> bool {
        self.has_evidence
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Samples the end and the acknowledgement once a second. Returns the last estimate.
    fn seconds(log: impl Fn(u64) -> (u64, u64)) -> u64 {
        let mut meter = CatchUpMeter::default();
        let sample = |second| LogSample { at: Duration::from_secs(second), end: log(second).0, acknowledged: log(second).1 };
        (0..=10).map(|second| meter.estimate(sample(second)).as_secs()).last().unwrap()
    }

    #[test]
    fn a_new_meter_waits_for_an_acknowledgement_or_a_lag() {
        for (acknowledgements, expected) in [([9, 9, 9], [true; 3]), ([5, 9, 9], [false, true, true]), ([5, 6, 7], [false, false, true])] {
            let mut meter = CatchUpMeter::default();
            let evidence = [0, 1, 2].map(|second| {
                meter.estimate(LogSample { at: Duration::from_secs(second), end: 9, acknowledged: acknowledgements[second as usize] });
                meter.has_evidence()
            });
            assert_eq!(evidence, expected, "{acknowledgements:?}");
        }
    }

    #[test]
    fn the_estimate_follows_the_measured_rate() {
        assert_eq!(seconds(|_| (7, 7)), 0, "idle");
        assert_eq!(seconds(|second| (1000 * second + 500, 1000 * second)), 0, "half a second is in flight");
        assert_eq!(seconds(|second| (100 * second + 300, 100 * second)), 3, "a steady lag");
        assert_eq!(seconds(|second| (100, 2 * second)), 40, "a backlog on a thin line");
        assert_eq!(seconds(|_| (9, 0)), 90, "no progress");
        assert_eq!(seconds(|second| (100, if second < 10 { 0 } else { 100 })), 0, "caught up");
    }
}
