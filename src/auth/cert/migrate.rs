//! Moves in the configuration, roles and revocation lists from Vault and OpenBao.
//!
//! The backup has only the serial numbers of a revocation list. A list with a URL is fetched again; the others must be uploaded again.

use serde::Deserialize;

use super::crl;
use coffer_migrate::BackupError;
use coffer_sdk::migrate::MountImport;

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceList {
    cdp: Option<SourceOrigin>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct SourceOrigin {
    url: String,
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
        let subject = format!("crls/{name}");
        match list.cdp.map(|origin| origin.url).filter(|url| !url.is_empty()) {
            Some(url) => {
                import.write(|storage| crl::put_unfetched(storage, &name, url))?;
                import.lose(&subject, "revoked certificates can log in until the list is fetched again, within a minute after the move");
            }
            None => import.lose(&subject, "revoked certificates can log in until the list is uploaded again"),
        }
    }
    Ok(())
}
