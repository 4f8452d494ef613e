//! Features in use that an earlier release would ignore or damage. They keep such a release out of the cluster and the set.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::record::ReplicationConfig;
use crate::base::{ChangeLog, DerivedState, NamespaceRow, NodeContext, RowSet, WriteError, history_keys, keys};
use crate::history::HistoryConfig;
use crate::mounts::{MountEntry, all_paths};
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::EngineError;
use coffer_types::{Feature, KeyPrefix, RowKey, Scope};

/// Derives the features in use from stored rows, because a standby may have no mount table.
pub struct FeatureUsage {
    ctx: Arc<NodeContext>,
    changes: Mutex<ChangeLog<RowKey>>,
    changed: Notify,
    protected: Mutex<Option<ProtectedRows>>,
}

/// Rows of the mounts and namespaces with deletion protection, at a version of the change log.
struct ProtectedRows {
    version: u64,
    rows: BTreeSet<RowKey>,
}

impl FeatureUsage {
    pub(crate) fn new(ctx: Arc<NodeContext>) -> Arc<Self> {
        let usage = Arc::new(Self { ctx, changes: Mutex::default(), changed: Notify::new(), protected: Mutex::default() });
        let settings = [history_keys::config(), keys::replication_config(Scope::Shared), keys::replication_config(Scope::Node)];
        let rows = settings.map(RowSet::from).into_iter().chain(protectable_rows().map(RowSet::from));
        let rows = rows.chain([RowSet::from(keys::set_snapshots()), RowSet::from(keys::root_key())]);
        usage.ctx.caches.register("feature usage", rows, &usage);
        usage
    }

    /// Returns the features in use.
    ///
    /// # Errors
    /// While sealed, or if storage cannot be read.
    pub fn in_use(&self) -> Result<Vec<Feature>, EngineError> {
        self.unsupported(|_| false)
    }

    /// Returns the features in use that another release lacks. Reads no rows for a feature that the release `supports`.
    pub(crate) fn unsupported(&self, supports: impl Fn(Feature) -> bool) -> Result<Vec<Feature>, EngineError> {
        let mut features = Vec::new();
        for &feature in Feature::ALL {
            if !supports(feature) && self.is_in_use(feature)? {
                features.push(feature);
            }
        }
        Ok(features)
    }

    /// Waits until the features in use may have changed. Wakes only one task.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    #[expect(clippy::match_same_arms, reason = "each arm has its reason")]
    fn is_in_use(&self, feature: Feature) -> Result<bool, EngineError> {
        use Feature as F;
        match feature {
            F::History => self.has_history(),
            F::Portable => self.is_portable_in_use(),
            F::DeletionProtection => self.has_protected_rows(),
            F::SetSnapshots => Ok(self.ctx.has_rows(&keys::set_snapshots())?),
            F::RootKeyEpochs => Ok(self.ctx.keys().map_err(WriteError::from)?.root.epoch() > 0),
            // These store nothing that outlasts their use.
            F::Restore | F::FollowerReads | F::Switchover | F::NodeChecks | F::Drills => Ok(false),
            // Releases that have these don't report them when they join, and the downgrade guard can't tell them from earlier ones.
            F::DrReplication | F::PathsFilters | F::Namespaces | F::Plugins | F::ControlGroups | F::ReplicationConfig => Ok(false),
            // An earlier release trims these rows of the history like any others.
            F::FullHistory => Ok(false),
            // Only a scan of all groups or roles would find these.
            F::BulkChanges | F::ExtendedSchedules => Ok(false),
        }
    }

    fn has_history(&self) -> Result<bool, EngineError> {
        let mut txn = self.ctx.begin().map_err(WriteError::from)?;
        Ok(HistoryConfig::read(&mut txn)?.is_enabled())
    }

    fn is_portable_in_use(&self) -> Result<bool, EngineError> {
        let mut txn = self.ctx.begin().map_err(WriteError::from)?;
        Ok(ReplicationConfig::read(&mut txn)?.is_some_and(|config| config.portable.is_in_use()))
    }

    fn has_protected_rows(&self) -> Result<bool, EngineError> {
        let mut cached = self.protected.lock();
        let changes = self.changes.lock();
        let version = changes.version();
        let pending = cached.take().and_then(|cached| Some((cached.rows, changes.since(cached.version)?.cloned().collect())));
        drop(changes);

        // The read view must include all changes up to `version`.
        let mut txn = self.ctx.begin().map_err(WriteError::from)?;
        let (mut rows, unchecked) = match pending {
            Some(pending) => pending,
            None => (BTreeSet::new(), list_protectable_rows(&txn)?),
        };
        for row in unchecked {
            if is_protected(&mut txn, &row)? {
                rows.insert(row);
            } else {
                rows.remove(&row);
            }
        }
        let has_rows = !rows.is_empty();
        *cached = Some(ProtectedRows { version, rows });
        Ok(has_rows)
    }
}

impl DerivedState for FeatureUsage {
    fn invalidate(&self, changed: &[&RowKey]) {
        let prefixes = protectable_rows();
        for &row in changed.iter().filter(|row| prefixes.iter().any(|prefix| prefix.contains(row))) {
            self.changes.lock().push(row.clone());
        }
        self.changed.notify_one();
    }

    fn invalidate_all(&self) {
        self.changes.lock().push_unknown();
        self.changed.notify_one();
    }
}

fn protectable_rows() -> [KeyPrefix; 3] {
    [keys::namespaces(), keys::all_mounts(Scope::Shared), keys::all_mounts(Scope::Local)]
}

fn list_protectable_rows(txn: &Txn) -> Result<Vec<RowKey>, BarrierError> {
    let mut rows = Vec::new();
    for prefix in protectable_rows() {
        rows.extend(all_paths(txn, &prefix)?);
    }
    Ok(rows)
}

fn is_protected(txn: &mut Txn, row: &RowKey) -> Result<bool, BarrierError> {
    if keys::namespaces().contains(row) {
        return Ok(txn.get_json(row)?.is_some_and(|namespace: NamespaceRow| namespace.deletion_protection));
    }
    Ok(txn.get_json(row)?.is_some_and(|mount: MountEntry| mount.config.is_protected()))
}
