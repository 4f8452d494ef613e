//! Reads YAML as Vault's agent does: by version 1.1, so that `no` is false, `0755` is octal and `<<` merges maps.
//!
//! `saphyr-parser` reports whether a text was in quotes, which serde's YAML libraries don't: `"no"` is a text.

use std::collections::HashMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use saphyr_parser::{Event, Parser, ScalarStyle, StrInput, Tag};
use serde_json::{Map, Number, Value};

use super::bytes::text_of;

/// Deepest nesting of lists and maps.
const DEPTH_MAX: usize = 64;
/// Most values of a document, with those that aliases repeat.
const VALUES_MAX: usize = 1_000_000;
/// Bytes of a text that count as one value more.
const VALUE_BYTES: usize = 32;

/// Parses the first document of a text.
///
/// # Errors
/// With the line of the mistake, and none of the text: it may be secret.
pub fn parse(text: &str) -> Result<Value, String> {
    let mut reader = Reader { parser: Parser::new_from_str(text), anchors: HashMap::new(), values: 0 };
    loop {
        match reader.next()? {
            Event::Nothing | Event::StreamStart | Event::DocumentStart(_) => {}
            Event::StreamEnd | Event::DocumentEnd => return Ok(Value::Null),
            event => return reader.value(event, 0).map(|(value, _)| value),
        }
    }
}

struct Reader<'t> {
    parser: Parser<'t, StrInput<'t>>,
    /// Values that aliases can repeat, with the number of values in them.
    anchors: HashMap<usize, (Value, usize)>,
    values: usize,
}

impl<'t> Reader<'t> {
    fn next(&mut self) -> Result<Event<'t>, String> {
        match self.parser.next_event() {
            Some(Ok((event, _))) => Ok(event),
            Some(Err(error)) => Err(format!("invalid YAML in line {}", error.marker().line())),
            None => Err("invalid YAML: unexpected end".to_owned()),
        }
    }

    fn count(&mut self, values: usize) -> Result<(), String> {
        self.values += values;
        if self.values > VALUES_MAX { Err(format!("the YAML has more than {VALUES_MAX} values")) } else { Ok(()) }
    }

    /// The value that begins with an event, and the number of values in it.
    fn value(&mut self, event: Event<'t>, depth: usize) -> Result<(Value, usize), String> {
        if depth > DEPTH_MAX {
            return Err(format!("the YAML is nested more than {DEPTH_MAX} deep"));
        }
        let before = self.values;
        self.count(1)?;
        let (value, anchor) = match event {
            Event::Alias(anchor) => {
                let (value, count) = self.anchors.get(&anchor).cloned().ok_or("the YAML has an alias within its own anchor")?;
                self.count(count)?;
                (value, 0)
            }
            Event::Scalar(text, style, anchor, tag) => {
                self.count(text.len() / VALUE_BYTES)?;
                (scalar(&text, style, tag.as_deref())?, anchor)
            }
            Event::SequenceStart(anchor, _) => {
                let mut values = Vec::new();
                loop {
                    match self.next()? {
                        Event::SequenceEnd => break,
                        event => values.push(self.value(event, depth + 1)?.0),
                    }
                }
                (Value::Array(values), anchor)
            }
            Event::MappingStart(anchor, _) => (self.map(depth)?, anchor),
            _ => return Err("invalid YAML: missing value".to_owned()),
        };
        let count = self.values - before;
        if anchor != 0 {
            self.anchors.insert(anchor, (value.clone(), count));
        }
        Ok((value, count))
    }

    fn map(&mut self, depth: usize) -> Result<Value, String> {
        let (mut members, mut merged) = (Map::new(), Vec::new());
        loop {
            let key = match self.next()? {
                Event::MappingEnd => break,
                Event::Scalar(text, style, ..) => (text.into_owned(), style),
                Event::Alias(anchor) => match self.anchors.get(&anchor) {
                    Some((Value::String(text), _)) => (text.clone(), ScalarStyle::DoubleQuoted),
                    _ => return Err("a key in the YAML is not a string".to_owned()),
                },
                _ => return Err("a key in the YAML is a list or a map".to_owned()),
            };
            let event = self.next()?;
            let (value, _) = self.value(event, depth + 1)?;
            match key {
                (name, ScalarStyle::Plain) if name == "<<" => match value {
                    Value::Array(several) => merged.extend(several),
                    one => merged.push(one),
                },
                (name, _) => {
                    members.insert(name, value);
                }
            }
        }
        // A map's own members go first, then those of the earlier map.
        for other in merged {
            let Value::Object(other) = other else { return Err("<< in the YAML needs a map or a list of maps".to_owned()) };
            self.count(other.len())?;
            for (name, value) in other {
                members.entry(name).or_insert(value);
            }
        }
        Ok(members.into())
    }
}

fn scalar(text: &str, style: ScalarStyle, tag: Option<&Tag>) -> Result<Value, String> {
    match tag.map(|tag| tag.suffix.as_str()) {
        Some("binary") => {
            let text: String = text.split_whitespace().collect();
            return STANDARD
                .decode(text)
                .map(|bytes| text_of(&bytes).into())
                .map_err(|_| "!!binary in the YAML is not valid base64".to_owned());
        }
        Some("str") => return Ok(text.into()),
        _ if style != ScalarStyle::Plain => return Ok(text.into()),
        _ => {}
    }
    Ok(match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "true" | "True" | "TRUE" | "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" => true.into(),
        "false" | "False" | "FALSE" | "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF" => false.into(),
        _ => number(text).map_or_else(|| text.into(), Value::Number),
    })
}

fn number(text: &str) -> Option<Number> {
    let plain = text.replace('_', "");
    let (sign, digits) = match plain.strip_prefix(['-', '+']) {
        Some(digits) => (if plain.starts_with('-') { "-" } else { "" }, digits),
        None => ("", plain.as_str()),
    };
    if !digits.starts_with(|c: char| c.is_ascii_digit() || c == '.') {
        return None;
    }
    let radixes = [("0x", 16), ("0X", 16), ("0b", 2), ("0o", 8), ("0", 8)];
    let with_radix =
        radixes.iter().find_map(|(prefix, radix)| Some((digits.strip_prefix(prefix).filter(|rest| !rest.is_empty())?, *radix)));
    let (digits, radix) = with_radix.unwrap_or((digits, 10));
    let is_whole = digits.chars().all(|c| c.is_digit(radix));
    if is_whole && let Ok(number) = i64::from_str_radix(&format!("{sign}{digits}"), radix) {
        return Some(number.into());
    }
    if is_whole
        && sign.is_empty()
        && let Ok(number) = u64::from_str_radix(digits, radix)
    {
        return Some(number.into());
    }
    let is_float = plain.contains(|c: char| c.is_ascii_digit()) && plain.chars().all(|c| c.is_ascii_digit() || "+-.eE".contains(c));
    if is_float { plain.parse().ok().and_then(Number::from_f64) } else { None }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[track_caller]
    fn check(text: &str, expected: Value) {
        assert_eq!(parse(text), Ok(expected), "{text}");
    }

    #[test]
    fn scalars_follow_version_1_1() {
        check(
            "{a: no, b: On, c: 'no', d: \"1\", e: ~, f: , no: x}",
            json!({"a": false, "b": true, "c": "no", "d": "1", "e": null, "f": null, "no": "x"}),
        );
        check("[0755, 0o17, 0x1F, 0b11, 1_000, -012, 08, 0]", json!([493, 15, 31, 3, 1000, -10, 8.0, 0]));
        check(
            "[1.5, .5, -1e3, 18446744073709551615, 1.2.3, 12:30, 2026-01-02, 0x]",
            json!([1.5, 0.5, -1000.0, 18_446_744_073_709_551_615_u64, "1.2.3", "12:30", "2026-01-02", "0x"]),
        );
        check("a: !!str 12\nb: !!binary aGk=", json!({"a": "12", "b": "hi"}));
        check("", Value::Null);
        check("a: |\n  x\n  y\n--- \nb: 1", json!({"a": "x\ny\n"}));
    }

    #[test]
    fn maps_are_merged() {
        check("b: &b {x: 1, y: 2}\nc:\n  <<: *b\n  y: 3", json!({"b": {"x": 1, "y": 2}, "c": {"x": 1, "y": 3}}));
        check("- &a {x: 1}\n- &b {x: 2, y: 2}\n- <<: [*a, *b]", json!([{"x": 1}, {"x": 2, "y": 2}, {"x": 1, "y": 2}]));
    }

    #[test]
    fn malicious_documents_are_rejected() {
        let mut laughs = "a0: &a0 [x, x, x, x, x, x, x, x, x]\n".to_owned();
        for n in 1..12 {
            laughs += &format!("a{n}: &a{n} [{}]\n", vec![format!("*a{}", n - 1); 9].join(", "));
        }
        assert!(parse(&laughs).unwrap_err().contains("more than"));
        assert!(parse(&"[".repeat(100_000)).is_err() && parse(&format!("{}{}", "[".repeat(100), "]".repeat(100))).is_err());
        assert!(parse("a: &a [*a]").is_err() && parse("a: hunter2: x").is_err_and(|error| !error.contains("hunter2")));
    }
}
