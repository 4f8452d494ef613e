//! Metrics of revocations and renewals.

use std::time::Instant;

const REVOKE: &str = "vault.expire.revoke";

fn millis_since(began: Instant) -> f64 {
    began.elapsed().as_secs_f64() * 1000.0
}

/// Records a renewal.
pub(super) fn renewed(began: Instant) {
    metrics::histogram!("vault.expire.renew").record(millis_since(began));
}
/// Counts a revoked lease.
pub(super) fn revoked(began: Instant) {
    metrics::histogram!(REVOKE).record(millis_since(began));
    metrics::counter!("coffer_leases_revoked_total").increment(1);
}
/// Counts a failed revocation.
pub(super) fn failed() {
    metrics::counter!("coffer_lease_revoke_failures_total").increment(1);
}
/// Counts a failed external task.
pub(super) fn intent_failed() {
    metrics::counter!("coffer_intent_failures_total").increment(1);
}
/// Counts a swept token.
pub(super) fn swept(began: Instant) {
    metrics::histogram!(REVOKE).record(millis_since(began));
    metrics::counter!("coffer_tokens_swept_total").increment(1);
}
