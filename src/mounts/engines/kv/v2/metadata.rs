//! `metadata/`: settings and custom metadata of a secret, listings, and permanent deletion.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::super::{as_folder, plain_name, search, v1};
use super::record::{Config, DeleteAfter, KeyRecord};
use super::{LAYOUT, contents, count, delete_after, load, load_config, record_name, save, value_name};
use coffer_sdk::{Body, Call, EngineError, Reply, Storage};

/// `LIST metadata/:path`.
pub(super) fn list(call: &Call<'_>, storage: &mut Storage<'_>, path: &str) -> Result<Reply, EngineError> {
    let folder = as_folder(path);
    let excludes_deleted = call.data().flag("exclude_deleted")? == Some(true);
    if excludes_deleted && (search::is_deep(call)? || call.data().integer("limit")?.is_some_and(|limit| limit > 0)) {
        return Err(EngineError::invalid("exclude_deleted can't be combined with a limit or a recursive listing"));
    }
    if search::is_deep(call)? {
        return search::list(call, storage, (LAYOUT, contents), &folder);
    }
    let mut names = Vec::new();
    for name in v1::list(call, storage, &[record_name(&folder), plain_name(&folder)])? {
        let record = if excludes_deleted && !name.ends_with('/') { load(storage, &format!("{folder}{name}"))? } else { None };
        if record.is_none_or(|record| record.version(0).is_none_or(|(_, newest)| newest.is_readable(call.now))) {
            names.push(name);
        }
    }
    Ok(Reply::keys(names))
}

/// `GET metadata/:path`.
pub(super) fn read(_: &Call<'_>, storage: &mut Storage<'_>, path: &str) -> Result<Reply, EngineError> {
    Ok(load(storage, path)?.map_or_else(Reply::not_found, |record| Reply::json(record.to_response_data())))
}

/// `POST metadata/:path`: fields that are left out stay the same. `custom_metadata` is replaced completely.
pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>, path: &str) -> Result<Reply, EngineError> {
    const FIELDS: [&str; 4] = ["max_versions", "cas_required", "delete_version_after", "custom_metadata"];
    if !FIELDS.iter().any(|field| call.data().0.contains_key(*field)) {
        // Without settings, no key is created.
        return Ok(Reply::empty());
    }
    let config = load_config(storage)?;
    let mut record = load(storage, path)?.unwrap_or_else(|| KeyRecord::new(call.now));
    if let Some(custom) = call.data().text_map("custom_metadata")? {
        check_custom(&custom)?;
        record.custom_metadata = Some(custom).filter(|custom| !custom.is_empty());
    } else if call.data().0.contains_key("custom_metadata") {
        // Go's client sends `null` for an empty map.
        record.custom_metadata = None;
    }
    let reply = settle(call, &config, &mut record)?;
    save(storage, path, &record);
    Ok(reply)
}

/// `PATCH metadata/:path`: `null` deletes a setting, or an entry of `custom_metadata`.
pub(super) fn patch(call: &Call<'_>, storage: &mut Storage<'_>, path: &str) -> Result<Reply, EngineError> {
    let config = load_config(storage)?;
    let Some(mut record) = load(storage, path)? else { return Ok(Body::Missing(None).into()) };
    let is_null = |field: &str| call.data().0.get(field).is_some_and(Value::is_null);
    if is_null("max_versions") {
        record.max_versions = 0;
    }
    if is_null("cas_required") {
        record.cas_required = false;
    }
    if is_null("custom_metadata") {
        record.custom_metadata = None;
    }
    if let Some(change) = call.data().get("custom_metadata") {
        let Value::Object(change) = change else {
            return Err(EngineError::invalid("Field validation failed: custom_metadata must be a map of strings"));
        };
        let mut custom = record.custom_metadata.take().unwrap_or_default();
        for (key, value) in change {
            match value {
                Value::Null => {
                    custom.remove(key);
                }
                Value::String(text) => {
                    custom.insert(key.clone(), text.clone());
                }
                _ => return Err(EngineError::invalid("Field validation failed: custom_metadata must be a map of strings")),
            }
        }
        check_custom(&custom)?;
        record.custom_metadata = Some(custom).filter(|custom| !custom.is_empty());
    }
    let reply = settle(call, &config, &mut record)?;
    save(storage, path, &record);
    Ok(reply)
}

/// `DELETE metadata/:path`: deletes the key with all its versions.
pub(super) fn erase(_: &Call<'_>, storage: &mut Storage<'_>, path: &str) -> Result<Reply, EngineError> {
    if let Some(record) = load(storage, path)? {
        for number in record.numbers() {
            storage.delete(&value_name(path, &record, number));
        }
        storage.delete(&record_name(path));
    }
    Ok(Reply::empty())
}

fn settle(call: &Call<'_>, config: &Config, record: &mut KeyRecord) -> Result<Reply, EngineError> {
    let mut reply = Reply::empty();
    if let Some(max_versions) = count(call.data(), "max_versions")? {
        record.max_versions = max_versions;
    }
    if let Some(cas_required) = call.data().flag("cas_required")? {
        record.cas_required = cas_required;
        if !cas_required && config.cas_required {
            reply = reply.warn("\"cas_required\" set to false, but is mandated by backend config. This value will be ignored.");
        }
    }
    if let Some(delete_after) = delete_after(call.data())? {
        if delete_after == DeleteAfter::Never {
            return Err(EngineError::invalid("cannot provide a negative value: only a mount's \"delete_version_after\" may be one"));
        }
        record.delete_version_after = delete_after;
    }
    Ok(reply)
}

fn check_custom(custom: &BTreeMap<String, String>) -> Result<(), EngineError> {
    const PREFIX: &str = "custom_metadata validation failed";
    let is_printable = |text: &str| !text.chars().any(char::is_control);
    if custom.len() > 64 {
        return Err(EngineError::invalid(format!("{PREFIX}: payload must contain at most 64 keys, provided {}", custom.len())));
    }
    let mut problems = Vec::new();
    for (key, value) in custom {
        let output = json!(key);
        let problem = if key.is_empty() || key.len() > 128 {
            format!("length of key {output} is {} but must be 0 < len(key) <= 128", key.len())
        } else if value.is_empty() || value.len() > 512 {
            format!("length of value for key {output} is {} but must be 0 < len(value) <= 512", value.len())
        } else if !is_printable(key) {
            format!("key {output} ({key}) contains unprintable characters")
        } else if !is_printable(value) {
            format!("value for key {output} contains unprintable characters")
        } else {
            continue;
        };
        problems.push(format!("{PREFIX}: {problem}"));
    }
    match problems.as_slice() {
        [] => Ok(()),
        [only] => Err(EngineError::invalid(only)),
        all => Err(EngineError::invalid(format!("{} errors occurred:\n\t* {}\n\n", all.len(), all.join("\n\t* ")))),
    }
}
