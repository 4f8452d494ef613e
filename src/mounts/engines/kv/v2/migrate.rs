//! Moves in secrets of version 2 from Vault and OpenBao, with all versions and metadata.
//!
//! Below the mount's second id, `metadata/` has a record for each secret, whose key is encrypted, but which contains the path; and
//! `versions/` has the data, at a hash of path and version.

use std::collections::{BTreeMap, HashMap};

use prost::Message;

use super::super::migrate::{checked, take_plain};
use super::attribution::Attribution;
use super::record::{Config, DeleteAfter, KeyRecord, Version};
use super::{save, v1_upgrade, version_name};
use coffer_crypto::hash::Hash;
use coffer_sdk::migrate::MountImport;
use coffer_types::Secret;
use coffer_vault_backup::{BackupError, ProtoTime, Row};

/// Number of digits that are a folder in the hash of a version.
const FOLDER_DIGITS: usize = 3;

#[derive(Clone, PartialEq, Message)]
struct SourceConfig {
    #[prost(uint32, tag = "1")]
    max_versions: u32,
    #[prost(bool, tag = "2")]
    cas_required: bool,
    #[prost(message, optional, tag = "3")]
    delete_version_after: Option<ProtoTime>,
    #[prost(bool, tag = "400")]
    metadata_cas_required: bool,
}

#[derive(Clone, PartialEq, Message)]
struct SourceRecord {
    #[prost(string, tag = "1")]
    path: String,
    #[prost(map = "uint64, message", tag = "2")]
    versions: HashMap<u64, SourceVersion>,
    #[prost(uint64, tag = "3")]
    current: u64,
    #[prost(uint64, tag = "4")]
    oldest: u64,
    #[prost(message, optional, tag = "5")]
    created: Option<ProtoTime>,
    #[prost(message, optional, tag = "6")]
    updated: Option<ProtoTime>,
    #[prost(uint32, tag = "7")]
    max_versions: u32,
    #[prost(bool, tag = "8")]
    cas_required: bool,
    #[prost(message, optional, tag = "9")]
    delete_version_after: Option<ProtoTime>,
    #[prost(map = "string, string", tag = "10")]
    custom_metadata: HashMap<String, String>,
    #[prost(message, optional, tag = "11")]
    last_updated_by: Option<SourceAttribution>,
    #[prost(bool, tag = "400")]
    metadata_cas_required: bool,
}

#[derive(Clone, PartialEq, Message)]
struct SourceVersion {
    #[prost(message, optional, tag = "1")]
    created: Option<ProtoTime>,
    #[prost(message, optional, tag = "2")]
    deleted: Option<ProtoTime>,
    #[prost(bool, tag = "3")]
    destroyed: bool,
    #[prost(message, optional, tag = "4")]
    created_by: Option<SourceAttribution>,
    #[prost(message, optional, tag = "5")]
    deleted_by: Option<SourceAttribution>,
}

#[derive(Clone, PartialEq, Message)]
struct SourceAttribution {
    #[prost(string, tag = "1")]
    actor: String,
    #[prost(string, tag = "2")]
    operation: String,
    #[prost(string, tag = "3")]
    entity_id: String,
    #[prost(string, tag = "4")]
    client_id: String,
}

fn attribution(source: Option<SourceAttribution>) -> Option<Attribution> {
    source.map(|by| Attribution::moved(by.actor, by.operation, by.entity_id, by.client_id))
}

#[derive(Clone, PartialEq, Message)]
struct SourceData {
    #[prost(bytes = "vec", tag = "1")]
    json: Vec<u8>,
}

fn delete_after(duration: Option<ProtoTime>) -> DeleteAfter {
    match duration.map(|duration| duration.seconds) {
        None | Some(0) => DeleteAfter::Unset,
        Some(seconds) => u64::try_from(seconds).map_or(DeleteAfter::Never, DeleteAfter::Secs),
    }
}

/// Translates a mount.
pub(in super::super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    let (backup, entry) = (import.backup, import.entry);
    let folder = format!("{}{}/", entry.rows, entry.backend_aware_uuid);
    let salt = backup.get(&format!("{folder}salt"))?;
    if let Some(config) = backup.get(&format!("{folder}config"))? {
        take_config(import, decode(&folder, &config)?)?;
    }
    // The folder also contains the key that encrypts names.
    backup.skip(&folder);
    for row in backup.scan(&format!("{folder}metadata/")) {
        let row = row?;
        let record: SourceRecord = decode(&row.key, &row.value)?;
        take_secret(import, &folder, salt.as_ref(), record)?;
    }
    take_unconverted(import, &folder)
}

fn decode<M: Message + Default>(row: &str, value: &Secret<Vec<u8>>) -> Result<M, BackupError> {
    M::decode(value.expose().as_slice()).map_err(|_| BackupError::row(row, "it is not a valid record"))
}

fn take_config(import: &mut MountImport<'_>, source: SourceConfig) -> Result<(), BackupError> {
    let config = Config {
        max_versions: source.max_versions.into(),
        cas_required: source.cas_required,
        delete_version_after: delete_after(source.delete_version_after),
    };
    if source.metadata_cas_required {
        import.report.change(import.path, "metadata_cas_required has no effect");
    }
    import.write(|storage| storage.put_json("config", &config))
}

fn take_secret(
    import: &mut MountImport<'_>,
    folder: &str,
    salt: Option<&Secret<Vec<u8>>>,
    source: SourceRecord,
) -> Result<(), BackupError> {
    let (now, mut versions) = (import.now, BTreeMap::new());
    for (number, version) in source.versions {
        let mut destroyed = version.destroyed;
        if !destroyed {
            // Vault creates the salt with the first version of a mount.
            let salt = salt.ok_or_else(|| BackupError::row(folder, "the salt of the versions is missing"))?;
            destroyed = !take_version(import, folder, salt, &source.path, number)?;
        }
        let deletion_ms = Some(ProtoTime::timestamp(version.deleted).0).filter(|ms| *ms > 0);
        let deleted = deletion_ms.is_some_and(|ms| ms <= now.0);
        let created_ms = ProtoTime::timestamp(version.created).0;
        let (created_by, deleted_by) = (attribution(version.created_by), attribution(version.deleted_by));
        versions.insert(number, Version { created_ms, deletion_ms, deleted, destroyed, created_by, deleted_by });
    }
    if source.metadata_cas_required {
        import.report.change(import.path, "metadata_cas_required has no effect");
    }
    let record: KeyRecord = KeyRecord {
        current: source.current,
        oldest: source.oldest,
        created_ms: ProtoTime::timestamp(source.created).0,
        updated_ms: ProtoTime::timestamp(source.updated).0,
        max_versions: source.max_versions.into(),
        cas_required: source.cas_required,
        delete_version_after: delete_after(source.delete_version_after),
        custom_metadata: Some(source.custom_metadata.into_iter().collect()).filter(|metadata: &BTreeMap<_, _>| !metadata.is_empty()),
        versions,
        last_updated_by: attribution(source.last_updated_by),
        ..KeyRecord::default()
    };
    import.write(|storage| save(storage, &source.path, &record))?;
    import.report.carry("secrets");
    Ok(())
}

/// Translates the data of a version. Reports whether it was carried.
fn take_version(import: &mut MountImport<'_>, folder: &str, salt: &Secret<Vec<u8>>, path: &str, number: u64) -> Result<bool, BackupError> {
    let name = format!("{path}|{number}");
    let hash = hex::encode(Hash::Sha2_256.digest(&[salt.expose(), name.as_bytes()].concat()));
    let row = format!("{folder}versions/{}/{}", &hash[..FOLDER_DIGITS], &hash[FOLDER_DIGITS..]);
    let subject = format!("{path}?version={number}");
    let Some(stored) = import.backup.get(&row)? else {
        import.lose(&subject, "the backup has no data of this version");
        return Ok(false);
    };
    let data: SourceData = decode(&row, &stored)?;
    let Some(json) = checked(import, &subject, Secret::new(data.json)) else { return Ok(false) };
    import.write(|storage| storage.put(&version_name(path, number), json))?;
    import.report.carry("versions of secrets");
    Ok(true)
}

/// Translates secrets of version 1 that an interrupted upgrade of the mount has left beside the folder.
fn take_unconverted(import: &mut MountImport<'_>, folder: &str) -> Result<(), BackupError> {
    let (backup, entry, now) = (import.backup, import.entry, import.now);
    let mut is_upgraded = false;
    backup.skip(&entry.rows);
    for row in backup.rows().scan(&entry.rows) {
        let row = row?;
        if row.key.starts_with(folder) {
            continue;
        }
        let value = backup.decrypt(&row)?;
        if take_plain(import, Row { key: row.key, value })? && !is_upgraded {
            is_upgraded = true;
            import.write(|storage| v1_upgrade::upgrade(storage, now))?;
        }
    }
    Ok(())
}
