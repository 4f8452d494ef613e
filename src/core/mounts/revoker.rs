//! Renews and revokes leases at the engine that issued them.

use std::sync::Arc;

use async_trait::async_trait;
use serde_json::{Map, Value};

use super::{MountTable, MountedEngine, MountedPlugin, Router};
use crate::access::lease::revoke::MOUNT_REMOVED;
use crate::access::ttl::TtlLimits;
use crate::access::{Lease, MountDirectory, MountInfo, Origin, Renewed};
use crate::base::keys;
use crate::base::portable::is_portable;
use coffer_barrier::Txn;
use coffer_plugin::TokenRenewal;
use coffer_rules::Action;
use coffer_sdk::root_rotation::record_outcome;
use coffer_sdk::{
    AlarmClock, Backend, EngineError, EngineKind, ExternalTask, Grant, LeaseSpec, LeaseTtls, PeriodicContext, RenewalRequest,
};
use coffer_types::{Scope, Timestamp, Ttl};

#[async_trait]
impl MountDirectory for MountTable {
    async fn revoke(&self, lease: &Lease, txn: &mut Txn) -> Result<(), EngineError> {
        // Pooled connections bypass the connector.
        self.context.permit_lease_change().await?;
        let router = self.router()?;
        let mounted = router.revoker(&lease.mount_id).ok_or_else(|| EngineError::invalid(MOUNT_REMOVED))?;
        if let Some(plugin) = &mounted.plugin {
            return self.plugins.revoke(plugin, lease).await;
        }
        let Some((kind, engine)) = mounted.engine() else { return Ok(()) };
        let mount = &mounted.mount;
        let is_retired = router.by_id(&lease.mount_id).is_none();
        let owns_shared_rows = !is_retired && self.context.store.capabilities().may_write(Scope::Shared);
        let due = PeriodicContext {
            mount,
            clock: AlarmClock::new(self.context.now()),
            is_copy: mount.scope == Scope::Shared && !owns_shared_rows,
        };
        let storage = txn.storage(&mount.id, mount.scope, kind.local).for_lease(is_portable(&lease.id));
        let mut storage = storage.with_local_copies(is_retired.then_some(keys::RETIRED_ROWS));
        engine.engine().revoke(&lease.spec(), &due, &mut storage).await
    }

    async fn renew(&self, lease: &Lease, until: Timestamp, txn: &mut Txn) -> Result<(), EngineError> {
        self.context.permit_lease_change().await?;
        let table = self.router()?;
        let Some((mounted, (kind, engine))) = of(&table, &lease.mount_id) else { return Ok(()) };
        let mount = &mounted.mount;
        engine
            .engine()
            .renew(&lease.spec(), until, &mut txn.storage(&mount.id, mount.scope, kind.local).for_lease(is_portable(&lease.id)))
            .await
    }

    async fn renewal_terms(&self, lease: &Lease, increment: Ttl, txn: &mut Txn) -> Result<Option<Renewed>, EngineError> {
        if let Some(plugin) = self.plugin_of(&lease.mount_id)? {
            self.context.permit_lease_change().await?;
            return self.plugins.renew(&plugin, lease, increment).await.map(Some);
        }
        let table = self.router()?;
        let Some((MountedEngine { mount, .. }, (kind, engine))) = of(&table, &lease.mount_id) else { return Ok(None) };
        let (spec, path) = (lease.spec(), lease.path.strip_prefix(&mount.path).unwrap_or_default());
        let ttls = engine.engine().lease_ttls(&spec, path, &mut txn.storage(&mount.id, mount.scope, kind.local))?;
        Ok(ttls.map(|LeaseTtls { ttl, max_ttl }| Renewed { spec: LeaseSpec { ttl, max_ttl, ..spec }, data: None }))
    }

    async fn renew_token_at_plugin(&self, mount_id: &str, renewal: TokenRenewal<'_>) -> Result<Option<Grant>, EngineError> {
        let Some(plugin) = self.plugin_of(mount_id)? else { return Ok(None) };
        self.plugins.renew_token(&plugin, renewal).await.map(Some)
    }

    async fn run_external_task(
        &self,
        mount_id: &str,
        task_id: &str,
        intent: &ExternalTask,
        now: Timestamp,
        txn: &mut Txn,
    ) -> Result<Map<String, Value>, EngineError> {
        let table = self.router()?;
        let Some((mounted, (kind, engine))) = of(&table, mount_id) else { return Ok(Map::new()) };
        let mount = &mounted.mount;
        engine
            .engine()
            .run_external_task(intent, now, &mut txn.storage(&mount.id, mount.scope, kind.local).for_lease(is_portable(task_id)))
            .await
    }

    fn rotated_path(&self, mount_id: &str, task: &ExternalTask) -> Result<Option<String>, EngineError> {
        let table = self.router()?;
        Ok(of(&table, mount_id).and_then(|(_, (_, engine))| engine.engine().rotated_path(task)))
    }

    fn path_of(&self, mount_id: &str) -> Option<String> {
        Some(self.router().ok()?.by_id(mount_id)?.mount.path.clone())
    }

    fn record_rotation(&self, mount_id: &str, task: &ExternalTask, error: Option<&EngineError>, txn: &mut Txn) -> Result<(), EngineError> {
        let table = self.router()?;
        let Some((mounted, (kind, engine))) = of(&table, mount_id) else { return Ok(()) };
        let mount = &mounted.mount;
        // The reason of a failure may be that writes are paused.
        let is_writable = self.context.permits(Action::WriteAtOnce, mount.scope).is_ok();
        let Some(path) = engine.engine().rotated_path(task).filter(|_| is_writable || error.is_none()) else { return Ok(()) };
        Ok(record_outcome(&mut txn.storage(&mount.id, mount.scope, kind.local), &path, error)?)
    }

    fn limits(&self, mount_id: &str, path: &str) -> Option<TtlLimits> {
        let table = self.cached_router();
        if let Some(mounted) = table.by_id(mount_id) {
            return Some(TtlLimits::from(&mounted.mount));
        }
        let namespaces = self.context.namespaces().ok()?;
        let namespace = namespaces.of_path(path);
        table.find(&namespace.id, namespace.relative(path)).map(|(mounted, _)| TtlLimits::from(&mounted.mount))
    }

    fn check_renewal(&self, mount_id: &str, holder: &RenewalRequest<'_>, txn: &mut Txn) -> Result<Option<Grant>, EngineError> {
        let table = self.cached_router();
        let Some((mounted, (kind, engine))) = of(&table, mount_id) else { return Ok(None) };
        engine.engine().check_renewal(holder, &mut txn.storage(&mounted.mount.id, mounted.mount.scope, kind.local))
    }

    fn facts(&self, id: &str) -> Option<MountInfo> {
        let table = self.cached_router();
        let mounted = table.by_id(id).or_else(|| table.by_accessor(id))?;
        Some(MountInfo {
            namespace: mounted.mount.namespace.clone(),
            accessor: mounted.row.accessor.clone(),
            path: mounted.mount.local_path().to_owned(),
            kind: mounted.row.kind.clone(),
            is_local: mounted.is_local(),
        })
    }

    async fn ask_renewal(&self, mount_id: &str, holder: &RenewalRequest<'_>, txn: &mut Txn) -> Result<(), EngineError> {
        let table = self.cached_router();
        let Some((mounted, (kind, engine))) = of(&table, mount_id) else { return Ok(()) };
        engine.engine().check_renewal_external(holder, &mut txn.storage(&mounted.mount.id, mounted.mount.scope, kind.local)).await
    }

    fn is_local_path(&self, path: &str) -> bool {
        let Ok(namespaces) = self.namespaces() else { return false };
        let namespace = namespaces.of_path(path);
        self.cached_router().find(&namespace.id, namespace.relative(path)).is_some_and(|(mounted, _)| mounted.is_local())
    }

    fn is_gone(&self, mount_id: &str) -> bool {
        self.router().is_ok_and(|table| table.by_id(mount_id).is_none())
    }

    fn is_closed(&self, mount_id: &str) -> bool {
        self.router().is_ok_and(|table| table.revoker(mount_id).is_none())
    }

    fn is_retired(&self, origin: Origin<'_>) -> bool {
        self.precedes_undo(origin)
            || self.router().is_ok_and(|table| table.retired(origin.mount_id).is_some_and(|retired| retired.row.covers(origin)))
    }

    fn precedes_undo(&self, origin: Origin<'_>) -> bool {
        let Ok(table) = self.router() else { return false };
        let Some(mounted) = table.by_id(origin.mount_id) else { return false };
        let namespace = &mounted.mount.namespace.id;
        let is_namespace_restored =
            || self.namespaces().is_ok_and(|all| all.by_id(namespace).is_some() && !all.exists_since(namespace, origin.issued_ms));
        mounted.row.config.restored_ms > Some(origin.issued_ms) || !namespace.is_root() && is_namespace_restored()
    }
}

impl MountTable {
    /// Returns the external plugin of the mount with this id.
    fn plugin_of(&self, mount_id: &str) -> Result<Option<Arc<MountedPlugin>>, EngineError> {
        let table = self.router()?;
        Ok(table.by_id(mount_id).and_then(|mounted| mounted.plugin.clone()))
    }
}

/// Returns the mount with this id, and its engine.
fn of<'t>(table: &'t Router, mount_id: &str) -> Option<(&'t MountedEngine, (&'static EngineKind, &'t Arc<dyn Backend>))> {
    let mounted = table.by_id(mount_id)?;
    Some((mounted, mounted.engine()?))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::{MountEntry, SystemTtls, default_row};
    use super::*;
    use crate::testing::TestNode;
    use coffer_sdk::MountClass;
    use coffer_types::NamespaceId;
    use coffer_types::Ttl;

    /// At its former path there is none, and the system's limits would hold.
    #[tokio::test]
    async fn a_mount_that_moved_keeps_its_limits() {
        let node = TestNode::new();
        let mut row = MountEntry { uuid: "moved".to_owned(), ..default_row("userpass") };
        row.config.max_lease_ttl = 3600;
        let write = |txn: &mut Txn| {
            txn.put_json(keys::mount(Scope::Shared, &NamespaceId::ROOT, MountClass::Auth, "people"), &row);
            Ok(())
        };
        node.context.write(write).await.unwrap();
        let system = SystemTtls { default: Ttl(100_000), max: Ttl(100_000) };
        let mounts = Arc::new(MountTable::new(node.context.clone(), coffer_auth::ALL, system, None, coffer_plugin::HostConfig::default()));
        mounts.load().await.unwrap();
        assert_eq!(mounts.limits("moved", "auth/up/login/a").unwrap().max, Ttl(3600));
        assert!(mounts.limits("gone", "auth/up/login/a").is_none());
    }
}
