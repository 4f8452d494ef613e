//! KV version 2: versions of a JSON object, with check-and-set, soft deletion and metadata.
//!
//! Rows of a mount: `config`; `metadata/PATH`, the key's record; `version/PATH/N`, one version's value. A write puts record and
//! version in one transaction. In a mount that was version 1, first versions may lie where that put them (`v1_upgrade`).

mod attribution;
mod compare;
mod data;
mod metadata;
pub(super) mod migrate;
mod newest;
mod record;
mod record_row;
mod restore;
mod rollback;
pub(super) mod undo;
mod versions;

use core::fmt::NumBuffer;

use serde_json::{Map, Value, json};

use self::record::{Config, DeleteAfter, KeyRecord};
use self::record_row::LoadedAttribution;
use super::search::SearchableSecret;
use super::walk::Layout;
use super::{PLAIN, plain_name, v1, v1_upgrade};
use coffer_sdk::Handler::SyncHandler;
use coffer_sdk::Operation::{Delete, List, Patch, Read, Update};
use coffer_sdk::{
    Body, Call, CurrentSecret, Endpoint, Engine, EngineError, Field, FieldData, FieldType, Fields, Reply, Storage, WriteScope,
};
use coffer_types::{Secret, Timestamp, Ttl};

#[derive(Default)]
pub(super) struct KvV2 {
    newest: newest::NewestVersions,
}

impl Engine for KvV2 {
    fn upgrade(&self, storage: &mut Storage<'_>, now: Timestamp) {
        v1_upgrade::upgrade(storage, now);
    }

    fn current_secret(&self, path: &str, now: Timestamp, storage: &mut Storage<'_>) -> Result<Option<CurrentSecret>, EngineError> {
        let Some(record) = self.newest.load(storage, path)? else { return Ok(None) };
        let Some((number, version)) = record.version(0).filter(|(_, version)| version.is_readable(now)) else { return Ok(None) };
        let json = storage.get(&value_name(path, &record, number))?;
        Ok(json.map(|json| CurrentSecret {
            version: number,
            json,
            custom_metadata: record.custom_metadata.clone().unwrap_or_default(),
            expires: version.deletion_ms.map(Timestamp),
        }))
    }
}

const MAX_VERSIONS: Field =
    Field::new("max_versions", FieldType::Integer, "The maximum number of versions; the oldest are deleted. Default: the mount's, or 10.");
const CAS_REQUIRED: Field = Field::new("cas_required", FieldType::Flag, "Requires the option cas in every write. Default: false.");
const DELETE_AFTER: Field = Field::new(
    "delete_version_after",
    FieldType::Duration,
    "How long after its creation a version is deleted, as 3h25m; -1s for never. Default: the mount's, or never.",
);
const VERSION: Field = Field::new("version", FieldType::Integer, "The version; 0 for the newest. Default: 0.");
const CONFIG: Fields = Fields::Typed(&[&[CAS_REQUIRED, DELETE_AFTER, MAX_VERSIONS]]);
const DATA: Fields = Fields::Typed(&[&[
    Field::new("data", FieldType::Json, "Required in writes. The secret, a JSON object."),
    Field::new(
        "options",
        FieldType::Json,
        "An object with cas: the write succeeds only if this is the newest version; 0 if the secret must not exist (compare-and-set). \
         With digits_of_version in a complete write, fields that equal those of this version once rounded keep its digits.",
    ),
    VERSION,
]]);
const VERSIONS: Fields = Fields::Typed(&[&[Field::new("versions", FieldType::Json, "Required. A list of version numbers.")]]);
const CUSTOM: Field = Field::new("custom_metadata", FieldType::Json, "An object with names and texts, for the use of clients.");
const METADATA: Fields = Fields::Typed(&[&[CAS_REQUIRED, CUSTOM, DELETE_AFTER, MAX_VERSIONS]]);
const SUBKEYS: Fields =
    Fields::Typed(&[&[Field::new("depth", FieldType::Integer, "The maximum number of levels; 0 for all. Default: 0."), VERSION]]);

const DIFF: Fields = Fields::Typed(&[&[
    Field::new("from", FieldType::Integer, "The older version. Default: the one before the newer version."),
    Field::new("to", FieldType::Integer, "The newer version. Default: the newest."),
]]);
const RESTORE: Fields = Fields::Typed(&[&[
    Field::new("time", FieldType::Text, "Required. The point in time, as 2026-01-31T08:00:00Z, or how long ago it was, as 2h."),
    Field::new("dry_run", FieldType::Flag, "Returns what would be restored, without changing anything. Default: false."),
    Field::new("after", FieldType::Text, "The position to continue from: next in the previous response."),
]]);

/// Row and API prefixes for recursive listings.
const LAYOUT: Layout = Layout { rows: &["metadata/", PLAIN], lists: "metadata/", reads: "data/" };

pub(super) static ENDPOINTS: &[Endpoint<KvV2>] = &[
    Endpoint::new("config", &[Read], "Returns the settings of the mount.", SyncHandler(|_, _, storage| show_config(storage)))
        .fields(CONFIG),
    Endpoint::new("config", &[Update], "Updates the settings of the mount.", SyncHandler(|_, call, storage| change_config(call, storage)))
        .fields(CONFIG),
    Endpoint::new(
        "data/*path",
        &[Read],
        "Returns a version of a secret.",
        SyncHandler(|kv, call, storage| of_key(call, storage, |call, storage, path| data::read(kv, call, storage, path))),
    )
    .fields(DATA),
    Endpoint::new(
        "data/*path",
        &[Update],
        "Writes a new version of a secret.",
        SyncHandler(|_, call, storage| of_key(call, storage, data::write)),
    )
    .fields(DATA)
    .exists(|_, call, storage| is_there(call, storage)),
    Endpoint::new(
        "data/*path",
        &[Patch],
        "Merges fields into the newest version of a secret, as a new version (JSON merge patch).",
        SyncHandler(|_, call, storage| of_key(call, storage, data::patch)),
    )
    .fields(DATA),
    Endpoint::new(
        "data/*path",
        &[Delete],
        "Soft-deletes the newest version of a secret. It can be undeleted.",
        SyncHandler(|_, call, storage| of_key(call, storage, versions::delete_newest)),
    )
    .fields(DATA),
    Endpoint::new(
        "delete/*path",
        &[Update],
        "Soft-deletes versions of a secret. They can be undeleted.",
        SyncHandler(|_, call, storage| of_key(call, storage, versions::delete)),
    )
    .fields(VERSIONS),
    Endpoint::new(
        "undelete/*path",
        &[Update],
        "Restores soft-deleted versions of a secret.",
        SyncHandler(|_, call, storage| of_key(call, storage, versions::undelete)),
    )
    .fields(VERSIONS),
    Endpoint::new(
        "destroy/*path",
        &[Update],
        "Permanently deletes the data of versions.",
        SyncHandler(|_, call, storage| of_key(call, storage, versions::destroy)),
    )
    .fields(VERSIONS),
    Endpoint::new(
        "metadata/*path",
        &[List],
        "Lists the secrets in a folder.",
        SyncHandler(|_, call, storage| metadata::list(call, storage, call.captures.get("path"))),
    )
    .fields(Fields::Typed(&[
        coffer_sdk::PAGE_FIELDS,
        super::search::DEEP,
        &[Field::new("exclude_deleted", FieldType::Flag, "Omits secrets whose newest version is deleted.")],
    ])),
    Endpoint::new(
        "metadata/*path",
        &[Read],
        "Returns the metadata and versions of a secret.",
        SyncHandler(|_, call, storage| of_key(call, storage, metadata::read)),
    )
    .fields(v1::PAGED),
    Endpoint::new(
        "metadata/*path",
        &[Update],
        "Sets the metadata of a secret.",
        SyncHandler(|_, call, storage| of_key(call, storage, metadata::write)),
    )
    .fields(METADATA)
    .exists(|_, call, storage| is_there(call, storage)),
    Endpoint::new(
        "metadata/*path",
        &[Patch],
        "Merges fields into the metadata of a secret (JSON merge patch).",
        SyncHandler(|_, call, storage| of_key(call, storage, metadata::patch)),
    )
    .fields(METADATA),
    Endpoint::new(
        "metadata/*path",
        &[Delete],
        "Permanently deletes a secret with all its versions.",
        SyncHandler(|_, call, storage| of_key(call, storage, metadata::erase)),
    )
    .fields(METADATA),
    Endpoint::new(
        "subkeys/*path",
        &[Read],
        "Returns the structure of a secret without its values.",
        SyncHandler(|kv, call, storage| of_key(call, storage, |call, storage, path| data::subkeys(kv, call, storage, path))),
    )
    .fields(SUBKEYS),
    Endpoint::new(
        "diff/*path",
        &[Read],
        "Returns the differences between two versions of a secret.",
        SyncHandler(|_, call, storage| of_key(call, storage, compare::diff)),
    )
    .fields(DIFF),
    Endpoint::new(
        "restore/*path",
        &[Update],
        "Restores all secrets below a folder to a point in time, as new versions.",
        SyncHandler(|_, call, storage| restore::restore(call, storage)),
    )
    .fields(RESTORE)
    .rejects_unknown_fields(),
    Endpoint::new("*rest", &[Read, List, Update, Patch, Delete], "Returns a hint at the right path.", SyncHandler(nowhere))
        .fields(Fields::Any)
        .writes(WriteScope::Nothing),
];

fn is_there(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<bool, EngineError> {
    let path = call.captures.get("path");
    Ok(storage.exists(&record_name(path))? || v1_upgrade::v1_upgrade_time(storage, path)?.is_some())
}

/// Calls `handler` if the path names a secret.
fn of_key(
    call: &Call<'_>,
    storage: &mut Storage<'_>,
    handler: impl FnOnce(&Call<'_>, &mut Storage<'_>, &str) -> Result<Reply, EngineError>,
) -> Result<Reply, EngineError> {
    match call.captures.get("path") {
        "" if call.path.ends_with('/') && call.operation.is_write() => Err(EngineError::invalid("missing path")),
        "" => Ok(wrong_path(call)),
        path if path.ends_with('/') => Ok(Reply::not_found()),
        path => handler(call, storage, path),
    }
}

/// Handles unknown paths, and known ones that do not support the operation.
fn nowhere(_: &KvV2, call: &Call<'_>, _: &mut Storage<'_>) -> Result<Reply, EngineError> {
    if has_section(call.path) { Err(EngineError::Unsupported) } else { Ok(wrong_path(call)) }
}

fn record_name(path: &str) -> String {
    ["metadata/", path].concat()
}

fn version_name(path: &str, number: u64) -> String {
    ["version/", path, "/", number.format_into(&mut NumBuffer::new())].concat()
}

/// Returns the row with the data of a version.
fn value_name<A: Default>(path: &str, record: &KeyRecord<A>, number: u64) -> String {
    if record.is_v1_value(number) { plain_name(path) } else { version_name(path, number) }
}

fn load(storage: &mut Storage<'_>, path: &str) -> Result<Option<KeyRecord>, EngineError> {
    load_as(storage, path)
}

fn load_as<A: LoadedAttribution>(storage: &mut Storage<'_>, path: &str) -> Result<Option<KeyRecord<A>>, EngineError> {
    match storage.get_decoded(&record_name(path), record_row::decode)? {
        Some(record) => Ok(Some(record)),
        None => Ok(v1_upgrade::v1_upgrade_time(storage, path)?.map(KeyRecord::of_version_1)),
    }
}

/// Returns the parts of a secret that a search compares.
fn contents(call: &Call<'_>, storage: &mut Storage<'_>, path: &str) -> Result<SearchableSecret, EngineError> {
    let Some(record) = load(storage, path)? else { return Ok(SearchableSecret::default()) };
    let newest = record.version(0).filter(|(_, version)| version.is_readable(call.now)).map(|(number, _)| number);
    let members = newest.map(|number| data::value_of(storage, path, &record, number)).transpose()?;
    let members = members.map(|secret| secret.fields).unwrap_or_default();
    Ok(SearchableSecret { members, custom_metadata: record.custom_metadata.unwrap_or_default() })
}

fn save(storage: &mut Storage<'_>, path: &str, record: &KeyRecord) {
    if storage.is_upgraded() {
        storage.put(&record_name(path), Secret::new(record_row::encode(record)));
    } else {
        storage.put_json(&record_name(path), record);
    }
}

fn load_config(storage: &mut Storage<'_>) -> Result<Config, EngineError> {
    Ok(storage.get_json("config")?.unwrap_or_default())
}

fn show_config(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let config = load_config(storage)?;
    Ok(Reply::json(json!({
        "cas_required": config.cas_required,
        "delete_version_after": config.delete_version_after.to_response_data(),
        "max_versions": config.max_versions,
    })))
}

fn change_config(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let mut config = load_config(storage)?;
    let before = config.clone();
    if let Some(max_versions) = count(call.data(), "max_versions")? {
        config.max_versions = max_versions;
    }
    if let Some(cas_required) = call.data().flag("cas_required")? {
        config.cas_required = cas_required;
    }
    if let Some(delete_after) = delete_after(call.data())? {
        config.delete_version_after = delete_after;
    }
    if config != before {
        storage.put_json("config", &config);
    }
    Ok(Reply::empty())
}

/// Returns a whole number that is not negative.
fn count(data: &FieldData, field: &str) -> Result<Option<u64>, EngineError> {
    match data.integer(field)? {
        None => Ok(None),
        Some(number) => u64::try_from(number).map(Some).map_err(|_| EngineError::invalid(format!("{field} must not be negative"))),
    }
}

/// `delete_version_after`; a negative one means never.
fn delete_after(data: &FieldData) -> Result<Option<DeleteAfter>, EngineError> {
    const FIELD: &str = "delete_version_after";
    if data.is_negative(FIELD) {
        return Ok(Some(DeleteAfter::Never));
    }
    Ok(data.ttl(FIELD)?.map(|ttl| if ttl == Ttl::ZERO { DeleteAfter::Unset } else { DeleteAfter::Secs(ttl.0) }))
}

fn missing_with(data: Map<String, Value>) -> Reply {
    Body::Missing(Some(data)).into()
}

/// Reports whether a path is known, so that only the operation is unsupported.
fn has_section(path: &str) -> bool {
    path.split_once('/').is_some_and(|(first, _)| ["data", "delete", "undelete", "destroy", "subkeys", "diff", "restore"].contains(&first))
        || path == "config"
}

/// Response to a path without its first part, such as `data/`: clients print the warning.
fn wrong_path(call: &Call<'_>) -> Reply {
    let is_section = ["data", "metadata", "delete", "undelete", "destroy"].contains(&call.path.trim_end_matches('/'));
    if is_section && call.operation != List {
        return Reply::not_found().warn("Non-listing operations on the root of a K/V v2 mount are not supported.");
    }
    let verb = match call.operation {
        Read => "get",
        List => "list",
        Delete => "delete",
        Patch => "patch",
        _ => "put",
    };
    Reply::not_found().warn(format!(
        "Invalid path for a versioned K/V secrets engine. See the API docs for the appropriate API endpoints to use. \
         If using the Vault CLI, use 'vault kv {verb}' for this operation."
    ))
}

#[cfg(test)]
mod tests;
