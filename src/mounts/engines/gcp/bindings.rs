//! `bindings`: IAM roles by resource, in HCL or JSON, also in base64.

use std::collections::{BTreeMap, BTreeSet};

use super::resource::Resource;
use coffer_sdk::base64;
use coffer_types::hcl::{self, HclValue};

/// Most resources of an account. Each needs two requests, within the timeout of an external task.
const RESOURCES_MAX: usize = 50;

/// Roles by the name of a resource.
pub(super) type Bindings = BTreeMap<String, BTreeSet<String>>;

fn is_role(role: &str) -> bool {
    let segments: Vec<&str> = role.split('/').collect();
    matches!(segments[..], ["roles", _] | ["projects" | "organizations", _, "roles", _]) && !segments.contains(&"")
}

/// Adds the roles below `keys`. Labels of blocks, nested objects and lists of objects are equivalent.
fn collect(keys: &[&str], value: &HclValue, bindings: &mut Bindings) -> Result<(), String> {
    match (keys, value) {
        (["resource", name, "roles"], HclValue::Text(role)) if is_role(role) => {
            bindings.entry((*name).to_owned()).or_default().insert(role.clone());
            Ok(())
        }
        (["resource", _, "roles"], HclValue::Text(role)) => {
            Err(format!("invalid role {role:?}: must be roles/NAME, projects/ID/roles/NAME or organizations/ID/roles/NAME"))
        }
        (_, HclValue::List(values)) => values.iter().try_for_each(|value| collect(keys, value, bindings)),
        ([] | ["resource"] | ["resource", _], HclValue::Object(items)) => items.iter().try_for_each(|item| {
            let keys: Vec<&str> = keys.iter().copied().chain(item.keys.iter().map(String::as_str)).collect();
            collect(&keys, &item.node, bindings)
        }),
        _ => Err(r#"expected blocks such as resource "NAME" { roles = ["roles/viewer"] }"#.to_owned()),
    }
}

/// Parses bindings and checks the names of their resources.
pub(super) fn parse(text: &str) -> Result<Bindings, String> {
    let decoded = base64::decode(text.trim()).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    let items = hcl::read(decoded.as_deref().unwrap_or(text)).map_err(|error| error.to_string())?;
    let mut bindings = Bindings::new();
    collect(&[], &HclValue::Object(items), &mut bindings)?;
    if bindings.len() > RESOURCES_MAX {
        return Err(format!("there are {} resources, the limit is {RESOURCES_MAX}", bindings.len()));
    }
    bindings.keys().try_for_each(|name| Resource::parse(name).map(drop))?;
    Ok(bindings)
}

/// Returns the `bindings` that `others` lacks. Different names of one resource count as equal.
pub(super) fn difference(bindings: &Bindings, others: &Bindings) -> Bindings {
    let mut difference = bindings.clone();
    for (name, roles) in &mut difference {
        let resource = Resource::parse(name);
        for (_, other_roles) in others.iter().filter(|(other, _)| Resource::parse(other) == resource) {
            roles.retain(|role| !other_roles.contains(role));
        }
    }
    difference.retain(|_, roles| !roles.is_empty());
    difference
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn bindings_are_hcl_or_json_and_may_be_in_base64() {
        let hcl = "resource \"projects/p\" { roles = [\"roles/b\"] }\nresource \"projects/p\" { roles = [\"projects/p/roles/a\",] }";
        let roles = json!({ "projects/p": { "roles": ["roles/b", "projects/p/roles/a"] } });
        for text in
            [hcl, &base64::encode(hcl.as_bytes()), &json!({ "resource": roles }).to_string(), &json!({ "resource": [roles] }).to_string()]
        {
            assert_eq!(json!(parse(text).unwrap()), json!({ "projects/p": ["projects/p/roles/a", "roles/b"] }), "{text}");
        }
        let many: String = (0..51).map(|n| format!("resource \"projects/p{n}\" {{ roles = [\"roles/a\"] }}\n")).collect();
        for (text, part) in [
            ("resource {", "at line 1"),
            (r#"other "projects/p" { roles = ["roles/a"] }"#, "expected blocks"),
            (r#"resource "projects/p" { role = ["roles/a"] }"#, "expected blocks"),
            (r#"resource "projects/p" { roles = ["viewer"] }"#, "invalid role"),
            (r#"resource "things/a" { roles = ["roles/a"] }"#, "unsupported resource type"),
            (&many, "the limit is 50"),
        ] {
            assert!(parse(text).unwrap_err().contains(part), "{text}");
        }
    }
}
