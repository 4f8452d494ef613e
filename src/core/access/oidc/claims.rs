//! Claims of identity tokens: JSON templates with placeholders for an entity's values. Pure.

use base64::Engine as _;
use serde_json::{Map, Value, json};

use coffer_sdk::Entity;
use coffer_sdk::entity::EntityAlias;
use coffer_types::{Timestamp, Ttl};

/// Claims of the protocol, which templates can't set.
const RESERVED: &[&str] = &["iat", "aud", "exp", "iss", "sub", "namespace", "nonce", "auth_time", "at_hash", "c_hash"];

/// Decodes a template, which may be in base64.
fn decoded(template: &str) -> String {
    let decoded = base64::engine::general_purpose::STANDARD.decode(template.trim()).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    decoded.unwrap_or_else(|| template.to_owned())
}

/// Claims of `template` for `entity`. An empty template has none.
///
/// # Errors
/// With a text for the template's author.
pub fn fill(template: &str, entity: &Entity, now: Timestamp) -> Result<Map<String, Value>, String> {
    let mut claims = render(template, |name| value(name, entity, now))?;
    // Metadata may have any key.
    claims.retain(|claim, _| !RESERVED.contains(&claim.as_str()));
    Ok(claims)
}

/// Replaces each placeholder by the JSON that `value` returns for its name.
fn render(template: &str, value: impl Fn(&str) -> Result<Value, String>) -> Result<Map<String, Value>, String> {
    let template = decoded(template);
    if template.trim().is_empty() {
        return Ok(Map::new());
    }
    let mut text = String::with_capacity(template.len());
    let mut rest = template.as_str();
    while let Some((before, after)) = rest.split_once("{{") {
        let (name, after) = after.split_once("}}").ok_or("unbalanced templating characters")?;
        // A placeholder that is a complete string stands for its value too, because JSON encoders can only write it with quotes.
        let unquoted = before.strip_suffix('"').filter(|before| !before.ends_with('\\')).zip(after.strip_prefix('"'));
        let (before, after) = unquoted.unwrap_or((before, after));
        text.push_str(before);
        text.push_str(&value(name.trim())?.to_string());
        rest = after;
    }
    text.push_str(rest);
    match serde_json::from_str(&text) {
        Ok(Value::Object(claims)) => Ok(claims),
        Ok(_) => Err("error parsing template JSON: it is not an object".to_owned()),
        Err(error) => {
            Err(format!("error parsing template JSON: {error}. A placeholder stands for a complete JSON value, not for a part of a string"))
        }
    }
}

/// Checks that `template` is valid for every entity: with values, which may contain quotes, and without.
///
/// # Errors
/// With a text for the template's author.
pub fn check(template: &str) -> Result<(), String> {
    let empty = |name: &str| value(name, &Entity::default(), Timestamp(0));
    let sample = |name: &str| {
        Ok(match empty(name)? {
            Value::Object(_) => json!({ "key": "\"value\"" }),
            Value::Array(_) => json!(["\"value\""]),
            Value::String(_) => json!("\"value\""),
            number => number,
        })
    };
    render(template, sample)?;
    match render(template, empty)?.keys().find(|claim| RESERVED.contains(&claim.as_str())) {
        Some(claim) => Err(format!("top level key {claim:?} not allowed. Restricted keys: {}", RESERVED.join(", "))),
        None => Ok(()),
    }
}

fn value(name: &str, entity: &Entity, now: Timestamp) -> Result<Value, String> {
    let unknown = || Err(format!("unknown template parameter {name:?}"));
    if let Some(rest) = name.strip_prefix("time.now") {
        let seconds = match rest.split_once('.') {
            None if rest.is_empty() => now.secs(),
            Some(("", shift)) => match shift.split_once('.').map(|(way, by)| (way, Ttl::parse(by))) {
                Some(("plus", Ok(by))) => now.secs().saturating_add(by.0),
                Some(("minus", Ok(by))) => now.secs().saturating_sub(by.0),
                _ => return unknown(),
            },
            _ => return unknown(),
        };
        return Ok(json!(seconds));
    }
    let Some(rest) = name.strip_prefix("identity.entity.") else { return unknown() };
    let groups = || entity.groups.iter();
    Ok(match rest {
        "id" => json!(entity.id),
        "name" => json!(entity.name),
        "metadata" => json!(entity.metadata),
        "groups.names" => json!(groups().map(|group| &group.name).collect::<Vec<_>>()),
        "groups.ids" => json!(groups().map(|group| &group.id).collect::<Vec<_>>()),
        _ => {
            if let Some(key) = rest.strip_prefix("metadata.") {
                return Ok(json!(entity.metadata.get(key).map_or("", String::as_str)));
            }
            let Some((accessor, rest)) = rest.strip_prefix("aliases.").and_then(|rest| rest.split_once('.')) else { return unknown() };
            let alias = entity.aliases.iter().find(|alias| alias.mount_accessor == accessor);
            return of_alias(alias.unwrap_or(&EntityAlias::default()), rest).map_or_else(unknown, Ok);
        }
    })
}

fn of_alias(alias: &EntityAlias, name: &str) -> Option<Value> {
    Some(match name {
        "id" => json!(alias.id),
        "name" => json!(alias.name),
        "metadata" => json!(alias.metadata),
        "custom_metadata" => json!(alias.custom_metadata),
        _ => {
            let (metadata, key) = match name.strip_prefix("metadata.") {
                Some(key) => (&alias.metadata, key),
                None => (&alias.custom_metadata, name.strip_prefix("custom_metadata.")?),
            };
            json!(metadata.get(key).map_or("", String::as_str))
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quoted_placeholder_stands_for_its_value() {
        let template = r#"{"groups": "{{identity.entity.groups.names}}", "name": "{{identity.entity.name}}"}"#;
        let entity = Entity { name: "a\"b".to_owned(), ..Entity::default() };
        assert_eq!(check(template), Ok(()));
        assert_eq!(Value::Object(fill(template, &entity, Timestamp(0)).unwrap()), json!({ "groups": [], "name": "a\"b" }));
    }
    use coffer_sdk::entity::EntityGroup;

    fn claimed(template: &str) -> Result<Value, String> {
        let entity = Entity {
            id: "e".to_owned(),
            name: "ann \"the\" <b>".to_owned(),
            metadata: [("team".to_owned(), "ops".to_owned())].into(),
            groups: vec![EntityGroup { id: "g".to_owned(), name: "all".to_owned(), ..EntityGroup::default() }],
            ..Entity::default()
        };
        fill(template, &entity, Timestamp(5_000)).map(Value::Object)
    }

    #[test]
    fn names_become_json() {
        let template = r#"{"n": {{identity.entity.name}}, "g": {{ identity.entity.groups.names }}, "m": {{identity.entity.metadata}},
            "t": {{identity.entity.metadata.team}}, "none": {{identity.entity.aliases.up.name}}, "at": {{time.now.plus.1m}}}"#;
        let expected = json!({"n": "ann \"the\" <b>", "g": ["all"], "m": {"team": "ops"}, "t": "ops", "none": "", "at": 65});
        assert_eq!(claimed(template), Ok(expected));
        assert_eq!(claimed("eyJhIjogMX0="), Ok(json!({"a": 1})), "also in base64");
        assert_eq!(claimed(""), Ok(json!({})));
    }

    #[test]
    fn invalid_templates_are_rejected() {
        for (template, part) in [
            (r#"{"a": "in {{identity.entity.groups.names}}"}"#, "part of a string"),
            (r#"{"a": "{{identity.entity.metadata}}!"}"#, "part of a string"),
            (r#"{"a": "user-{{identity.entity.name}}"}"#, "part of a string"),
            (r#"{"a": {{identity.entity.nmae}}}"#, "unknown template parameter"),
            (r#"{"a": {{identity.entity.name}"#, "unbalanced"),
            (r#"{"a": }"#, "error parsing template JSON"),
            ("[1]", "not an object"),
            (r#"{"sub": "root"}"#, "top level key \"sub\" not allowed"),
        ] {
            assert!(check(template).unwrap_err().contains(part), "{template}");
        }
        for template in ["", r#"{"a": {{identity.entity.groups.names}}, "at": "{{time.now}}"}"#, "{{identity.entity.metadata}}"] {
            assert_eq!(check(template), Ok(()), "{template}");
        }
        let entity =
            Entity { metadata: [("sub", "root"), ("team", "ops")].map(|(k, v)| (k.to_owned(), v.to_owned())).into(), ..Entity::default() };
        let claims = fill("{{identity.entity.metadata}}", &entity, Timestamp(0)).unwrap();
        assert_eq!(Value::Object(claims), json!({ "team": "ops" }));
    }
}
