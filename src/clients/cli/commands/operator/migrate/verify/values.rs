//! Compares data of two servers. Only names of fields are returned, because values can be secrets.

use std::collections::BTreeSet;

use percent_encoding::percent_decode_str;
use serde_json::Value;

/// Fields that change without a request, or whose defaults are written in different ways.
const IGNORED: [&str; 4] = ["convergent_encryption_version", "modify_index", "ocsp_cache_size", "revocation_signature_algorithm"];
const POLICY_LISTS: [&str; 4] = ["policies", "token_policies", "identity_policies", "unregistered_user_policies"];
/// Begins the path in URLs of a server's own API.
const API: &str = "/v1/";

/// Returns the fields that both servers return with different values. A field of only one server is not a difference: the servers may have
/// different versions.
pub(crate) fn different_fields(old: &Value, new: &Value) -> Vec<String> {
    let mut fields = Vec::new();
    compare(old, new, "", &mut fields);
    fields
}

fn compare(old: &Value, new: &Value, path: &str, fields: &mut Vec<String>) {
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => {
            let is_ignored = |name: &str| match name {
                // The remaining time changes between two requests.
                "ttl" => old.contains_key("expire_time"),
                // Vault issues the lease of a token shortly after it creates the token. Coffer has one time for both.
                "issue_time" => old.contains_key("creation_time"),
                // Default of Vault. The default of Coffer is no limit.
                "max_crl_entries" => old[name] == 100_000 && new.get(name).is_some_and(|limit| *limit == -1),
                // Former names in token roles. Vault returns 0 if only the current name was written.
                "period" | "explicit_max_ttl" => old[name] == 0 && old.contains_key(&format!("token_{name}")),
                // Names of policies are case-insensitive, and each server returns some of them as they were written.
                _ if POLICY_LISTS.contains(&name) => {
                    new.get(name).is_some_and(|names| lowercase_names(names) == lowercase_names(&old[name]))
                }
                // GitHub's mappings repeat their name, which is case-insensitive.
                "key" => path.is_empty() && old.len() == 2 && old.contains_key("value"),
                "connection_url" => new.get(name).is_some_and(|other| is_same_connection(&old[name], other)),
                _ => IGNORED.contains(&name),
            };
            for (name, value) in old.iter().filter(|(name, _)| !is_ignored(name)) {
                let Some(other) = new.get(name) else { continue };
                let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                compare(value, other, &path, fields);
            }
        }
        _ if is_equal(old, new) => {}
        _ => fields.push(path.to_owned()),
    }
}

/// The servers mask a password in different ways, and Vault percent-encodes `key=value` pairs as if they were a URL.
pub(crate) fn is_same_connection(one: &Value, other: &Value) -> bool {
    let normalize = |url: &str| {
        let url = url.replace(":xxxxx@", ":*****@");
        if url.contains("://") { url } else { percent_decode_str(&url).decode_utf8_lossy().into_owned() }
    };
    one.as_str().map(normalize) == other.as_str().map(normalize)
}

fn lowercase_names(list: &Value) -> BTreeSet<String> {
    let names = list.as_array().map_or(std::slice::from_ref(list), Vec::as_slice);
    names.iter().map(|name| name.to_string().to_lowercase()).collect()
}

fn is_equal(old: &Value, new: &Value) -> bool {
    match (old, new) {
        (Value::Array(old), Value::Array(new)) => {
            // Many lists are sets.
            old.len() == new.len() && old.iter().all(|value| new.iter().any(|other| different_fields(value, other).is_empty()))
        }
        (Value::String(old), Value::String(new)) => old.trim() == new.trim() || is_same_second(old, new) || is_same_endpoint(old, new),
        (Value::Number(old), Value::Number(new)) => old.as_f64() == new.as_f64(),
        (Value::Null, value) | (value, Value::Null) => is_empty(value),
        _ => old == new,
    }
}

/// Reports whether two texts are times in the same second. Vault reports some times in the zone of its server.
fn is_same_second(old: &str, new: &str) -> bool {
    let second = |text: &str| text.parse().ok().map(jiff::Timestamp::as_second);
    second(old).is_some_and(|old| second(new) == Some(old))
}

/// Reports whether two texts are URLs of the same endpoint on different servers.
fn is_same_endpoint(old: &str, new: &str) -> bool {
    // A server without `api_addr` returns only the path.
    let endpoint = |text: &'_ str| {
        (text.starts_with("http") || text.starts_with(API)).then(|| text.split_once(API).map(|(_, path)| path.to_owned())).flatten()
    };
    endpoint(old).is_some_and(|path| endpoint(new) == Some(path))
}

pub(crate) fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Bool(true) => false,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fields_with_different_values_are_named() {
        #[track_caller]
        fn check(old: Value, new: Value, expected: &[&str]) {
            assert_eq!(different_fields(&old, &new), expected);
        }
        check(json!({ "a": 1, "b": null, "c": "x\n" }), json!({ "a": 1.0, "b": [], "c": "x" }), &[]);
        check(json!({ "a": 1, "b": { "c": [1] } }), json!({ "a": 2, "b": { "c": [1, 2] } }), &["a", "b.c"]);
        check(json!({ "a": ["x", "y"], "newer": 1 }), json!({ "a": ["y", "x"] }), &[]);
        let time = |text: &str| json!({ "at": text });
        check(time("2026-01-01T00:00:00.123456789Z"), time("2026-01-01T00:00:00.123Z"), &[]);
        check(time("2026-01-01T00:00:00.9Z"), time("2026-01-01T00:00:01Z"), &["at"]);
        check(time("2026-01-01T05:30:00.5+05:30"), time("2026-01-01T00:00:00Z"), &[]);
        check(time("2026-01-01T00:00:00+05:30"), time("2026-01-01T00:00:00Z"), &["at"]);
        let token = |created: u64, issued: &str| json!({ "creation_time": created, "issue_time": issued });
        check(token(9, "1970-01-01T00:00:10.001Z"), token(9, "1970-01-01T00:00:09Z"), &[]);
        check(token(10, "1970-01-01T00:00:10Z"), token(9, "1970-01-01T00:00:09Z"), &["creation_time"]);
        check(json!({ "issue_time": "1970-01-01T00:00:10Z" }), json!({ "issue_time": "1970-01-01T00:00:09Z" }), &["issue_time"]);
        check(json!({ "max_crl_entries": 100_000 }), json!({ "max_crl_entries": -1 }), &[]);
        check(json!({ "max_crl_entries": 50 }), json!({ "max_crl_entries": -1 }), &["max_crl_entries"]);
        let connection = |url: &str| json!({ "connection_url": url });
        check(connection("host=db%20user=%7B%7Busername%7D%7D"), connection("host=db user={{username}}"), &[]);
        check(connection("host=db%20user=a"), connection("host=db user=b"), &["connection_url"]);
        let role = |period: u64, token_period: u64| json!({ "period": period, "token_period": token_period });
        check(role(0, 60), role(60, 60), &[]);
        check(role(0, 60), role(30, 30), &["token_period"]);
        check(json!({ "period": 0 }), json!({ "period": 60 }), &["period"]);
        check(json!({ "a": true }), json!({ "a": null }), &["a"]);
        check(json!({ "ttl": 9, "expire_time": "x" }), json!({ "ttl": 8, "expire_time": "x" }), &[]);
        check(json!({ "ttl": 9 }), json!({ "ttl": 8 }), &["ttl"]);
        let issuer = |server: &str, name: &str| json!({ "issuer": format!("https://{server}/v1/identity/oidc/provider/{name}") });
        check(issuer("old", "a"), issuer("new", "a"), &[]);
        check(issuer("old", "a"), issuer("new", "b"), &["issuer"]);
    }
}
