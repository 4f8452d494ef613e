//! Logs slow requests with the causes of their waits.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::Pipeline;
use crate::base::{WaitCause, WaitTimes};
use coffer_sdk::Request;

const SLOW: Duration = Duration::from_secs(1);
/// An overloaded node logs one request in each interval, and counts all.
const LOG_INTERVAL_MS: u64 = 100;

impl Pipeline {
    /// Logs the mount instead of the path, which may contain a token.
    pub(super) fn report_if_slow(&self, request: &Request, duration: Duration) {
        let times = WaitTimes::current();
        let total = duration + times.admission;
        if total < SLOW {
            return;
        }
        let waits = WaitCause::ALL.map(|(cause, name)| (times.of(cause), name));
        let in_handler = total.saturating_sub(waits.iter().map(|(time, _)| *time).sum());
        let (_, cause) = waits.into_iter().fold((in_handler, "handler"), Ord::max);
        metrics::counter!("coffer_slow_requests_total", "cause" => cause).increment(1);

        let interval = self.context.now().0 / LOG_INTERVAL_MS;
        if self.slow_log_interval.swap(interval, Ordering::Relaxed) == interval {
            return;
        }
        let mounted = self.preparer.route(request).ok().and_then(|routed| routed.mounted);
        let [queue_ms, disk_ms, other_sites_ms, external_ms] = waits.map(|(time, _)| time.as_millis());
        tracing::info!(
            request_id = request.id.as_str(),
            operation = request.operation.name(),
            mount = mounted.as_ref().map_or("", |mounted| &mounted.mount.path),
            total_ms = total.as_millis(),
            queue_ms,
            disk_ms,
            other_sites_ms,
            external_ms,
            handler_ms = in_handler.as_millis(),
            "slow request"
        );
    }
}
