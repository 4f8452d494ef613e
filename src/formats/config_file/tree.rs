//! Syntax tree of a configuration file in HCL or JSON: fields and stanzas with their lines.
//!
//! Not here: which keys exist.

use std::path::Path;

use serde_json::{Map, Value};

use super::ConfigError;
use coffer_types::hcl::{self, HclItem, HclValue};

/// A field of a stanza.
#[derive(Clone, Debug)]
pub struct Field {
    /// Key of the field.
    pub name: String,
    /// Value of the field.
    pub value: Value,
    /// Line. Zero: unknown.
    pub line: usize,
}

/// A stanza: `listener "tcp" { … }`, or the whole file.
#[derive(Clone, Debug, Default)]
pub struct Stanza {
    /// `listener`.
    pub name: String,
    /// `tcp`. Empty: no label.
    pub label: String,
    /// Fields in order.
    pub fields: Vec<Field>,
    /// Inner stanzas in order.
    pub blocks: Vec<Stanza>,
    /// Items that [`parse_except`] has left to the caller, in order.
    pub unparsed: Vec<HclItem>,
    /// Line. Zero: unknown.
    pub line: usize,
}

impl Stanza {
    /// Returns fields and inner stanzas as a list of objects, because keys may repeat. A label is a further level.
    pub fn to_json(&self) -> Value {
        let object = |name: &str, value| Value::Object(Map::from_iter([(name.to_owned(), value)]));
        let fields = self.fields.iter().map(|field| object(&field.name, field.value.clone()));
        let members = fields.chain(self.blocks.iter().map(|block| object(&block.name, block.to_json()))).collect();
        if self.label.is_empty() { members } else { object(&self.label, members) }
    }
}

/// Keys of stanzas, which the syntax of JSON and `key = { … }` does not show.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    /// Keys of stanzas with a label.
    pub labeled: &'static [&'static str],
    /// Keys of stanzas without a label.
    pub unlabeled: &'static [&'static str],
}

/// Parses the text of a file.
///
/// # Errors
/// With file, line and reason.
pub fn parse(file: &str, text: &str, shape: &Shape) -> Result<Stanza, ConfigError> {
    parse_except(file, text, shape, &[])
}

/// Like [`parse`], but leaves the top-level `keys` in [`Stanza::unparsed`]: they contain arbitrary data, to which `shape` must not apply.
///
/// # Errors
/// With file, line and reason.
pub fn parse_except(file: &str, text: &str, shape: &Shape, keys: &[&str]) -> Result<Stanza, ConfigError> {
    let is_json = text.trim_start().starts_with('{') || Path::new(file).extension().is_some_and(|extension| extension == "json");
    let lines = hcl::read(text).map_err(|malformed| {
        // The JSON parser's message repeats the location.
        let reason = malformed.text.split(" at line ").next().unwrap_or_default();
        ConfigError::at(file, malformed.line, format!("is no {}: {reason}", if is_json { "JSON" } else { "HCL" }))
    })?;
    let (unparsed, lines) = lines.into_iter().partition(|item| keys.contains(&item.keys[0].as_str()));
    Ok(Stanza { unparsed, ..stanza_of(shape, file, lines)? })
}

fn stanza_of(shape: &Shape, file: &str, lines: Vec<HclItem>) -> Result<Stanza, ConfigError> {
    let mut stanza = Stanza::default();
    for line in lines {
        let mut keys = line.keys.into_iter();
        let name = keys.next().unwrap_or_default();
        let label = keys.next();
        if keys.next().is_some() {
            return Err(ConfigError::at(file, line.line, format!("{name} has more than one label")));
        }
        add_node(shape, &mut stanza, file, (&name, label), line.node, line.line)?;
    }
    Ok(stanza)
}

/// Adds an item. `storage = { raft = { … } }` and `storage { raft { … } }` are `storage "raft" { … }`.
fn add_node(
    shape: &Shape,
    stanza: &mut Stanza,
    file: &str,
    (name, label): (&str, Option<String>),
    node: HclValue,
    at: usize,
) -> Result<(), ConfigError> {
    let is_stanza = shape.labeled.contains(&name) || shape.unlabeled.contains(&name);
    match node {
        HclValue::Object(lines) => {
            let has_labels = !lines.is_empty() && lines.iter().all(|line| matches!(line.node, HclValue::Object(_) | HclValue::List(_)));
            if label.is_none() && shape.labeled.contains(&name) && has_labels {
                for line in lines {
                    add_node(shape, stanza, file, (name, Some(line.keys.join("."))), line.node, line.line)?;
                }
            } else {
                let inner = stanza_of(shape, file, lines)?;
                stanza.blocks.push(Stanza { name: name.to_owned(), label: label.unwrap_or_default(), line: at, ..inner });
            }
        }
        HclValue::List(nodes) if is_stanza => {
            for node in nodes {
                add_node(shape, stanza, file, (name, label.clone()), node, at)?;
            }
        }
        _ if is_stanza || label.is_some() => {
            return Err(ConfigError::at(file, at, format!("{name} must be an object or a list of objects")));
        }
        node => stanza.fields.push(Field { name: name.to_owned(), value: node.into_json(), line: at }),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(file: &str, text: &str) -> Result<Stanza, ConfigError> {
        super::parse(file, text, &Shape { labeled: &["listener", "storage"], unlabeled: &["retry_join"] })
    }

    #[test]
    fn hcl_and_json_are_equivalent() {
        let hcl = parse("a.hcl", "ui = true\nlistener \"tcp\" {\n  address = \"127.0.0.1:8200\"\n}\nstorage \"raft\" {\n  path = \"/d\"\n  retry_join {\n    leader_api_addr = \"x\"\n  }\n}\n").unwrap();
        let json = parse(
            "a.json",
            r#"{"ui": true, "listener": [{"tcp": {"address": "127.0.0.1:8200"}}], "storage": {"raft": {"path": "/d", "retry_join": [{"leader_api_addr": "x"}]}}}"#,
        )
        .unwrap();
        for tree in [&hcl, &json] {
            assert_eq!(tree.fields[0].name, "ui");
            let listener = tree.blocks.iter().find(|block| block.name == "listener").unwrap();
            assert_eq!((listener.label.as_str(), listener.fields[0].value.as_str()), ("tcp", Some("127.0.0.1:8200")));
            let storage = tree.blocks.iter().find(|block| block.name == "storage").unwrap();
            assert_eq!(storage.blocks[0].name, "retry_join");
        }
        assert_eq!(hcl.blocks[0].line, 2);
        assert_eq!(hcl.blocks[0].fields[0].line, 3);
        let json = parse("a.json", "{\n\"listener\": [{\"tcp\": {\n\"address\": \"a\"}}]}").unwrap();
        assert_eq!((json.blocks[0].line, json.blocks[0].fields[0].line), (2, 3));
    }

    #[test]
    fn errors_contain_the_line() {
        assert!(parse("a.hcl", "ui = true\nlog_level = \n").unwrap_err().to_string().starts_with("a.hcl:2"));
        assert!(parse("a.json", "{\n\"ui\": nope,\n}").unwrap_err().to_string().starts_with("a.json:2: is no JSON: expected"));
        for (file, text, expected) in [
            ("a.json", "// a\n{}", "is no JSON: JSON has no comments"),
            ("a.json", "{\n  // a\n}", "a.json:2: is no JSON: JSON has no comments"),
            ("a.json", "{\n“ui”: true}", "a.json:2: is no JSON: unexpected '“'"),
            ("a.json", "{\"ui\":\u{a0}true}", "no-break space U+00A0"),
            ("a.hcl", "ui = true\napi_addr = “a”", "a.hcl:2: is no HCL: unexpected '“'"),
        ] {
            let error = parse(file, text).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
        assert!(parse("a.hcl", "\nui = foo(1)").unwrap_err().to_string().contains("a.hcl:2: is no HCL: unknown value"));
        assert!(parse("a.hcl", "\nstorage = 1").unwrap_err().to_string().contains("a.hcl:2: storage must be an object"));
    }

    #[test]
    fn parses_all_common_notations() {
        for text in [
            r#"storage "raft" { path = "/d" node_id = "n" }"#,
            r#""storage" "raft" { "path" = "/d", "node_id" = "n" } // one"#,
            r#"storage = { raft = { path = "/d" node_id = "n" } }"#,
            "/* a\nb */ storage { raft { path = \"/d\"\n node_id = \"n\" } } # end",
            r#"storage = [{ "raft": { "path": "/d", "node_id": "n" } }]"#,
        ] {
            let tree = parse("a.hcl", text).unwrap();
            let labels: Vec<_> = tree.blocks.iter().map(|block| (block.name.as_str(), block.label.as_str())).collect();
            assert_eq!(labels, [("storage", "raft")], "{text}");
            let fields: Vec<_> = tree.blocks[0].fields.iter().map(|field| (field.name.as_str(), field.value.as_str().unwrap())).collect();
            assert_eq!(fields, [("path", "/d"), ("node_id", "n")], "{text}");
        }
    }
}
