//! `delete/`, `undelete/` and `destroy/`: deletion of existing versions.

use serde_json::Value;

use super::attribution::Attribution;
use super::{load, load_config, plain_name, save, value_name, version_name};
use coffer_sdk::{Call, EngineError, Reply, Storage, VersionChange};

fn asked_versions(call: &Call<'_>, missing: &str) -> Result<Vec<u64>, EngineError> {
    let error = || EngineError::invalid("Field validation failed: versions must be a list of version numbers");
    let number = |value: &Value| match value {
        Value::Number(number) => number.as_u64().ok_or_else(error),
        Value::String(text) => text.trim().parse().map_err(|_| error()),
        _ => Err(error()),
    };
    let numbers: Vec<u64> = match call.data().get("versions") {
        None => Vec::new(),
        Some(Value::Array(values)) => values.iter().map(number).collect::<Result<_, _>>()?,
        Some(Value::String(text)) => text
            .split(',')
            .filter(|part| !part.trim().is_empty())
            .map(|part| part.trim().parse().map_err(|_| error()))
            .collect::<Result<_, _>>()?,
        Some(other) => vec![number(other)?],
    };
    if numbers.is_empty() { Err(EngineError::invalid(missing)) } else { Ok(numbers) }
}

/// `DELETE data/:path`.
pub(super) fn delete_newest(call: &Call<'_>, storage: &mut Storage<'_>, path: &str) -> Result<Reply, EngineError> {
    if let Some(mut record) = load(storage, path)?
        && record.delete(&[record.current], call.now, Some(Attribution::new(call, "delete")))
    {
        record.last_change = Some(VersionChange::DeleteNewest(record.current));
        save(storage, path, &record);
    }
    Ok(Reply::empty())
}

/// `POST delete/:path`.
pub(super) fn delete(call: &Call<'_>, storage: &mut Storage<'_>, path: &str) -> Result<Reply, EngineError> {
    let numbers = asked_versions(call, "No version number provided")?;
    if let Some(mut record) = load(storage, path)?
        && record.delete(&numbers, call.now, Some(Attribution::new(call, "delete")))
    {
        save(storage, path, &record);
    }
    Ok(Reply::empty())
}

/// `POST undelete/:path`.
pub(super) fn undelete(call: &Call<'_>, storage: &mut Storage<'_>, path: &str) -> Result<Reply, EngineError> {
    let numbers = asked_versions(call, "No version number provided")?;
    let config = load_config(storage)?;
    if let Some(mut record) = load(storage, path)?
        && record.undelete(&numbers, &config, call.now)
    {
        record.last_updated_by = Some(Attribution::new(call, "undelete"));
        save(storage, path, &record);
    }
    Ok(Reply::empty())
}

/// `POST destroy/:path`.
pub(super) fn destroy(call: &Call<'_>, storage: &mut Storage<'_>, path: &str) -> Result<Reply, EngineError> {
    let numbers = asked_versions(call, "no version number provided")?;
    // A version may exist only in the history.
    numbers.iter().for_each(|number| storage.purge(&version_name(path, *number)));
    if numbers.contains(&1) {
        storage.purge(&plain_name(path));
    }
    if let Some(mut record) = load(storage, path)? {
        for number in record.destroy(&numbers) {
            storage.delete(&value_name(path, &record, number));
        }
        save(storage, path, &record);
    }
    Ok(Reply::empty())
}
