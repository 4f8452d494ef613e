//! Turns what the cluster returns for an object into what the target accepts, and compares the two.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::super::migrate::verify::values::{different_fields, is_empty, is_same_connection};
use super::server::Fields;
use crate::output::json::sorted;
use crate::output::value::go_text;

/// Fields that are also returned under a name that begins with `token_`.
const OLDER_NAMES: [&str; 7] = ["bound_cidrs", "explicit_max_ttl", "max_ttl", "num_uses", "period", "policies", "ttl"];
/// Fields whose empty value selects a default, which Vault writes out.
const DEFAULTED: [&str; 4] = ["max_startup_backoff_duration", "min_startup_backoff_duration", "signature_bits", "username_template"];
/// Fields that Vault rejects if they are empty, or for some types of roles.
const NOT_IF_EMPTY: [&str; 10] = [
    "aia_path",
    "allow_instance_migration",
    "client_tls_cert",
    "disallow_reauthentication",
    "inferred_aws_region",
    "inferred_entity_type",
    "issuer_name",
    "manual_chain",
    "path",
    "role_tag",
];
/// Fields that Vault rejects in an update, also with the same value.
const ONLY_AT_CREATION: [&str; 1] = ["local_secret_ids"];
/// Settings that Vault doesn't have, with the text of the value that changes nothing, if that is not empty.
const ADDITIONS: [(&str, &str); 8] = [
    ("allow_credentials", ""),
    ("allow_token_displayname", ""),
    ("allowed_ip_sans_cidr", ""),
    ("callback_mode", "client"),
    ("login_url", ""),
    ("management_url", ""),
    ("nested_groups", ""),
    ("not_after_bound", "permit"),
];

/// Settings that OpenBao doesn't have, with their defaults. Only other values are a difference there.
const NOT_IN_OPENBAO: [(&str, &str); 5] = [
    ("group_by", "ip"),
    ("max_ttl", "7776000"),
    ("ocsp_max_retries", "4"),
    ("revocation_queue_safety_buffer", "172800"),
    ("serial_number_source", "json-csr"),
];

pub(super) fn is_set(fields: &Fields, name: &str) -> bool {
    fields.get(name).is_some_and(|value| !is_empty(value))
}

/// Removes the older names of token settings. Vault returns them only if a client has used them.
pub(super) fn remove_older_names(fields: &mut Fields) {
    for name in OLDER_NAMES {
        if fields.contains_key(&format!("token_{name}")) {
            fields.remove(name);
        }
    }
}

/// Removes the settings that the target doesn't have, and returns the names of those that have an effect.
pub(super) fn remove_additions(source: &mut Fields, target: Option<&Fields>) -> Vec<&'static str> {
    let missing = ADDITIONS.into_iter().filter(|(name, _)| !target.is_some_and(|target| target.contains_key(*name)));
    missing
        .filter(|(name, neutral)| source.remove(*name).is_some_and(|value| !is_empty(&value) && value != *neutral))
        .map(|(name, _)| name)
        .collect()
}

/// Returns the names of the fields in which the target differs.
pub(super) fn differences(source: &Fields, target: &Fields) -> Vec<String> {
    let is_unused = |name: &str| !target.contains_key(name) && NOT_IN_OPENBAO.contains(&(name, go_text(&source[name]).as_str()));
    let is_default = |name: &str| DEFAULTED.contains(&name) && !is_set(source, name) || is_unused(name);
    let changed =
        source.iter().filter(|(name, value)| !is_default(name) && differs(name, value, target.get(*name).unwrap_or(&Value::Null)));
    changed.map(|(name, _)| name).chain(cleared(source, target)).cloned().collect()
}

/// Reports whether the only difference is one that the target makes itself: without an issuer, Vault gives each role its default hash.
pub(super) fn is_changed_by_target(source: &Fields, target: &Fields) -> bool {
    differences(source, target) == ["signature_bits"] && target.get("signature_bits").is_some_and(|bits| *bits == 256)
}

/// Returns the lists that only the target has: some endpoints omit empty ones.
fn cleared<'f>(source: &'f Fields, target: &'f Fields) -> impl Iterator<Item = &'f String> {
    target.iter().filter(|(name, value)| value.is_array() && !is_empty(value) && !source.contains_key(*name)).map(|(name, _)| name)
}

/// Is stricter than the comparison after a move, which accepts other hosts in URLs, members of only one side, and any order.
fn differs(name: &str, source: &Value, target: &Value) -> bool {
    match (source, target) {
        (Value::String(_), Value::String(_)) if name == "connection_url" => !is_same_connection(source, target),
        (Value::String(source), Value::String(target)) => source.trim() != target.trim(),
        (Value::Object(source), Value::Object(target)) => {
            source.len() != target.len()
                || source.iter().any(|(name, value)| target.get(name).is_none_or(|other| differs(name, value, other)))
        }
        (Value::Array(_), Value::Array(_)) if name.ends_with("statements") => source != target,
        (Value::Array(source), Value::Array(target)) => {
            let set = |items: &[Value]| items.iter().map(|item| sorted(item).to_string()).collect::<BTreeSet<_>>();
            set(source) != set(target)
        }
        _ => !different_fields(source, target).is_empty(),
    }
}

/// Returns the body of a request after which the target has the fields of `source`.
pub(super) fn body(source: &Fields, target: Option<&Fields>) -> Fields {
    let mut body: Fields = target.into_iter().flat_map(|target| cleared(source, target)).map(|name| (name.clone(), json!([]))).collect();
    for (name, value) in source {
        let old = target.and_then(|target| target.get(name));
        let stays_empty = is_empty(value) && old.is_none_or(is_empty);
        let value = match (name.as_str(), value) {
            (name, _) if DEFAULTED.contains(&name) && is_empty(value) => continue,
            (name, _) if NOT_IF_EMPTY.contains(&name) && stays_empty => continue,
            (name, _) if ONLY_AT_CREATION.contains(&name) && old == Some(value) => continue,
            (_, Value::Null) => match old {
                Some(Value::Array(_)) if !stays_empty => json!([]),
                Some(Value::Object(_)) if !stays_empty => json!({}),
                Some(Value::String(_)) if !stays_empty => json!(""),
                _ => continue,
            },
            ("vhosts" | "vhost_topics", _) => value.to_string().into(),
            ("unregistered_user_policies", Value::Array(items)) => {
                items.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(",").into()
            }
            _ => value.clone(),
        };
        body.insert(name.clone(), value);
    }
    body
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(source: Value, target: Value, expected: &[&str], expected_body: Value) {
        let (source, target) = (source.as_object().unwrap(), target.as_object().unwrap());
        assert_eq!(differences(source, target), expected);
        assert_eq!(Value::from(body(source, Some(target))), expected_body);
    }

    #[test]
    fn what_was_removed_in_the_cluster_is_cleared_in_the_target() {
        check(json!({ "a": null }), json!({ "a": { "b": "c" } }), &["a"], json!({ "a": {} }));
        check(json!({}), json!({ "a": ["b"], "newer": 1 }), &["a"], json!({ "a": [] }));
        check(json!({ "a": { "b": 1 } }), json!({ "a": { "b": 1, "c": 2 } }), &["a"], json!({ "a": { "b": 1 } }));
        check(json!({ "aia_path": "" }), json!({ "aia_path": "b" }), &["aia_path"], json!({ "aia_path": "" }));
    }

    #[test]
    fn order_matters_only_for_statements_and_defaults_are_no_differences() {
        check(json!({ "a": [1, 2], "signature_bits": 0 }), json!({ "a": [2, 1], "signature_bits": 256 }), &[], json!({ "a": [1, 2] }));
        check(json!({ "statements": [1, 2] }), json!({ "statements": [2, 1] }), &["statements"], json!({ "statements": [1, 2] }));
    }
}
