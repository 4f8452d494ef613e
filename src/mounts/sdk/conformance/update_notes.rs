//! The file `updates.txt` of an engine: what [`super::updates`] cannot derive from the declarations. One statement in a line:
//!
//! | Statement | Meaning |
//! | --- | --- |
//! | `setup PATH JSON` | a write that the endpoints below depend on, and those that the file doesn't name |
//! | `endpoint PATTERN [PATH] [JSON]` | the fields that create an object. Repeat it for objects of several kinds |
//! | `sample FIELD JSON` | a valid value |
//! | `returned FIELD NAME` | the name of the field in responses |
//! | `except RULE FIELD,FIELD: REASON` | an exception from a [`Rule`]; `*` stands for the endpoint itself |
//!
//! The last three apply to the pattern above them, or to all endpoints if there is none. In JSON, `$certificate`, `$private_key` and
//! `$public_key` are replaced by PEM blocks of one key pair.

use std::path::Path;

use rcgen::PublicKeyData;
use serde_json::{Map, Value, json};

/// Rule of updates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rule {
    /// The engine has fields to check.
    Fields,
    /// A write creates an object that a read returns.
    Create,
    /// An update needs no field of the creation.
    Partial,
    /// The field accepts a sample value.
    Write,
    /// A read returns the written value.
    Read,
    /// An update without the field keeps its value.
    Keep,
    /// `null` clears the field or restores its default, or is rejected. For durations, 0 does.
    Clear,
}

const RULES: [Rule; 7] = [Rule::Fields, Rule::Create, Rule::Partial, Rule::Write, Rule::Read, Rule::Keep, Rule::Clear];

/// Object of an endpoint.
#[derive(Clone, Debug, Default)]
pub(super) struct Case {
    pub(super) pattern: String,
    pub(super) path: Option<String>,
    /// Fields of the request that creates the object.
    pub(super) required: Map<String, Value>,
    /// Number of `setup` statements that run first.
    pub(super) setups: usize,
}

/// Statement about a field.
#[derive(Debug)]
pub(super) struct FieldNote<T> {
    /// `None` for all endpoints.
    pub(super) pattern: Option<String>,
    pub(super) field: String,
    pub(super) content: T,
}

impl<T> FieldNote<T> {
    pub(super) fn applies_to(&self, pattern: &str, field: &str) -> bool {
        self.field == field && self.pattern.as_ref().is_none_or(|own| own == pattern)
    }
}

/// Content of a file.
#[derive(Debug, Default)]
pub(super) struct Notes {
    pub(super) setups: Vec<(String, Value)>,
    pub(super) cases: Vec<Case>,
    pub(super) samples: Vec<FieldNote<Value>>,
    pub(super) response_names: Vec<FieldNote<String>>,
    pub(super) exceptions: Vec<FieldNote<Rule>>,
    /// Value of `$certificate`.
    pub(super) certificate: String,
}

impl Notes {
    /// Reads a file. Without one, there are no statements.
    pub(super) fn read(file: &Path) -> Self {
        Self::parse(&if file.exists() { std::fs::read_to_string(file).unwrap() } else { String::new() })
    }

    pub(super) fn parse(text: &str) -> Self {
        let pair = rcgen::generate_simple_self_signed(["sample.test".to_owned()]).unwrap();
        let public_key = coffer_types::pem::encode("PUBLIC KEY", &pair.signing_key.subject_public_key_info());
        let blocks = [("$certificate", pair.cert.pem()), ("$private_key", pair.signing_key.serialize_pem()), ("$public_key", public_key)];
        let text =
            blocks.iter().fold(text.to_owned(), |text, (name, pem)| text.replace(name, json!(pem.trim()).to_string().trim_matches('"')));
        let mut notes = Self { certificate: pair.cert.pem().trim().to_owned(), ..Self::default() };
        for line in text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')) {
            assert!(notes.add(line).is_some(), "invalid statement: {line}");
        }
        notes
    }

    fn add(&mut self, line: &str) -> Option<()> {
        let (keyword, rest) = line.split_once(' ')?;
        let (subject, rest) = rest.split_once(' ').unwrap_or((rest, ""));
        let pattern = self.cases.last().map(|case| case.pattern.clone());
        match keyword {
            "setup" => self.setups.push((subject.to_owned(), serde_json::from_str(rest).ok()?)),
            "endpoint" => {
                let (path, required) = rest.find('{').map_or((rest, "{}"), |start| rest.split_at(start));
                let path = Some(path.trim().to_owned()).filter(|path| !path.is_empty());
                let required = serde_json::from_str(required).ok()?;
                self.cases.push(Case { pattern: subject.to_owned(), path, required, setups: self.setups.len() });
            }
            "sample" => self.samples.push(FieldNote { pattern, field: subject.to_owned(), content: serde_json::from_str(rest).ok()? }),
            "returned" => self.response_names.push(FieldNote { pattern, field: subject.to_owned(), content: rest.to_owned() }),
            "except" => {
                let rule = RULES.into_iter().find(|rule| format!("{rule:?}").eq_ignore_ascii_case(subject))?;
                let (fields, _) = rest.split_once(": ").filter(|(_, reason)| reason.ends_with('.'))?;
                let note = |field: &str| FieldNote { pattern: pattern.clone(), field: field.to_owned(), content: rule };
                self.exceptions.extend(fields.split(',').map(note));
            }
            _ => return None,
        }
        Some(())
    }
}
