//! Stored settings of Vault and OpenBao as fields of the API.

use serde_json::{Map, Value};

use crate::{Field, FieldData, FieldType, Fields};
use coffer_vault_backup::{seconds, token_type};

/// Older names of token settings. Rows contain them beside the new ones, which have the prefix `token_`.
const OLDER_NAMES: [&str; 6] = ["bound_cidrs", "max_ttl", "num_uses", "period", "policies", "ttl"];
/// Stored time that stands for no time.
const NO_TIME: &str = "0001-01-01T00:00:00Z";
/// Stored durations from here on are in nanoseconds. Lower ones are in seconds: no setting is shorter than a second.
const NANOSECONDS_MIN: i64 = 1_000_000_000;

/// Converts the stored settings of a user, role or group to the fields of the API: durations in seconds, names of token types, no empty
/// values.
pub fn api_fields(stored: &Map<String, Value>) -> FieldData {
    let is_empty = |value: &Value| match value {
        Value::Null => true,
        Value::Array(items) => items.is_empty(),
        Value::String(text) => text.is_empty(),
        _ => false,
    };
    let convert = |(name, value): (&String, &Value)| {
        let lower = name.to_lowercase();
        let is_duration = lower.contains("ttl") || lower.ends_with("period");
        let value = match value.as_u64() {
            Some(nanoseconds) if is_duration => Value::from(seconds(nanoseconds)),
            Some(number) if name == "token_type" => token_type(number).map_or_else(|| value.clone(), Value::from),
            _ => value.clone(),
        };
        (name.clone(), value)
    };
    FieldData(stored.iter().filter(|(_, value)| !is_empty(value)).map(convert).collect())
}

/// Renames settings, given as pairs of the name in the row and the name in the API.
pub fn rename(stored: &mut Map<String, Value>, names: &[(&str, &str)]) {
    for (row, field) in names {
        if let Some(value) = stored.remove(*row) {
            stored.insert((*field).to_owned(), value);
        }
    }
}

/// Fields for an endpoint that writes an object.
pub(super) struct RequestFields {
    pub(super) data: FieldData,
    /// Names of settings that the endpoint doesn't have, and whose values differ from the default.
    pub(super) unsupported: Vec<String>,
}

impl RequestFields {
    /// Converts stored settings to the fields that an endpoint declares. Names match without regard to case and underscores, because some
    /// rows have names such as `AllowedCommonNames`.
    pub(super) fn new(declared: Fields, stored: Map<String, Value>) -> Self {
        let find = |name: &str| declared.declared().find(|field| is_same_name(field.name, name));
        let (mut data, mut older, mut unsupported) = (Map::new(), Vec::new(), Vec::new());
        for (name, value) in stored {
            if let Some(field) = find(&name).filter(|field| field.is_refused) {
                let value = converted(field, value).map(|value| (field.name.to_owned(), value));
                unsupported.extend((!field.is_neutral(&FieldData(value.into_iter().collect()))).then_some(name));
            } else if let Some(field) = find(&name) {
                data.extend(converted(field, value).map(|value| (field.name.to_owned(), value)));
            } else if is_default(&value) {
                // Nothing is lost.
            } else if let Some(field) = find(&format!("token_{name}")) {
                older.extend(converted(field, value).map(|value| (field.name, value)));
            } else {
                unsupported.push(name);
            }
        }
        for (name, value) in older {
            if data.get(name).is_none_or(is_default) {
                data.insert(name.to_owned(), value);
            }
        }
        // Of two names for one setting, the empty one is dropped: an empty value would replace the other.
        for older in OLDER_NAMES {
            let newer = format!("token_{older}");
            if find(&newer).is_none() {
                continue;
            }
            match data.get(older).map(is_default) {
                Some(true) => data.remove(older),
                Some(false) if data.get(&newer).is_some_and(is_default) => data.remove(&newer),
                _ => None,
            };
        }
        Self { data: FieldData(data), unsupported }
    }
}

fn is_same_name(field: &str, stored: &str) -> bool {
    let plain = |name: &str| name.chars().filter(|c| *c != '_').map(|c| c.to_ascii_lowercase()).collect::<String>();
    plain(field) == plain(stored)
}

/// Reports whether a value is what a new object has.
fn is_default(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Bool(true) => false,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty() || text == NO_TIME,
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    }
}

/// Converts a value to the type of a field. Returns `None` for a missing value.
fn converted(field: &Field, value: Value) -> Option<Value> {
    match (&value, field.field_type) {
        (Value::Null, _) => None,
        (Value::String(text), kind) if text.is_empty() && kind != FieldType::Text => None,
        (Value::Number(number), FieldType::Duration) => {
            let duration = number.as_i64()?;
            Some(Value::from(if duration.abs() < NANOSECONDS_MIN { duration } else { duration / NANOSECONDS_MIN }))
        }
        (Value::Number(number), _) if field.name == "token_type" => number.as_u64().and_then(token_type).map(Value::from),
        _ => Some(value),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn stored_settings_become_fields_of_the_api() {
        let stored = json!({
            "token_ttl": 3_600_000_000_000_i64, "token_period": 0, "token_type": 3, "token_policies": ["a"], "token_bound_cidrs": null,
            "path_suffix": "", "renewable": false,
        });
        let expected = json!({
            "token_ttl": 3600, "token_period": 0, "token_type": "default-service", "token_policies": ["a"], "renewable": false,
        });
        assert_eq!(Value::Object(api_fields(stored.as_object().unwrap()).0), expected);
    }

    #[test]
    fn settings_are_converted_to_the_declared_fields() {
        const FIELDS: Fields = Fields::Typed(&[&[
            Field::new("token_ttl", FieldType::Duration, ""),
            Field::new("token_type", FieldType::Text, ""),
            Field::new("token_policies", FieldType::List, ""),
            Field::new("policies", FieldType::List, ""),
            Field::new("request_timeout", FieldType::Duration, ""),
            Field::new("allowed_common_names", FieldType::List, ""),
        ]]);
        #[track_caller]
        fn check(stored: Value, expected: Value, unsupported: &[&str]) {
            let Value::Object(stored) = stored else { panic!("tests pass objects") };
            let fields = RequestFields::new(FIELDS, stored);
            assert_eq!(
                (Value::Object(fields.data.0), fields.unsupported),
                (expected, unsupported.iter().map(ToString::to_string).collect())
            );
        }
        check(
            json!({ "token_ttl": 60_000_000_000_i64, "token_type": 1, "request_timeout": 90, "AllowedCommonNames": ["a"] }),
            json!({ "token_ttl": 60, "token_type": "service", "request_timeout": 90, "allowed_common_names": ["a"] }),
            &[],
        );
        check(json!({ "token_ttl": 0, "TTL": 60_000_000_000_i64 }), json!({ "token_ttl": 60 }), &[]);
        check(json!({ "token_policies": ["a"], "Policies": null }), json!({ "token_policies": ["a"] }), &[]);
        check(json!({ "token_policies": null, "Policies": ["a"] }), json!({ "policies": ["a"] }), &[]);
        check(json!({ "strict": true, "loose": false, "since": NO_TIME }), json!({}), &["strict"]);
    }
}
