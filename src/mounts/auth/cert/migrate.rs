//! Moves in the configuration, roles and revocation lists from Vault and OpenBao.
//!
//! The backup has only the serial numbers of a revocation list, which is what the old server checks.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::IgnoredAny;
use x509_parser::num_bigint::BigUint;

use super::crl;
use coffer_sdk::migrate::MountImport;
use coffer_vault_backup::{BackupError, timestamp};

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceList {
    cdp: Option<SourceOrigin>,
    /// The keys are decimal numbers.
    serials: Option<BTreeMap<String, IgnoredAny>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceOrigin {
    #[serde(alias = "Url")]
    url: String,
    valid_until: String,
}

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    import.configure("config", |stored| {
        // Stands for the default.
        if stored.get("ocsp_cache_size").is_some_and(|size| *size == 0) {
            stored.remove("ocsp_cache_size");
        }
    })?;
    import.create_all("cert/", "certs/", "certificate roles", |stored| {
        stored.remove("Name");
    })?;
    let (backup, folder) = (import.backup, format!("{}crls/", import.entry.rows));
    for row in backup.scan(&folder) {
        let row = row?;
        let name = row.key[folder.len()..].to_owned();
        let list: SourceList = row.json()?;
        let mut serials = Vec::new();
        for serial in list.serials.unwrap_or_default().into_keys() {
            match serial.parse::<BigUint>() {
                Ok(serial) => serials.push(serial),
                Err(_) => import.lose(
                    &format!("crls/{name}"),
                    "a certificate with a negative serial number can log in until the list is uploaded again",
                ),
            }
        }
        let SourceOrigin { url, valid_until } = list.cdp.unwrap_or_default();
        let valid_until = timestamp(&valid_until).unwrap_or_default().secs();
        import.write(|storage| crl::put_moved(storage, &name, (url, valid_until), &serials))?;
        import.report.carry("revocation lists");
    }
    Ok(())
}
