//! Conversions between structs and JSON objects, and errors without their input.

use serde::Serialize;
use serde_json::error::Category;
use serde_json::{Map, Value};

/// The fields of a struct.
pub fn fields_of(value: &impl Serialize) -> Map<String, Value> {
    serde_json::to_value(value).map(object).unwrap_or_default()
}

/// A JSON object out of a literal.
pub fn object(value: Value) -> Map<String, Value> {
    match value {
        Value::Object(map) => map,
        _ => Map::new(),
    }
}

/// Describes why JSON doesn't have the expected form. The text of [`serde_json::Error`] repeats the value that it rejects, which may be a
/// secret; this one contains the expected type and the position.
pub fn explain_json_error(error: &serde_json::Error) -> String {
    let text = error.to_string();
    match (error.classify(), text.rsplit_once("expected ")) {
        (Category::Data, Some((_, expected))) => format!("expected {expected}"),
        (Category::Data, None) if !text.starts_with("missing field") => "a value is invalid".to_owned(),
        _ => text,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Deserialize;

    use super::*;

    #[derive(Debug, Deserialize)]
    enum Color {
        #[serde(rename = "red")]
        Red,
    }

    #[test]
    fn rejected_values_are_not_repeated() {
        let explain = |json: &str| explain_json_error(&serde_json::from_str::<BTreeMap<String, (u8, Option<Color>)>>(json).unwrap_err());
        assert!(explain(r#"{"a": "hunter2 expected x"}"#).starts_with("expected a tuple of size 2 at line 1"));
        assert!(explain(r#"{"a": [1, "hunter2"]}"#).starts_with("expected `red` at line 1"));
        assert!(explain(r#"{"a": [1,"#).starts_with("EOF while parsing"));
        assert!(matches!(serde_json::from_str(r#""red""#), Ok(Color::Red)));
    }
}
