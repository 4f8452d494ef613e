//! Metrics of audit devices.

use std::collections::BTreeSet;

use super::Broker;

/// Requests whose record no device accepted: they were refused, or the record is in the last resort.
pub(super) const LOG_REQUEST_FAILURE: &str = "vault.audit.log_request_failure";
/// Responses whose record no device accepted: the request ran, and the client received an error.
pub(super) const LOG_RESPONSE_FAILURE: &str = "vault.audit.log_response_failure";
/// Milliseconds until all devices had written a request's record.
pub(super) const LOG_REQUEST: &str = "vault.audit.log_request";
/// Milliseconds until all devices had written a response's record.
pub(super) const LOG_RESPONSE: &str = "vault.audit.log_response";
/// 1 if a device fails, else 0. Asks: does audit depend on the last working device?
/// Label: `device`, the device's path.
const DEVICE_FAILING: &str = "coffer_audit_device_failing";

/// Updates the gauges of the devices of `broker`, and removes those of devices that were `reported` before.
pub fn show_devices(broker: &Broker, reported: &mut BTreeSet<String>) {
    let failing = broker.health().failing;
    let now: BTreeSet<String> = broker.paths().into_iter().collect();
    for path in now.union(reported) {
        let is_failing = if failing.contains_key(path) { 1.0 } else { 0.0 };
        ::metrics::gauge!(DEVICE_FAILING, "device" => path.clone()).set(if now.contains(path) { is_failing } else { f64::NAN });
    }
    *reported = now;
}
