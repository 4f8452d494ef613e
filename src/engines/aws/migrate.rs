//! Moves in the configuration and roles from Vault.

use serde_json::{Map, Value};

use coffer_migrate::BackupError;
use coffer_sdk::migrate::{MountImport, same_lease_data};

/// Settings of a role that only describe its row.
const ROW_ONLY: [&str; 2] = ["prohibit_flexible_cred_path", "version"];

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    import.configure("config/root", |_| {})?;
    import.configure("config/lease", |_| {})?;
    import.create_all("role/", "roles/", "AWS roles", |stored| {
        ROW_ONLY.iter().for_each(|name| drop(stored.remove(*name)));
        // A role of several types is rejected.
        if let Some(Value::Array(types)) = stored.remove("credential_types") {
            let types: Vec<&str> = types.iter().filter_map(Value::as_str).collect();
            stored.insert("credential_type".to_owned(), types.join(",").into());
        }
    })
}

/// Temporary credentials expire by themselves, so their leases have no data.
pub(super) fn migrate_lease(_: &str, data: Map<String, Value>) -> Option<Map<String, Value>> {
    if data.get("is_sts") == Some(&Value::Bool(true)) {
        return Some(Map::new());
    }
    let mut lease = same_lease_data(data, "username")?;
    lease.insert("made_ms".to_owned(), 0.into());
    Some(lease)
}
