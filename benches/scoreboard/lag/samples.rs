//! Computes lags from the timestamps of both processes. Pure functions.

use std::collections::BTreeMap;

use super::Timestamps;

/// Lags of one measurement.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Lags {
    /// Time of each acknowledgment in nanoseconds of the monotonic clock, and the lag in microseconds.
    pub samples: Vec<(u64, u64)>,
    /// Number of acknowledged markers that were never read.
    pub unseen: u64,
    /// Time of the last acknowledgment of such a marker.
    unseen_since: Option<u64>,
}

impl Lags {
    /// `seen` contains the numbers that the watcher read, in increasing order. A skipped number was visible no later than the next one.
    pub fn pair(acknowledged: &Timestamps, seen: &Timestamps) -> Self {
        let mut lags = Self::default();
        let mut seen = seen.iter().peekable();
        for (number, at) in acknowledged {
            while seen.next_if(|(found, _)| found < number).is_some() {}
            match seen.peek() {
                // The marker was visible before its acknowledgment: no lag.
                Some((_, visible)) => lags.samples.push((*at, visible.saturating_sub(*at) / 1000)),
                None => {
                    lags.unseen += 1;
                    lags.unseen_since.get_or_insert(*at);
                }
            }
        }
        lags
    }

    /// Returns the reason if the quantiles of these lags mean nothing.
    pub fn invalid_reason(&self) -> Option<String> {
        if self.unseen > 0 {
            return Some(format!("{} acknowledged markers were never seen on the secondary", self.unseen));
        }
        self.samples.is_empty().then(|| "no marker was acknowledged".into())
    }

    /// Returns the age at `at` of the oldest acknowledged marker that was not visible: the lag that a status should report.
    pub fn behind_us(&self, at: u64) -> u64 {
        let open = self.samples.iter().filter(|(acknowledged, lag)| *acknowledged <= at && acknowledged + lag * 1000 > at);
        let oldest = open.map(|(acknowledged, _)| *acknowledged).chain(self.unseen_since.filter(|since| *since <= at)).min();
        oldest.map_or(0, |oldest| (at - oldest) / 1000)
    }

    /// Returns pairs of lag in microseconds and number of markers.
    pub fn counts(&self) -> Vec<(u64, u64)> {
        let mut counts = BTreeMap::<u64, u64>::new();
        for (_, lag) in &self.samples {
            *counts.entry(rounded(*lag)).or_default() += 1;
        }
        counts.into_iter().collect()
    }

    /// Returns seconds since the first marker, and the worst lag in milliseconds, for each of `places` equal intervals.
    pub fn over_time(&self, intervals: usize) -> Vec<(f64, f64)> {
        let (Some((first, _)), Some((last, _))) = (self.samples.first(), self.samples.last()) else { return Vec::new() };
        let width = ((last - first) / intervals as u64).max(1);
        let mut worst = BTreeMap::<u64, u64>::new();
        for (at, lag) in &self.samples {
            let worst_of_interval = worst.entry((at - first) / width).or_default();
            *worst_of_interval = (*worst_of_interval).max(*lag);
        }
        worst.into_iter().map(|(worst_of_interval, lag)| ((worst_of_interval * width) as f64 / 1e9, lag as f64 / 1000.0)).collect()
    }
}

/// Rounds to three digits, the accuracy of the watcher.
fn rounded(us: u64) -> u64 {
    let step = 10_u64.pow(us.max(1).ilog10().saturating_sub(2));
    us.div_ceil(step) * step
}
