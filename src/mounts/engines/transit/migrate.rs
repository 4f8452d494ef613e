//! Moves in keys from Vault and OpenBao. Their rows have the parts of a backup of the key, whether or not the key allows backups.

use serde::Deserialize;
use serde_json::Value;

use super::import::WRAPPING_KEY;
use super::transit_key::{self, Restored, TransitKey};
use super::{backup_form, settings};
use coffer_sdk::base64;
use coffer_sdk::migrate::MountImport;
use coffer_types::Secret;
use coffer_vault_backup::{BackupError, timestamp};

const KEYS: &str = "policy/";
const ARCHIVES: &str = "archive/";
/// Name of the wrapping key among the keys.
const WRAPPING_NAME: &str = "import/wrapping-key";
/// Type of HMAC keys in OpenBao. In Vault, keys of this type are outside of the server.
const HMAC_OF_OPENBAO: u64 = 10;

#[derive(Deserialize)]
struct KeyHead {
    #[serde(rename = "type")]
    key_type: u64,
    #[serde(default)]
    soft_deleted: bool,
    #[serde(default)]
    restore_info: Option<SourceRestore>,
}

#[derive(Deserialize)]
struct SourceRestore {
    time: String,
    version: u32,
}

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    let (backup, rows) = (import.backup, &import.entry.rows);
    let is_openbao = backup.is_openbao()?;
    for name in [settings::CACHE, settings::KEYS] {
        if let Some(config) = backup.json::<Value>(&format!("{rows}{name}"))? {
            import.write(|storage| storage.put_json(name, &config))?;
        }
    }
    let folder = format!("{rows}{KEYS}");
    for stored in backup.scan(&folder) {
        let stored = stored?;
        let name = stored.key[folder.len()..].to_owned();
        let subject = format!("keys/{name}");
        let head: KeyHead = serde_json::from_slice(stored.value.expose()).map_err(|_| BackupError::row(&stored.key, "it is not a key"))?;
        if head.key_type == HMAC_OF_OPENBAO && !is_openbao {
            import.lose(&subject, "the key is outside of the old server (a managed key)");
            continue;
        }
        if head.soft_deleted {
            import.report.change(format!("{}{subject}", import.path), "the key was deleted softly, and can be used again");
        }
        let archive = backup.get(&format!("{rows}{ARCHIVES}{name}"))?.unwrap_or_else(|| Secret::new(b"null".to_vec()));
        // Numbers with hundreds of digits don't survive parsing, so the texts are joined.
        let parts: [&[u8]; 5] = [br#"{"policy":"#, stored.value.expose(), br#","archived_keys":"#, archive.expose(), b"}"];
        let text = Secret::new(base64::encode(Secret::new(parts.concat()).expose()));
        match backup_form::read(text.expose(), &import.entropy(&name)) {
            Ok((_, _, versions)) if name == WRAPPING_NAME => {
                import.write(|storage| versions.last().map(|version| storage.put_json(WRAPPING_KEY, &version.material)))?;
                import.report.carry("wrapping keys");
            }
            Ok((_, key, versions)) => {
                let restored = head.restore_info.and_then(|info| Some(Restored { at: timestamp(&info.time)?.0, version: info.version }));
                let key = TransitKey { restored, ..key };
                for (number, version) in (key.first()..).zip(&versions) {
                    import.write(|storage| transit_key::put_version(storage, &name, number, version))?;
                }
                import.write(|storage| transit_key::save(storage, &name, None, &key))?;
                import.report.carry("transit keys");
            }
            Err(error) => import.lose(&subject, format!("the key is not carried, so its data can't be decrypted or verified: {error}")),
        }
    }
    Ok(())
}
