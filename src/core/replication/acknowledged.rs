//! Finds secondaries that have not received the primary's latest write.

use std::time::Duration;

use super::Replication;
use super::record::SecondaryRecord;
use crate::base::keys;
use coffer_types::WalIndex;
use coffer_types::limits::SECONDARIES_MAX;

/// How long connected secondaries may take to acknowledge the last record. Short, because the response that waits may have new keys.
const ACKNOWLEDGE_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl Replication {
    /// Ids of the secondaries that lack the newest record. Waits up to `ACKNOWLEDGE_TIMEOUT` for those that are connected.
    pub async fn secondaries_behind(&self) -> Vec<String> {
        let newest = self.ctx.store.positions().of(self.log).wal;
        // A secondary that is slower is reported too.
        self.wait_until_drained(ACKNOWLEDGE_TIMEOUT).await;
        self.secondaries_without(newest)
    }

    /// Waits until all connected secondaries have all records. Returns false after `timeout`.
    pub(super) async fn wait_until_drained(&self, timeout: Duration) -> bool {
        let drained = async {
            while !self.streams.is_drained() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::time::timeout(timeout, drained).await.is_ok()
    }

    /// Activated secondaries that have not acknowledged `record`.
    fn secondaries_without(&self, record: WalIndex) -> Vec<String> {
        if !self.role().is_primary() {
            return Vec::new();
        }
        let Ok(mut txn) = self.ctx.begin() else { return Vec::new() };
        let mut ids = txn.children(&keys::secondaries(self.log), None, SECONDARIES_MAX).unwrap_or_default();
        ids.retain(|id| {
            let is_activated = SecondaryRecord::read(&mut txn, self.log, id).ok().flatten().is_some_and(|known| known.was_activated());
            is_activated && self.streams.acknowledged(id).is_none_or(|acknowledged| acknowledged < record)
        });
        ids
    }
}
