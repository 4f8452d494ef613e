//! Placeholders in the paths and values of task pages. Pure.

use std::borrow::Cow;

use serde_json::{Map, Value};

/// Returns the placeholders of `template`. Double braces belong to the templates of engines, such as `{{username}}`.
pub fn placeholders(template: &str) -> Vec<&str> {
    parts(template).filter_map(|part| part.strip_prefix('{')?.strip_suffix('}').filter(|name| !name.starts_with('{'))).collect()
}

/// Splits a template into placeholders and the text between them.
fn parts(template: &str) -> impl Iterator<Item = &str> {
    let mut rest = template;
    std::iter::from_fn(move || {
        let end = match rest.find('{') {
            None => rest.len(),
            Some(0) if rest.starts_with("{{") => rest.find("}}").map_or(rest.len(), |end| end + 2),
            Some(0) => rest.find('}').map_or(rest.len(), |end| end + 1),
            Some(start) => start,
        };
        let (part, left) = rest.split_at(end);
        rest = left;
        (!part.is_empty()).then_some(part)
    })
}

fn text(value: &Value) -> Cow<'_, str> {
    value.as_str().map_or_else(|| value.to_string().into(), Cow::from)
}

/// Fills in a value. A template that is one placeholder keeps the type of its value, and is `None` without a value.
pub fn value(template: &str, values: &Map<String, Value>) -> Option<Value> {
    if let [name] = placeholders(template)[..]
        && template.len() == name.len() + 2
    {
        return values.get(name).cloned();
    }
    let fill = |part| match placeholders(part)[..] {
        [name] => values.get(name).map(text).unwrap_or_default(),
        _ => Cow::from(part),
    };
    Some(parts(template).map(fill).collect::<String>().into())
}

/// Fills in an API path below `mount`. Returns `None` if a value is missing. A value cannot leave its place in the path.
pub fn path(template: &str, mount: &str, values: &Map<String, Value>) -> Option<String> {
    let names = placeholders(template);
    let is_valid = |value: &Value| !text(value).is_empty() && text(value).split('/').all(|part| ![".", ".."].contains(&part));
    if !names.iter().all(|name| values.get(*name).is_some_and(is_valid)) {
        return None;
    }
    let filled = value(template, values)?;
    let filled = text(&filled).into_owned();
    Some(match filled.strip_prefix('/') {
        Some(absolute) => absolute.to_owned(),
        None => format!("{mount}{filled}"),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn templates_are_filled_in() {
        let values = json!({ "host": "db", "ttl": 5, "names": ["a"], "up": "a/../b" });
        let values = values.as_object().unwrap();
        for (template, expected) in [
            ("{names}", Some(json!(["a"]))),
            ("{missing}", None),
            ("true", Some(json!("true"))),
            ("postgresql://{{username}}:{{password}}@{host}:{ttl}/{missing}", Some(json!("postgresql://{{username}}:{{password}}@db:5/"))),
            ("{unclosed", Some(json!("{unclosed"))),
        ] {
            assert_eq!(value(template, values), expected, "{template}");
        }
        for (template, expected) in [
            ("roles/{host}", Some("pki/roles/db")),
            ("/sys/mounts/{host}/tune", Some("sys/mounts/db/tune")),
            ("roles/{missing}", None),
            ("roles/{up}", None),
        ] {
            assert_eq!(path(template, "pki/", values).as_deref(), expected, "{template}");
        }
    }
}
