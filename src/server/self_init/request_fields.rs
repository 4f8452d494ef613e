//! Reads the evaluated fields of a `request` stanza.

use serde_json::Value;

pub fn writes_below(fields: &Value, prefixes: &[&str]) -> bool {
    let path = fields["path"].as_str().unwrap_or_default();
    !is_read(fields) && fields["operation"] != "delete" && prefixes.iter().any(|prefix| path.contains(prefix))
}

/// The path ends with `rotate-root`, or with that and the name of a database connection.
pub fn rotates_root(fields: &Value) -> bool {
    let segments = fields["path"].as_str().unwrap_or_default().trim_end_matches('/').rsplit('/');
    !is_read(fields) && segments.take(2).any(|segment| segment == "rotate-root") && !writes_below(fields, &["sys/"])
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
