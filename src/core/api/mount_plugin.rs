//! The plugin of a mount, when the mount is enabled, tuned and read.
//!
//! A mount stays built in or external: an engine and a plugin of the same name store different rows.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;

use super::mount_config;
use super::mounts::MountsApi;
use crate::mounts::{ExternalPlugin, MountEntry, MountedEngine, catalog};
use coffer_barrier::Txn;
use coffer_crypto::entropy::random_uuid;
use coffer_plugin::PluginEntry;
use coffer_sdk::{EngineError, FieldData, MountClass};

/// Time that a read of mounts waits for the versions of starting plugins.
const START_WAIT: Duration = Duration::from_secs(2);

/// Returns the external plugin for a new mount of the type `name`.
pub(super) fn select(txn: &mut Txn, class: MountClass, name: &str, data: &FieldData) -> Result<Option<PluginEntry>, EngineError> {
    let mut versions = mount_config::section(data, "config")?.text("plugin_version")?.into_iter().chain(data.text("plugin_version")?);
    catalog::select(txn, class.into(), name, &versions.find(|version| !version.is_empty()).unwrap_or_default())
}

/// Applies `plugin_version`, which takes effect at the next start of the plugin.
pub(super) fn tune(txn: &mut Txn, class: MountClass, row: &mut MountEntry, data: &FieldData) -> Result<(), EngineError> {
    let Some(version) = data.text("plugin_version")?.filter(|version| !version.is_empty()) else { return Ok(()) };
    match &mut row.plugin {
        None if catalog::is_builtin(&version) => {}
        Some(plugin) if plugin.version == version => {}
        Some(plugin) if let Some(entry) = catalog::select(txn, class.into(), &row.kind, &version)? => plugin.version = entry.version,
        _ => {
            return Err(EngineError::invalid(
                "cannot set plugin_version: a mount can't change between a built-in engine and an external plugin",
            ));
        }
    }
    Ok(())
}

impl MountsApi {
    /// Runs the plugin once with the options of the new mount `row`.
    pub(super) async fn try_plugin(&self, entry: PluginEntry, row: &MountEntry) -> Result<ExternalPlugin, EngineError> {
        let probe = self.mounts.plugins().host.probe(&entry, &row.options.clone().unwrap_or_default()).await.flatten();
        let probe = probe.map_err(|error| EngineError::Invalid(format!("cannot run plugin {:?}: {error}", entry.name)))?;
        entry.check_type(probe.kind).map_err(|error| EngineError::Invalid(error.0))?;
        Ok(ExternalPlugin { version: entry.version, backend_uuid: random_uuid(self.context.entropy.as_ref()), reload_id: String::new() })
    }

    /// Waits briefly until the plugins of `mounts` run. Fails on a standby, which then forwards the request.
    pub(super) async fn await_plugins(&self, mounts: &[&Arc<MountedEngine>]) -> Result<(), EngineError> {
        let starts: Vec<_> = mounts.iter().filter_map(|mounted| Some(mounted.plugin.as_ref()?.supervisor.enter())).collect();
        if !starts.is_empty() {
            self.mounts.plugins().check_active()?;
        }
        drop(timeout(START_WAIT, join_all(starts)).await);
        Ok(())
    }
}
