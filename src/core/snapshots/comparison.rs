//! Compares a snapshot that has this cluster's keys with the present state, in one pass over both.
//!
//! A revoked token leaves no row. So tokens and leases keep their present rows, and the local tokens that the snapshot lacks are revoked.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use serde::de::DeserializeOwned;

use super::report::RestoreReport;
use super::row_rules::{core_rule, grant_path, set_rule};
use crate::access::StoredLease;
use crate::access::token::{TokenEntry, TokenStore};
use crate::base::{Namespaces, keys};
use crate::mounts::{MountEntry, MountedEngine};
use coffer_barrier::{BarrierError, Keyring, decrypt_value};
use coffer_sdk::undo::{Phase, RowKind, find_engine_row};
use coffer_sdk::{EngineError, MountClass, OnRestore};
use coffer_snapshot::{SnapshotError, SnapshotRow};
use coffer_storage::ReadView;
use coffer_types::{RowKey, Scope, Timestamp};

/// Size of the present rows that are read at once.
const PAGE_BYTES: usize = 1024 * 1024;

/// A valid token that the restore revokes.
pub(super) struct EndedToken {
    pub key: String,
    /// Whether its leases stay until they expire: applications still use their secrets.
    pub spares_leases: bool,
}

/// Differences between a snapshot and the state after its restore.
#[derive(Default)]
pub(super) struct Differences {
    /// Rows that get their present value.
    pub kept: Vec<RowKey>,
    /// Rows of the snapshot that are left out.
    pub dropped: Vec<RowKey>,
    pub ended_tokens: Vec<EndedToken>,
    /// Ids of the present mounts that the snapshot lacks at their paths.
    pub displaced_mounts: Vec<String>,
    /// Ids of the snapshot's mounts.
    pub former_mounts: BTreeSet<String>,
    pub report: RestoreReport,
}

/// The inputs of a comparison.
pub(super) struct Comparison {
    pub present: Arc<dyn ReadView>,
    /// Decrypts both states.
    pub keyring: Keyring,
    pub tokens: Arc<TokenStore>,
    pub namespaces: Arc<Namespaces>,
    /// The enabled mounts, and the disabled ones that may still have rows.
    pub mounts: HashMap<String, Arc<MountedEngine>>,
    /// Keys of the caller's token and of its ancestors.
    pub caller_tokens: Vec<String>,
    /// Whether only the rows of the set are kept.
    pub is_exact: bool,
    pub now: Timestamp,
}

/// A row in both states.
struct Row {
    key: RowKey,
    former: Option<Bytes>,
    present: Option<Bytes>,
}

/// The present rows of the scopes that a snapshot has, in its order.
struct PresentRows<'a> {
    view: &'a dyn ReadView,
    scopes: &'static [Scope],
    after: Option<Arc<str>>,
    page: VecDeque<SnapshotRow>,
}

impl PresentRows<'_> {
    /// Returns the next row, unless it comes after `end`.
    fn next_until(&mut self, end: Option<&RowKey>) -> Result<Option<SnapshotRow>, BarrierError> {
        while self.page.is_empty()
            && let Some((&scope, later_scopes)) = self.scopes.split_first()
        {
            let rows = self.view.rows(scope, self.after.as_deref(), PAGE_BYTES)?;
            self.after = rows.last().map(|(path, _)| path.clone());
            self.page.extend(rows.into_iter().map(|(path, stored)| SnapshotRow { key: RowKey::new(scope, path), value: stored.value }));
            if self.page.is_empty() {
                self.scopes = later_scopes;
            }
        }
        let order = |key: &RowKey| (key.scope != Scope::Shared, key.path.clone());
        Ok(self.page.pop_front_if(|row| end.is_none_or(|end| order(&row.key) <= order(end))))
    }
}

struct ComparisonError(EngineError);

impl From<SnapshotError> for ComparisonError {
    fn from(error: SnapshotError) -> Self {
        Self(EngineError::Invalid(error.to_string()))
    }
}

/// The state of a running comparison.
struct Pass<'a> {
    inputs: &'a Comparison,
    differences: Differences,
    /// Credentials of the snapshot that no longer exist.
    spent: Vec<RowKey>,
    /// Folders of credentials whose deleted owners return.
    returning_folders: BTreeSet<String>,
}

impl Comparison {
    /// Blocks until all of `snapshot` is read.
    pub fn run(&self, snapshot: impl Read) -> Result<Differences, EngineError> {
        let mut pass = Pass { inputs: self, differences: Differences::default(), spent: Vec::new(), returning_folders: BTreeSet::new() };
        let mut rows = PresentRows { view: &*self.present, scopes: &[Scope::Shared, Scope::Local], after: None, page: VecDeque::new() };
        let read = coffer_snapshot::read(snapshot, |former| match former.key.scope {
            Scope::Node => Ok(()),
            Scope::Shared | Scope::Local => pass.advance(&mut rows, former).map_err(ComparisonError),
        });
        read.map_err(|ComparisonError(error)| error)?;
        while let Some(SnapshotRow { key, value }) = rows.next_until(None)? {
            pass.visit(Row { key, former: None, present: Some(value) })?;
        }
        Ok(pass.finish())
    }

    /// Returns `None` for a damaged row too: a restore may be its repair.
    fn decode<T: DeserializeOwned>(&self, key: &RowKey, value: Option<&Bytes>) -> Option<T> {
        serde_json::from_slice(decrypt_value(&self.keyring, key, value?).ok()?.expose()).ok()
    }

    /// Returns the mount of an engine's row, and the row's name there.
    fn engine_row<'k>(&self, key: &'k RowKey) -> Option<(&MountedEngine, &'k str)> {
        let (mount_id, name) = key.path.split_once('/')?;
        Some((self.mounts.get(mount_id)?, name))
    }

    fn rule(&self, key: &RowKey) -> OnRestore {
        let of_engine = || self.engine_row(key).and_then(|(mounted, name)| Some(mounted.engine()?.0.restore_rule(name)));
        let applies = |rule: &OnRestore| !self.is_exact || matches!(rule, OnRestore::Key);
        set_rule(key).or_else(|| core_rule(key).or_else(of_engine).filter(applies)).unwrap_or(OnRestore::Replaced)
    }

    /// Reports whether a row is in the cubbyhole of a local token that no longer exists.
    fn is_of_ended_token(&self, key: &RowKey) -> Result<bool, BarrierError> {
        let folder = key.path.strip_prefix(keys::CUBBYHOLE_ID).filter(|_| key.scope == Scope::Local && !self.is_exact);
        let Some(token_key) = folder.and_then(|folder| folder.split('/').nth(1)) else { return Ok(false) };
        Ok(self.present.get(&keys::token(token_key))?.is_none())
    }

    fn api_path(&self, key: &RowKey) -> Option<String> {
        let (mounted, name) = self.engine_row(key)?;
        Some(format!("{}{}", mounted.mount.path, (mounted.engine()?.0.api_path)(&mounted.mount, name)))
    }

    /// Returns the API path of a user, a role or a policy.
    fn grant_path(&self, key: &RowKey) -> Option<String> {
        if let Some((namespace, path)) = grant_path(&key.path) {
            return Some([self.namespaces.by_id(&namespace).map_or("", |namespace| namespace.path.as_str()), &path].concat());
        }
        let (mounted, name) = self.engine_row(key).filter(|(mounted, _)| mounted.class == MountClass::Auth)?;
        let (kind, _) = find_engine_row(mounted.engine()?.0.history, name)?;
        matches!(kind, RowKind::Object(Phase::Access, _)).then(|| self.api_path(key))?
    }
}

impl Pass<'_> {
    /// Visits the present rows up to the snapshot's row `former`, and then that row.
    fn advance(&mut self, rows: &mut PresentRows<'_>, former: SnapshotRow) -> Result<(), EngineError> {
        while let Some(SnapshotRow { key, value }) = rows.next_until(Some(&former.key))? {
            if key == former.key {
                return self.visit(Row { key, former: Some(former.value), present: Some(value) });
            }
            self.visit(Row { key, former: None, present: Some(value) })?;
        }
        // Other programs may write a snapshot in any order.
        let present = self.inputs.present.get(&former.key).map_err(BarrierError::from)?.map(|stored| stored.value);
        self.visit(Row { key: former.key, former: Some(former.value), present })
    }

    fn visit(&mut self, row: Row) -> Result<(), EngineError> {
        if row.key.path.starts_with(keys::OWN) {
            // Leases are counted again without this row.
            if keys::is_initial_lease_count(&row.key) {
                self.differences.dropped.push(row.key);
                return Ok(());
            }
            if keys::split_mount(&row.key.path).is_some() {
                self.visit_mount(&row);
            } else if keys::is_token(&row.key) && !self.inputs.is_exact {
                self.visit_token(&row)?;
            }
        }
        if row.former != row.present {
            self.visit_changed(row)?;
        }
        Ok(())
    }

    fn visit_changed(&mut self, row: Row) -> Result<(), EngineError> {
        let (inputs, differences) = (self.inputs, &mut self.differences);
        let Row { key, former, present } = row;
        let rule = if present.is_none() && inputs.is_of_ended_token(&key)? { OnRestore::Kept } else { inputs.rule(&key) };
        match (rule, &former, &present) {
            (OnRestore::Kept, _, None) => differences.dropped.push(key),
            (OnRestore::Kept | OnRestore::Final, _, Some(_)) | (OnRestore::Spendable, Some(_), Some(_)) => {
                let is_new_lease = former.is_none() && keys::split_lease(&key.path).is_some();
                if is_new_lease && matches!(inputs.decode(&key, present.as_ref()), Some(StoredLease::Secret(_))) {
                    differences.report.newer_leases += 1;
                }
                differences.kept.push(key);
            }
            (OnRestore::Spendable, _, None) => self.spent.push(key),
            (OnRestore::Key, None, _) => differences.report.lost_keys.extend(inputs.api_path(&key)),
            (OnRestore::Owner(_) | OnRestore::Replaced, Some(_), Some(_)) => differences.report.reverted.extend(inputs.grant_path(&key)),
            (OnRestore::Owner(_) | OnRestore::Replaced, Some(former), None) => {
                differences.report.returned.extend(inputs.grant_path(&key));
                if let (OnRestore::Owner(folder_in), Some((mount_id, _))) = (rule, key.path.split_once('/')) {
                    let folder = folder_in(decrypt_value(&inputs.keyring, &key, former)?.expose());
                    self.returning_folders.extend(folder.map(|folder| format!("{mount_id}/{folder}")));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn visit_mount(&mut self, row: &Row) {
        let [former, present] =
            [&row.former, &row.present].map(|value| Some(self.inputs.decode::<MountEntry>(&row.key, value.as_ref())?.uuid));
        let is_displaced = present != former && !self.inputs.is_exact;
        self.differences.displaced_mounts.extend(present.filter(|_| is_displaced));
        self.differences.former_mounts.extend(former);
    }

    fn visit_token(&mut self, row: &Row) -> Result<(), EngineError> {
        let (inputs, differences) = (self.inputs, &mut self.differences);
        let live_entry =
            |value: &Option<Bytes>| inputs.decode::<TokenEntry>(&row.key, value.as_ref()).filter(|entry| entry.is_live(inputs.now));
        let Some(entry) = live_entry(&row.present) else {
            differences.report.revoked_credentials += usize::from(live_entry(&row.former).is_some());
            return Ok(());
        };
        let key = row.key.path.rsplit('/').next().unwrap_or_default();
        // The snapshot may enable its auth method again.
        let is_revoked = inputs.tokens.has_lost_origin(&entry)?;
        let is_newer = row.former.is_none() && row.key.scope == Scope::Local && !inputs.caller_tokens.iter().any(|caller| caller == key);
        if is_revoked || is_newer {
            differences.ended_tokens.push(EndedToken { key: key.to_owned(), spares_leases: !is_revoked });
            differences.report.ended_tokens += usize::from(!is_revoked);
        }
        Ok(())
    }

    fn finish(mut self) -> Differences {
        let returns = |key: &RowKey| key.path.rfind('/').is_some_and(|end| self.returning_folders.contains(&key.path[..=end]));
        self.spent.retain(|key| !returns(key));
        self.differences.report.revoked_credentials += self.spent.len();
        self.differences.dropped.append(&mut self.spent);
        self.differences
    }
}
