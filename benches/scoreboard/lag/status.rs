//! Compares the lag that `replication/status` reports with the measured lag.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use super::clock::now_ns;
use super::samples::Lags;
use coffer_testkit::cluster::Client;
use coffer_testkit::cluster::performance::status;

/// Interval of status requests. Typical for monitoring, and without effect on the measurement.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Time of a response, and the reported lag in microseconds.
type LagSample = (u64, u64);

/// Polls the status of the secondary until it is stopped.
pub struct StatusPoller {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Vec<LagSample>>,
}

/// Differences between reported and measured lag, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct LagReportError {
    pub asked: usize,
    pub told_max_ms: f64,
    pub true_max_ms: f64,
    /// Largest difference if the reported lag was too low.
    pub too_low_ms: f64,
    /// Largest difference if the reported lag was too high.
    pub too_high_ms: f64,
}

impl StatusPoller {
    /// Starts polling.
    pub fn begin(secondary: Client) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let thread = std::thread::spawn(move || {
            let mut reported = Vec::new();
            while !stopped.load(Ordering::Relaxed) {
                if let Some(seconds) = status(&secondary)["lag_seconds"].as_f64() {
                    reported.push((now_ns(), (seconds * 1e6) as u64));
                }
                std::thread::sleep(POLL_INTERVAL);
            }
            reported
        });
        Self { stop, thread }
    }

    /// Stops polling, and compares the reported lags with the measured ones.
    pub fn end(self, lags: &Lags) -> LagReportError {
        self.stop.store(true, Ordering::Relaxed);
        report_error(&self.thread.join().unwrap_or_default(), lags)
    }
}

fn report_error(reported: &[LagSample], lags: &Lags) -> LagReportError {
    let ms = |us: u64| us as f64 / 1000.0;
    let mut report_error = LagReportError { asked: reported.len(), ..LagReportError::default() };
    for (at, reported_us) in reported {
        let truth = lags.behind_us(*at);
        report_error.told_max_ms = report_error.told_max_ms.max(ms(*reported_us));
        report_error.true_max_ms = report_error.true_max_ms.max(ms(truth));
        report_error.too_low_ms = report_error.too_low_ms.max(ms(truth.saturating_sub(*reported_us)));
        report_error.too_high_ms = report_error.too_high_ms.max(ms(reported_us.saturating_sub(truth)));
    }
    report_error
}
