//! Moves in the configuration and roles from Vault and OpenBao.

use super::config::{Config, ROW};
use coffer_sdk::migrate::MountImport;
use coffer_vault_backup::BackupError;

/// Names of settings in the row, and in the API.
const NAMES: [(&str, &str); 2] = [("host", "kubernetes_host"), ("ca_cert", "kubernetes_ca_cert")];

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    // The endpoint also reads the certificates of the pod, which this computer may not have.
    import.store_config(ROW, &NAMES, Config::new)?;
    import.create_all("role/", "role/", "Kubernetes logins", |_| {})
}
