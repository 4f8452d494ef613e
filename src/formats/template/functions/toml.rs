//! Writes TOML in the layout of consul-template: sorted keys, values before tables, and indented tables.

use std::fmt::Write as _;

use serde_json::{Map, Value};

use super::check_length;

/// Returns the document for a map.
pub(super) fn document(value: &Value) -> Result<String, String> {
    let mut out = String::new();
    write_table(&mut out, &[], value.as_object().ok_or("needs a map")?)?;
    Ok(out.trim().to_owned())
}

fn write_table(out: &mut String, path: &[String], table: &Map<String, Value>) -> Result<(), String> {
    let margin = "  ".repeat(path.len());
    let is_table =
        |value: &Value| value.is_object() || value.as_array().is_some_and(|list| !list.is_empty() && list.iter().all(Value::is_object));
    let (tables, values): (Vec<_>, Vec<_>) = entries(table).into_iter().partition(|(_, value)| is_table(value));
    for (key, value) in values {
        let _ = writeln!(out, "{margin}{key} = {}", inline(value)?);
    }
    for (key, value) in tables {
        let path = [path, &[key]].concat();
        let (open, close) = if value.is_array() { ("[[", "]]") } else { ("[", "]") };
        let gap = if value.is_array() || path.len() == 1 { "\n" } else { "" };
        for table in value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice).iter().filter_map(Value::as_object) {
            let _ = writeln!(out, "{gap}{margin}{open}{}{close}", path.join("."));
            check_length(out.len())?;
            write_table(out, &path, table)?;
        }
    }
    Ok(())
}

/// Returns the keys as they are written, with their values. TOML has no null.
fn entries(table: &Map<String, Value>) -> Vec<(String, &Value)> {
    let mut entries: Vec<_> = table.iter().filter(|(_, value)| !value.is_null()).collect();
    entries.sort_by_key(|(key, _)| *key);
    let is_bare = |key: &str| !key.is_empty() && key.chars().all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '-');
    entries.into_iter().map(|(key, value)| (if is_bare(key) { key.clone() } else { quoted(key) }, value)).collect()
}

fn inline(value: &Value) -> Result<String, String> {
    Ok(match value {
        Value::Null => return Err("TOML has no null in a list".to_owned()),
        Value::String(text) => quoted(text),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
        Value::Array(list) => format!("[{}]", list.iter().map(inline).collect::<Result<Vec<_>, _>>()?.join(", ")),
        Value::Object(table) => {
            let pairs = entries(table).into_iter().map(|(key, value)| Ok(format!("{key} = {}", inline(value)?)));
            format!("{{{}}}", pairs.collect::<Result<Vec<_>, String>>()?.join(", "))
        }
    })
}

/// TOML has the escapes of JSON, and also forbids a literal DEL.
fn quoted(text: &str) -> String {
    Value::from(text).to_string().replace('\u{7f}', "\\u007f")
}
