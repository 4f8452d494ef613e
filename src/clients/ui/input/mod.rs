//! Form fields: converts field schemas of the API to inputs, and submitted text to JSON. Pure.
//!
//! Only changed values are sent to the API. A hidden field contains the previous value for comparison.

mod show;

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use coffer_types::Ttl;
use coffer_types::text::parse_bytes;
use serde_json::{Map, Value};

pub use self::show::{show, show_all};
use super::browser::FormData;
use coffer_sdk::{Field, FieldType, Fields};

/// Name of a field whose members become fields of the request.
pub const ANY: &str = "~fields";

/// Input type of a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InputKind {
    /// Single line of text.
    Line,
    /// Single line of text that is masked.
    Secret,
    /// Multiple lines of text.
    Text,
    /// Integer.
    Number,
    /// Boolean, or unset.
    Flag,
    /// Size, with or without a unit.
    Bytes,
    /// Duration.
    Duration,
    /// List with one item per line.
    List,
    /// Map with one `name=value` pair per line.
    Map,
    /// JSON.
    Json,
    /// Selection: the values to send, with their labels.
    Choice(Cow<'static, [(Cow<'static, str>, Cow<'static, str>)]>),
    /// Hidden field with a fixed value.
    Hidden,
}

/// Field of a form.
#[derive(Clone, Debug)]
pub struct Input {
    /// Name in the API; a dot separates the members of objects.
    pub name: Cow<'static, str>,
    /// Label of the field.
    pub label: Cow<'static, str>,
    /// Help text, one line.
    pub help: Cow<'static, str>,
    /// Input type.
    pub kind: InputKind,
    /// Initial value.
    pub value: String,
    /// Whether the initial value is stored on the server: then only a changed value is sent.
    pub is_stored: bool,
    /// Whether the field is required.
    pub is_required: bool,
    /// Whether the field is rarely used and therefore collapsed.
    pub is_rare: bool,
    /// Whether the value is part of the path instead of the body.
    pub is_in_path: bool,
    /// Whether the API expects base64. The form encodes the text.
    pub is_encoded: bool,
    /// Whether browsers may fill in the password with which the user signs in.
    pub is_own_password: bool,
}

/// Parts of names that mark fields with multiple lines of text.
const LONG: &[&str] =
    &["plaintext", "ciphertext", "input", "certificate", "client_tls", "csr", "pem", "public_key", "backup", "signature", "ca"];

impl Input {
    /// Creates an optional field.
    pub fn new(name: impl Into<Cow<'static, str>>, label: impl Into<Cow<'static, str>>, kind: InputKind) -> Self {
        Self {
            name: name.into(),
            label: label.into(),
            help: "".into(),
            kind,
            value: String::new(),
            is_stored: false,
            is_required: false,
            is_rare: false,
            is_in_path: false,
            is_encoded: false,
            is_own_password: false,
        }
    }
    /// Sets the help text.
    #[must_use]
    pub fn help(mut self, help: impl Into<Cow<'static, str>>) -> Self {
        self.help = help.into();
        self
    }
    /// Sets the initial value.
    #[must_use]
    pub fn value(mut self, value: impl Into<String>) -> Self {
        self.value = value.into();
        self
    }
    /// Sets the value that is stored on the server.
    #[must_use]
    pub fn stored(mut self, value: impl Into<String>) -> Self {
        (self.value, self.is_stored) = (value.into(), true);
        self
    }
    /// Marks the field as required.
    #[must_use]
    pub fn required(mut self) -> Self {
        self.is_required = true;
        self
    }
    /// Marks the field as rarely used.
    #[must_use]
    pub fn rare(mut self) -> Self {
        self.is_rare = true;
        self
    }
    /// Marks the field as part of the path.
    #[must_use]
    pub fn in_path(mut self) -> Self {
        (self.is_in_path, self.is_required) = (true, true);
        self
    }

    /// Fixes the value of a field that names the object of its form.
    #[must_use]
    pub fn fixed(self) -> Self {
        Self { kind: InputKind::Hidden, ..self }
    }

    /// Creates an input from a field schema.
    pub fn of_field(field: &Field) -> Self {
        let has = |words: &[&str]| words.iter().any(|word| field.name.contains(word));
        let kind = match field.field_type {
            FieldType::Text if has(&["password", "bindpass", "secret_id", "token_id", "private_key", "settings_file"]) => InputKind::Secret,
            FieldType::Text if has(LONG) => InputKind::Text,
            FieldType::Text => InputKind::Line,
            FieldType::Integer => InputKind::Number,
            FieldType::Flag => InputKind::Flag,
            FieldType::Duration => InputKind::Duration,
            FieldType::List => InputKind::List,
            FieldType::Map => InputKind::Map,
            FieldType::Json => InputKind::Json,
        };
        let is_old = field.help.starts_with("The older name");
        let mut input = Self::new(field.name, label(field.name), kind).help(field.help);
        input.is_encoded = field.field_type == FieldType::Text && field.help.ends_with("in base64.");
        if is_old { input.rare() } else { input }
    }

    /// Converts a stored value to the text in its input.
    pub fn text_of(kind: &InputKind, value: &Value) -> String {
        match (kind, value) {
            (_, Value::Null) => String::new(),
            (InputKind::Flag, Value::Bool(flag)) => (if *flag { "yes" } else { "no" }).to_owned(),
            (InputKind::List, Value::Array(items)) => items.iter().map(plain).collect::<Vec<_>>().join("\n"),
            (InputKind::Map, Value::Object(members)) => {
                members.iter().map(|(k, v)| format!("{k}={}", plain(v))).collect::<Vec<_>>().join("\n")
            }
            (InputKind::Duration, Value::String(text)) => Ttl::parse(text).map_or_else(|_| text.clone(), Ttl::short_string),
            (InputKind::Duration, Value::Number(seconds)) if let Some(seconds @ 1..) = seconds.as_u64() => Ttl(seconds).short_string(),
            (InputKind::Bytes, Value::Number(bytes)) if let Some(bytes) = bytes.as_u64() => {
                let units = [(1 << 30, " GiB"), (1_000_000_000, " GB"), (1 << 20, " MiB"), (1_000_000, " MB")];
                let (size, unit) = units.into_iter().find(|(size, _)| bytes.is_multiple_of(*size)).unwrap_or((1, ""));
                format!("{}{unit}", bytes / size)
            }
            (InputKind::Json, value) => serde_json::to_string_pretty(value).unwrap_or_default(),
            (_, value) => plain(value),
        }
    }
}

fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Words of field names that are written in capitals.
const ACRONYMS: &[&str] = &[
    "acl", "acme", "aia", "ami", "api", "arn", "aws", "ca", "cas", "cidr", "cn", "crl", "csr", "dn", "dns", "dr", "eab", "ec2", "gce",
    "gcp", "hmac", "http", "iam", "id", "ip", "json", "jwks", "jwt", "kdf", "ldap", "ldif", "mfa", "ocsp", "oid", "oidc", "otp", "ou",
    "pem", "pgp", "qr", "rsa", "sql", "ssh", "sts", "tls", "totp", "ttl", "uri", "url", "uuid", "vpc", "wal",
];

/// Converts `token_max_ttl` to `Token max TTL`.
pub fn label(name: &str) -> String {
    let words = name.split(['_', '-', ' ']).filter(|word| !word.is_empty()).enumerate().map(|(at, word)| match word {
        "sans" => "SANs".to_owned(),
        _ if ACRONYMS.contains(&word) => word.to_uppercase(),
        _ if word.strip_suffix('s').is_some_and(|one| ACRONYMS.contains(&one)) => format!("{}s", word[..word.len() - 1].to_uppercase()),
        _ if at == 0 => word.chars().take(1).flat_map(char::to_uppercase).chain(word.chars().skip(1)).collect(),
        _ => word.to_owned(),
    });
    words.collect::<Vec<_>>().join(" ")
}

/// Creates the inputs for a route's declared fields.
pub fn of_fields(fields: Fields) -> Vec<Input> {
    match fields {
        Fields::Any => vec![Input::new(ANY, "Fields", InputKind::Json).help("JSON object with the fields of the request.")],
        Fields::Open(_) | Fields::Typed(_) => fields.declared().map(Input::of_field).collect(),
    }
}

/// Parses the text of one field. Returns `None` if the field is empty and was empty before.
fn typed(input: &Input, sent: &FormData) -> Result<Option<Value>, String> {
    let (name, text) = (input.name.as_ref(), sent.text(&input.name));
    let before = sent.get(&format!("was~{name}"));
    if text.is_empty() && (before.is_none() || input.is_required) {
        return if input.is_required { Err(format!("{} is missing", input.label)) } else { Ok(None) };
    }
    if before == Some(text) && !input.is_in_path {
        return Ok(None);
    }
    let wrong = |what: &str| format!("{}: {what}", input.label);
    let lines = || text.lines().map(str::trim).filter(|line| !line.is_empty());
    Ok(Some(match input.kind {
        InputKind::Line | InputKind::Secret | InputKind::Text | InputKind::Duration | InputKind::Choice(_) | InputKind::Hidden => {
            if sent.has(&format!("encode~{name}")) { STANDARD.encode(text).into() } else { text.into() }
        }
        InputKind::Number => text.trim().parse::<i64>().map_err(|_| wrong("must be an integer"))?.into(),
        InputKind::Bytes => parse_bytes(text).ok_or_else(|| wrong("must be a size such as 500 MB or 10 GiB"))?.into(),
        InputKind::Flag => (text == "yes").into(),
        InputKind::List => lines().flat_map(|line| line.split(',')).map(|item| Value::from(item.trim())).collect(),
        InputKind::Map => {
            let pairs = lines().map(|line| line.split_once('=').map(|(k, v)| (k.trim().to_owned(), Value::from(v.trim()))));
            Value::Object(pairs.collect::<Option<Map<_, _>>>().ok_or_else(|| wrong("must be name=value pairs, one per line"))?)
        }
        // The error contains the position, but not the text, which may be secret.
        InputKind::Json => serde_json::from_str(text)
            .map_err(|error| wrong(&format!("invalid JSON at line {}, column {}", error.line(), error.column())))?,
    }))
}

/// Parses a submitted form. Returns the path parameters and the fields of the body.
///
/// # Errors
/// With one text for each invalid field.
pub fn read(inputs: &[Input], sent: &FormData) -> Result<(Vec<(String, String)>, Map<String, Value>), Vec<String>> {
    let (mut path, mut data, mut wrong) = (Vec::new(), Map::new(), Vec::new());
    for input in inputs {
        match typed(input, sent) {
            Err(text) => wrong.push(text),
            Ok(None) => {}
            Ok(Some(value)) if input.is_in_path => path.push((input.name.to_string(), plain(&value))),
            // Fields without a schema.
            Ok(Some(Value::Object(members))) if input.name == ANY => data.extend(members),
            Ok(Some(_)) if input.name == ANY => wrong.push(format!("{}: must be a JSON object", input.label)),
            Ok(Some(value)) => put(&mut data, &input.name, value),
        }
    }
    if wrong.is_empty() { Ok((path, data)) } else { Err(wrong) }
}

fn put(data: &mut Map<String, Value>, name: &str, value: Value) {
    match name.split_once('.') {
        None => drop(data.insert(name.to_owned(), value)),
        Some((outer, inner)) => {
            if let Value::Object(members) = data.entry(outer).or_insert_with(|| Value::Object(Map::new())) {
                put(members, inner, value);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[track_caller]
    fn check(kind: InputKind, sent: &str, expected: Result<Value, &str>) {
        let read = read(&[Input::new("a.b", "A", kind)], &FormData::parse(sent));
        assert_eq!(read.map(|(_, data)| Value::Object(data)), expected.map_err(|text| vec![text.to_owned()]), "{sent}");
    }

    #[test]
    fn input_is_converted_to_the_declared_type() {
        check(InputKind::Line, "a.b=", Ok(json!({})));
        check(InputKind::Line, "a.b=1", Ok(json!({ "a": { "b": "1" } })));
        check(InputKind::Line, "a.b=1&was~a.b=1", Ok(json!({})));
        check(InputKind::Line, "a.b=&was~a.b=1", Ok(json!({ "a": { "b": "" } })));
        check(InputKind::Number, "a.b=-12", Ok(json!({ "a": { "b": -12 } })));
        check(InputKind::Number, "a.b=x", Err("A: must be an integer"));
        check(InputKind::Flag, "a.b=no", Ok(json!({ "a": { "b": false } })));
        check(InputKind::List, "a.b=x%0D%0Ay, z", Ok(json!({ "a": { "b": ["x", "y", "z"] } })));
        check(InputKind::List, "a.b=&was~a.b=x", Ok(json!({ "a": { "b": [] } })));
        check(InputKind::Map, "a.b=k=v=w", Ok(json!({ "a": { "b": { "k": "v=w" } } })));
        check(InputKind::Map, "a.b=k", Err("A: must be name=value pairs, one per line"));
        check(InputKind::Json, "a.b=[1,", Err("A: invalid JSON at line 1, column 3"));
        check(InputKind::Text, "a.b=hello&encode~a.b=yes", Ok(json!({ "a": { "b": "aGVsbG8=" } })));
    }

    #[test]
    fn errors_name_missing_fields_by_label() {
        let wrong = read(&[Input::new("name", "Name", InputKind::Line).in_path()], &FormData::parse("name="));
        assert_eq!(wrong.unwrap_err(), ["Name is missing"]);
    }

    #[test]
    fn labels_are_derived_from_field_names() {
        for (name, expected) in [
            ("token_max_ttl", "Token max TTL"),
            ("id", "ID"),
            ("bound_cidrs", "Bound CIDRs"),
            ("allowed_uri_sans", "Allowed URI SANs"),
            ("dns_names", "DNS names"),
        ] {
            assert_eq!(label(name), expected);
        }
    }
}
