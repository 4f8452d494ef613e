//! Accepts diverged writes of another cluster: each path completely, or not at all.
//!
//! Rows that were written or deleted here since the histories diverged are not replaced, unless their engine can merge both values, or the
//! operator forces it. Then the replaced values are set aside in turn.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use super::changes::ChangeTracker;
use super::items::{DivergedPath, one};
use super::replaced::Writes;
use super::row_checks::HandedRow;
use super::{Divergence, LeftRow};
use crate::access::lease::LeaseManager;
use crate::access::stored_lease::StoredLease;
use crate::access::token::TokenEntry;
use crate::base::{keys, portable};
use crate::mounts::{MountedEngine, Router};
use crate::set::filter::SecondaryFilter;
use crate::set::record::PromotionRecord;
use coffer_barrier::{PORTABLE_ROWS, Txn};
use coffer_sdk::root_rotation::holds_credential;
use coffer_sdk::{EngineError, EngineKind, FieldData, MountClass};
use coffer_state_machine::WalLog;
use coffer_types::{RowKey, Scope, Secret};

/// Path of the endpoint below `sys/`.
pub(crate) const TAKE_OVER: &str = "replication/performance/divergence/take-over";

/// The request to the primary.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct HandOverRequest {
    /// The earliest point at which a history of the shared log diverged.
    pub parted: Option<PromotionRecord>,
    /// The history hash there, in hexadecimal; empty if it is unknown.
    pub parted_history: String,
    /// The earliest point at which a history of the DR log diverged.
    pub dr_parted: Option<PromotionRecord>,
    /// The history hash there, like `parted_history`.
    pub dr_parted_history: String,
    /// Whether some diverged writes are only in a snapshot.
    pub has_unlisted_writes: bool,
    /// Whether newer values are replaced.
    pub force: bool,
    pub items: Vec<HandedItem>,
    /// The paths of a dry run.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub trial_items: Vec<HandedItem>,
}

/// One path.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct HandedItem {
    pub path: String,
    /// Paths of the shared rows with their values in base64; `None` for a deletion.
    rows: Vec<(String, Option<String>)>,
    /// Local rows, encoded like `rows`. Only the other cluster of a DR pair accepts them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub local_rows: Vec<(String, Option<String>)>,
}

impl std::fmt::Debug for HandedItem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "HandedItem({})", self.path)
    }
}

/// The result, by path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct HandOverResult {
    /// Paths that the sender need not keep any longer.
    pub taken: Vec<String>,
    /// Rejected paths, with the reason.
    pub refused: std::collections::BTreeMap<String, String>,
}

const NEWER: &str = "it was changed on the primary since: read both and write what is right, or replace it with force=true";
const MAY_BE_DELETED: &str = "it may have been deleted on the primary since, whose records no longer tell: create it with force=true";

const ROOT_CREDENTIAL: &str = "it was changed on the primary since, and has a root credential that may be the only valid one: export this \
                               path, write what is right on the primary, then discard it";

type Value = Option<Secret<Vec<u8>>>;

impl From<&DivergedPath> for HandedItem {
    fn from(item: &DivergedPath) -> Self {
        let of_scope = |scope| {
            let rows = item.latest().filter(|row| row.key.scope == scope);
            rows.map(|row| (row.key.path.to_string(), row.value.as_ref().map(|value| STANDARD.encode(value.expose())))).collect()
        };
        Self { path: item.path.clone(), rows: of_scope(Scope::Shared), local_rows: of_scope(Scope::Local) }
    }
}

/// Rejects a hand-over of a filtered site with rows that its filter excludes, or with a filter.
pub(crate) fn check_hand_over(filter: &SecondaryFilter, data: &FieldData) -> Result<(), EngineError> {
    let request = HandOverRequest::parse(data)?;
    let directories = keys::set_directories(WalLog::Performance);
    let is_foreign = |(path, _): &(String, _)| path.starts_with(&directories.path) || filter.excludes(path);
    match request.items.iter().chain(&request.trial_items).find(|item| item.rows.iter().any(is_foreign)) {
        Some(item) => Err(EngineError::Invalid(format!(
            "a site with a paths filter hands over neither filters nor excluded paths: write {} on the primary, then discard it",
            item.path
        ))),
        None => Ok(()),
    }
}

impl HandOverRequest {
    pub(super) fn parse(data: &FieldData) -> Result<Self, EngineError> {
        serde_json::from_value(data.0.clone().into()).map_err(|error| EngineError::Invalid(format!("invalid hand-over request: {error}")))
    }

    /// Of a dry run: the real request.
    fn of_trial(&self) -> Option<Self> {
        (!self.trial_items.is_empty()).then(|| Self { items: self.trial_items.clone(), trial_items: Vec::new(), ..self.clone() })
    }
}

impl HandedItem {
    fn decode(&self) -> Result<Vec<(RowKey, Value)>, EngineError> {
        let rows = self.rows.iter().map(|row| (Scope::Shared, row)).chain(self.local_rows.iter().map(|row| (Scope::Local, row)));
        rows.map(|(scope, (path, value))| {
            let value = value.as_ref().map(|text| STANDARD.decode(text).map(Secret::new)).transpose();
            Ok((RowKey::new(scope, path.as_str()), value.map_err(|_| EngineError::invalid("a value must be in base64"))?))
        })
        .collect()
    }
}

/// Returns the reason why a row conflicts with this cluster's. `grants_access`: a row that must not return after its deletion.
fn conflict(ours: Option<&[u8]>, theirs: Option<&[u8]>, has_changed: Option<bool>, grants_access: bool) -> Option<&'static str> {
    match (ours, has_changed) {
        _ if ours == theirs => None,
        (_, Some(false)) => None,
        (None, None) => grants_access.then_some(MAY_BE_DELETED),
        (_, Some(true)) | (Some(_), None) => Some(NEWER),
    }
}

/// Returns the mount of an engine's row, and the row's name there.
fn mount_of<'a>(mounts: &'a Router, key: &'a RowKey) -> Option<(&'a MountedEngine, &'a str)> {
    let (id, name) = key.path.strip_prefix(PORTABLE_ROWS).unwrap_or(&key.path).split_once('/')?;
    Some((mounts.by_id(id)?, name))
}

/// Returns the value of a row that both clusters have changed; `None` if an operator must decide.
fn merge(kind: &EngineKind, name: &str, row: &HandedRow<'_>) -> Option<Value> {
    match row.ours.zip(row.theirs) {
        Some((ours, theirs)) => (kind.merge)(name, ours, theirs).map(Some),
        None => (kind.deletion_wins)(name).then_some(None),
    }
}

fn holds_root_credential(txn: &mut Txn, mounts: &Router, key: &RowKey) -> Result<bool, EngineError> {
    let Some((mounted, name)) = mount_of(mounts, key) else { return Ok(false) };
    let Some((kind, backend)) = mounted.engine() else { return Ok(false) };
    Ok(holds_credential(backend.engine(), name, &mut txn.storage(&mounted.mount.id, mounted.mount.scope, kind.local))?)
}

fn bytes_of(value: Option<&Secret<Vec<u8>>>) -> Option<&[u8]> {
    value.map(|value| value.expose().as_slice())
}

impl Divergence {
    /// Writes the rows of `request` to `txn`.
    pub(super) fn take_over(&self, txn: &mut Txn, request: &HandOverRequest) -> Result<HandOverResult, EngineError> {
        if let Some(request) = request.of_trial() {
            // The transaction is dropped.
            return self.take_over(&mut self.begin()?, &request);
        }
        let mounts = self.mounts.router().map_err(|error| EngineError::Unavailable(error.to_string()))?;
        let changes = ChangeTracker::new(txn, self.ctx.store.as_ref(), request)?;
        let mut result = HandOverResult::default();
        let mut replaced = Writes::new();
        for item in &request.items {
            match self.take_item(txn, &mounts, item, &changes, request)? {
                Ok(values) => {
                    replaced.extend(values);
                    result.taken.push(item.path.clone());
                }
                Err(why) => result.refused.extend([(item.path.clone(), why.to_owned())]),
            }
        }
        self.set_aside_replaced(txn, replaced).map(|()| result)
    }

    /// As [`Self::take_over`], from a DR secondary. A cluster that cannot write shared rows lists them as its own diverged writes.
    pub(super) fn take_over_from_dr(&self, txn: &mut Txn, request: &HandOverRequest) -> Result<HandOverResult, EngineError> {
        if let Some(request) = request.of_trial() {
            return self.take_over_from_dr(&mut self.begin()?, &request);
        }
        let mut request = request.clone();
        let mut deferred = Writes::new();
        let mut paths = Vec::new();
        let mut refused = Vec::new();
        if !txn.reader().capabilities().shared_writes {
            for item in request.items.extract_if(.., |item| !item.rows.is_empty()) {
                // The later copy of a row hides the earlier one, which may be a revocation.
                if one(self.ctx.store.reader().as_ref(), self.held()?.as_ref(), &item.path)?.is_some() {
                    refused.push((item.path, "the DR primary has diverged writes of this path too: hand those over first".to_owned()));
                    continue;
                }
                deferred.extend(item.decode()?.into_iter().map(|(key, value)| (item.path.clone(), key, value)));
                paths.push(item.path);
            }
        }
        self.set_aside_in(txn, deferred, LeftRow::default())?;
        let mut result = self.take_over(txn, &request)?;
        result.taken.extend(paths);
        result.refused.extend(refused);
        Ok(result)
    }

    /// Writes the rows of one path. Returns the values that `force` has replaced, or the reason why the path is rejected.
    fn take_item(
        &self,
        txn: &mut Txn,
        mounts: &Router,
        item: &HandedItem,
        changes: &ChangeTracker,
        request: &HandOverRequest,
    ) -> Result<Result<Writes, &'static str>, EngineError> {
        let namespaces = self.ctx.namespaces()?;
        let mut rows = item.decode()?;
        let mut has_changes = false;
        if let [(key, theirs)] = rows.as_slice()
            && self.take_credential(txn, key, bytes_of(theirs.as_ref()))?
        {
            return Ok(Ok(Writes::new()));
        }
        let mut conflicts = Writes::new();
        let mut merged = Vec::new();
        let mut unmerged = None;
        for (at, (key, theirs)) in rows.iter().enumerate() {
            let ours = txn.get(key)?;
            let row = HandedRow { key, ours: bytes_of(ours.as_ref()), theirs: bytes_of(theirs.as_ref()) };
            let revision = txn.revision(key)?.map(|revision| revision.0);
            let has_changed = row.was_deleted(txn)?.or(changes.has_changed(key, revision));
            // The write that released a name or an alias may be missing.
            let is_contested = has_changed != Some(false) || (request.has_unlisted_writes && theirs.is_some());
            if let Some(why) = row.rejection(txn, mounts, &namespaces, is_contested)? {
                return Ok(Err(why));
            }
            has_changes |= row.ours != row.theirs;
            let in_mount = mount_of(mounts, key);
            let grants_access = in_mount.is_none_or(|(mounted, _)| mounted.class == MountClass::Auth);
            let Some(why) = conflict(row.ours, row.theirs, has_changed, grants_access) else { continue };
            let mergeable = if why == NEWER { in_mount } else { None };
            match mergeable.and_then(|(mounted, name)| merge(mounted.engine()?.0, name, &row)) {
                Some(value) => merged.push((at, value)),
                None if holds_root_credential(txn, mounts, key)? => return Ok(Err(ROOT_CREDENTIAL)),
                None => unmerged = Some(why),
            }
            conflicts.extend(ours.map(|ours| (item.path.clone(), key.clone(), Some(ours))));
        }
        match unmerged {
            Some(why) if !request.force => return Ok(Err(why)),
            Some(_) => {}
            None => {
                conflicts.clear();
                merged.into_iter().for_each(|(at, value)| rows[at].1 = value);
            }
        }
        if !has_changes {
            rows.clear();
        }
        // Equal rows are written too: an engine's cache may depend on the revision of any row of the path.
        for (key, value) in rows {
            if let Some((namespace, ..)) = keys::split_mount(&key.path) {
                txn.put(keys::mount_epoch(key.scope, &namespace), Vec::new().into());
            }
            match value {
                Some(value) => txn.put(key.clone(), value),
                None => txn.delete(key.clone()),
            }
            if let Some((mounted, name)) = mount_of(mounts, &key)
                && let Some((kind, _)) = mounted.engine()
            {
                (kind.after_hand_over)(name, &mut txn.storage(&mounted.mount.id, mounted.mount.scope, kind.local), self.ctx.now());
            }
        }
        Ok(Ok(conflicts))
    }

    /// Handles the row of a token or a lease, which has indexes here. A token only loses validity. Returns false for other rows.
    fn take_credential(&self, txn: &mut Txn, key: &RowKey, theirs: Option<&[u8]>) -> Result<bool, EngineError> {
        let below = |prefix: &str| key.path.strip_prefix(prefix).filter(|id| key.scope == portable::scope_of(id));
        let invalid = |_| EngineError::invalid("invalid token or lease");
        if let Some(hash) = below(&keys::token("").path) {
            let theirs = theirs.map(serde_json::from_slice::<TokenEntry>).transpose().map_err(invalid)?;
            match (txn.get_json::<TokenEntry>(key)?, theirs) {
                (Some(ours), Some(theirs)) if !theirs.is_revoked && theirs.num_uses > 0 => {
                    txn.put_json(key.clone(), &TokenEntry { num_uses: ours.num_uses.min(theirs.num_uses), ..ours });
                }
                (_, Some(theirs)) if theirs.spares_children => self.tokens.revoke_orphan(txn, hash, self.ctx.now())?,
                _ => self.tokens.revoke(txn, hash, self.ctx.now())?,
            }
        } else if let Some(id) = below(&keys::leases(key.scope, "").path) {
            match theirs.map(serde_json::from_slice).transpose().map_err(invalid)? {
                Some(StoredLease::Secret(lease)) => LeaseManager::take_over(txn, id, Some(*lease), self.ctx.now())?,
                Some(StoredLease::Token { .. }) => {}
                None => LeaseManager::take_over(txn, id, None, self.ctx.now())?,
            }
        } else {
            return Ok(false);
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_on_the_primary_stays_even_if_it_is_a_deletion() {
        for (ours, theirs, has_changed, grants_access, expected) in [
            (Some("a"), Some("a"), Some(true), true, None),
            (None, None, None, true, None),
            (Some("a"), Some("b"), Some(false), true, None),
            (Some("a"), None, Some(false), true, None),
            (None, Some("b"), Some(false), true, None),
            (None, Some("b"), None, false, None),
            (None, Some("b"), None, true, Some(MAY_BE_DELETED)),
            (None, Some("b"), Some(true), false, Some(NEWER)),
            (Some("a"), Some("b"), Some(true), false, Some(NEWER)),
            (Some("a"), Some("b"), None, false, Some(NEWER)),
            (Some("a"), None, None, false, Some(NEWER)),
        ] {
            let actual = conflict(ours.map(str::as_bytes), theirs.map(str::as_bytes), has_changed, grants_access);
            assert_eq!(actual, expected, "{ours:?} {theirs:?} {has_changed:?} {grants_access}");
        }
    }
}
