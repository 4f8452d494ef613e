//! External plugins: the catalog, pinned versions, and the rows of their mounts, which are carried as they are.

use std::sync::Arc;

use async_trait::async_trait;
use serde::Deserialize;

use super::snapshot_sink::SnapshotSink;
use crate::base::keys;
use crate::mounts::{ExternalPlugin, catalog};
use coffer_plugin::{PluginEntry, PluginFile, PluginType};
use coffer_sdk::database_plugin::{DatabasePlugins, DatabaseSession};
use coffer_sdk::{EngineError, base64};
use coffer_types::{MountId, Scope};
use coffer_vault_backup::{BackupError, MigrationReport, MountEntry, RowOutcome, UnsealedBackup};

const CATALOG: &str = "core/plugin-catalog/";

/// Vault's built-in types that Coffer lacks, and whose public plugins read the same rows.
const PUBLIC: [(PluginType, &[&str]); 3] = [
    (PluginType::Auth, &["alicloud", "cf", "oci", "pcf"]),
    (PluginType::Secret, &["ad", "alicloud", "gcpkms", "mongodbatlas", "terraform"]),
    (
        PluginType::Database,
        &[
            "couchbase-database-plugin",
            "hana-database-plugin",
            "influxdb-database-plugin",
            "mongodbatlas-database-plugin",
            "redis-elasticache-database-plugin",
            "redshift-database-plugin",
            "snowflake-database-plugin",
        ],
    ),
];

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceEntry {
    name: String,
    version: String,
    command: String,
    oci_image: String,
    /// In base64.
    sha256: Option<String>,
    args: Option<Vec<String>>,
    env: Option<Vec<String>>,
}

/// The external plugins of a backup: type, name, version, and whether that version is pinned.
pub(super) struct SourceCatalog(Vec<(PluginType, String, String, bool)>);

pub(super) fn migrate(
    backup: &UnsealedBackup,
    sink: &mut SnapshotSink<'_>,
    report: &mut MigrationReport,
) -> Result<SourceCatalog, BackupError> {
    let mut known = Vec::new();
    for kind in PluginType::ALL {
        for row in backup.scan(&format!("{CATALOG}{}/", kind.name())) {
            let row = row?;
            let key = row.key.clone();
            let SourceEntry { name, version, command, oci_image, sha256, args, env } = row.json()?;
            let pin = backup.json::<SourceEntry>(&format!("{CATALOG}pinned/{}/{name}", kind.name()))?;
            let is_pinned = pin.is_some_and(|pin| pin.version == version);
            known.push((kind, name.clone(), version.clone(), is_pinned));
            let subject = format!("sys/plugins/catalog/{}/{name}", kind.name());
            if !oci_image.is_empty() || command.trim_start_matches('/').contains('/') || name.contains('/') {
                backup.record(&key, RowOutcome::Reported)?;
                report
                    .lose(subject, "Coffer runs only files that are directly in plugin_directory: register one, or its mounts return 503");
                continue;
            }
            report.change(subject, format!("copy the file {command:?} to plugin_directory on every node"));
            let file = PluginFile { command, sha256: hex::encode(base64::decode(&sha256.unwrap_or_default()).unwrap_or_default()) };
            let entry = PluginEntry { kind, name, version, file, args: args.unwrap_or_default(), env: env.unwrap_or_default() };
            sink.write(|txn| catalog::put(txn, &entry))?;
            if is_pinned {
                sink.write(|txn| txn.put_json(keys::plugin_pin(kind, &entry.name), &entry.version))?;
            }
            report.carry("plugins");
        }
    }
    Ok(SourceCatalog(known))
}

impl SourceCatalog {
    /// Reports whether the old server runs an external plugin for this name and version.
    pub(super) fn contains(&self, kind: PluginType, name: &str, version: &str) -> bool {
        self.0.iter().any(|entry| entry.0 == kind && entry.1 == name && (entry.2 == version || entry.3))
    }

    /// Returns the version of the external plugin that the new cluster needs, registered or not.
    fn external_version(&self, kind: PluginType, name: &str, version: &str) -> Option<String> {
        let version = if catalog::is_builtin(version) { "" } else { version };
        let is_public = PUBLIC.iter().any(|(other, names)| *other == kind && names.contains(&name));
        (is_public || !version.is_empty() || self.contains(kind, name, version)).then(|| version.to_owned())
    }

    /// Returns `None` if the mount needs no external plugin.
    pub(super) fn plugin_of(&self, kind: PluginType, mount: &MountEntry) -> Option<ExternalPlugin> {
        // Vault runs its own kv although a plugin without a version has that name.
        if mount.kind == "kv" && mount.plugin_version.is_empty() && mount.running_sha256.is_empty() {
            return None;
        }
        let version = self.external_version(kind, &mount.kind, &mount.plugin_version)?;
        Some(ExternalPlugin { version, backend_uuid: mount.backend_aware_uuid.clone(), reload_id: String::new() })
    }
}

#[async_trait]
impl DatabasePlugins for SourceCatalog {
    fn select(&self, name: &str, version: &str) -> Result<Option<String>, EngineError> {
        Ok(self.external_version(PluginType::Database, name, version))
    }

    async fn open(&self, _: &str, _: &str) -> Result<Arc<dyn DatabaseSession>, EngineError> {
        Err(EngineError::invalid("no plugin runs during a move"))
    }
}

pub(super) fn copy_rows(backup: &UnsealedBackup, mount: &MountEntry, scope: Scope, sink: &mut SnapshotSink<'_>) -> Result<(), BackupError> {
    let id = MountId::new(&mount.uuid);
    for row in backup.scan(&mount.rows) {
        let row = row?;
        sink.write(|txn| txn.storage(&id, scope, &[]).put(&row.key[mount.rows.len()..], row.value))?;
    }
    Ok(())
}
