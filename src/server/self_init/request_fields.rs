//! Reads the evaluated fields of a `request` stanza.

use serde_json::Value;

pub fn writes_below(fields: &Value, prefixes: &[&str]) -> bool {
    let path = fields["path"].as_str().unwrap_or_default();
    !is_read(fields) && fields["operation"] != "delete" && prefixes.iter().any(|prefix| path.contains(prefix))
}

pub fn is_read(fields: &Value) -> bool {
    matches!(fields["operation"].as_str(), Some("read" | "list"))
}

pub fn texts(value: &Value) -> Vec<String> {
    match value {
        Value::Null => Vec::new(),
        Value::Array(values) => values.iter().flat_map(texts).collect(),
        Value::String(text) => vec![text.clone()],
        other => vec![other.to_string()],
    }
}
