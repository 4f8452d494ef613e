//! Checks of a binary before it enters the catalog.

use std::collections::BTreeMap;

use super::{Plugins, catalog};
use coffer_plugin::{PluginEntry, PluginType, StartError};
use coffer_sdk::EngineError;

impl Plugins {
    /// Runs the plugin once. Returns `entry` with the plugin's own version if it had none.
    ///
    /// # Errors
    /// If the plugin doesn't start, or reports another version.
    pub async fn verify(&self, entry: PluginEntry) -> Result<PluginEntry, EngineError> {
        let probe = self.host.probe(&entry, &BTreeMap::new()).await;
        // The setup may fail for lack of a mount's options.
        let reported = probe.map_err(|error| EngineError::Invalid(format!("could not set plugin, {error}")))?.map(|probe| probe.version);
        // Built-in engines of Vault keep their version when they are compiled as plugins.
        let version = catalog::canonical(&reported.ok().filter(|version| !catalog::is_builtin(version)).unwrap_or_default())?;
        match entry.version.as_str() {
            "" => Ok(PluginEntry { version, ..entry }),
            requested if version.is_empty() || version == requested => Ok(entry),
            requested => Err(EngineError::Invalid(format!(
                "plugin version mismatch: {} reported version ({version}) did not match requested version ({requested})",
                entry.name
            ))),
        }
    }

    /// Registers the file `name` with its current hash, and the type that it reports: for dev mode.
    ///
    /// # Errors
    /// If it is no plugin.
    pub async fn register_file(&self, name: String) -> Result<PluginEntry, StartError> {
        let file = self.host.hash(name.clone()).await?;
        let entry = PluginEntry { kind: PluginType::Secret, name, version: String::new(), file, args: Vec::new(), env: Vec::new() };
        let kind = match self.host.probe(&entry, &BTreeMap::new()).await {
            Ok(probe) => probe?.kind,
            Err(_) => PluginType::Database,
        };
        let entry = self.verify(PluginEntry { kind, ..entry }).await?;
        let stored = self.context.write(|txn| {
            catalog::put(txn, &entry);
            Ok(())
        });
        stored.await.map_err(EngineError::from)?;
        Ok(entry)
    }
}
