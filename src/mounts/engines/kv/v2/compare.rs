//! `diff/`: differences between two versions of a secret.

use serde_json::{Map, Value, json};

use super::super::secret_data::SecretData;
use super::data::value_of;
use super::record::KeyRecord;
use super::{count, load};
use coffer_sdk::{Call, EngineError, ExactNumbers, Operation, Reply, Storage};

/// `GET diff/:path`: by default, compares the newest version with the one before it.
pub(super) fn diff(call: &Call<'_>, storage: &mut Storage<'_>, path: &str) -> Result<Reply, EngineError> {
    // Requires the permission to read `data`, because the response has values.
    if !call.is_allowed(Operation::Read, &["data/", path].concat()) {
        return Err(EngineError::Denied);
    }
    let Some(record) = load(storage, path)? else { return Ok(Reply::not_found()) };
    let requested = |field| count(call.data(), field).map(|number| number.filter(|number| *number > 0));
    let to = requested("to")?.unwrap_or(record.current);
    let from = requested("from")?.unwrap_or(to.saturating_sub(1));
    let after = at(call, storage, (path, &record), to)?;
    let before = at(call, storage, (path, &record), from)?;
    let mut output = between(&before, &after, |secret| &secret.fields);
    output.insert("from".to_owned(), json!(from));
    output.insert("to".to_owned(), json!(to));
    let is_exact = before.exact_numbers.is_some() || after.exact_numbers.is_some();
    let exact_numbers = is_exact.then(|| ExactNumbers(Box::new(between(&before, &after, SecretData::spelled))));
    Ok(Reply { exact_numbers, ..Reply::data(output) })
}

/// Returns the fields of a version; empty before the first one.
fn at(call: &Call<'_>, storage: &mut Storage<'_>, (path, record): (&str, &KeyRecord), number: u64) -> Result<SecretData, EngineError> {
    if number == 0 {
        return Ok(SecretData::default());
    }
    match record.version(number) {
        Some((_, version)) if version.is_readable(call.now) => value_of(storage, path, record, number),
        Some(_) => Err(EngineError::Invalid(format!("version {number} is deleted or destroyed"))),
        None => Err(EngineError::Invalid(format!("version {number} does not exist, or was deleted"))),
    }
}

/// Returns the fields of one version that are missing or different in the other, with the values that `values` selects.
fn between(before: &SecretData, after: &SecretData, values: fn(&SecretData) -> &Map<String, Value>) -> Map<String, Value> {
    let differs = |name: &str| before.fields.get(name) != after.fields.get(name) || before.spelled().get(name) != after.spelled().get(name);
    let (before, after) = (values(before), values(after));
    let beyond = |one: &Map<String, Value>, other: &Map<String, Value>| -> Map<String, Value> {
        one.iter().filter(|(name, _)| !other.contains_key(*name)).map(|(name, value)| (name.clone(), value.clone())).collect()
    };
    let changed: Map<String, Value> = before
        .iter()
        .filter_map(|(name, old)| after.get(name).filter(|_| differs(name)).map(|new| (name.clone(), json!({ "from": old, "to": new }))))
        .collect();
    Map::from_iter([
        ("added".to_owned(), beyond(after, before).into()),
        ("changed".to_owned(), changed.into()),
        ("removed".to_owned(), beyond(before, after).into()),
    ])
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::super::KIND;
    use coffer_sdk::EngineError;
    use coffer_sdk::Operation::{Read, Update};
    use coffer_sdk::harness::Harness;

    #[tokio::test]
    async fn two_versions_differ_in_what_was_added_changed_and_removed() {
        let mut kv = Harness::new(&KIND, &[("version", "2")]);
        for value in [json!({ "a": 1, "b": 1, "c": 1 }), json!({ "a": 1, "b": 2, "d": 1 }), json!({ "a": 1 })] {
            kv.call(Update, "data/x", json!({ "data": value })).await.unwrap();
        }
        let expected =
            json!({ "from": 1, "to": 2, "added": { "d": 1 }, "changed": { "b": { "from": 1, "to": 2 } }, "removed": { "c": 1 } });
        assert_eq!(kv.data(Read, "diff/x", json!({ "to": 2 })).await, expected);
        assert_eq!(kv.data(Read, "diff/x", json!({ "from": "1" })).await["removed"], json!({ "b": 1, "c": 1 }));
        assert_eq!(kv.data(Read, "diff/x", json!({ "to": 1 })).await["added"], json!({ "a": 1, "b": 1, "c": 1 }), "before it was nothing");
        let error = kv.call(Read, "diff/x", json!({ "to": 9 })).await.unwrap_err().to_string();
        assert_eq!(error, "version 9 does not exist, or was deleted");
        kv.call(Update, "delete/x", json!({ "versions": [2] })).await.unwrap();
        assert!(kv.call(Read, "diff/x", Value::Null).await.is_err());
        kv.denied.0 = vec!["test/data/x"];
        assert!(matches!(kv.call(Read, "diff/x", json!({ "from": 1 })).await, Err(EngineError::Denied)));
    }
}
