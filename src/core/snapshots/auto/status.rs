//! Status and schedule of one configuration. Stored, so that a new active node continues the schedule.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::base::keys;
use coffer_barrier::{BarrierError, Txn};
use coffer_types::{Backoff, Timestamp, Ttl};

const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_secs(30), Duration::from_secs(3600));

/// A successful snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedSnapshot {
    /// Start time.
    pub start_ms: u64,
    /// End time.
    pub end_ms: u64,
    /// URL of the file or object.
    pub url: String,
    /// The node that saved it, and has the file if it is one.
    pub node: String,
    /// Size in bytes.
    pub bytes: u64,
}

/// The last attempt, and the last successful one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// Start of the last attempt; zero if there was none.
    pub start_ms: u64,
    /// End of the last attempt.
    pub end_ms: u64,
    /// The error of the last attempt, or of removing old snapshots after it.
    pub error: String,
    /// Failures since the last success.
    pub failures: u32,
    /// The last successful snapshot.
    pub saved: Option<SavedSnapshot>,
    /// Start of the newest snapshot that was read back and decrypted.
    #[serde(default)]
    pub verified_ms: Option<u64>,
    /// The reason why the last successful snapshot is not verified.
    #[serde(default)]
    pub verify_error: String,
}

impl Status {
    /// Reads the status of the configuration `name`.
    ///
    /// # Errors
    /// If it can't be read.
    pub fn read(txn: &mut Txn, name: &str) -> Result<Self, BarrierError> {
        let row = txn.get(&keys::auto_snapshot_status(name))?;
        Ok(row.and_then(|row| serde_json::from_slice(row.expose()).ok()).unwrap_or_default())
    }

    /// Stores the status.
    pub fn write(&self, txn: &mut Txn, name: &str) {
        txn.put_json(keys::auto_snapshot_status(name), self);
    }

    /// Time of the next snapshot, with one start in each `interval`.
    pub fn next(&self, interval: Ttl) -> Timestamp {
        match self.failures {
            0 if self.start_ms == 0 => Timestamp(0),
            0 => Timestamp(self.start_ms).plus(interval),
            failures => {
                let wait = RETRY_BACKOFF.delay(failures - 1).as_secs();
                Timestamp(self.end_ms).plus(Ttl(wait).min(interval))
            }
        }
    }

    /// Reports whether a snapshot is due `now`. A last start in the future comes from a wrong clock.
    pub fn is_due(&self, interval: Ttl, now: Timestamp) -> bool {
        self.next(interval) <= now || self.start_ms > now.0
    }

    /// The status in Vault's form. `running` is the start of a running snapshot.
    pub fn to_response_data(&self, interval: Ttl, running: Option<Timestamp>) -> Map<String, Value> {
        let time = |ms: u64| if ms == 0 { String::new() } else { Timestamp(ms).rfc3339() };
        let saved = self.saved.clone().unwrap_or_default();
        let next = if running.is_some() { String::new() } else { time(self.next(interval).0) };
        coffer_types::object(json!({
            "consecutive_errors": self.failures,
            "last_snapshot_start": time(self.start_ms),
            "last_snapshot_end": time(self.end_ms),
            "last_snapshot_error": self.error,
            "last_snapshot_url": saved.url,
            "last_success_end": time(saved.end_ms),
            "last_success_node": saved.node,
            "last_success_size": saved.bytes,
            "last_success_start": time(saved.start_ms),
            "last_verified_start": time(self.verified_ms.unwrap_or(0)),
            "last_verify_error": self.verify_error,
            "next_snapshot_start": next,
            "snapshot_start": time(running.map_or(0, |since| since.0)),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Ttl = Ttl(86400);

    #[test]
    fn they_keep_their_rhythm_and_a_failed_one_is_tried_again_soon() {
        assert!(Status::default().is_due(DAY, Timestamp(1)));
        let good = Status { start_ms: 5000, end_ms: 9000, ..Status::default() };
        assert_eq!(good.next(DAY), Timestamp(5000 + 86_400_000), "from one beginning to the next");
        assert!(!good.is_due(DAY, Timestamp(10_000)) && good.is_due(DAY, good.next(DAY)));
        assert!(good.is_due(DAY, Timestamp(4000)), "the clock was set back");
        let waits = [1, 2, 3, 7, 8, 99].map(|failures| Status { failures, ..good.clone() }.next(DAY).0 / 1000 - 9);
        assert_eq!(waits, [30, 60, 120, 1920, 3600, 3600]);
        assert_eq!(Status { failures: 9, ..good }.next(Ttl(10)), Timestamp(19_000), "never later than usual");
    }
}
