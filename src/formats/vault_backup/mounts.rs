//! Mount tables: one row for each table, or since OpenBao 2.1 one for each mount.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::{BackupError, Namespace, UnsealedBackup};

/// A mount table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MountTable {
    /// Secrets engines.
    Secrets,
    /// Auth methods.
    Auth,
    /// Audit devices.
    Audit,
}

impl MountTable {
    /// Rows of shared and local mounts.
    fn rows(self) -> [&'static str; 2] {
        match self {
            Self::Secrets => ["core/mounts", "core/local-mounts"],
            Self::Auth => ["core/auth", "core/local-auth"],
            Self::Audit => ["core/audit", "core/local-audit"],
        }
    }

    /// Prefix of the rows of a mount.
    fn prefix(self) -> &'static str {
        match self {
            Self::Secrets => "logical/",
            Self::Auth => "auth/",
            Self::Audit => "audit/",
        }
    }
}

/// Settings of a mount. Empty settings are missing in the row.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct MountConfig {
    /// Nanoseconds.
    pub default_lease_ttl: i64,
    /// Nanoseconds.
    pub max_lease_ttl: i64,
    /// `force_no_cache`.
    pub force_no_cache: bool,
    /// `audit_non_hmac_request_keys`.
    pub audit_non_hmac_request_keys: Option<Vec<String>>,
    /// `audit_non_hmac_response_keys`.
    pub audit_non_hmac_response_keys: Option<Vec<String>>,
    /// `listing_visibility`.
    pub listing_visibility: String,
    /// `passthrough_request_headers`.
    pub passthrough_request_headers: Option<Vec<String>>,
    /// `allowed_response_headers`.
    pub allowed_response_headers: Option<Vec<String>>,
    /// 0 default, 1 service, 2 batch, 3 default-service, 4 default-batch.
    pub token_type: u8,
    /// `user_lockout_config`.
    pub user_lockout_config: Option<BTreeMap<String, serde_json::Value>>,
    /// `allowed_managed_keys`.
    pub allowed_managed_keys: Option<Vec<String>>,
    /// `delegated_auth_accessors`.
    pub delegated_auth_accessors: Option<Vec<String>>,
    /// All other settings.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

/// Mount of a secrets engine, an auth method or an audit device.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct MountEntry {
    /// Path with the final slash, without `auth/`.
    pub path: String,
    /// Name of the engine.
    #[serde(rename = "type")]
    pub kind: String,
    /// Description.
    pub description: String,
    /// Id of the mount.
    pub uuid: String,
    /// Id that the engine sees.
    pub backend_aware_uuid: String,
    /// Accessor.
    pub accessor: String,
    /// Settings.
    pub config: MountConfig,
    /// Options, such as `version`.
    pub options: Option<BTreeMap<String, String>>,
    /// Whether the mount is excluded from replication.
    pub local: bool,
    /// `seal_wrap`.
    pub seal_wrap: bool,
    /// `external_entropy_access`.
    pub external_entropy_access: bool,
    /// Whether the mount was being removed.
    pub tainted: bool,
    /// Requested version of an external plugin.
    pub plugin_version: String,
    /// Hash of the external plugin that has served the mount.
    pub running_sha256: String,
    /// Version of the engine, with the product at the end.
    pub running_plugin_version: String,
    /// Prefix of the mount's rows.
    #[serde(skip)]
    pub rows: String,
    /// Key of the row that contains this entry.
    #[serde(skip)]
    pub table_row: String,
}

#[derive(Deserialize)]
struct StoredTable {
    entries: Option<Vec<MountEntry>>,
}

impl UnsealedBackup {
    /// Returns the mounts of a namespace, sorted by path.
    ///
    /// # Errors
    /// If a row is damaged.
    pub fn mounts(&self, namespace: &Namespace, table: MountTable) -> Result<Vec<MountEntry>, BackupError> {
        let mut entries = Vec::new();
        for row in table.rows().map(|row| namespace.row(row)) {
            if let Some(stored) = self.json::<StoredTable>(&row)? {
                entries.extend(stored.entries.into_iter().flatten().map(|entry| MountEntry { table_row: row.clone(), ..entry }));
            }
            for row in self.scan(&format!("{row}/")) {
                let row = row?;
                entries.push(MountEntry { table_row: row.key.clone(), ..row.json()? });
            }
        }
        for entry in &mut entries {
            if entry.uuid.is_empty() || entry.uuid.contains('/') {
                return Err(BackupError::row(&namespace.row(table.rows()[0]), format!("the mount {:?} has an invalid id", entry.path)));
            }
            entry.rows = format!("{}{}{}/", namespace.rows, table.prefix(), entry.uuid);
        }
        entries.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(entries)
    }
}
