//! Compares the claims of a verified token with a role, and derives the user's identity. Pure.
//!
//! A name that begins with a slash is a JSON pointer (RFC 6901).
//!
//! Not here: signature, issuer, audience and times (`validity`).

use std::collections::BTreeMap;

use serde_json::Value;

use super::role::Role;
use coffer_crypto::jws::Claims;
use coffer_types::limits::LOGIN_NAME_BYTES_MAX;
use coffer_types::text::glob;

/// Maximum number of groups of a user.
const GROUPS_MAX: usize = 1000;
/// Maximum size in bytes of the metadata from claims, because each use of the token reads it.
const METADATA_BYTES_MAX: usize = 16 * 1024;

/// Identity of a user, according to the provider.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ClaimedIdentity {
    pub(super) name: String,
    pub(super) groups: Vec<String>,
    pub(super) metadata: BTreeMap<String, String>,
}

/// Returns a claim by name or JSON pointer.
pub(super) fn find<'c>(claims: &'c Claims, name: &str) -> Option<&'c Value> {
    let Some(pointer) = name.strip_prefix('/') else { return claims.get(name).filter(|value| !value.is_null()) };
    let (first, rest) = pointer.split_once('/').map_or((pointer, ""), |(first, rest)| (first, rest));
    let top = claims.get(&first.replace("~1", "/").replace("~0", "~"))?;
    let result = if pointer.len() == first.len() { Some(top) } else { top.pointer(&format!("/{rest}")) };
    result.filter(|value| !value.is_null())
}

/// Returns the elements of a list. A single value is a list with one element.
fn listed(value: &Value) -> Option<&[Value]> {
    match value {
        Value::Array(values) => Some(values),
        Value::Object(_) | Value::Null => None,
        one => Some(std::slice::from_ref(one)),
    }
}

/// Largest integer up to which each integer has a float of its own (2^53).
const EXACT_FLOAT_MAX: f64 = 9_007_199_254_740_992.0;

/// Compares a configured value with that of a claim. `5` and `5.0` are equal. A float beyond [`EXACT_FLOAT_MAX`] equals nothing, because it stands
/// for several integers.
fn is_same(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::Number(x), Value::Number(y)) if x.is_f64() || y.is_f64() => {
            x.as_f64().is_some_and(|x| x.abs() < EXACT_FLOAT_MAX && y.as_f64() == Some(x))
        }
        _ => a == b,
    }
}

/// Checks the role's bound claims: each must have one of the listed values.
///
/// # Errors
/// Names the first claim that is missing or has another value.
pub(super) fn check_bound(role: &Role, claims: &Claims) -> Result<(), String> {
    let is_match = |expected: &Value, result: &Value| match (role.has_globs(), expected, result) {
        (true, Value::String(pattern), Value::String(text)) => glob(pattern, text),
        (true, ..) => false,
        (false, expected, result) => is_same(expected, result),
    };
    for (name, expected) in role.bound_claims.iter().flatten() {
        let result = find(claims, name).ok_or_else(|| format!("claim {name:?} is missing"))?;
        let result = listed(result).ok_or_else(|| format!("claim {name:?} is not a string or list"))?;
        let expected = listed(expected).unwrap_or_default();
        if !expected.iter().any(|expected| result.iter().any(|result| is_match(expected, result))) {
            return Err(format!("claim {name:?} does not match any associated bound claim values"));
        }
    }
    Ok(())
}

/// Derives the user's name, groups and metadata from the claims.
///
/// # Errors
/// Names the claim that is missing or invalid.
pub(super) fn identify(role: &Role, claims: &Claims) -> Result<ClaimedIdentity, String> {
    let user_claim = &role.user_claim;
    let result = if role.user_claim_json_pointer { find(claims, user_claim) } else { claims.get(user_claim) };
    let result = result.ok_or_else(|| format!("claim {user_claim:?} not found in token"))?;
    let name = result.as_str().ok_or_else(|| format!("claim {user_claim:?} could not be converted to string"))?;
    if name.is_empty() || name.len() > LOGIN_NAME_BYTES_MAX {
        return Err(format!("claim {user_claim:?} must have 1 to {LOGIN_NAME_BYTES_MAX} bytes"));
    }
    Ok(ClaimedIdentity { name: name.to_owned(), groups: groups(&role.groups_claim, claims)?, metadata: metadata(role, claims)? })
}

fn groups(claim: &str, claims: &Claims) -> Result<Vec<String>, String> {
    if claim.is_empty() {
        return Ok(Vec::new());
    }
    let result = find(claims, claim).ok_or_else(|| format!("failed to fetch groups: {claim:?} claim not found in token"))?;
    let result = listed(result).ok_or_else(|| format!("{claim:?} claim could not be converted to string list"))?;
    let names: Option<Vec<&str>> = result.iter().map(Value::as_str).collect();
    let mut names = names.ok_or_else(|| format!("a value in groups claim {claim:?} could not be parsed as string"))?;
    names.retain(|name| !name.is_empty());
    if names.len() > GROUPS_MAX || names.iter().any(|name| name.len() > LOGIN_NAME_BYTES_MAX) {
        return Err(format!("{claim:?} claim exceeds the limits: {GROUPS_MAX} groups, {LOGIN_NAME_BYTES_MAX} bytes per name"));
    }
    Ok(names.into_iter().map(str::to_owned).collect())
}

fn metadata(role: &Role, claims: &Claims) -> Result<BTreeMap<String, String>, String> {
    let mut metadata = BTreeMap::new();
    for (claim, name) in role.claim_mappings.iter().flatten() {
        let Some(result) = find(claims, claim) else { continue };
        let text = result.as_str().ok_or_else(|| format!("error converting claim '{claim}' to string"))?;
        metadata.insert(name.clone(), text.to_owned());
    }
    if metadata.iter().map(|(name, text)| name.len() + text.len()).sum::<usize>() > METADATA_BYTES_MAX {
        return Err(format!("the mapped claims exceed the limit of {METADATA_BYTES_MAX} bytes"));
    }
    Ok(metadata)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn claims() -> Claims {
        let Value::Object(claims) = json!({
            "sub": "bob", "n": 5, "id": 9_007_199_254_740_992_u64, "huge": 1e20, "ok": true, "groups": ["dev", "", "ops"], "one": "dev", "https://x/y": "plain",
            "realm": { "roles": ["admin"], "a/b": { "c": "deep" }, "name": "R" }, "none": null,
        }) else {
            panic!("a literal")
        };
        claims
    }

    fn role(settings: Value) -> Role {
        let mut role: Role = serde_json::from_value(json!({})).unwrap();
        role.user_claim = "sub".to_owned();
        let Value::Object(settings) = settings else { panic!("tests pass objects") };
        role.update(&coffer_sdk::FieldData(settings)).unwrap();
        role
    }

    #[test]
    fn claims_are_found_by_name_or_pointer() {
        let claims = claims();
        for (name, expected) in [
            ("sub", json!("bob")),
            ("https://x/y", json!("plain")),
            ("/sub", json!("bob")),
            ("/realm/roles/0", json!("admin")),
            ("/realm/a~1b/c", json!("deep")),
            ("none", Value::Null),
            ("/none", Value::Null),
            ("/realm/none", Value::Null),
            ("realm/name", Value::Null),
        ] {
            assert_eq!(find(&claims, name).cloned().unwrap_or_default(), expected, "{name}");
        }
    }

    #[test]
    fn all_bound_claims_must_match() {
        #[track_caller]
        fn check(kind: &str, bound: Value, expected: &str) {
            let role = role(json!({ "role_type": "jwt", "bound_claims_type": kind, "bound_claims": bound }));
            let result = check_bound(&role, &claims()).err().unwrap_or_default();
            assert!(result.contains(expected) && result.is_empty() == expected.is_empty(), "{bound}: {result}");
        }
        check("string", json!({ "sub": "bob", "n": 5, "ok": true }), "");
        check("string", json!({ "n": 5.0 }), "");
        check("string", json!({ "id": 9_007_199_254_740_992_u64 }), "");
        check("string", json!({ "id": 9_007_199_254_740_993_u64 }), "claim \"id\" does not match any");
        check("string", json!({ "id": 9_007_199_254_740_992.0 }), "claim \"id\" does not match any");
        check("string", json!({ "huge": 1e20 }), "claim \"huge\" does not match any");
        check("string", json!({ "sub": ["eve", "bob"], "groups": "ops", "/realm/roles": ["admin"] }), "");
        check("string", json!({ "sub": "b*" }), "claim \"sub\" does not match any");
        check("string", json!({ "sub": "bob", "n": "5" }), "claim \"n\" does not match any");
        check("string", json!({ "sub": "bob", "team": "x" }), "claim \"team\" is missing");
        check("string", json!({ "realm": "x" }), "is not a string or list");
        check("string", json!({ "sub": [] }), "does not match");
        check("glob", json!({ "sub": "b*", "groups": ["x", "o*"] }), "");
        check("glob", json!({ "n": "*" }), "does not match");
    }

    #[test]
    fn the_identity_is_derived_from_claims() {
        let created = |settings: Value| identify(&role(settings), &claims());
        let settings = json!({ "role_type": "jwt", "bound_subject": "bob", "groups_claim": "groups",
            "claim_mappings": { "/realm/name": "realm", "nope": "gone" } });
        let expected = ClaimedIdentity {
            name: "bob".to_owned(),
            groups: vec!["dev".to_owned(), "ops".to_owned()],
            metadata: [("realm".to_owned(), "R".to_owned())].into(),
        };
        assert_eq!(created(settings), Ok(expected));
        let with = |more: Value| {
            let mut settings = json!({ "role_type": "jwt", "bound_subject": "bob" });
            settings.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            created(settings)
        };
        assert_eq!(with(json!({ "groups_claim": "one" })).unwrap().groups, ["dev"]);
        assert_eq!(with(json!({ "user_claim": "/realm/name", "user_claim_json_pointer": true })).unwrap().name, "R");
        for (settings, part) in [
            (json!({ "user_claim": "/realm/name" }), "claim \"/realm/name\" not found"),
            (json!({ "user_claim": "n" }), "could not be converted to string"),
            (json!({ "groups_claim": "nope" }), "\"nope\" claim not found in token"),
            (json!({ "groups_claim": "realm" }), "could not be converted to string list"),
            (json!({ "groups_claim": "n" }), "could not be parsed as string"),
            (json!({ "claim_mappings": { "n": "n" } }), "error converting claim 'n' to string"),
        ] {
            assert!(with(settings.clone()).unwrap_err().contains(part), "{settings}");
        }
    }
}
