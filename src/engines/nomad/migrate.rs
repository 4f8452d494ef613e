//! Moves in the access, TTLs and roles from Vault.

use serde_json::Value;

use super::credentials::NAME_MAX;
use coffer_migrate::BackupError;
use coffer_sdk::migrate::MountImport;

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    import.configure("config/access", |stored| {
        // Coffer's names keep such a limit.
        if stored.get("max_token_name_length").and_then(Value::as_u64).is_some_and(|limit| limit >= NAME_MAX as u64) {
            stored.remove("max_token_name_length");
        }
    })?;
    import.configure("config/lease", |_| {})?;
    import.create_all("role/", "role/", "Nomad roles", |_| {})
}
