//! Moves in the access, roles and leases from Vault.

use serde_json::{Map, Value};

use coffer_sdk::migrate::{MountImport, rename, same_lease_data};
use coffer_vault_backup::BackupError;

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    import.configure("config/access", |stored| stored.retain(|_, value| value != ""))?;
    import.create_all("policy/", "roles/", "Consul roles", |stored| {
        stored.retain(|_, value| value != "");
        rename(stored, &[("lease", "ttl")]);
    })
}

/// Leases of other versions are of Consul before 1.4, and contain the secret instead of the accessor.
pub(super) fn migrate_lease(_: &str, data: Map<String, Value>) -> Option<Map<String, Value>> {
    same_lease_data(data, "token").filter(|data| data.get("version").is_some_and(|version| version == "token"))
}
