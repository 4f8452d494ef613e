//! Mounts of external plugins. The active node runs an instance for each, which outlives tuning and moving of its mount.
//!
//! Not here: processes and protocol (`coffer_plugin`), requests (`pipeline::serve::plugin`), the API of the catalog (`api::plugins`).

pub(crate) mod catalog;
mod databases;
mod leases;
mod registration;
mod services;

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Once, OnceLock, Weak};

use parking_lot::Mutex;
use serde_json::Value;
use tokio::runtime::Handle;

pub use leases::LeaseForwarder;

use super::{CachedTable, MountEntry, MountedEngine, Router};
use crate::base::{NodeContext, prove_sync};
use coffer_plugin::{HostConfig, MountStatus, PluginEntry, PluginHost, PluginMount, PluginRequest};
use coffer_sdk::database_plugin::DatabasePlugins;
use coffer_sdk::{EngineError, Mount, MountClass};
use coffer_types::{MountId, RowKey, Scope};
use services::{CoreServices, Settings};

/// The plugin of one mount.
pub struct MountedPlugin {
    /// Runs its instances.
    pub supervisor: Arc<PluginMount>,
    services: Arc<CoreServices>,
    started: Once,
}

prove_sync!(MountedPlugin: supervisor, services, started);

impl MountedPlugin {
    /// Returns the catalog entry of the running instance.
    pub fn running(&self) -> Option<PluginEntry> {
        if let MountStatus::Running(entry, _) = self.supervisor.status() { Some(entry) } else { None }
    }

    /// Returns the number of the plugin's committed writes in each scope, the wider one first.
    pub fn write_counts(&self) -> [(Scope, u64); 2] {
        [Scope::Shared, Scope::Local].map(|scope| (scope, self.services.write_count(scope).load(Ordering::Acquire)))
    }
}

#[derive(Default)]
struct Registry {
    /// Present while this node is active. Any thread may refresh the mount table.
    runtime: Option<Handle>,
    mounts: HashMap<MountId, Arc<MountedPlugin>>,
}

/// The external plugins of this node.
pub struct Plugins {
    /// Starts their processes.
    pub host: Arc<PluginHost>,
    pub(super) databases: Arc<dyn DatabasePlugins>,
    context: Arc<NodeContext>,
    table: Weak<CachedTable>,
    registry: Mutex<Registry>,
    forwarder: OnceLock<Weak<dyn LeaseForwarder>>,
}

impl Plugins {
    pub(super) fn new(context: Arc<NodeContext>, config: HostConfig, table: Weak<CachedTable>) -> Self {
        let host = Arc::new(PluginHost::new(config));
        let databases = Arc::new(databases::Databases { context: context.clone(), host: host.clone() });
        Self { host, databases, context, table, registry: Mutex::default(), forwarder: OnceLock::new() }
    }

    /// Returns the plugin of the committed row at `key`, with these settings from now on.
    pub(super) fn open(&self, class: MountClass, mount: &Mount, key: RowKey, row: &MountEntry) -> Arc<MountedPlugin> {
        let settings = Arc::new(Settings { class, mount: mount.clone(), key, row: row.clone() });
        let create = || {
            let services = Arc::new(CoreServices::new(self.context.clone(), self.table.clone(), settings.clone()));
            let supervisor = Arc::new(PluginMount::new(self.host.clone(), &row.kind, class, services.clone()));
            Arc::new(MountedPlugin { supervisor, services, started: Once::new() })
        };
        let plugin = self.registry.lock().mounts.entry(mount.id.clone()).or_insert_with(create).clone();
        let before = plugin.services.settings.swap(settings);
        let reload_id = |row: &MountEntry| row.plugin.as_ref().map(|plugin| plugin.reload_id.clone());
        if reload_id(&before.row) != reload_id(row) {
            self.reload(&[&plugin]);
        } else if before.row.options != row.options {
            plugin.services.reloads.fetch_add(1, Ordering::AcqRel);
        }
        plugin
    }

    /// Replaces the instances of `plugins`, in new processes.
    pub fn reload(&self, plugins: &[&Arc<MountedPlugin>]) {
        plugins.iter().for_each(|plugin| self.host.evict(&plugin.services.settings.load().row.kind));
        for plugin in plugins {
            plugin.services.reloads.fetch_add(1, Ordering::AcqRel);
        }
    }

    /// Starts the plugins of `router`, and stops all others. It must be published first, or they would miss invalidations.
    pub(super) fn reconcile(&self, router: &Router) {
        let Registry { runtime, mounts } = &mut *self.registry.lock();
        mounts.extract_if(|id, _| router.revoker(id.as_str()).is_none()).for_each(|(_, plugin)| plugin.supervisor.stop());
        let Some(runtime) = runtime else { return };
        for plugin in mounts.values() {
            plugin.started.call_once(|| drop(runtime.spawn(plugin.supervisor.clone().run())));
        }
    }

    pub(super) fn activate(&self) {
        self.registry.lock().runtime = Some(Handle::current());
    }

    /// Reports whether this node runs plugins.
    pub fn is_active(&self) -> bool {
        self.registry.lock().runtime.is_some()
    }

    /// Fails on a standby, which then forwards the request.
    pub(crate) fn check_active(&self) -> Result<(), EngineError> {
        if self.is_active() { Ok(()) } else { Err(EngineError::Unavailable("only the active node runs plugins".to_owned())) }
    }

    /// Returns the OpenAPI document of a plugin. A replaced cluster starts none, because a plugin may call its external system.
    pub(crate) async fn describe(&self, mounted: &MountedEngine) -> Option<Value> {
        self.context.permit_external_change(Scope::Local).await.ok()?;
        let instance = mounted.plugin.as_ref()?.supervisor.enter().await.ok()?;
        let reply = instance.handle(PluginRequest::describe(&mounted.mount, &mounted.row.kind)).await.ok()?;
        reply.data().ok()??.remove("openapi")
    }

    pub(super) fn deactivate(&self) {
        let registry = std::mem::take(&mut *self.registry.lock());
        registry.mounts.values().for_each(|plugin| plugin.supervisor.stop());
    }
}
