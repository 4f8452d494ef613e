//! Contents of a backup: which server wrote it, and the number of rows of each mount. Decrypts every row, so a damaged one is found early.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

use super::namespaces::prefix_of;
use super::row_file::PROGRESS_ROWS;
use super::{BackupError, MountEntry, MountTable, Namespace, UnsealedBackup};

/// Rows that the barrier doesn't encrypt.
const PLAIN: &[&str] = &[
    "core/cluster/local/name",
    "core/hsm/barrier-unseal-keys",
    "core/initialize-lock",
    "core/keyring",
    "core/lock",
    "core/migration",
    "core/recovery-config",
    "core/recovery-key",
    "core/recovery-keys-backup",
    "core/seal-config",
    "core/seal-gen-info",
    "core/unseal-keys-backup",
    "sys/uiconfig_plaintext",
];

/// Rows of the core besides mounts, as (name, prefix).
const CORE_ROWS: &[(&str, &str)] = &[
    ("ACL policies", "sys/policy/"),
    ("password policies", "sys/password_policy/"),
    ("tokens", "sys/token/id/"),
    ("token roles", "sys/token/roles/"),
    ("leases", "sys/expire/id/"),
    ("quotas", "sys/quotas/rate-limit/"),
];

/// Contents of a mount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SurveyedMount {
    /// Path with the final slash; `auth/` before those of auth methods.
    pub path: String,
    /// Name of the engine, with the version of `kv`.
    pub kind: String,
    /// Number of rows.
    pub rows: u64,
}

/// Contents of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Survey {
    /// Product and version of the server.
    pub server: String,
    /// Mounts by path.
    pub mounts: Vec<SurveyedMount>,
    /// Number of other objects, by name.
    pub objects: Vec<(&'static str, u64)>,
    /// Path and number of rows of each namespace.
    pub namespaces: Vec<(String, u64)>,
    /// Number of all rows.
    pub rows: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct InstalledVersion {
    timestamp_installed: String,
    version: String,
}

impl UnsealedBackup {
    /// Decrypts all rows and counts them. Calls `progress` with the number of rows that were read.
    ///
    /// # Errors
    /// If a row is damaged.
    pub fn survey(&self, progress: &mut dyn FnMut(u64)) -> Result<Survey, BackupError> {
        let namespaces = self.namespaces()?;
        let readable: BTreeSet<&str> =
            namespaces.iter().filter(|namespace| !namespace.has_own_seal).map(|namespace| &*namespace.rows).collect();
        let mut counts: BTreeMap<String, u64> = BTreeMap::new();
        let mut rows = 0;
        for row in self.intact_rows("") {
            let row = row?;
            // Rows of a namespace with its own seal are encrypted with keys that the backup's unseal keys don't open.
            let is_sealed = prefix_of(&row.key).is_some_and(|prefix| !readable.contains(prefix));
            if !is_sealed && !PLAIN.contains(&row.key.as_str()) {
                self.decrypt(&row)?;
            }
            rows += 1;
            if rows % PROGRESS_ROWS == 0 {
                progress(rows);
            }
            *counts.entry(group_of(&row.key).to_owned()).or_default() += 1;
        }
        progress(rows);
        let count = |prefix: &str| counts.get(prefix).copied().unwrap_or_default();
        let mut mounts = Vec::new();
        for (table, before) in [(MountTable::Secrets, ""), (MountTable::Auth, "auth/")] {
            mounts.extend(self.mounts(&Namespace::ROOT, table)?.iter().map(|entry| SurveyedMount {
                path: format!("{before}{}", entry.path),
                kind: kind_of(entry),
                rows: count(&entry.rows),
            }));
        }
        let objects = CORE_ROWS.iter().map(|(name, prefix)| (*name, count(prefix))).filter(|(_, count)| *count > 0).collect();
        let namespaces = namespaces.into_iter().skip(1).map(|namespace| (namespace.path, count(&namespace.rows))).collect();
        Ok(Survey { server: self.server()?, mounts, objects, namespaces, rows })
    }

    /// Returns product and version of the newest server that used the storage.
    ///
    /// # Errors
    /// If a row is damaged.
    pub fn server(&self) -> Result<String, BackupError> {
        let versions = self.scan("core/versions/").map(|row| row?.json()).collect::<Result<Vec<InstalledVersion>, _>>()?;
        let newest = versions.into_iter().max_by(|one, other| one.timestamp_installed.cmp(&other.timestamp_installed));
        let product = if self.is_openbao()? { "OpenBao" } else { "Vault" };
        Ok(newest.map_or_else(|| product.to_owned(), |newest| format!("{product} {}", newest.version)))
    }

    /// Reports whether OpenBao wrote the backup.
    ///
    /// # Errors
    /// If a row is damaged.
    pub fn is_openbao(&self) -> Result<bool, BackupError> {
        if self.rows().get("core/root-key")?.is_some() {
            return Ok(true);
        }
        Ok(self.mounts(&Namespace::ROOT, MountTable::Secrets)?.iter().any(|mount| mount.running_plugin_version.ends_with("+builtin.bao")))
    }
}

/// Returns the part of a row's key that rows are counted by: a mount, a namespace, or a folder of the core.
fn group_of(key: &str) -> &str {
    let parts = if key.starts_with("sys/") { 3 } else { 2 };
    // `sys/policy/` has no subfolder, and names of policies can contain slashes.
    let parts = if key.starts_with("sys/policy/") || key.starts_with("sys/password_policy/") { 2 } else { parts };
    key.match_indices('/').nth(parts - 1).map_or(key, |(at, _)| &key[..=at])
}

fn kind_of(entry: &MountEntry) -> String {
    match entry.options.as_ref().and_then(|options| options.get("version")) {
        Some(version) if entry.kind == "kv" => format!("kv version {version}"),
        _ if entry.kind == "kv" => "kv version 1".to_owned(),
        _ => entry.kind.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_counted_by_mount() {
        for (key, group) in [
            ("logical/1-2/a/b", "logical/1-2/"),
            ("sys/policy/a/b", "sys/policy/"),
            ("sys/token/id/h1", "sys/token/id/"),
            ("sys/expire/id/auth/userpass/login/a/h1", "sys/expire/id/"),
            ("namespaces/1/logical/2/a", "namespaces/1/"),
            ("core/lock", "core/lock"),
        ] {
            assert_eq!(group_of(key), group);
        }
    }
}
