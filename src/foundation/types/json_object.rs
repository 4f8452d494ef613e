//! Parser for JSON bodies with limits: depth, strings, items, no duplicate keys. Errors contain a position and nothing of the body.
//!
//! Not here: the size of the body (`http` counts it while receiving), integers that would be rounded (`json_integers`), the meaning of fields
//! (`sdk::FieldData`).

use std::cell::Cell;
use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Number, Value};

use super::json_integers;
use crate::limits::{JSON_DEPTH_MAX, JSON_ELEMENTS_MAX, JSON_ITEMS_MAX, JSON_STRING_BYTES_MAX, JSON_VALUES_MAX};
use crate::text::strip_bom;

/// A body that isn't a JSON object within the limits. The text contains nothing of the body.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("failed to parse JSON input: {0}")]
pub struct BodyError(String);

/// The fields of `body`. An empty body and `null` have none.
///
/// # Errors
/// See [`BodyError`].
pub fn parse(body: &[u8]) -> Result<Map<String, Value>, BodyError> {
    // `curl --data-binary @FILE` sends the byte-order mark of some editors.
    let body = &*strip_bom(body);
    if body.iter().all(u8::is_ascii_whitespace) {
        return Ok(Map::new());
    }
    let mut deserializer = serde_json::Deserializer::from_slice(body);
    let (values_left, has_floats) = (Cell::new(JSON_VALUES_MAX), Cell::new(false));
    let value = Bounded { depth_left: JSON_DEPTH_MAX, values_left: &values_left, has_floats: &has_floats }
        .deserialize(&mut deserializer)
        .and_then(|value| deserializer.end().map(|()| value))
        .map_err(|error| BodyError(error.to_string()))?;
    if has_floats.get() {
        json_integers::check_integers(body).map_err(|text| BodyError(text.to_owned()))?;
    }
    match value {
        Value::Object(map) => Ok(map),
        Value::Null => Ok(Map::new()),
        _ => Err(BodyError("the body must be a JSON object".to_owned())),
    }
}

/// Parses one value of at most `depth_left` levels, in a body that may contain `values_left` more values.
#[derive(Clone, Copy)]
struct Bounded<'c> {
    depth_left: usize,
    values_left: &'c Cell<usize>,
    /// Set for numbers that are stored as floats: fractions, and integers beyond 64 bits.
    has_floats: &'c Cell<bool>,
}

impl Bounded<'_> {
    fn deeper<E: serde::de::Error>(self) -> Result<Self, E> {
        match self.depth_left.checked_sub(1) {
            Some(depth_left) => Ok(Self { depth_left, ..self }),
            None => Err(E::custom(format!("JSON input exceeds allowed nesting depth of {JSON_DEPTH_MAX}"))),
        }
    }
}

fn bounded_text<E: serde::de::Error>(text: &str) -> Result<(), E> {
    if text.len() > JSON_STRING_BYTES_MAX {
        return Err(E::custom(format!("JSON string value exceeds allowed length of {JSON_STRING_BYTES_MAX} bytes")));
    }
    Ok(())
}

impl<'de> DeserializeSeed<'de> for Bounded<'_> {
    type Value = Value;
    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        let Some(left) = self.values_left.get().checked_sub(1) else {
            return Err(D::Error::custom(format!("JSON input has too many values, more than {JSON_VALUES_MAX}")));
        };
        self.values_left.set(left);
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Bounded<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }
    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }
    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(Value::Bool(value))
    }
    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(Value::Number(value.into()))
    }
    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(Value::Number(value.into()))
    }
    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        self.has_floats.set(true);
        Ok(Number::from_f64(value).map_or(Value::Null, Value::Number))
    }
    fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<Value, E> {
        bounded_text(text)?;
        Ok(Value::String(text.to_owned()))
    }
    fn visit_string<E: serde::de::Error>(self, text: String) -> Result<Value, E> {
        bounded_text(&text)?;
        Ok(Value::String(text))
    }
    fn visit_seq<A: SeqAccess<'de>>(self, mut sequence: A) -> Result<Value, A::Error> {
        let inner = self.deeper()?;
        let mut values = Vec::new();
        while let Some(value) = sequence.next_element_seed(inner)? {
            if values.len() >= JSON_ELEMENTS_MAX {
                return Err(A::Error::custom(format!("JSON array exceeds allowed element count of {JSON_ELEMENTS_MAX}")));
            }
            values.push(value);
        }
        Ok(Value::Array(values))
    }
    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let inner = self.deeper()?;
        let mut map = Map::new();
        while let Some(key) = entries.next_key::<String>()? {
            bounded_text(&key)?;
            if map.len() >= JSON_ITEMS_MAX {
                return Err(A::Error::custom(format!("JSON object exceeds allowed entry count of {JSON_ITEMS_MAX}")));
            }
            if map.contains_key(&key) {
                return Err(A::Error::custom("JSON object has a duplicate key"));
            }
            let value = entries.next_value_seed(inner)?;
            map.insert(key, value);
        }
        Ok(Value::Object(map))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(body: &str, expected: Result<&str, &str>) {
        match (parse(body.as_bytes()), expected) {
            (Ok(map), Ok(text)) => assert_eq!(Value::Object(map).to_string(), text),
            (Err(error), Err(part)) => assert!(error.to_string().contains(part), "{error}"),
            (got, _) => panic!("{got:?} for {:.60}", body),
        }
    }

    #[test]
    fn bodies_are_read_within_bounds() {
        check("", Ok("{}"));
        check(" \n", Ok("{}"));
        check("null", Ok("{}"));
        check("\u{feff}{\"a\":1}", Ok(r#"{"a":1}"#));
        check(r#"{"b":1,"a":[true,null,"x",1.5,-3]}"#, Ok(r#"{"b":1,"a":[true,null,"x",1.5,-3]}"#));
        check(r#"{"n":18446744073709551615}"#, Ok(r#"{"n":18446744073709551615}"#));
        check(r#"{"n":18446744073709551616}"#, Err("more than 64 bits"));
        check(r#"{"n":-9223372036854775809}"#, Err("more than 64 bits"));
        check(
            r#"{"18446744073709551616\\\":":["18446744073709551616",1e+21]}"#,
            Ok(r#"{"18446744073709551616\\\":":["18446744073709551616",1e+21]}"#),
        );
        check(r#"{"n":[1e21,{"a":-18446744073709551616}]}"#, Err("more than 64 bits"));
        check(r#"{"n":[2.50,3.14159265358979323846,1e3]}"#, Ok(r#"{"n":[2.5,3.141592653589793,1000.0]}"#));
        check(r#"{"n":[-9223372036854775808,117.63331139400017,1e-300]}"#, Ok(r#"{"n":[-9223372036854775808,117.63331139400017,1e-300]}"#));
        check("[1]", Err("must be a JSON object"));
        check("\"text\"", Err("must be a JSON object"));
        check(r#"{"a":1} trailing"#, Err("trailing"));
        check(r#"{"a":1,"a":2}"#, Err("duplicate key"));
        check(r#"{"a":{"b":1,"b":2}}"#, Err("duplicate key"));
        check(&format!("{{\"a\":{}{}}}", "[".repeat(99), "]".repeat(99)), Ok(&format!("{{\"a\":{}{}}}", "[".repeat(99), "]".repeat(99))));
        check(&format!("{{\"a\":{}{}}}", "[".repeat(100), "]".repeat(100)), Err("nesting depth"));
        check(&format!("{{\"a\":{}", "[".repeat(1_000_000)), Err("nesting depth"));
        check(&format!("{{\"a\":\"{}\"}}", "x".repeat(JSON_STRING_BYTES_MAX + 1)), Err("length"));
        check(&format!("{{\"a\":[{}1]}}", "1,".repeat(JSON_ELEMENTS_MAX)), Err("element count"));
        let many = format!("[{}1]", "1,".repeat(JSON_ITEMS_MAX - 1));
        check(&format!("{{\"a\":[{}1]}}", format!("{many},").repeat(JSON_VALUES_MAX / JSON_ITEMS_MAX)), Err("too many values"));
    }

    /// Stored values are read by `serde_json`. Two of its features parse such objects differently: one parses the text in them as JSON
    /// again, without a limit.
    #[test]
    fn keys_have_no_special_meaning() {
        for name in ["RawValue", "Number"] {
            let body = format!(r#"{{"a":{{"$serde_json::private::{name}":"1"}}}}"#);
            check(&body, Ok(&body));
            assert_eq!(serde_json::from_str::<Value>(&body).unwrap().to_string(), body);
        }
    }

    #[test]
    fn errors_do_not_repeat_the_body() {
        for body in [r#"{"a": hunter2}"#, r#"{"a": "hunter2"#, r#"hunter2"#, r#""hunter2""#, r#"{"hunter2":1,"hunter2":2}"#, "a=hunter2"] {
            let text = parse(body.as_bytes()).unwrap_err().to_string();
            assert!(!text.contains("hunter2"), "{text}");
        }
    }
}
