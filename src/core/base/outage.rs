//! Outage detector: measures for how long a node or cluster has been unreachable, which decides whether a request waits for a failover.
//!
//! Only failed requests count, there are no probes. An outage without a failed request for a while is over: the next failure starts another
//! one.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use coffer_types::limits::FAILOVER_WAIT_MAX;

/// The current outage of a target of type `K`.
#[derive(Debug)]
pub struct Outage<K> {
    span: Mutex<Option<OutageSpan<K>>>,
    /// Whether there is an outage. Every request reads this flag.
    is_on: AtomicBool,
}

#[derive(Debug)]
struct OutageSpan<K> {
    of: K,
    since: Instant,
    met: Instant,
}

impl<K> Default for Outage<K> {
    fn default() -> Self {
        Self { span: Mutex::new(None), is_on: AtomicBool::new(false) }
    }
}

impl<K: PartialEq> Outage<K> {
    /// Records that `of` could not be reached at `now`. Returns true if the outage has lasted longer than a failover, so that waiting is
    /// useless.
    pub fn record_failure(&self, of: K, now: Instant) -> bool {
        let mut span = self.span.lock();
        let since = match &*span {
            Some(known) if known.of == of && now.saturating_duration_since(known.met) < FAILOVER_WAIT_MAX => known.since,
            _ => now,
        };
        *span = Some(OutageSpan { of, since, met: now });
        self.is_on.store(true, Ordering::Relaxed);
        now.saturating_duration_since(since) >= FAILOVER_WAIT_MAX
    }

    /// Reports whether an outage at `now` has lasted longer than a failover, without another attempt.
    pub fn is_prolonged(&self, now: Instant) -> bool {
        let is_lasting = |known: &OutageSpan<K>| {
            now.saturating_duration_since(known.met) < FAILOVER_WAIT_MAX
                && known.met.saturating_duration_since(known.since) >= FAILOVER_WAIT_MAX
        };
        self.is_on.load(Ordering::Relaxed) && self.span.lock().as_ref().is_some_and(is_lasting)
    }

    /// Records that the target was reached.
    pub fn record_success(&self) {
        if self.is_on.load(Ordering::Relaxed) {
            self.is_on.store(false, Ordering::Relaxed);
            *self.span.lock() = None;
        }
    }
}

/// Reports whether `length` is longer than a failover.
pub fn outlasts_failover(length: Option<Duration>) -> bool {
    length.is_some_and(|length| length >= FAILOVER_WAIT_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_is_prolonged_only_while_requests_fail() {
        let outage = Outage::default();
        let start = Instant::now();
        let at = |secs: u64| start + Duration::from_secs(secs);
        for secs in 0..6 {
            assert!(!outage.record_failure("a", at(secs)), "{secs}");
        }
        assert!(!outage.is_prolonged(at(5)));
        assert!(outage.record_failure("a", at(6)));
        assert!(outage.is_prolonged(at(11)) && !outage.is_prolonged(at(12)), "nobody has tried since");
        assert!(outage.record_failure("a", at(11)));
        assert!(!outage.record_failure("b", at(11)), "another one may be taking over");
        assert!(!outage.record_failure("b", at(17)), "nobody met with it for so long: it may have been over meanwhile");
        assert!(!outage.record_failure("b", at(22)));
        assert!(outage.record_failure("b", at(23)));
        assert!(outage.is_prolonged(at(23)));
        outage.record_success();
        assert!(!outage.is_prolonged(at(23)));
        assert!(!outage.record_failure("b", at(24)));
    }
}
