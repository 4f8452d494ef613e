//! Masks the parts of a response that differ between servers and runs: generated names, times, and empty fields.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use coffer_types::Timestamp;

/// Range of numbers that are timestamps in seconds since 1970.
const SECONDS: std::ops::Range<u64> = 1_700_000_000..2_500_000_000;

/// Fields of the envelope that differ for each request or server.
const ENVELOPE_FIELDS: [&str; 2] = ["request_id", "mount_type"];

/// Fields at any level that depend on the connection, the server's version or its random numbers.
const SERVER_FIELDS: [&str; 12] = [
    "client_id",
    "entity_id",
    "internal_backend_uuid",
    "mount_accessor",
    "mount_running_plugin_version",
    "mount_running_version",
    "namespace",
    "namespace_id",
    "not_before",
    "remote_address",
    "remote_port",
    "running_plugin_version",
];

/// Values of the server that sent the response.
pub(super) struct MaskContext<'k> {
    /// Values by the name that replaces them.
    pub(super) names: &'k BTreeMap<String, String>,
    /// Time of the server.
    pub(super) now: Timestamp,
}

/// Replaces values in `names` by their names, and generated values by a mark.
pub(super) fn mask(body: Value, context: &MaskContext<'_>) -> Value {
    match body {
        Value::Object(mut map) => {
            ENVELOPE_FIELDS.iter().for_each(|field| drop(map.remove(*field)));
            map.retain(|_, value| !is_zero(value));
            if map.is_empty() { Value::Null } else { fields(map, context) }
        }
        other => value_of("", other, context),
    }
}

fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(is) => !is,
        Value::Number(number) => number.as_u64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(_) | Value::Object(_) => false,
    }
}

fn fields(map: Map<String, Value>, context: &MaskContext<'_>) -> Value {
    let masked = |(key, value): (String, Value)| {
        let value = value_of(&key, value, context);
        (text(&key, context), value)
    };
    let is_empty = |value: &Value| value.is_null() || value.as_object().is_some_and(Map::is_empty);
    let is_compared = |key: &str, value: &Value| !is_empty(value) && !SERVER_FIELDS.contains(&key);
    Value::Object(map.into_iter().filter(|(key, value)| is_compared(key, value)).map(masked).collect())
}

fn value_of(key: &str, value: Value, context: &MaskContext<'_>) -> Value {
    match value {
        Value::Object(map) => fields(map, context),
        Value::Array(values) => Value::Array(values.into_iter().map(|value| value_of(key, value, context)).collect()),
        Value::String(accessor) if key == "accessor" || key.ends_with("_accessor") => {
            let named = text(&accessor, context);
            Value::String(if named.is_empty() || named.starts_with('$') { named } else { "<accessor>".to_owned() })
        }
        Value::String(value) => Value::String(text(&value, context)),
        Value::Number(number) => match number.as_u64() {
            Some(seconds) if SECONDS.contains(&seconds) => Value::from("<seconds>"),
            // Rounded, because time may have passed since.
            Some(seconds) if key == "ttl" => Value::from(seconds.next_multiple_of(10)),
            _ => Value::Number(number),
        },
        other => other,
    }
}

fn text(text: &str, context: &MaskContext<'_>) -> String {
    let names = context.names.iter().filter(|(_, value)| value.len() > 7);
    let named = names.fold(text.to_owned(), |text, (name, value)| text.replace(value, name));
    if let Some(time) = Timestamp::parse_rfc3339(&named) {
        let ahead = time.0.saturating_sub(context.now.0).div_ceil(1000);
        // Rounded, because time may have passed since.
        return if ahead > 30 { format!("<in {} s>", ahead.next_multiple_of(10)) } else { "<time>".to_owned() };
    }
    if uuid::Uuid::parse_str(&named).is_ok() {
        return "<uuid>".to_owned();
    }
    if named.starts_with("-----BEGIN ") {
        let labels =
            named.split("-----BEGIN ").skip(1).filter_map(|block| block.split_once("-----")).map(|(label, _)| format!("<{label}>"));
        return labels.collect();
    }
    // The serial number of a certificate, or the hash of a key.
    if (53..=59).contains(&named.len()) && named.split(':').all(|byte| byte.len() == 2) {
        return "<serial>".to_owned();
    }
    let is_token = ["hvs.", "hvb.", "s.", "b.", "hmac-sha256:"].iter().any(|start| named.starts_with(start)) && named.len() > 20;
    if is_token { "<secret>".to_owned() } else { normalized(&named) }
}

/// Returns an error text without the frame that Go adds to lists of errors.
fn normalized(text: &str) -> String {
    let framed = text.split_once(" occurred:\n").map(|(_, list)| list.trim().trim_start_matches("* "));
    // Some servers return two errors for an unknown token.
    let first = framed.map_or(text, |list| list.split('\n').next().unwrap_or(list));
    first.to_owned()
}
