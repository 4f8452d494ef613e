//! Numbers of JSON that a [`Value`] would round or spell differently: `1234567890123456.78`, `1.10`, integers beyond 64 bits.
//!
//! Secrets keep them. Not here: the limits of requests (`json_object`).

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Number, Value};

/// Copy of a JSON object in which each such number is a string with its text. A change of the object must be applied to the copy too.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExactNumbers(pub Box<Map<String, Value>>);

impl fmt::Debug for ExactNumbers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ExactNumbers(***)")
    }
}

impl ExactNumbers {
    /// Returns the numbers of `json`, which was parsed to `object`. `None` if `object` has them all as they are written.
    pub fn find(json: &[u8], object: &Map<String, Value>) -> Option<Self> {
        if !Self::may_be_in(object) {
            return None;
        }
        let quoted = quote_inexact(json);
        (quoted.len() > json.len()).then(|| serde_json::from_slice(&quoted).ok().map(Self))?
    }

    /// Reports whether `object` has a float, whose text may have had other digits.
    pub fn may_be_in(object: &Map<String, Value>) -> bool {
        object.values().any(has_float)
    }

    /// Returns the numbers of an object that has this one in `field`.
    #[must_use]
    pub fn inside(self, field: &str) -> Self {
        Self(Box::new(Map::from_iter([(field.to_owned(), Value::Object(*self.0))])))
    }

    /// Returns the numbers of the object in `field`.
    pub fn of_field(&self, field: &str) -> Option<Self> {
        Some(Self(Box::new(self.0.get(field)?.as_object()?.clone())))
    }

    /// Serializes the `value` of the field `name` with these numbers.
    pub fn render_field(&self, name: &str, value: &Value) -> String {
        let mut json = String::new();
        write(value, self.0.get(name).unwrap_or(&Value::Null), &mut json);
        json
    }

    /// Serializes `object` with these numbers.
    ///
    /// # Errors
    /// If `object` has no JSON form.
    pub fn render(self, object: &impl Serialize) -> serde_json::Result<String> {
        let mut json = String::new();
        write(&serde_json::to_value(object)?, &Value::Object(*self.0), &mut json);
        Ok(json)
    }
}

fn has_float(value: &Value) -> bool {
    match value {
        Value::Number(number) => number.is_f64(),
        Value::Array(items) => items.iter().any(has_float),
        Value::Object(fields) => fields.values().any(has_float),
        _ => false,
    }
}

fn quote_inexact(json: &[u8]) -> Vec<u8> {
    let (mut quoted, mut is_in_string, mut rest) = (Vec::with_capacity(json.len()), false, json);
    while let Some(first) = rest.first() {
        let is_number = !is_in_string && matches!(first, b'-' | b'0'..=b'9');
        let length = match first {
            b'\\' => rest.len().min(2),
            _ if is_number => rest.iter().take_while(|byte| byte.is_ascii_digit() || b"-+.eE".contains(byte)).count(),
            _ => 1,
        };
        is_in_string ^= *first == b'"';
        let (token, after) = rest.split_at(length);
        let is_exact = || serde_json::from_slice::<Number>(token).is_ok_and(|number| number.to_string().as_bytes() == token);
        let quote: &[u8] = if is_number && !is_exact() { b"\"" } else { b"" };
        [quote, token, quote].iter().for_each(|part| quoted.extend_from_slice(part));
        rest = after;
    }
    quoted
}

fn write(value: &Value, exact: &Value, json: &mut String) {
    match (value, exact) {
        (Value::Number(number), Value::String(text)) if text.parse::<Number>().is_ok_and(|parsed| parsed == *number) => json.push_str(text),
        (Value::Array(items), Value::Array(_)) => {
            json.push('[');
            for (index, item) in items.iter().enumerate() {
                json.push_str(if index > 0 { "," } else { "" });
                write(item, &exact[index], json);
            }
            json.push(']');
        }
        (Value::Object(fields), Value::Object(_)) => {
            json.push('{');
            for (index, (name, field)) in fields.iter().enumerate() {
                json.extend([if index > 0 { "," } else { "" }, &Value::from(name.as_str()).to_string(), ":"]);
                write(field, &exact[name], json);
            }
            json.push('}');
        }
        _ => json.push_str(&value.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rendered(json: &str) -> Option<String> {
        let object = serde_json::from_str(json).unwrap();
        ExactNumbers::find(json.as_bytes(), &object).map(|exact| exact.render(&object).unwrap())
    }

    #[test]
    fn numbers_are_rendered_as_they_were_written() {
        let json = r#"{"a\"1.10":"\\","b":[1.10,true,-0,{"c":1E3},"2.50",[],0.5],"d":123456789012345678901234567890}"#;
        assert_eq!(rendered(json).as_deref(), Some(json));
        assert_eq!(rendered(r#"{"a":"1.10","b":[1.5,-3,false]}"#), None);
    }
}
