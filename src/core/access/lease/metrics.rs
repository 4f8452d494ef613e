//! Metrics of revocations and renewals.

use std::time::Instant;

use coffer_telemetry::millis;

const REVOKE: &str = "vault.expire.revoke";

/// Records a renewal.
pub(super) fn renewed(began: Instant) {
    metrics::histogram!("vault.expire.renew").record(millis(began.elapsed()));
}
/// Counts a revoked lease.
pub(super) fn revoked(began: Instant) {
    metrics::histogram!(REVOKE).record(millis(began.elapsed()));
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
    metrics::histogram!(REVOKE).record(millis(began.elapsed()));
    metrics::counter!("coffer_tokens_swept_total").increment(1);
}
/// Records the number of overdue entries in the expiration queue.
pub(super) fn backlog(entries: usize) {
    metrics::gauge!("coffer_expiration_backlog").set(entries as f64);
}
