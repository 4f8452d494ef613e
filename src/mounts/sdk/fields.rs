//! Field schema: the declared request fields of a route, their types, and warnings about unknown fields.
//!
//! A handler receives only declared fields. Others cause a warning, because the client may have misspelled one. Operations that cannot be undone
//! ([`super::WriteScope::Cluster`]) reject them instead. A field that Vault knows is never unknown: it is implemented, or
//! [refused](Field::refused).

use serde_json::{Map, Value};

use super::{Captures, EngineError, FieldData, FieldError};

/// Type of a field. Clients may also send numbers, booleans and lists as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldType {
    /// String.
    Text,
    /// Integer.
    Integer,
    /// Boolean.
    Flag,
    /// Duration: seconds, or text such as `1h30m`.
    Duration,
    /// List of strings, or one string with commas.
    List,
    /// Map from strings to strings.
    Map,
    /// Any JSON value; the handler validates it.
    Json,
}

/// Declared request field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Field {
    /// Name of the field.
    pub name: &'static str,
    /// Type of the value.
    pub field_type: FieldType,
    /// One-line description.
    pub help: &'static str,
    /// Default value as text; empty if there is none.
    pub default: &'static str,
    /// Whether only the neutral value is accepted.
    pub is_refused: bool,
    /// Type whose zero value `null` stands for.
    pub null_type: FieldType,
}

impl Field {
    /// Declares a field without a default.
    pub const fn new(name: &'static str, field_type: FieldType, help: &'static str) -> Self {
        Self { name, field_type, help, default: "", is_refused: false, null_type: field_type }
    }
    /// Declares a field of Vault that Coffer doesn't implement. Clients send its neutral value anyway, which is accepted: the zero value, or
    /// the default. Other values are rejected with `help`, which begins with "Not supported".
    pub const fn refused(name: &'static str, field_type: FieldType, help: &'static str) -> Self {
        Self { is_refused: true, ..Self::new(name, field_type, help) }
    }
    /// Sets the default value.
    #[must_use]
    pub const fn with_default(mut self, default: &'static str) -> Self {
        self.default = default;
        self
    }
    /// Sets what `null` means in a JSON field: the zero value of `null_type`. Otherwise the handler receives the `null`.
    #[must_use]
    pub const fn cleared_as(mut self, null_type: FieldType) -> Self {
        self.null_type = null_type;
        self
    }

    /// Returns the request's value, converted to the field's type.
    ///
    /// # Errors
    /// If the value has another type.
    pub fn parse(&self, data: &FieldData) -> Result<Option<Value>, FieldError> {
        Ok(match self.field_type {
            FieldType::Text => data.text(self.name)?.map(Value::from),
            FieldType::Integer => data.integer(self.name)?.map(Value::from),
            FieldType::Flag => data.flag(self.name)?.map(Value::from),
            FieldType::Duration => data.ttl(self.name)?.map(|ttl| Value::from(ttl.0)),
            FieldType::List => data.texts(self.name)?.map(Value::from),
            FieldType::Map | FieldType::Json => data.get(self.name).cloned(),
        })
    }

    /// Returns `value` as the handler reads it, so that `"1h"` equals `3600`; `None` if the handler rejects it or treats it as absent.
    pub fn convert(&self, value: &Value) -> Option<Value> {
        let data = FieldData(Map::from_iter([(self.name.to_owned(), value.clone())]));
        match self.field_type {
            FieldType::Map => data.text_map(self.name).ok()?.map(Value::from_iter),
            _ => self.parse(&data).ok()?,
        }
    }

    /// Reports whether the request omits the field, or has its zero value or its default.
    pub fn is_neutral(&self, data: &FieldData) -> bool {
        let default = || self.parse(&FieldData(Map::from_iter([(self.name.to_owned(), self.default.into())])));
        self.parse(data).is_ok_and(|value| value.as_ref().is_none_or(is_zero) || default() == Ok(value))
    }

    fn check(&self, data: &FieldData) -> Result<(), FieldError> {
        let name = self.name;
        if self.is_refused && !self.is_neutral(data) {
            return Err(FieldError::Refused { field: name, reason: self.help });
        }
        match self.field_type {
            // Don't parse strings: a conversion would copy the text, which may be long.
            FieldType::Text if data.get(name).is_some_and(Value::is_string) => Ok(()),
            FieldType::Text => data.text(name).map(drop),
            FieldType::Integer => data.integer(name).map(drop),
            FieldType::Flag => data.flag(name).map(drop),
            // The handler validates negative durations: some fields accept them, and others have their own error text.
            FieldType::Duration if data.is_negative(name) => Ok(()),
            FieldType::Duration => data.ttl(name).map(drop),
            FieldType::List => data.texts(name).map(drop),
            FieldType::Map => data.text_map(name).map(drop),
            FieldType::Json => Ok(()),
        }
    }
}

fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(flag) => !flag,
        Value::Number(number) => number.as_u64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.is_empty(),
    }
}

/// Declared fields of a route, in addition to the path's placeholders. Groups of fields can be shared between routes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fields {
    /// Accepts any field.
    Any,
    /// Accepts any field. The handler validates the declared ones, with its own error texts.
    Open(&'static [&'static [Field]]),
    /// Accepts only the declared fields.
    Typed(&'static [&'static [Field]]),
}

impl Fields {
    /// No fields.
    pub const NONE: Self = Self::Typed(&[]);

    /// Returns the declared fields.
    pub fn declared(self) -> impl Iterator<Item = &'static Field> {
        let groups: &'static [&'static [Field]] = match self {
            Self::Any => &[],
            Self::Open(groups) | Self::Typed(groups) => groups,
        };
        groups.iter().copied().flatten()
    }

    /// Returns the names of the declared fields; `None` if other fields are accepted too.
    pub fn names(self) -> Option<Vec<&'static str>> {
        matches!(self, Self::Typed(_)).then(|| self.declared().map(|field| field.name).collect())
    }

    /// Reports whether a field of this name is accepted.
    pub(crate) fn knows(self, name: &str) -> bool {
        !matches!(self, Self::Typed(_)) || self.declared().any(|field| field.name == name)
    }

    /// Checks the types of the request's fields, and that refused ones are neutral.
    ///
    /// # Errors
    /// With the first invalid field.
    pub fn check(self, data: &FieldData) -> Result<(), FieldError> {
        let is_typed = matches!(self, Self::Typed(_));
        self.declared().filter(|field| is_typed || field.is_refused).try_for_each(|field| field.check(data))
    }
}

/// Returns the names in `sent` that are neither declared nor captured from the path, in order.
fn unknown<'s>(known: Fields, captures: &Captures<'_>, sent: &'s Map<String, Value>) -> Vec<&'s str> {
    let mut names: Vec<&str> = sent.keys().map(String::as_str).filter(|name| !known.knows(name) && !captures.has(name)).collect();
    names.sort_unstable();
    names
}

/// Rejects a request with unknown fields.
///
/// # Errors
/// With the names of the unknown fields, and of the supported ones.
pub fn reject_unknown_fields(known: Fields, captures: &Captures<'_>, sent: &Map<String, Value>) -> Result<(), EngineError> {
    let wrong = unknown(known, captures, sent);
    let Some(mut there_are) = known.names().filter(|_| !wrong.is_empty()) else { return Ok(()) };
    there_are.sort_unstable();
    let there_are = if there_are.is_empty() { "none".to_owned() } else { there_are.join(", ") };
    Err(EngineError::Invalid(format!("unknown parameters: {}. Nothing was done. This call knows: {there_are}", wrong.join(", "))))
}

/// Parts of the names of fields that restrict access. Without such a field, an object allows more.
const RESTRICTIONS: &[&str] = &["bound_", "allowed_", "denied_", "required_", "num_uses", "max_ttl", "secret_id_ttl", "cidr"];

/// Rejects an unknown field whose name differs from that of a restriction by one character. Newer clients send other unknown fields.
///
/// # Errors
/// With both names.
pub fn reject_misspelt_restrictions(known: Fields, captures: &Captures<'_>, sent: &Map<String, Value>) -> Result<(), EngineError> {
    for name in sent.keys().filter(|name| matches!(known, Fields::Typed(_)) && !known.knows(name) && !captures.has(name)) {
        let is_near = |declared: &&str| declared.len().abs_diff(name.len()) <= 1 && strsim::osa_distance(declared, name) == 1;
        let is_omitted = |declared: &&str| RESTRICTIONS.iter().any(|part| declared.contains(part)) && !sent.contains_key(*declared);
        if let Some(meant) = known.declared().map(|field| field.name).filter(is_near).find(is_omitted) {
            return Err(EngineError::Invalid(format!("unknown parameter {name:?}: did you mean {meant:?}? Nothing was done")));
        }
    }
    Ok(())
}

/// Returns warnings for the client: first unknown fields, then fields that the path overrides.
pub fn field_warnings(known: Fields, captures: &Captures<'_>, sent: &Map<String, Value>) -> Vec<String> {
    if !matches!(known, Fields::Typed(_)) {
        return Vec::new();
    }
    let said = |text: &str, names: Vec<&str>| (!names.is_empty()).then(|| format!("Endpoint {text}: [{}]", names.join(" ")));
    let mut replaced: Vec<&str> = sent.keys().map(String::as_str).filter(|name| !captures.get(name).is_empty()).collect();
    replaced.sort_unstable();
    [
        said("ignored these unrecognized parameters", unknown(known, captures, sent)),
        said("replaced the value of these parameters with the values captured from the endpoint's path", replaced),
    ]
    .into_iter()
    .flatten()
    .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{Operation, Route, find_endpoint};

    const KNOWN: Fields = Fields::Typed(&[&[Field::new("a", FieldType::Json, "")], &[Field::new("b", FieldType::Json, "")]]);

    #[track_caller]
    fn check(known: Fields, path: &str, sent: Value, expected: &[&str]) {
        static ROUTES: &[Route] = &[Route::new("x/*name", &[Operation::Update], "")];
        let (_, captures) = find_endpoint(ROUTES, Operation::Update, path).unwrap();
        assert_eq!(field_warnings(known, &captures, sent.as_object().unwrap()), expected);
    }

    #[test]
    fn only_a_name_that_is_nearly_a_restriction_is_rejected() {
        const ROLE: Fields =
            Fields::Typed(&[&[Field::new("token_bound_cidrs", FieldType::List, ""), Field::new("period", FieldType::Duration, "")]]);
        for (sent, is_accepted) in [
            (json!({ "token_bound_cidr": "" }), false),
            (json!({ "token_bound_cirds": "" }), false),
            (json!({ "token-bound_cidrs": "" }), false),
            (json!({ "token_bound_cidr": "", "token_bound_cidrs": "" }), true),
            (json!({ "token_bound_hosts": "", "perio": 1 }), true),
        ] {
            let result = reject_misspelt_restrictions(ROLE, &Captures::default(), sent.as_object().unwrap());
            assert_eq!(result.is_ok(), is_accepted, "{sent}");
        }
    }

    #[test]
    fn unknown_fields_of_irreversible_requests_are_rejected() {
        let refusal = |known, sent: Value| {
            reject_unknown_fields(known, &Captures::default(), sent.as_object().unwrap()).map_err(|error| error.to_string())
        };
        assert_eq!(refusal(KNOWN, json!({ "a": 1, "b": null })), Ok(()));
        assert_eq!(refusal(Fields::Any, json!({ "c": 1 })), Ok(()));
        assert_eq!(refusal(Fields::Open(&[]), json!({ "c": 1 })), Ok(()));
        let text = "unknown parameters: c, z. Nothing was done. This call knows: a, b";
        assert_eq!(refusal(KNOWN, json!({ "z": 1, "a": 1, "c": null })), Err(text.to_owned()));
        assert_eq!(
            refusal(Fields::NONE, json!({ "z": 1 })),
            Err("unknown parameters: z. Nothing was done. This call knows: none".to_owned())
        );
    }

    #[test]
    fn a_refused_field_accepts_only_its_neutral_values() {
        const FIELDS: &[&[Field]] = &[&[Field::refused("ttl", FieldType::Duration, "Not supported.").with_default("1h")]];
        for fields in [Fields::Typed(FIELDS), Fields::Open(FIELDS)] {
            let check = |ttl: Value| fields.check(&FieldData(Map::from_iter([("ttl".to_owned(), ttl)]))).map_err(|error| error.to_string());
            for neutral in [json!(null), json!(""), json!(0), json!("0s"), json!(3600), json!("60m")] {
                assert_eq!(check(neutral), Ok(()));
            }
            for other in [json!(1), json!(-1), json!("x")] {
                assert_eq!(check(other), Err("cannot set ttl. Not supported.".to_owned()));
            }
        }
    }

    #[test]
    fn unknown_fields_cause_a_warning() {
        check(KNOWN, "x/1", json!({ "a": 1, "b": null }), &[]);
        check(KNOWN, "x/1", json!({ "z": 1, "a": 1, "c": 2 }), &["Endpoint ignored these unrecognized parameters: [c z]"]);
        check(Fields::Any, "x/1", json!({ "c": 2, "name": 3 }), &[]);
        check(Fields::Open(&[]), "x/1", json!({ "c": 2, "name": 3 }), &[]);
        let replaced = "Endpoint replaced the value of these parameters with the values captured from the endpoint's path: [name]";
        check(KNOWN, "x/1", json!({ "name": 3 }), &[replaced]);
        check(KNOWN, "x", json!({ "name": 3 }), &[]);
        check(KNOWN, "x/1", json!({ "name": 3, "q": 1 }), &["Endpoint ignored these unrecognized parameters: [q]", replaced]);
    }
}
