//! `data/` and `subkeys/`: values of a key's versions.

use std::sync::LazyLock;

use serde::de::IgnoredAny;
use serde_json::{Map, Value};

use super::super::secret_data::{SecretData, row_of};
use super::attribution::Attribution;
use super::record::{Config, KeyRecord, OTHER_VERSION, Version};
use super::{KvV2, load, load_as, load_config, missing_with, save, value_name, version_name};
use coffer_sdk::{Call, EngineError, ExactNumbers, Operation, Reply, Storage};
use coffer_types::Secret;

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
) -> Result<SecretData, EngineError> {
    SecretData::load(storage, &value_name(path, record, number))?
        .ok_or_else(|| EngineError::Internal("a version's value is not stored".to_owned()))
}

/// `GET data/:path`.
pub(super) fn read(kv: &KvV2, call: &Call<'_>, storage: &mut Storage<'_>, path: &str) -> Result<Reply, EngineError> {
    show(kv, call, storage, path, "data", |secret| (Value::Object(secret.fields), secret.exact_numbers.map(|exact| exact.inside("data"))))
}

/// `GET subkeys/:path`.
pub(super) fn subkeys(kv: &KvV2, call: &Call<'_>, storage: &mut Storage<'_>, path: &str) -> Result<Reply, EngineError> {
    let depth = super::count(call.data(), "depth")?.and_then(|depth| usize::try_from(depth).ok()).filter(|depth| *depth > 0);
    show(kv, call, storage, path, "subkeys", |secret| (without_values(Value::Object(secret.fields), depth.unwrap_or(DEPTH_MAX)), None))
}

fn show(
    kv: &KvV2,
    call: &Call<'_>,
    storage: &mut Storage<'_>,
    path: &str,
    field: &str,
    shape: impl FnOnce(SecretData) -> (Value, Option<ExactNumbers>),
) -> Result<Reply, EngineError> {
    let requested = asked_version(call);
    let record = if matches!(requested, Ok(0)) { kv.newest.load(storage, path)? } else { load_as::<IgnoredAny>(storage, path)? };
    let Some(record) = record else { return Ok(Reply::not_found()) };
    let result = record.version(requested?);
    let Some((number, version)) = result else { return Ok(Reply::not_found()) };
    let mut output = Map::with_capacity(2);
    let is_readable = version.is_readable(call.now);
    let (value, exact_numbers) = if is_readable { shape(value_of(storage, path, &record, number)?) } else { (Value::Null, None) };
    output.insert(field.to_owned(), value);
    output.insert("metadata".to_owned(), record.show_version(number, version).into());
    Ok(if is_readable { Reply { exact_numbers, ..Reply::data(output) } } else { missing_with(output) })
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

fn given_numbers(call: &Call<'_>) -> Option<ExactNumbers> {
    call.request.exact_numbers.as_ref()?.of_field("data")
}

/// `POST data/:path`.
pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>, path: &str) -> Result<Reply, EngineError> {
    let value = given_value(call)?;
    let cas = asked_cas(call)?;
    let config = load_config(storage)?;
    let record = load(storage, path)?.unwrap_or_else(|| KeyRecord::new(call.now));
    record.check_cas(cas, &config).map_err(EngineError::invalid)?;
    let row = match call.data().get("options").and_then(|options| options.get("digits_of_version")) {
        Some(number) => {
            let version = number.as_u64().and_then(|number| record.version(number)).filter(|(_, version)| version.is_readable(call.now));
            let (number, _) = version.ok_or_else(|| EngineError::invalid("digits_of_version must be the number of a readable version"))?;
            let mut secret = value_of(storage, path, &record, number)?;
            secret.replace(SecretData { fields: value.clone(), exact_numbers: given_numbers(call) });
            secret.into_row()?
        }
        None => row_of(value, given_numbers(call))?,
    };
    Ok(add(call, storage, path, record, &config, row))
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
    value.patch(&SecretData { fields: change.clone(), exact_numbers: given_numbers(call) });
    Ok(add(call, storage, path, record, &config, value.into_row()?))
}

pub(super) fn add(
    call: &Call<'_>,
    storage: &mut Storage<'_>,
    path: &str,
    mut record: KeyRecord,
    config: &Config,
    value: Secret<Vec<u8>>,
) -> Reply {
    let (number, too_old) = record.add_version(config, call.now);
    let operation = match call.operation {
        Operation::Create => "create",
        Operation::Patch => "patch",
        _ => "update",
    };
    record.attribute_newest(Attribution::new(call, operation));
    storage.put(&version_name(path, number), value);
    for old in too_old {
        let name = value_name(path, &record, old);
        storage.delete(&name);
    }
    save(storage, path, &record);
    let output: Option<(u64, &Version)> = record.version(number);
    Reply::data(output.map(|(number, version)| record.show_version(number, version)).unwrap_or_default())
}
