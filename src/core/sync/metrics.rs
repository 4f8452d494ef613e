//! Gauges of each destination, on the primary's active node.

use metrics::{Gauge, gauge};

use super::rows::Destination;
use super::worker::DestinationStatus;
use coffer_types::{Timestamp, to_f64};

/// Secrets and checks that wait for a destination of secrets sync. Asks: how much is left to send? Labels: `destination`.
const PENDING: &str = "coffer_secrets_sync_pending";
/// Secrets that a destination has refused. Asks: does a copy need an operator? Labels: `destination`.
const REFUSED: &str = "coffer_secrets_sync_refused";
/// Age of the oldest pending change or check. Asks: how stale can a copy be? Labels: `destination`.
const DELAY: &str = "coffer_secrets_sync_delay_seconds";
/// Time of the last response of a destination. Asks: since when is it away? Labels: `destination`.
const LAST_CONTACT: &str = "coffer_secrets_sync_last_contact_timestamp_seconds";
/// Time of the last complete check of a destination. Asks: do checks run? Labels: `destination`.
const LAST_CHECK: &str = "coffer_secrets_sync_last_check_timestamp_seconds";
/// Copies that the last checks have repaired. Asks: are copies changed at the destination? Labels: `destination`.
const REPAIRED: &str = "coffer_secrets_sync_repaired";

/// The label of a destination. Its gauges have no value once it is dropped.
pub(super) struct Gauges(String);

impl Gauges {
    pub fn of(destination: &Destination) -> Self {
        Self(format!("{}{}/{}", destination.namespace_path, destination.kind(), destination.name))
    }

    fn all(&self) -> [Gauge; 6] {
        [PENDING, REFUSED, DELAY, LAST_CONTACT, LAST_CHECK, REPAIRED].map(|name| gauge!(name, "destination" => self.0.clone()))
    }

    pub fn set(&self, status: &DestinationStatus, now: Timestamp) {
        let values = [
            Some((status.pending_secrets + status.pending_checks) as u64),
            Some(status.refused_secrets as u64),
            Some(status.oldest_change.map_or(0, |since| now.since(since).as_secs())),
            status.last_contact.map(Timestamp::secs),
            status.last_check.map(Timestamp::secs),
            Some(status.repaired),
        ];
        self.all().into_iter().zip(values).for_each(|(gauge, value)| gauge.set(value.map_or(f64::NAN, to_f64)));
    }
}

impl Drop for Gauges {
    fn drop(&mut self) {
        self.all().into_iter().for_each(|gauge| gauge.set(f64::NAN));
    }
}
