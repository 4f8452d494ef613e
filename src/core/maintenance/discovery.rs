//! Submits a cleanup job for each tombstone, and for each mount or namespace that replication has removed.
//!
//! Deletions can't store their jobs themselves: jobs are local rows, and a deletion may come from another cluster.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use super::Maintenance;
use crate::access::entity_epoch;
use crate::base::{ActiveNodeService, BackgroundTask, Namespaces, RowVersion, StartError, history_keys, identity_keys, keys};
use crate::history::Retention;
use crate::jobs::{JobKind, JobSpec};
use crate::mounts::{MountTable, MountTombstone, Router, all_paths, read_rows};
use coffer_sdk::EngineError;
use coffer_types::{KeyPrefix, Namespace, NamespaceId, RowKey, Scope};

/// Interval without changes. Also the time after which a retired mount is no longer expected to leave its path.
const INTERVAL: Duration = Duration::from_secs(30);
/// Changes within this time are handled together.
const PAUSE: Duration = Duration::from_millis(100);

/// The service that submits cleanup jobs.
pub(crate) struct CleanupDiscovery {
    maintenance: Arc<Maintenance>,
    task: BackgroundTask,
}

impl CleanupDiscovery {
    pub fn new(maintenance: Arc<Maintenance>) -> Self {
        Self { maintenance, task: BackgroundTask::default() }
    }
}

#[async_trait]
impl ActiveNodeService for CleanupDiscovery {
    fn name(&self) -> &'static str {
        "cleanup"
    }

    async fn start(&self) -> Result<(), StartError> {
        let retentions = tombstone_folders().map(|folder| history_keys::former_values(folder.scope, &folder.path));
        let folders = [identity_keys::all_pending(), identity_keys::epochs()].into_iter().chain(retentions);
        let watched_rows = RowVersion::new(&self.maintenance.ctx.caches, "jobs", folders.map(Into::into));
        self.task.start(
            Search {
                maintenance: self.maintenance.clone(),
                watched_rows,
                epochs_version: (0, None),
                namespaces: None,
                unsubmitted: BTreeMap::new(),
                retained: BTreeMap::new(),
            }
            .run(),
        );
        Ok(())
    }

    async fn stop(&self) {
        self.task.stop().await;
    }
}

fn tombstone_folders() -> [KeyPrefix; 3] {
    [keys::mount_tombstones(Scope::Shared), keys::mount_tombstones(Scope::Local), keys::namespace_tombstones()]
}

struct Search {
    maintenance: Arc<Maintenance>,
    watched_rows: RowVersion,
    /// Version of `watched_rows` at the last check of the epochs, and the generation of a primary with portable leases.
    epochs_version: (u64, Option<u64>),
    /// The namespaces at the last search.
    namespaces: Option<Arc<Namespaces>>,
    /// By job id.
    unsubmitted: BTreeMap<String, JobSpec>,
    /// The tombstones that the history retained at the last search.
    retained: BTreeMap<RowKey, Retention>,
}

impl Search {
    async fn run(mut self) {
        if let Err(error) = self.find_orphaned_rows() {
            tracing::warn!(%error, "search for orphaned rows failed");
        }
        loop {
            self.maintenance.until_repaired().await;
            if let Err(error) = self.submit_all().await {
                tracing::warn!(%error, "failed to submit a cleanup job, retrying");
            }
            tokio::time::sleep(PAUSE).await;
            tokio::select! {
                () = tokio::time::sleep(INTERVAL) => {}
                () = self.maintenance.mounts.changed() => {}
                () = self.watched_rows.changed() => {}
            }
        }
    }

    async fn submit_all(&mut self) -> Result<(), EngineError> {
        let maintenance = self.maintenance.clone();
        let router = maintenance.mounts.router()?;
        if MountTable::lacks_defaults(&router) {
            maintenance.mounts.write_defaults().await?;
        }
        for (id, (namespace, path)) in maintenance.mounts.take_removed() {
            self.add(JobKind::CleanUpMount { mount_id: id.to_string() }, namespace, path);
        }
        self.find_retired_mounts(&router)?;
        self.find_mount_tombstones(&router)?;
        self.find_removed_namespaces()?;
        self.find_changed_retentions()?;
        if maintenance.may_write(Scope::Shared) {
            self.find_namespace_tombstones()?;
            self.find_pending_identities()?;
        }
        while maintenance.may_write(Scope::Local)
            && let Some(entry) = self.unsubmitted.first_entry()
        {
            maintenance.jobs.submit_cleanup(entry.get()).await?;
            entry.remove();
        }
        maintenance.submit_restored().await?;
        self.submit_entity_revocations().await
    }

    /// Submits the job if any epoch has changed since its last submission, even if an operator has cancelled that one.
    async fn submit_entity_revocations(&mut self) -> Result<(), EngineError> {
        let Maintenance { ctx, jobs, .. } = &*self.maintenance;
        let sweeps_portable = self.maintenance.may_write(Scope::Shared) && ctx.has_rows(&keys::leases(Scope::Shared, ""))?;
        let generation = sweeps_portable.then(|| ctx.store.role().generation().0);
        let version = (self.watched_rows.current(), generation);
        if version == self.epochs_version || !self.maintenance.may_write(Scope::Local) {
            return Ok(());
        }
        let mut txn = self.maintenance.begin()?;
        let mut hasher = blake3::Hasher::new();
        for entity_id in txn.children(&identity_keys::epochs(), None, usize::MAX)? {
            hasher.update(entity_id.as_bytes()).update(&entity_epoch::current(&mut txn, &entity_id)?.to_be_bytes());
        }
        // A promoted cluster searches again: the former primary may not have finished with the portable leases.
        if let Some(generation) = generation.filter(|_| hasher.count() > 0) {
            hasher.update(&generation.to_be_bytes());
        }
        let digest = (hasher.count() > 0).then(|| hasher.finalize().to_string());
        let submitted = ctx.write(|txn| {
            if digest.is_some() && txn.get_json(&keys::swept_epochs())? != digest {
                txn.put_json(keys::swept_epochs(), &digest);
                jobs.submit(txn, &JobSpec::new(JobKind::RevokeEntities, NamespaceId::ROOT, "identity/".to_owned()))?;
            }
            Ok(())
        });
        submitted.await?;
        self.epochs_version = version;
        Ok(())
    }

    fn add(&mut self, kind: JobKind, namespace: NamespaceId, path: String) {
        self.unsubmitted.insert(kind.job_id(), JobSpec::new(kind, namespace, path));
    }

    fn find_retired_mounts(&mut self, router: &Router) -> Result<(), EngineError> {
        let now_ms = self.maintenance.ctx.now().0;
        for retired in router.all_retired() {
            let last = &retired.row.last;
            let has_left = router.by_id(&last.row.uuid).is_none_or(|mounted| mounted.mount.path != last.path);
            let is_overdue = retired.row.left_paths.values().all(|left_ms| Duration::from_millis(now_ms.abs_diff(*left_ms)) >= INTERVAL);
            let kind = JobKind::CleanUpMount { mount_id: last.row.uuid.clone() };
            if (has_left || is_overdue) && !self.maintenance.jobs.contains(&kind)? {
                self.add(kind, last.namespace.clone(), last.path.clone());
            }
        }
        Ok(())
    }

    fn find_mount_tombstones(&mut self, router: &Router) -> Result<(), EngineError> {
        let mut txn = self.maintenance.begin()?;
        for scope in self.maintenance.writable_scopes() {
            for mount_id in txn.children(&keys::mount_tombstones(scope), None, usize::MAX)? {
                let key = keys::mount_tombstone(scope, &mount_id);
                let is_closed = router.by_id(&mount_id).is_none();
                let kind = JobKind::CleanUpMount { mount_id };
                if is_closed
                    && !self.retained.contains_key(&key)
                    && !txn.exists(&keys::job(&kind.job_id()))?
                    && let Some(MountTombstone { namespace, path, .. }) = txn.get_json(&key)?
                {
                    self.add(kind, namespace, path);
                }
            }
        }
        Ok(())
    }

    /// A retained tombstone gets one job when it is found, and another when its retention changes.
    fn find_changed_retentions(&mut self) -> Result<(), EngineError> {
        let txn = self.maintenance.begin()?;
        let mut retained = BTreeMap::new();
        for folder in tombstone_folders() {
            for tombstone in all_paths(&txn, &folder)? {
                retained.extend(self.maintenance.retention(&txn, &tombstone)?.map(|retention| (tombstone, retention)));
            }
        }
        let has_changed = |tombstone: &&RowKey| retained.get(tombstone) != self.retained.get(tombstone);
        let changed: Vec<RowKey> = retained.keys().chain(self.retained.keys()).filter(has_changed).cloned().collect();
        for tombstone in changed {
            self.add_tombstone(&tombstone)?;
        }
        self.retained = retained;
        Ok(())
    }

    fn add_tombstone(&mut self, tombstone: &RowKey) -> Result<(), EngineError> {
        let id = tombstone.path.rsplit('/').next().unwrap_or_default();
        if keys::namespace_tombstones().contains(tombstone) {
            let id = NamespaceId::new(id);
            let restored = self.maintenance.ctx.namespaces()?.by_id(&id).map(|namespace| namespace.path.clone());
            return self.add_namespace(&Namespace { id, path: restored.unwrap_or_default() });
        }
        let stored = self.maintenance.begin()?.get_json::<MountTombstone>(tombstone)?;
        let (namespace, path) = stored.map(|stored| (stored.namespace, stored.path)).unwrap_or_default();
        self.add(JobKind::CleanUpMount { mount_id: id.to_owned() }, namespace, path);
        Ok(())
    }

    /// A secondary doesn't rely on tombstones: the primary may finish earlier or later.
    fn find_removed_namespaces(&mut self) -> Result<(), EngineError> {
        let current = self.maintenance.ctx.namespaces()?;
        let earlier: Vec<Arc<Namespace>> = match &self.namespaces {
            Some(earlier) if Arc::ptr_eq(earlier, &current) => return Ok(()),
            Some(earlier) => earlier.below("").map(|entry| entry.namespace.clone()).collect(),
            None => self.namespaces_with_local_rows()?,
        };
        // Local mounts that were opened while their namespace was missing lack its path.
        let lacks_path =
            |namespace: &Namespace| namespace.path.is_empty() && !namespace.id.is_root() && current.by_id(&namespace.id).is_some();
        if self.maintenance.mounts.cached_router().all().any(|mounted| lacks_path(&mounted.mount.namespace)) {
            self.maintenance.mounts.invalidate_all();
        }
        for namespace in earlier.iter().filter(|namespace| current.by_id(&namespace.id).is_none()) {
            self.add_namespace(namespace)?;
        }
        self.namespaces = Some(current);
        Ok(())
    }

    fn find_namespace_tombstones(&mut self) -> Result<(), EngineError> {
        for id in self.maintenance.begin()?.children(&keys::namespace_tombstones(), None, usize::MAX)? {
            let id = NamespaceId::new(&id);
            let is_retained = self.retained.contains_key(&keys::namespace_tombstone(&id));
            if !is_retained && !self.maintenance.jobs.contains(&JobKind::CleanUpNamespace { id: id.clone() })? {
                self.add_namespace(&Namespace { id, path: String::new() })?;
            }
        }
        Ok(())
    }

    fn find_pending_identities(&mut self) -> Result<(), EngineError> {
        let namespaces = self.maintenance.ctx.namespaces()?;
        for id in self.maintenance.begin()?.children(&identity_keys::all_pending(), None, usize::MAX)? {
            let namespace = NamespaceId::in_suffix(&id);
            let path = namespaces.by_id(&namespace).map(|namespace| format!("{}identity/", namespace.path));
            let kind = JobKind::CleanUpIdentity { id };
            if !self.maintenance.jobs.contains(&kind)? {
                self.add(kind, namespace, path.unwrap_or_default());
            }
        }
        Ok(())
    }

    fn add_namespace(&mut self, namespace: &Namespace) -> Result<(), EngineError> {
        let in_tombstone = self.maintenance.begin()?.get_json(&keys::namespace_tombstone(&namespace.id))?;
        let path: String = in_tombstone.unwrap_or_else(|| namespace.path.clone());
        let parent = self.maintenance.ctx.namespaces()?.of_path(path.trim_end_matches('/')).id.clone();
        self.add(JobKind::CleanUpNamespace { id: namespace.id.clone() }, parent, path);
        Ok(())
    }

    /// Returns the namespaces in which this cluster has rows of its own, without their paths.
    fn namespaces_with_local_rows(&self) -> Result<Vec<Arc<Namespace>>, EngineError> {
        let txn = self.maintenance.begin()?;
        let mut folders = txn.children(&keys::in_namespaces(Scope::Local), None, usize::MAX)?;
        folders.extend(txn.children(&keys::mounts_in_namespaces(Scope::Local), None, usize::MAX)?);
        let ids = folders.iter().map(|folder| NamespaceId::new(folder.trim_end_matches('/')));
        Ok(ids.map(|id| Arc::new(Namespace { id, path: String::new() })).collect())
    }

    /// Finds rows without a mount: the primary deleted the mount while this cluster had no active node, or a request wrote them after it
    /// was routed to the mount and before it was committed.
    fn find_orphaned_rows(&mut self) -> Result<(), EngineError> {
        let mut txn = self.maintenance.begin()?;
        let mut owners: HashSet<String> = ["sys".to_owned(), keys::CUBBYHOLE_ID.to_owned()].into();
        for scope in [Scope::Shared, Scope::Local] {
            owners.extend(read_rows(&mut txn, &keys::all_mounts(scope))?.into_iter().map(|(_, row)| row.uuid));
        }
        // A new secondary may receive rows before the row of their mount.
        for scope in self.maintenance.writable_scopes() {
            for folder in txn.children(&KeyPrefix::new(scope, ""), None, usize::MAX)? {
                let mount_id = folder.trim_end_matches('/').to_owned();
                if !owners.contains(&mount_id) {
                    self.add(JobKind::CleanUpMount { mount_id }, NamespaceId::ROOT, String::new());
                }
            }
        }
        Ok(())
    }
}
