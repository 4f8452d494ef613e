//! The secondaries of this cluster: which ones it admits, and which ones lack its latest write.

use std::time::Duration;

use super::LocalSite;
use crate::base::keys;
use crate::set::record::{RoleRecord, SecondaryRecord};
use coffer_state_machine::WalLog;
use coffer_types::WalIndex;
use coffer_types::limits::SECONDARIES_MAX;

/// How long connected secondaries may take to acknowledge the last record. Short, because the response that waits may have new keys.
const ACKNOWLEDGE_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const REVOKED: &str = "this secondary was revoked. Get a new activation token from primary/secondary-token and pass it to \
                       secondary/update-primary, or end replication with secondary/disable";
const DR_REVOKED: &str = "this DR secondary was revoked. Get a new activation token from sys/replication/dr/primary/secondary-token and pass \
                          it to sys/replication/dr/secondary/update-primary, or end replication with sys/replication/dr/secondary/disable";
const EXPIRED: &str = "the activation token of this secondary has expired before it was used. Get a new one";
const REPLACED: &str = "that cluster is a DR secondary, or was replaced by one. The promoted cluster is the primary";
const NO_LONGER_PRIMARY: &str =
    "that cluster is not a performance primary. Point this secondary to the primary with secondary/update-primary";
const NO_LONGER_DR_PRIMARY: &str =
    "that cluster is not a DR primary. Point this DR secondary to the DR primary with sys/replication/dr/secondary/update-primary";

impl LocalSite {
    /// Ids of the secondaries that lack the newest record. Waits up to `ACKNOWLEDGE_TIMEOUT` for those that are connected.
    pub async fn secondaries_behind(&self) -> Vec<String> {
        let newest = self.ctx.store.positions().of(self.log).wal;
        // A secondary that is slower is reported too.
        self.wait_until_drained(ACKNOWLEDGE_TIMEOUT).await;
        self.secondaries_without(newest)
    }

    /// Waits until all connected secondaries have all records. Returns false after `timeout`.
    pub async fn wait_until_drained(&self, timeout: Duration) -> bool {
        let drained = async {
            while !self.streams.is_drained() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::time::timeout(timeout, drained).await.is_ok()
    }

    /// Activated secondaries that have not acknowledged `record`.
    fn secondaries_without(&self, record: WalIndex) -> Vec<String> {
        let mut ids = self.activated_secondaries();
        ids.retain(|id| self.streams.acknowledged(id).is_none_or(|acknowledged| acknowledged < record));
        ids
    }

    /// Of a primary: the secondaries that have used their activation tokens.
    pub fn activated_secondaries(&self) -> Vec<String> {
        if !self.role().is_primary() {
            return Vec::new();
        }
        let Ok(mut txn) = self.ctx.begin() else { return Vec::new() };
        let mut ids = txn.children(&keys::secondaries(self.log), None, SECONDARIES_MAX).unwrap_or_default();
        ids.retain(|id| SecondaryRecord::read(&mut txn, self.log, id).ok().flatten().is_some_and(|record| record.was_activated()));
        ids
    }

    /// Checks whether the secondary with this certificate is admitted. A demoted cluster admits its secondaries until it follows another
    /// one, so that they receive the records that they lack.
    ///
    /// # Errors
    /// The reason, for the secondary's operator.
    pub fn admits(&self, secondary_id: &str, fingerprint: &str) -> Result<(), &'static str> {
        let role = self.role();
        if !self.is_in_service() && !self.prepares_dr_handoff() {
            return Err(REPLACED);
        }
        let mut txn = self.ctx.begin().map_err(|_| "this node is sealed")?;
        match SecondaryRecord::read(&mut txn, self.log, secondary_id) {
            Ok(Some(record)) if record.admits(fingerprint, self.ctx.now()) => Ok(()),
            Ok(Some(record)) if record.has_certificate(fingerprint) => Err(EXPIRED),
            Ok(_) if !role.is_primary() => Err(if self.is_dr() { NO_LONGER_DR_PRIMARY } else { NO_LONGER_PRIMARY }),
            Ok(_) => Err(if self.is_dr() { DR_REVOKED } else { REVOKED }),
            Err(_) => Err("failed to read the record of this secondary"),
        }
    }

    /// Reports whether a DR switchover has begun, and can still be cancelled. It waits until secondaries confirm the last writes.
    fn prepares_dr_handoff(&self) -> bool {
        let record = self.ctx.begin().ok().and_then(|mut txn| RoleRecord::read(&mut txn, WalLog::Dr).ok());
        self.ctx.store.dr_role().is_demoting() && record.and_then(|record| record.switchover).is_some_and(|pending| !pending.is_committed)
    }

    /// The ids of secondaries that are admitted.
    pub fn known_secondaries(&self) -> Vec<String> {
        self.ctx.begin().ok().and_then(|txn| txn.children(&keys::secondaries(self.log), None, SECONDARIES_MAX).ok()).unwrap_or_default()
    }
}

/// Reports whether `error` is the reason with which a primary rejects a revoked secondary.
pub(crate) fn is_revocation(error: &str) -> bool {
    error.contains(REVOKED) || error.contains(DR_REVOKED)
}
