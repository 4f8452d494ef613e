//! Moves in keys from Vault and OpenBao.

use serde_json::Value;

use coffer_sdk::migrate::MountImport;
use coffer_sdk::totp::Algorithm;
use coffer_vault_backup::BackupError;

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    import.create_all("key/", "keys/", "TOTP keys", |stored| {
        if let Some(algorithm) = stored.get("algorithm").and_then(Value::as_u64).and_then(Algorithm::of_number) {
            stored.insert("algorithm".to_owned(), algorithm.name().into());
        }
    })
}
