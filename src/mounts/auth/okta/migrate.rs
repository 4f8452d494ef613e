//! Moves in the configuration, and the policies of users and groups, from Vault.

use super::folded;
use crate::mapping;
use coffer_sdk::migrate::MountImport;
use coffer_vault_backup::BackupError;

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    import.configure("config", |stored| {
        // Older name of base_url: Okta's test organizations.
        if stored.remove("is_production").is_some_and(|is_production| is_production == false) && !stored.contains_key("base_url") {
            stored.insert("base_url".to_owned(), "oktapreview.com".into());
        }
    })?;
    mapping::migrate(import, &folded)
}
