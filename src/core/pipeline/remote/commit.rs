//! Optimistic concurrency between sites: the primary commits a secondary's writes if the rows that it has read are unchanged.
//!
//! Revisions differ between clusters, but ciphertexts don't, and each write has a new nonce. So their hashes are the preconditions.
//! Uses of a token or a secret ID are subtracted instead: otherwise the primary's clients would starve those of a distant site.
//!
//! | Step | After a failure in this step |
//! | --- | --- |
//! | the secondary sends the rows (`commit_sender`), until a primary has received them | nothing is written |
//! | the primary checks the filter and the hashes | nothing is written. After a conflict, the secondary catches up and runs the request again |
//! | the primary commits, and responds | the outcome is unknown |
//! | the secondary receives the record, and confirms it (`forwarder`) | the outcome is unknown |
//! | the secondary commits its local rows (`base::context::portable`) | new rows only expire, but a spent use stays spent |

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep};

use super::call::{CommitOutcome, CommitResults, Commits, SharedRow, SharedWrites};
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
use coffer_types::{Position, RowKey, Secret};

const COMMITS: &str = "coffer_portable_commits_total";
const NO_PRIMARY: &str = "this site cannot change portable tokens or leases while it has no primary: use another site";
const BEHIND: &str = "this site is behind its primary, try again";
const OTHER_CLOCK: &str = "the clocks of this site and its primary differ by more than five minutes, so it cannot change portable tokens or \
                           leases: correct the clocks, or use another site";
pub(super) const FORBIDDEN: &str = "the primary's settings or paths filter don't let this site write these rows";

type Version = [u8; blake3::OUT_LEN];

fn version_of(ciphertext: &[u8]) -> Version {
    blake3::hash(ciphertext).into()
}

fn shared_row(key: &RowKey, value: Option<&[u8]>) -> SharedRow {
    SharedRow { path: key.path.to_string(), value: value.map(Bytes::copy_from_slice) }
}

/// Returns the last value that `rows` have for `path`.
fn value_in<'r>(rows: &'r [SharedRow], path: &str) -> Option<&'r [u8]> {
    rows.iter().rfind(|row| row.path == path)?.value.as_deref()
}

/// The transaction of the primary for all commits of one call.
struct SharedTxn<'t, 'c> {
    txn: &'t mut Txn,
    /// Most commits read the same rows, such as a role.
    versions: HashMap<&'c str, Option<Version>>,
    /// The rows that earlier commits have written.
    written: HashSet<&'c str>,
}

impl<'t, 'c> SharedTxn<'t, 'c> {
    fn new(txn: &'t mut Txn) -> Self {
        Self { txn, versions: HashMap::new(), written: HashSet::new() }
    }

    fn is_unchanged(&mut self, read: &'c SharedRow) -> Result<bool, BarrierError> {
        let path = read.path.as_str();
        if self.written.contains(path) {
            return Ok(false);
        }
        if !self.versions.contains_key(path) {
            self.versions.insert(path, self.txn.get_raw(&RowKey::shared(path))?.map(|ciphertext| version_of(&ciphertext)));
        }
        Ok(self.versions[path].as_ref().map(Version::as_slice) == read.value.as_deref())
    }

    fn write(&mut self, row: &'c SharedRow) {
        let key = RowKey::shared(row.path.as_str());
        match &row.value {
            Some(value) => self.txn.put(key, Secret::new(value.to_vec())),
            None => self.txn.delete(key),
        }
        self.txn.mark_critical();
        self.written.insert(&row.path);
    }
}

impl Sites {
    /// `view` has the rows that `part` has read.
    fn encode_writes(&self, part: SharedPart, view: &dyn ReadView) -> Result<SharedWrites, WriteError> {
        let mut commit = SharedWrites::default();
        for key in part.read {
            let stored = view.get(&key).map_err(BarrierError::from)?;
            if let Some(stored) = &stored
                && let Some((_, Write::Put(written))) = part.written.iter().rfind(|(written_key, _)| *written_key == key)
            {
                let read = decrypt_value(&self.context.keys()?.keyring, &key, &stored.value)?;
                if self.merge_uses(&key, ChangedRow { read: read.expose(), written: written.expose(), stored: read.expose() }).is_some() {
                    commit.counted.push(shared_row(&key, Some(read.expose())));
                }
            }
            commit.read.push(shared_row(&key, stored.map(|stored| version_of(&stored.value)).as_ref().map(Version::as_slice)));
        }
        for (key, write) in &part.written {
            commit.written.push(match write {
                Write::Put(value) => shared_row(key, Some(value.expose())),
                Write::Delete => shared_row(key, None),
                Write::PutRaw(_) => return Err(EngineError::Internal("a secondary has written a raw shared row".to_owned()).into()),
            });
        }
        Ok(commit)
    }

    /// Writes all rows of one commit, or none after a conflict. The secondary has only the rows that `is_selected`.
    fn apply_writes<'c>(
        &self,
        writes: &'c SharedWrites,
        is_selected: impl Fn(&str) -> bool,
        shared: &mut SharedTxn<'_, 'c>,
    ) -> Result<CommitOutcome, EngineError> {
        let mut merged = Vec::new();
        for read in writes.read.iter().filter(|row| is_selected(&row.path)) {
            if !shared.is_unchanged(read)? {
                let key = RowKey::shared(read.path.as_str());
                let Some(value) = self.merge_counted_row(writes, &key, shared.txn)? else { return Ok(CommitOutcome::Conflict) };
                merged.push((key, value));
            }
        }
        for row in &writes.written {
            shared.write(row);
        }
        for (key, value) in merged {
            shared.txn.put(key, value);
        }
        Ok(CommitOutcome::Committed)
    }

    /// Returns the value to store in a row that has changed since the secondary read it; `None` on a conflict.
    fn merge_counted_row(&self, writes: &SharedWrites, key: &RowKey, txn: &mut Txn) -> Result<Option<Secret<Vec<u8>>>, EngineError> {
        let Some((read, written)) = value_in(&writes.counted, &key.path).zip(value_in(&writes.written, &key.path)) else { return Ok(None) };
        let Some(stored) = txn.get(key)? else { return Ok(None) };
        Ok(self.merge_uses(key, ChangedRow { read, written, stored: stored.expose() }))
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
        let writes = self.encode_writes(part, view)?;
        let result = self.exchange_commit(&writes, needs_confirmation).await;
        let outcome = match &result {
            Ok(RemoteCommit::Done(_)) => "committed",
            Ok(RemoteCommit::Conflict | RemoteCommit::Promoted) => "conflict",
            Err(WriteError::Commit(CommitError::Unknown)) => "unknown",
            Err(_) => "refused",
        };
        metrics::counter!(COMMITS, "outcome" => outcome).increment(1);
        result
    }

    async fn exchange_commit(&self, writes: &SharedWrites, needs_confirmation: bool) -> Result<RemoteCommit, WriteError> {
        let Some((outcome, position)) = self.send_across_failover(writes, needs_confirmation).await? else {
            return Ok(RemoteCommit::Promoted);
        };
        match outcome {
            CommitOutcome::Committed if self.primary.wait_until_replicated(position).await => Ok(RemoteCommit::Done(position)),
            CommitOutcome::Committed => Err(CommitError::Unknown.into()),
            CommitOutcome::Conflict if self.primary.wait_until_replicated(position).await => Ok(RemoteCommit::Conflict),
            CommitOutcome::Conflict => Err(EngineError::Unavailable(BEHIND.to_owned()).into()),
            CommitOutcome::Forbidden => Err(EngineError::Unavailable(FORBIDDEN.to_owned()).into()),
        }
    }

    /// Sends `writes` until a primary has received them. Returns `None` if this cluster has become the primary.
    async fn send_across_failover(
        &self,
        writes: &SharedWrites,
        needs_confirmation: bool,
    ) -> Result<Option<(CommitOutcome, Position)>, WriteError> {
        let deadline = Instant::now() + self.gate.failover_time();
        while self.context.store.role().is_secondary() {
            if self.is_cut_off() || Instant::now() >= deadline || self.lifecycle.node_state() != NodeState::Active {
                return Err(EngineError::Unavailable(NO_PRIMARY.to_owned()).into());
            }
            match self.commits.send(writes, needs_confirmation).await {
                Ok(reply) => return Ok(Some(reply)),
                Err(CallError::NotSent(_)) => sleep(FAILOVER_POLL_INTERVAL).await,
                Err(CallError::Rejected(error)) => return Err(error.into()),
                Err(CallError::Unknown(_)) => return Err(CommitError::Unknown.into()),
            }
        }
        Ok(None)
    }

    /// On the primary: commits the transactions of the secondary `id` in one log entry, except for those that fail their checks.
    pub async fn commit_for_secondary(&self, id: &str, commits: &Commits) -> Result<CommitResults, RequestError> {
        if commits.time_ms.is_some_and(|time_ms| Duration::from_millis(time_ms.abs_diff(self.context.now().0)) > CLOCK_TOLERANCE) {
            return Err(EngineError::Unavailable(OTHER_CLOCK.to_owned()).into());
        }
        let footprint = Footprint::current().filter(|_| self.context.store.capabilities().shared_writes).ok_or(RequestError::NoActive)?;
        footprint.raise(commits.durability.parse().map_err(|_| EngineError::invalid("a commit has an unknown durability"))?);
        let filter = self.replication.filters.filter_of(id).map_err(EngineError::Unavailable)?;
        let is_selected = |path: &str| filter.as_ref().is_none_or(|filter| filter.selects(path));
        let is_writable = self.writable_rows()?;
        let write = self.context.write(|txn| {
            let mut shared = SharedTxn::new(txn);
            let mut outcomes = Vec::with_capacity(commits.parts.len());
            for writes in &commits.parts {
                let is_permitted = writes.written.iter().all(|row| is_selected(&row.path) && is_writable(&row.path));
                outcomes.push(if is_permitted { self.apply_writes(writes, is_selected, &mut shared)? } else { CommitOutcome::Forbidden });
            }
            Ok(outcomes)
        });
        let outcomes = write.await?;
        footprint.state().is_lease_change = commits.needs_confirmation && outcomes.contains(&CommitOutcome::Committed);
        Ok(CommitResults { outcomes })
    }

    /// Returns a test of paths. A secondary writes only portable rows, and those of a login: its entity, and the rows of the auth method,
    /// where it spends a secret ID.
    fn writable_rows(&self) -> Result<impl Fn(&str) -> bool, EngineError> {
        let router = self.mounts.router()?;
        let is_of_auth_method = move |path: &str| {
            let mounted = path.split('/').next().and_then(|mount_id| router.by_id(mount_id));
            mounted.is_some_and(|mounted| mounted.class == MountClass::Auth && self.issues_portable(mounted.mount.id.as_str()))
        };
        // Existing tokens and leases outlive the setting.
        let has_portable_rows = self.uses_portable_rows();
        let is_of_token = |path: &str| portable::home_mount_of_row(path).is_some() || identity_keys::is_of_new_entity(path);
        Ok(move |path: &str| has_portable_rows && is_of_token(path) || is_of_auth_method(path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestCore;
    use CommitOutcome::{Committed, Conflict};

    fn token(num_uses: u32) -> Vec<u8> {
        serde_json::to_vec(&TokenEntry { num_uses, ..TokenEntry::default() }).unwrap()
    }

    fn key() -> RowKey {
        RowKey::shared("sys/token/id/counted")
    }

    /// Applies `parts` to a token with four uses. Returns their outcomes, and the remaining uses.
    async fn apply(parts: impl FnOnce(SharedRow) -> Vec<SharedWrites>) -> (Vec<CommitOutcome>, u32) {
        let test = TestCore::new(&[]).await;
        let store = |txn: &mut Txn| {
            txn.put(key(), Secret::new(token(4)));
            Ok(())
        };
        test.core.context().write(store).await.unwrap();
        let mut txn = test.core.context().begin().unwrap();
        let parts = parts(shared_row(&key(), Some(&version_of(&txn.get_raw(&key()).unwrap().unwrap()))));
        let mut shared = SharedTxn::new(&mut txn);
        let outcomes = parts.iter().map(|writes| test.core.pipeline.sites.apply_writes(writes, |_| true, &mut shared).unwrap()).collect();
        (outcomes, txn.get_json::<TokenEntry>(&key()).unwrap().unwrap().num_uses)
    }

    /// The members of a group write the row one after the other.
    #[tokio::test]
    async fn all_uses_of_a_group_are_subtracted_from_a_row_that_has_changed() {
        for (written, expected) in [
            (vec![Some(4)], (Committed, 3)),
            (vec![Some(4), Some(3)], (Committed, 2)),
            (vec![Some(4), Some(3), Some(2), Some(1)], (Conflict, 4)),
            (vec![Some(4), Some(3), Some(2), Some(1), None], (Conflict, 4)),
        ] {
            let writes = SharedWrites {
                read: vec![shared_row(&key(), Some(b"an earlier version"))],
                written: written.iter().map(|num_uses| shared_row(&key(), num_uses.map(token).as_deref())).collect(),
                counted: vec![shared_row(&key(), Some(&token(5)))],
            };
            assert_eq!(apply(|_| vec![writes]).await, (vec![expected.0], expected.1), "{written:?}");
        }
    }

    #[tokio::test]
    async fn a_commit_depends_on_the_earlier_ones_of_its_call() {
        let parts = |read: SharedRow| {
            let reader = SharedWrites { read: vec![read], ..SharedWrites::default() };
            let writer = SharedWrites { written: vec![shared_row(&key(), Some(&token(3)))], ..reader.clone() };
            let user = SharedWrites { counted: vec![shared_row(&key(), Some(&token(4)))], ..writer.clone() };
            vec![reader.clone(), user.clone(), reader, writer, user.clone(), user.clone(), user]
        };
        assert_eq!(apply(parts).await, (vec![Committed, Committed, Conflict, Conflict, Committed, Committed, Conflict], 1));
    }
}
