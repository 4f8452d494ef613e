//! Mounts: the row of a mount keeps its ids, and the engine translates the rest.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use serde_json::Value;

use super::namespaces::id_of;
use super::offline::Offline;
use super::plugins::{SourceCatalog, copy_rows};
use super::snapshot_sink::SnapshotSink;
use crate::base::keys;
use crate::mounts::{MountConfig, MountEntry};
use coffer_crypto::entropy::DerivedEntropy;
use coffer_sdk::migrate::{MigrateLeaseFn, MountImport};
use coffer_sdk::{EngineKind, Mount, MountClass, PasswordGenerator};
use coffer_types::{MountId, Scope, Ttl};
use coffer_vault_backup::{
    BackupError, MigrationReport, MountEntry as SourceMount, MountTable, Namespace, RowOutcome, UnsealedBackup, seconds, token_type,
};

/// Mounts that every cluster has. The core translates their rows.
const BUILT_IN: [&str; 3] = ["system", "token", "identity"];
const CUBBYHOLE: &str = "cubbyhole";
/// Type of a mount that every server of Vault 2 has. Coffer has no such engine, which is no loss while the mount is empty.
const AGENT_REGISTRY: &str = "agent_registry";
/// Prefix of the types of built-in mounts in namespaces other than root.
pub(super) const OF_NAMESPACE: &str = "ns_";
/// Lockout settings: names in rows, and names in the API.
const LOCKOUT: [(&str, &str); 4] = [
    ("lockout_threshold", "lockout_threshold"),
    ("lockout_duration", "lockout_duration"),
    ("lockout_counter_reset", "lockout_counter_reset_duration"),
    ("disable_lockout", "lockout_disable"),
];

/// A carried mount, for its tokens and leases.
pub(super) struct CarriedMount {
    pub(super) id: String,
    pub(super) accessor: String,
    pub(super) migrate_lease: Option<MigrateLeaseFn>,
    /// Complete path of the mount, if it has an external plugin.
    pub(super) plugin_path: Option<String>,
}

impl CarriedMount {
    /// Returns the complete path `path` as the mount's external plugin sees it; `None` for a built-in engine.
    pub(super) fn path_in_plugin(&self, path: &str) -> Option<String> {
        path.strip_prefix(self.plugin_path.as_ref()?).map(str::to_owned)
    }
}

/// Carried mounts by complete path, with the final slash.
pub(super) type CarriedMounts = HashMap<String, CarriedMount>;

/// Returns the mount that issued a token or lease at the complete path `path`.
pub(super) fn mount_of<'m>(mounts: &'m CarriedMounts, path: &str) -> Option<&'m CarriedMount> {
    path.rmatch_indices('/').find_map(|(slash, _)| mounts.get(&path[..=slash]))
}

/// Carries the mounts of a namespace.
pub(super) fn migrate(
    backup: &UnsealedBackup,
    namespace: &Namespace,
    kinds: &'static [&'static EngineKind],
    catalog: &Arc<SourceCatalog>,
    passwords: &Arc<dyn PasswordGenerator>,
    sink: &mut SnapshotSink<'_>,
    report: &mut MigrationReport,
) -> Result<CarriedMounts, BackupError> {
    let mut carried = CarriedMounts::new();
    let mount_namespace = Arc::new(coffer_types::Namespace { id: id_of(namespace), path: namespace.path.clone() });
    for (table, class, before) in [(MountTable::Secrets, MountClass::Secret, ""), (MountTable::Auth, MountClass::Auth, "auth/")] {
        for entry in &backup.mounts(namespace, table)? {
            let path = format!("{}{before}{}", namespace.path, entry.path);
            let scope = if entry.local { Scope::Local } else { Scope::Shared };
            let key = keys::mount(scope, &mount_namespace.id, class, entry.path.trim_end_matches('/'));
            // Built-in mounts of other namespaces have no rows.
            if entry.kind.starts_with(OF_NAMESPACE) {
                continue;
            }
            let row = row_of(entry, class);
            if BUILT_IN.contains(&entry.kind.as_str()) {
                sink.write(|txn| txn.put_json(key, &row))?;
                continue;
            }
            if entry.kind == CUBBYHOLE {
                sink.write(|txn| txn.put_json(key, &MountEntry { uuid: keys::CUBBYHOLE_ID.to_owned(), ..row }))?;
                continue;
            }
            if entry.kind == AGENT_REGISTRY && backup.count(&entry.rows)? == 0 {
                continue;
            }
            if entry.tainted {
                backup.count(&entry.rows)?;
                report.change(&path, "the mount was being disabled, and is not carried");
                continue;
            }
            if let Some(plugin) = catalog.plugin_of(class.into(), entry) {
                if !catalog.contains(class.into(), &entry.kind, &plugin.version) {
                    report.lose(
                        &path,
                        format!("the data is carried, but the mount returns 503 until you register a plugin as {:?}", entry.kind),
                    );
                }
                sink.write(|txn| txn.put_json(key, &MountEntry { plugin: Some(plugin), ..row }))?;
                report_settings(backup, entry, &path, report)?;
                copy_rows(backup, entry, scope, sink)?;
                report.carry("mounts");
                let (id, accessor) = (entry.uuid.clone(), entry.accessor.clone());
                carried.insert(path.clone(), CarriedMount { id, accessor, migrate_lease: None, plugin_path: Some(path) });
                continue;
            }
            let Some(kind) = kinds.iter().find(|kind| kind.class == class && kind.is_called(&entry.kind)) else {
                backup.count(&entry.rows)?;
                report.lose(&path, format!("Coffer has no engine of type {:?}, so the mount and its data are lost", entry.kind));
                continue;
            };
            let Some(migrate) = kind.migrate else {
                backup.count(&entry.rows)?;
                report.lose(&path, format!("mounts of type {:?} are not carried yet: enable and configure the mount again", entry.kind));
                continue;
            };
            sink.write(|txn| txn.put_json(key, &row))?;
            report_settings(backup, entry, &path, report)?;
            let (seed, now) = (sink.seed.clone(), sink.now);
            let mount = Mount {
                id: MountId::new(&entry.uuid),
                namespace: mount_namespace.clone(),
                path: path.clone(),
                accessor: entry.accessor.clone(),
                scope,
                options: entry.options.clone().unwrap_or_default(),
                // The old server has checked durations against its own limits.
                default_ttl: Ttl::MAX,
                max_ttl: Ttl::MAX,
                entropy: Arc::new(DerivedEntropy::new(&seed, &entry.uuid)),
                connector: Arc::new(Offline),
                passwords: passwords.clone(),
                database_plugins: Some(catalog.clone()),
                accounts: None,
                managed_keys: Default::default(),
                identity: Default::default(),
            };
            let engine = (kind.open)(mount.clone());
            let mut storage = sink.mount(&entry.uuid, scope, kind.local);
            migrate(&mut MountImport {
                backup,
                entry,
                path: &path,
                mount: &mount,
                engine: engine.as_ref(),
                seed: &seed,
                now,
                report,
                sink: &mut storage,
            })?;
            report.carry("mounts");
            let mount = CarriedMount {
                id: entry.uuid.clone(),
                accessor: entry.accessor.clone(),
                migrate_lease: kind.migrate_lease,
                plugin_path: None,
            };
            carried.insert(path, mount);
        }
    }
    Ok(carried)
}

/// Returns the complete path of each mount by the prefix of its rows.
pub(super) fn mount_paths(backup: &UnsealedBackup, namespaces: &[Namespace]) -> Result<BTreeMap<String, String>, BackupError> {
    let mut paths = BTreeMap::new();
    for namespace in namespaces {
        for (table, before) in [(MountTable::Secrets, ""), (MountTable::Auth, "auth/"), (MountTable::Audit, "sys/audit/")] {
            let mounts = backup.mounts(namespace, table)?.into_iter();
            paths.extend(mounts.map(|entry| (entry.rows, namespace.complete(&format!("{before}{}", entry.path)))));
        }
    }
    Ok(paths)
}

fn report_settings(backup: &UnsealedBackup, entry: &SourceMount, path: &str, report: &mut MigrationReport) -> Result<(), BackupError> {
    for name in unsupported_settings(entry) {
        backup.record(&entry.table_row, RowOutcome::Reported)?;
        report.lose(path, format!("Coffer has no setting {name}, so the mount works without it"));
    }
    Ok(())
}

/// Returns the names of tuned settings that Coffer doesn't have.
fn unsupported_settings(entry: &SourceMount) -> impl Iterator<Item = &String> {
    // Early releases repeat the type of the mount as `plugin_name`.
    let is_set = |name: &str, value: &Value| {
        !["plugin_name", MountConfig::TRIM_SLASHES, MountConfig::IDENTITY_TOKEN_KEY].contains(&name)
            && !value.is_null()
            && *value != false
            && *value != ""
    };
    entry.config.other.iter().filter(move |(name, value)| is_set(name, value)).map(|(name, _)| name)
}

fn row_of(entry: &SourceMount, class: MountClass) -> MountEntry {
    let config = &entry.config;
    let ttl = |nanoseconds: i64| u64::try_from(nanoseconds).map_or(0, seconds);
    let lists = [
        ("audit_non_hmac_request_keys", &config.audit_non_hmac_request_keys),
        ("audit_non_hmac_response_keys", &config.audit_non_hmac_response_keys),
        ("passthrough_request_headers", &config.passthrough_request_headers),
        ("allowed_response_headers", &config.allowed_response_headers),
        ("allowed_managed_keys", &config.allowed_managed_keys),
        ("delegated_auth_accessors", &config.delegated_auth_accessors),
    ];
    let lockout = config.user_lockout_config.iter().flatten().filter_map(|(name, value)| {
        let (_, name) = LOCKOUT.iter().find(|(stored, _)| stored == name)?;
        let value = match value.as_u64() {
            Some(nanoseconds) if name.ends_with("duration") => seconds(nanoseconds).to_string(),
            _ => value.to_string(),
        };
        Some(((*name).to_owned(), value))
    });
    let default_type = if class == MountClass::Auth { "default-service" } else { "" };
    let token_type = token_type(config.token_type.into()).filter(|name| *name != "default").unwrap_or(default_type);
    let mut row = MountEntry {
        uuid: entry.uuid.clone(),
        accessor: entry.accessor.clone(),
        kind: entry.kind.clone(),
        description: entry.description.clone(),
        options: entry.options.clone().filter(|options| !options.is_empty()),
        seal_wrap: entry.seal_wrap,
        external_entropy_access: entry.external_entropy_access,
        plugin: None,
        config: MountConfig {
            restored_ms: None,
            default_lease_ttl: ttl(config.default_lease_ttl),
            max_lease_ttl: ttl(config.max_lease_ttl),
            force_no_cache: config.force_no_cache,
            listing_visibility: config.listing_visibility.clone(),
            token_type: token_type.to_owned(),
            lists: lists.into_iter().filter_map(|(name, list)| Some((name.to_owned(), list.clone()?))).collect(),
            user_lockout: lockout.collect::<BTreeMap<_, _>>(),
        },
    };
    row.config.set_identity_token_key(config.other.get(MountConfig::IDENTITY_TOKEN_KEY).and_then(Value::as_str).unwrap_or_default());
    row.config.set_flag(MountConfig::TRIM_SLASHES, config.other.get(MountConfig::TRIM_SLASHES).is_some_and(|flag| *flag == true));
    row
}
