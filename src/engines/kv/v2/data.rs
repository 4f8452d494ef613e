//! `data/` and `subkeys/`: values of a key's versions.

use std::sync::LazyLock;

use serde::de::IgnoredAny;
use serde_json::{Map, Value};

use super::attribution::Attribution;
use super::record::{Config, KeyRecord, OTHER_VERSION, Version};
use super::{load, load_as, load_config, missing_with, save, value_name, version_name};
use coffer_sdk::{Call, EngineError, Operation, Reply, Storage};

/// Maximum depth of objects for `subkeys` and patches. The HTTP layer accepts no deeper body.
const DEPTH_MAX: usize = coffer_types::limits::JSON_DEPTH_MAX;

fn asked_version(call: &Call<'_>) -> Result<u64, EngineError> {
    Ok(super::count(call.data(), "version")?.unwrap_or(0))
}

pub(super) fn value_of<A: Default>(
    storage: &mut Storage<'_>,
    path: &str,
    record: &KeyRecord<A>,
    number: u64,
) -> Result<Map<String, Value>, EngineError> {
    storage.get_json(&value_name(path, record, number))?.ok_or_else(|| EngineError::Internal("a version's value is not stored".to_owned()))
}

/// `GET data/:path`.
pub(super) fn read(call: &Call<'_>, storage: &mut Storage<'_>, path: &str) -> Result<Reply, EngineError> {
    show(call, storage, path, "data", |value| Ok(Value::Object(value)))
}

/// `GET subkeys/:path`.
pub(super) fn subkeys(call: &Call<'_>, storage: &mut Storage<'_>, path: &str) -> Result<Reply, EngineError> {
    let depth = super::count(call.data(), "depth")?.and_then(|depth| usize::try_from(depth).ok()).filter(|depth| *depth > 0);
    show(call, storage, path, "subkeys", |value| Ok(without_values(Value::Object(value), depth.unwrap_or(DEPTH_MAX))))
}

fn show(
    call: &Call<'_>,
    storage: &mut Storage<'_>,
    path: &str,
    field: &str,
    shape: impl FnOnce(Map<String, Value>) -> Result<Value, EngineError>,
) -> Result<Reply, EngineError> {
    let Some(record) = load_as::<IgnoredAny>(storage, path)? else { return Ok(Reply::not_found()) };
    let result = record.version(asked_version(call)?);
    let Some((number, version)) = result else { return Ok(Reply::not_found()) };
    let mut output = Map::with_capacity(2);
    let is_readable = version.is_readable(call.now);
    let value = if is_readable { shape(value_of(storage, path, &record, number)?)? } else { Value::Null };
    output.insert(field.to_owned(), value);
    output.insert("metadata".to_owned(), record.show_version(number, version).into());
    Ok(if is_readable { Reply::data(output) } else { missing_with(output) })
}

fn without_values(value: Value, depth: usize) -> Value {
    match value {
        Value::Object(map) if depth > 0 && !map.is_empty() => {
            Value::Object(map.into_iter().map(|(key, value)| (key, without_values(value, depth - 1))).collect())
        }
        _ => Value::Null,
    }
}

fn asked_cas(call: &Call<'_>) -> Result<Option<u64>, EngineError> {
    const WRONG: &str = "error parsing check-and-set parameter";
    match call.data().get("options") {
        None => Ok(None),
        Some(Value::Object(options)) => match options.get("cas") {
            None => Ok(None),
            // Like in Vault, an empty `cas` means 0: the secret must not exist.
            Some(Value::Null) => Ok(Some(0)),
            Some(Value::Number(number)) if number.as_i64().is_some_and(i64::is_negative) => Err(EngineError::invalid(OTHER_VERSION)),
            Some(Value::Number(number)) => number.as_u64().map(Some).ok_or_else(|| EngineError::invalid(WRONG)),
            Some(Value::String(text)) => text.trim().parse().map(Some).map_err(|_| EngineError::invalid(WRONG)),
            Some(_) => Err(EngineError::invalid(WRONG)),
        },
        Some(_) => Err(EngineError::invalid(WRONG)),
    }
}

fn given_value<'c>(call: &'c Call<'_>) -> Result<&'c Map<String, Value>, EngineError> {
    static NOTHING: LazyLock<Map<String, Value>> = LazyLock::new(Map::new);
    match call.data().0.get("data") {
        Some(Value::Object(value)) => Ok(value),
        // Go's client sends `null` for an empty map.
        Some(Value::Null) => Ok(&NOTHING),
        _ => Err(EngineError::invalid("no data provided")),
    }
}

/// `POST data/:path`.
pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>, path: &str) -> Result<Reply, EngineError> {
    let value = given_value(call)?;
    let cas = asked_cas(call)?;
    let config = load_config(storage)?;
    let record = load(storage, path)?.unwrap_or_else(|| KeyRecord::new(call.now));
    record.check_cas(cas, &config).map_err(EngineError::invalid)?;
    Ok(add(call, storage, path, record, &config, value))
}

/// `PATCH data/:path`: a JSON merge patch (RFC 7396) on the newest version.
pub(super) fn patch(call: &Call<'_>, storage: &mut Storage<'_>, path: &str) -> Result<Reply, EngineError> {
    let change = given_value(call)?;
    let cas = asked_cas(call)?;
    let config = load_config(storage)?;
    let Some(record) = load(storage, path)? else { return Ok(Reply::not_found()) };
    let Some((number, version)) = record.version(0) else { return Ok(Reply::not_found()) };
    if !version.is_readable(call.now) {
        return Ok(missing_with(record.show_version(number, version)));
    }
    record.check_cas(cas, &config).map_err(EngineError::invalid)?;
    let mut value = value_of(storage, path, &record, number)?;
    merge(&mut value, change);
    Ok(add(call, storage, path, record, &config, &value))
}

pub(super) fn add(
    call: &Call<'_>,
    storage: &mut Storage<'_>,
    path: &str,
    mut record: KeyRecord,
    config: &Config,
    value: &Map<String, Value>,
) -> Reply {
    let (number, too_old) = record.add_version(config, call.now);
    let operation = match call.operation {
        Operation::Create => "create",
        Operation::Patch => "patch",
        _ => "update",
    };
    record.attribute_newest(Attribution::new(call, operation));
    storage.put_json(&version_name(path, number), value);
    for old in too_old {
        let name = value_name(path, &record, old);
        storage.delete(&name);
    }
    save(storage, path, &record);
    let output: Option<(u64, &Version)> = record.version(number);
    Reply::data(output.map(|(number, version)| record.show_version(number, version)).unwrap_or_default())
}

fn merge(target: &mut Map<String, Value>, change: &Map<String, Value>) {
    for (key, value) in change {
        match value {
            Value::Null => {
                target.remove(key);
            }
            Value::Object(change) => {
                let slot = target.entry(key.clone()).or_insert(Value::Null);
                if !slot.is_object() {
                    *slot = Value::Object(Map::new());
                }
                if let Value::Object(inner) = slot {
                    merge(inner, change);
                }
            }
            other => {
                target.insert(key.clone(), other.clone());
            }
        }
    }
}
