//! Rules of an ACL in the response format of the UI endpoint.

use serde_json::{Map, Value, json};

use super::acl::Acl;
use super::pattern::Pattern;
use super::rules::Rule;

/// Returns the `data` of `sys/internal/ui/resultant-acl`.
pub(crate) fn to_response_data(acl: &Acl) -> Map<String, Value> {
    let mut exact = Map::new();
    let mut patterns = Vec::new();
    for (path, rule) in acl.rules.all() {
        match Pattern::parse(&path) {
            Some(pattern) => patterns.push((pattern, rule)),
            None => drop(exact.insert(path.into_owned(), rule_data(rule))),
        }
    }
    exact.sort_keys();
    patterns.sort_by(|(one, _), (other, _)| one.by_priority(other));
    let globs: Map<String, Value> = patterns.iter().map(|(pattern, rule)| (pattern.shown().to_owned(), rule_data(rule))).collect();
    let mut data = Map::new();
    data.insert("root".to_owned(), json!(acl.is_root));
    data.insert("exact_paths".to_owned(), Value::Object(exact));
    data.insert("glob_paths".to_owned(), Value::Object(globs));
    data
}

fn rule_data(rule: &Rule) -> Value {
    let mut data = Map::new();
    data.insert("capabilities".to_owned(), json!(rule.capabilities.names()));
    let constraints = &rule.constraints;
    for (name, ttl) in [("min_wrapping_ttl", constraints.min_wrapping_ttl), ("max_wrapping_ttl", constraints.max_wrapping_ttl)] {
        if ttl.0 > 0 {
            data.insert(name.to_owned(), json!(ttl.0));
        }
    }
    for (name, values) in [("allowed_parameters", &constraints.allowed), ("denied_parameters", &constraints.denied)] {
        if !values.is_empty() {
            data.insert(name.to_owned(), json!(values));
        }
    }
    if !constraints.required.is_empty() {
        data.insert("required_parameters".to_owned(), json!(constraints.required));
    }
    Value::Object(data)
}
