//! Reads the fields of a stanza one by one, and reports unknown ones.

use serde_json::{Number, Value};

use super::tree::{Field, Stanza};
use super::{ConfigError, Warnings, fill_address};
use coffer_types::text::parse_bytes;
use coffer_types::{Ttl, parse_lenient_bool};

/// Reader for the fields of a stanza.
pub struct StanzaReader<'f> {
    file: &'f str,
    fields: Vec<Field>,
    stanza: String,
}

impl<'f> StanzaReader<'f> {
    /// Creates a reader.
    pub fn of(file: &'f str, stanza: &Stanza) -> Self {
        Self { file, fields: stanza.fields.clone(), stanza: stanza.name.clone() }
    }

    fn take(&mut self, name: &str) -> Option<Field> {
        super::reference::record(&self.stanza, name);
        let mut matching = None;
        self.fields.retain(|field| {
            let is_it = field.name == name;
            if is_it {
                matching = Some(field.clone());
            }
            !is_it
        });
        matching.filter(|field| !field.value.is_null())
    }

    fn wrong(&self, field: &Field, expected: &str) -> ConfigError {
        ConfigError::at(self.file, field.line, format!("{} must be {expected}", field.name))
    }

    /// Reads a field of any type. The caller validates it.
    pub fn any(&mut self, name: &str) -> Option<Field> {
        self.take(name)
    }

    /// Reads a text. An empty text counts as absent.
    pub fn text(&mut self, name: &str) -> Result<Option<String>, ConfigError> {
        let Some(field) = self.take(name) else { return Ok(None) };
        match &field.value {
            Value::String(text) if text.is_empty() => Ok(None),
            Value::String(text) => Ok(Some(text.clone())),
            Value::Number(number) => Ok(Some(number.to_string())),
            _ => Err(self.wrong(&field, "a string")),
        }
    }

    /// Reads an address, and fills in its template.
    pub fn address(&mut self, name: &str) -> Result<Option<String>, ConfigError> {
        let line = self.fields.iter().find(|field| field.name == name).map_or(0, |field| field.line);
        let filled = self.text(name)?.map(|text| fill_address(&text)).transpose();
        filled.map_err(|why| ConfigError::at(self.file, line, format!("{name}: {why}")))
    }

    /// Reads a text that may be empty.
    pub fn string_or_empty(&mut self, name: &str) -> Result<Option<String>, ConfigError> {
        let is_empty = |field: &Field| field.name == name && field.value.as_str() == Some("");
        let is_given_empty = self.fields.iter().any(is_empty);
        Ok(self.text(name)?.or_else(|| is_given_empty.then(String::new)))
    }

    /// Reads a list of texts, or one text with commas.
    pub fn texts(&mut self, name: &str) -> Result<Vec<String>, ConfigError> {
        let Some(field) = self.take(name) else { return Ok(Vec::new()) };
        if let Value::String(text) = &field.value {
            return Ok(text.split(',').map(str::trim).filter(|part| !part.is_empty()).map(str::to_owned).collect());
        }
        let texts = field.value.as_array().and_then(|values| values.iter().map(|value| value.as_str().map(str::to_owned)).collect());
        texts.ok_or_else(|| self.wrong(&field, "a list of strings"))
    }

    /// Reads a boolean: `true`, `"true"`, `1`, `"1"` and their opposites.
    pub fn flag(&mut self, name: &str) -> Result<Option<bool>, ConfigError> {
        let Some(field) = self.take(name) else { return Ok(None) };
        let read = match &field.value {
            Value::Bool(flag) => Some(*flag),
            Value::String(text) if text.trim().is_empty() => return Ok(None),
            Value::String(text) => parse_lenient_bool(text),
            Value::Number(number) => parse_lenient_bool(&number.to_string()),
            _ => None,
        };
        read.map(Some).ok_or_else(|| self.wrong(&field, "true or false"))
    }

    /// Reads a text and parses it with `read`. `expected` describes valid texts.
    pub fn known_text<T>(&mut self, name: &str, read: impl Fn(&str) -> Option<T>, expected: &str) -> Result<Option<T>, ConfigError> {
        let Some(field) = self.take(name) else { return Ok(None) };
        match &field.value {
            Value::String(text) if text.is_empty() => Ok(None),
            Value::String(text) => read(text).map(Some).ok_or_else(|| self.wrong(&field, expected)),
            _ => Err(self.wrong(&field, expected)),
        }
    }

    /// Reads a whole number that is not negative.
    pub fn number(&mut self, name: &str) -> Result<Option<u64>, ConfigError> {
        let Some(field) = self.take(name) else { return Ok(None) };
        let number = match &field.value {
            Value::Number(number) => whole(number),
            Value::String(text) => text.trim().parse().ok(),
            _ => None,
        };
        number.map(Some).ok_or_else(|| self.wrong(&field, "a whole number"))
    }

    /// Reads a size in bytes: a number, also with `kb`, `mb`, `gb` or their binary forms.
    pub fn bytes(&mut self, name: &str) -> Result<Option<u64>, ConfigError> {
        let Some(field) = self.take(name) else { return Ok(None) };
        let bytes = match &field.value {
            Value::Number(number) => whole(number),
            Value::String(text) => parse_bytes(text),
            _ => None,
        };
        bytes.map(Some).ok_or_else(|| self.wrong(&field, "a size such as 1048576 or \"500mb\""))
    }

    /// Reads a limit in bytes. Zero or a negative number: no limit.
    pub fn bound(&mut self, name: &str) -> Result<Option<u64>, ConfigError> {
        let is_negative = |value: &Value| match value {
            Value::Number(number) => number.as_i64().is_some_and(|number| number < 0),
            Value::String(text) => text.trim().parse::<i64>().is_ok_and(|number| number < 0),
            _ => false,
        };
        if self.fields.iter().any(|field| field.name == name && is_negative(&field.value)) {
            self.take(name);
            return Ok(Some(0));
        }
        self.bytes(name)
    }

    /// Reads a duration: seconds, or a text such as `"1h30m"`.
    pub fn ttl(&mut self, name: &str) -> Result<Option<Ttl>, ConfigError> {
        let Some(field) = self.take(name) else { return Ok(None) };
        let ttl = match &field.value {
            Value::Number(number) => whole(number).map(Ttl),
            Value::String(text) => Ttl::parse(text).ok(),
            _ => None,
        };
        ttl.map(Some).ok_or_else(|| self.wrong(&field, "a duration such as 90 or \"1h30m\""))
    }

    /// Accepts fields that have no effect.
    pub fn accept(&mut self, names: &[&str]) {
        self.fields.retain(|field| !names.contains(&field.name.as_str()));
    }

    /// Rejects unsupported keys that restrict something: a warning would leave the program running without the restriction. Values
    /// that restrict nothing are accepted.
    pub fn refuse(&mut self, names: &[&str], remedy: &str) -> Result<(), ConfigError> {
        let is_neutral = |value: &Value| match value {
            Value::Bool(flag) => !flag,
            Value::Number(number) => number.as_i64() == Some(0),
            Value::String(text) => text.is_empty() || parse_lenient_bool(text) == Some(false),
            Value::Array(values) => values.is_empty(),
            Value::Null | Value::Object(_) => false,
        };
        match names.iter().filter_map(|name| self.any(name)).find(|field| !is_neutral(&field.value)) {
            Some(field) => Err(ConfigError::at(self.file, field.line, format!("{} is not supported: {remedy}", field.name))),
            None => Ok(()),
        }
    }

    /// Rejects an unsupported limit that is stricter than `default`. A higher one remains an unknown field.
    pub fn refuse_below(&self, name: &str, default: u64, remedy: &str) -> Result<(), ConfigError> {
        let number = |value: &Value| value.as_u64().or_else(|| parse_bytes(value.as_str()?));
        match self.fields.iter().find(|field| field.name == name && number(&field.value).is_some_and(|limit| (1..default).contains(&limit)))
        {
            Some(field) => Err(ConfigError::at(self.file, field.line, format!("{name} below {default} is not supported: {remedy}"))),
            None => Ok(()),
        }
    }

    /// Accepts booleans that are true, because the program always behaves that way. Other values remain unknown fields.
    pub fn accept_true(&mut self, names: &[&str]) {
        let is_true = |value: &Value| parse_lenient_bool(value.to_string().trim_matches('"')) == Some(true);
        self.fields.retain(|field| !names.contains(&field.name.as_str()) || !is_true(&field.value));
    }

    /// Reports unknown fields.
    pub fn finish(self, warnings: &mut Warnings) {
        for field in self.fields {
            warnings.ignore(self.file, &field.name, field.line);
        }
    }
}

/// Generators of JSON write `1048576.0` for a whole number.
fn whole(number: &Number) -> Option<u64> {
    number.as_u64().or_else(|| number.as_f64()?.to_string().parse().ok())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_address_without_an_interface_is_an_error_in_its_line() {
        let field = |value: &str| Field { name: "api_addr".to_owned(), value: json!(value), line: 7 };
        let read = |value| {
            StanzaReader { file: "a.hcl", fields: vec![field(value)], stanza: String::new() }
                .address("api_addr")
                .map_err(|error| error.to_string())
        };
        assert_eq!(read("http://10.0.0.1:8200"), Ok(Some("http://10.0.0.1:8200".to_owned())));
        let error = read("http://{{ GetInterfaceIP \"none\" }}:8200").unwrap_err();
        assert!(error.starts_with("a.hcl:7: api_addr: failed to render the template"), "{error}");
    }

    #[test]
    fn sizes_have_units() {
        for (text, bytes) in [("5", Some(5)), ("500mb", Some(500_000_000)), ("1 GiB", Some(1 << 30)), ("x", None), ("5 pb", None)] {
            assert_eq!(parse_bytes(text), bytes, "{text}");
        }
    }
}
