//! Optimistic concurrency between sites: the primary commits a secondary's writes if the rows that it has read are unchanged.
//!
//! Revisions differ between clusters, but ciphertexts don't, and each write has a new nonce. So their hashes are the preconditions.
//! Uses of a token or a secret ID are subtracted instead: otherwise the primary's clients would starve those of a distant site.
//!
//! | Step | After a failure in this step |
//! | --- | --- |
//! | the secondary sends the rows, until a primary has received them | nothing is written |
//! | the primary checks the filter and the hashes | nothing is written. After a conflict, the secondary catches up and runs the request again |
//! | the primary commits, and responds | the outcome is unknown |
//! | the secondary receives the record, and confirms it (`forwarder`) | the outcome is unknown |
//! | the secondary commits its local rows (`base::context::portable`) | new rows only expire, but a spent use stays spent |

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use tokio::time::{Instant, sleep, timeout};

use super::call::{CommitResult, Replied, SharedWrites};
use super::sites::Sites;
use crate::access::token::TokenEntry;
use crate::base::{CommitError, Footprint, NodeState, RemoteCommit, RequestError, SiteSet as _, WriteError, identity_keys, keys, portable};
use crate::set::CallError;
use coffer_barrier::{BarrierError, SharedPart, Txn, Write, decrypt_value};
use coffer_sdk::uses::ChangedRow;
use coffer_sdk::{EngineError, MountClass};
use coffer_shipping::RowFilter as _;
use coffer_storage::ReadView;
use coffer_types::limits::{CLOCK_TOLERANCE, FAILOVER_POLL_INTERVAL};
use coffer_types::{RowKey, Secret};

/// Longer than a wait for a failover of the primary's node, or for a confirmation.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(8);
const COMMITS: &str = "coffer_portable_commits_total";
const NO_PRIMARY: &str = "this site cannot change portable tokens or leases while it has no primary: use another site";
const BEHIND: &str = "this site is behind its primary, try again";
const OTHER_CLOCK: &str = "the clocks of this site and its primary differ by more than five minutes, so it cannot change portable tokens or \
                           leases: correct the clocks, or use another site";

fn version_of(ciphertext: &[u8]) -> String {
    blake3::hash(ciphertext).to_string()
}

fn decode(text: &str) -> Result<Secret<Vec<u8>>, EngineError> {
    STANDARD.decode(text).map(Secret::new).map_err(|_| EngineError::invalid("a value must be in base64"))
}

impl Sites {
    /// `view` has the rows that `part` has read.
    fn encode_writes(&self, part: SharedPart, view: &dyn ReadView, needs_confirmation: bool) -> Result<SharedWrites, WriteError> {
        let durability = Footprint::current().map(|footprint| footprint.state().level).unwrap_or_default();
        let mut commit = SharedWrites { time_ms: Some(self.context.now().0), durability, needs_confirmation, ..SharedWrites::default() };
        for key in part.read {
            let stored = view.get(&key).map_err(BarrierError::from)?;
            if let Some(stored) = &stored
                && let Some((_, Write::Put(written))) = part.written.iter().rfind(|(written_key, _)| *written_key == key)
            {
                let read = decrypt_value(&self.context.keys()?.keyring, &key, &stored.value)?;
                if self.merge_uses(&key, ChangedRow { read: read.expose(), written: written.expose(), stored: read.expose() }).is_some() {
                    commit.counted.push((key.path.to_string(), STANDARD.encode(read.expose())));
                }
            }
            commit.read.push((key.path.to_string(), stored.map(|stored| version_of(&stored.value))));
        }
        for (key, write) in part.written {
            let value = match write {
                Write::Put(value) => Some(STANDARD.encode(value.expose())),
                Write::Delete => None,
                Write::PutRaw(_) => return Err(EngineError::Internal("a secondary has written a raw shared row".to_owned()).into()),
            };
            commit.written.push((key.path.to_string(), value));
        }
        Ok(commit)
    }

    /// Writes the rows to `txn`. Returns false on a conflict.
    fn apply_writes(&self, writes: &SharedWrites, txn: &mut Txn) -> Result<bool, EngineError> {
        let mut merged = Vec::new();
        for (path, version) in &writes.read {
            let key = RowKey::shared(path.as_str());
            if txn.get_raw(&key)?.map(|ciphertext| version_of(&ciphertext)) != *version {
                let Some(value) = self.merge_counted_row(writes, &key, txn)? else { return Ok(false) };
                merged.push((key, value));
            }
        }
        for (path, value) in &writes.written {
            let key = RowKey::shared(path.as_str());
            match value {
                Some(text) => txn.put(key, decode(text)?),
                None => txn.delete(key),
            }
        }
        for (key, value) in merged {
            txn.put(key, value);
        }
        txn.mark_critical();
        Ok(true)
    }

    /// Returns the value to store in a row that has changed since the secondary read it; `None` on a conflict.
    fn merge_counted_row(&self, writes: &SharedWrites, key: &RowKey, txn: &mut Txn) -> Result<Option<Secret<Vec<u8>>>, EngineError> {
        let Some((_, read)) = writes.counted.iter().find(|(path, _)| *path == *key.path) else { return Ok(None) };
        let Some((_, Some(written))) = writes.written.iter().rfind(|(path, _)| *path == *key.path) else { return Ok(None) };
        let Some(stored) = txn.get(key)? else { return Ok(None) };
        Ok(self.merge_uses(key, ChangedRow { read: decode(read)?.expose(), written: decode(written)?.expose(), stored: stored.expose() }))
    }

    fn merge_uses(&self, key: &RowKey, values: ChangedRow<'_>) -> Option<Secret<Vec<u8>>> {
        if keys::is_token(key) {
            return values.merge_uses::<TokenEntry>();
        }
        let (mount_id, row) = key.path.split_once('/')?;
        let router = self.mounts.router().ok()?;
        let (kind, _) = router.by_id(mount_id)?.engine()?;
        (kind.merge_uses)(row, values)
    }

    /// See [`SiteSet::commit_on_primary`](crate::base::SiteSet::commit_on_primary).
    pub(super) async fn send_commit(
        &self,
        part: SharedPart,
        view: &dyn ReadView,
        needs_confirmation: bool,
    ) -> Result<RemoteCommit, WriteError> {
        let writes = self.encode_writes(part, view, needs_confirmation)?;
        let result = self.exchange_commit(&writes).await;
        let outcome = match &result {
            Ok(RemoteCommit::Done(_)) => "committed",
            Ok(RemoteCommit::Conflict | RemoteCommit::Promoted) => "conflict",
            Err(WriteError::Commit(CommitError::Unknown)) => "unknown",
            Err(_) => "refused",
        };
        metrics::counter!(COMMITS, "outcome" => outcome).increment(1);
        result
    }

    async fn exchange_commit(&self, writes: &SharedWrites) -> Result<RemoteCommit, WriteError> {
        let Some(Replied { reply, position, .. }) = self.send_across_failover(writes).await? else { return Ok(RemoteCommit::Promoted) };
        match (reply.committed, self.primary.wait_until_replicated(position).await) {
            (true, true) => Ok(RemoteCommit::Done(position)),
            (true, false) => Err(CommitError::Unknown.into()),
            (false, true) => Ok(RemoteCommit::Conflict),
            (false, false) => Err(EngineError::Unavailable(BEHIND.to_owned()).into()),
        }
    }

    /// Sends `writes` until a primary has received them. Returns `None` if this cluster has become the primary.
    async fn send_across_failover(&self, writes: &SharedWrites) -> Result<Option<Replied<CommitResult>>, WriteError> {
        let deadline = Instant::now() + self.gate.failover_time();
        while self.context.store.role().is_secondary() {
            if self.is_cut_off() || Instant::now() >= deadline || self.lifecycle.node_state() != NodeState::Active {
                return Err(EngineError::Unavailable(NO_PRIMARY.to_owned()).into());
            }
            match timeout(RESPONSE_TIMEOUT, self.primary.commit(writes)).await {
                Ok(Ok(replied)) => return Ok(Some(replied)),
                Ok(Err(CallError::NotSent(_))) => sleep(FAILOVER_POLL_INTERVAL).await,
                Ok(Err(CallError::Rejected(error))) => return Err(error.into()),
                Ok(Err(CallError::Unknown(_))) | Err(_) => return Err(CommitError::Unknown.into()),
            }
        }
        Ok(None)
    }

    /// On the primary: commits the writes of the secondary `id`.
    pub async fn commit_for_secondary(&self, id: &str, writes: &mut SharedWrites) -> Result<CommitResult, RequestError> {
        if writes.time_ms.is_some_and(|time_ms| Duration::from_millis(time_ms.abs_diff(self.context.now().0)) > CLOCK_TOLERANCE) {
            return Err(EngineError::Unavailable(OTHER_CLOCK.to_owned()).into());
        }
        let footprint = Footprint::current().filter(|_| self.context.store.capabilities().shared_writes).ok_or(RequestError::NoActive)?;
        self.check_commit(id, writes)?;
        footprint.raise(writes.durability);
        let committed = self.context.write(|txn| self.apply_writes(writes, txn)).await?;
        footprint.state().is_lease_change = committed && writes.needs_confirmation;
        Ok(CommitResult { committed })
    }

    /// A secondary writes only rows that its filter selects: portable ones, and those of a login: its entity, and the rows of the auth method,
    /// where it spends a secret ID.
    fn check_commit(&self, id: &str, commit: &mut SharedWrites) -> Result<(), EngineError> {
        let filter = self.replication.filters.filter_of(id).map_err(EngineError::Unavailable)?;
        let is_selected = |path: &str| filter.as_ref().is_none_or(|filter| filter.selects(path));
        let router = self.mounts.router()?;
        let is_of_auth_method = |path: &str| {
            let mounted = path.split('/').next().and_then(|mount_id| router.by_id(mount_id));
            mounted.is_some_and(|mounted| mounted.class == MountClass::Auth && self.issues_portable(mounted.mount.id.as_str()))
        };
        // Existing tokens and leases outlive the setting.
        let has_portable_rows = self.uses_portable_rows();
        let is_of_token = |path: &str| portable::home_mount_of_row(path).is_some() || identity_keys::is_of_new_entity(path);
        let is_writable = |path: &str| has_portable_rows && is_of_token(path) || is_of_auth_method(path);
        if !commit.written.iter().all(|(path, _)| is_selected(path) && is_writable(path)) {
            return Err(EngineError::Unavailable("the primary's settings or paths filter don't let this site write these rows".to_owned()));
        }
        commit.read.retain(|(path, _)| is_selected(path));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestCore;

    /// The members of a group write the row one after the other.
    #[tokio::test]
    async fn all_uses_of_a_group_are_subtracted_from_a_row_that_has_changed() {
        let test = TestCore::new(&[]).await;
        let (context, key) = (test.core.context(), RowKey::shared("sys/token/id/counted"));
        let entry = |num_uses| TokenEntry { num_uses, ..TokenEntry::default() };
        let encoded = |num_uses| STANDARD.encode(serde_json::to_vec(&entry(num_uses)).unwrap());
        let store = |txn: &mut Txn| {
            txn.put_json(key.clone(), &entry(4));
            Ok(())
        };
        context.write(store).await.unwrap();

        for (written, expected) in [
            (vec![Some(4)], Some(3)),
            (vec![Some(4), Some(3)], Some(2)),
            (vec![Some(4), Some(3), Some(2), Some(1)], None),
            (vec![Some(4), Some(3), Some(2), Some(1), None], None),
        ] {
            let path = key.path.to_string();
            let writes = SharedWrites {
                read: vec![(path.clone(), Some("an earlier version".to_owned()))],
                written: written.iter().map(|num_uses| (path.clone(), num_uses.map(encoded))).collect(),
                counted: vec![(path, encoded(5))],
                ..SharedWrites::default()
            };
            let mut txn = context.begin().unwrap();
            let is_applied = test.core.pipeline.sites.apply_writes(&writes, &mut txn).unwrap();
            let remaining = txn.get_json::<TokenEntry>(&key).unwrap().unwrap().num_uses;
            assert_eq!(is_applied.then_some(remaining), expected, "{written:?}");
        }
    }
}
