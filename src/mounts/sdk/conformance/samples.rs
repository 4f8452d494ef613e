//! Sample values of fields, derived from their declarations, and their comparison with the values in responses.

use serde_json::{Map, Value, json};

use crate::{Field, FieldData, FieldType};

/// Texts of the common formats.
const TEXTS: [&str; 6] = ["marker", "https://marker.test", "10.1.0.0/16", "36h0m0s", "1.2.3.4", "10.1.2.3:53"];

/// Returns values to try, in order: a handler accepts the first that has the field's format. The words of the help text cover the fields
/// that are enumerations.
pub(super) fn candidates(field: &Field, current: &Value, certificate: &str) -> Vec<Value> {
    let words = field.help.split([' ', ',', ':', ';', '`']).map(|word| word.trim_end_matches('.')).filter(|word| !word.is_empty());
    let texts = TEXTS.into_iter().chain([certificate]).chain(words.clone());
    let current_number = typed(field, current).and_then(|value| value.as_i64()).unwrap_or_default();
    let mut values: Vec<Value> = match field.field_type {
        FieldType::Text => texts.map(Value::from).collect(),
        FieldType::List => texts.map(|text| json!([text])).collect(),
        FieldType::Flag => vec![json!(true), json!(false)],
        FieldType::Integer => {
            [current_number.max(6) + 1].into_iter().chain(words.filter_map(|word| word.parse().ok())).map(Value::from).collect()
        }
        FieldType::Duration => vec![json!(current_number + 600), json!(120), json!(7200)],
        FieldType::Map => vec![json!({ "name": "marker" })],
        FieldType::Json => vec![json!(["marker"]), json!({ "name": "marker" })],
    };
    values.retain(|value| !is_same(field, value, current));
    values
}

/// Converts a value to the field's type, as a request would be converted.
fn typed(field: &Field, value: &Value) -> Option<Value> {
    field.parse(&FieldData(Map::from_iter([(field.name.to_owned(), value.clone())]))).ok().flatten()
}

/// Reports whether two values mean the same: responses have durations as seconds or as text, and PEM blocks with a final line break.
pub(super) fn is_same(field: &Field, one: &Value, other: &Value) -> bool {
    let are_same_as = |field_type| {
        let text = |value| typed(&Field { field_type, ..*field }, value).map(|value| value.to_string().replace("\\n", ""));
        text(one).is_some() && text(one) == text(other)
    };
    one == other || are_same_as(field.field_type) || field.field_type == FieldType::Text && are_same_as(FieldType::Duration)
}

/// Reports whether a value is the zero value of its type, or the field's default.
pub(super) fn is_cleared(field: &Field, value: &Value) -> bool {
    field.is_neutral(&FieldData(Map::from_iter([(field.name.to_owned(), value.clone())])))
}
