//! Form bodies, as `curl -d ttl=1h` sends them: all fields are strings.
//!
//! Not here: the size of the body (`listener` counts it while receiving), JSON (`body`).

use serde_json::{Map, Value};

use super::parse::pairs;
use coffer_types::limits::{JSON_ITEMS_MAX, JSON_STRING_BYTES_MAX};
use coffer_types::text::strip_bom;

/// A form beyond the limits. The text contains nothing of the form.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("error parsing form data: {0}")]
pub struct FormError(&'static str);

/// Detects a form. The content type alone isn't enough, because curl declares every body a form.
pub fn is_form(content_type: Option<&str>, body: &[u8]) -> bool {
    let kind = content_type.and_then(|text| text.split(';').next()).unwrap_or_default().trim();
    let first = strip_bom(body).iter().copied().find(|byte| !byte.is_ascii_whitespace());
    kind.eq_ignore_ascii_case("application/x-www-form-urlencoded") && first.is_some_and(|byte| !matches!(byte, b'{' | b'['))
}

/// The fields of a form, with the limits of a JSON object. Values of a repeated field are joined by commas.
///
/// # Errors
/// See [`FormError`].
pub fn parse(body: &[u8]) -> Result<Map<String, Value>, FormError> {
    let body = strip_bom(body);
    let text = std::str::from_utf8(&body).map_err(|_| FormError("it is not valid UTF-8"))?;
    // Names of fields are in the audit log, and a body of another kind may be parsed as one long name.
    let is_name = |name: &str| !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte));
    let mut fields = Map::new();
    for (name, value) in pairs(text) {
        if !is_name(&name) {
            return Err(FormError("a field has no name, or one that is none"));
        }
        let length = match fields.get_mut(&name) {
            Some(Value::String(values)) => {
                values.push(',');
                values.push_str(&value);
                values.len()
            }
            _ => {
                let length = name.len().max(value.len());
                fields.insert(name, Value::String(value));
                length
            }
        };
        if length > JSON_STRING_BYTES_MAX {
            return Err(FormError("a field exceeds the allowed length"));
        }
        if fields.len() > JSON_ITEMS_MAX {
            return Err(FormError("there are too many fields"));
        }
    }
    Ok(fields)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_form_has_its_content_type_and_does_not_look_like_json() {
        let form = Some("application/x-www-form-urlencoded; charset=utf-8");
        for (content_type, body, expected) in [
            (form, "a=b", true),
            (form, "\n a", true),
            (form, "", false),
            (form, " {\"a\":1}", false),
            (form, "\u{feff}{\"a\":1}", false),
            (form, "\u{feff}a=b", true),
            (form, "[1]", false),
            (Some("application/json"), "a=b", false),
            (None, "a=b", false),
        ] {
            assert_eq!(is_form(content_type, body.as_bytes()), expected, "{content_type:?} {body}");
        }
    }

    #[track_caller]
    fn check(body: &str, expected: Result<&str, &str>) {
        match (parse(body.as_bytes()), expected) {
            (Ok(fields), Ok(text)) => assert_eq!(Value::Object(fields).to_string(), text),
            (Err(error), Err(part)) => assert!(error.to_string().contains(part), "{error}"),
            (got, _) => panic!("{got:?} for {body:.60}"),
        }
    }

    #[test]
    fn forms_are_read_within_bounds() {
        check("policies=a&policies=b%2Cc&ttl=1+h&e", Ok(r#"{"policies":"a,b,c","ttl":"1 h","e":""}"#));
        check("\u{feff}a=b", Ok(r#"{"a":"b"}"#));
        check("'{password:hunter2}'", Err("no name"));
        let names = |count: usize| (0..count).map(|number| format!("{number}=&")).collect::<String>();
        assert!(parse(names(JSON_ITEMS_MAX).as_bytes()).is_ok());
        check(&names(JSON_ITEMS_MAX + 1), Err("too many"));
        check(&format!("a={}", "x".repeat(JSON_STRING_BYTES_MAX + 1)), Err("length"));
        check(&"a=&".repeat(JSON_STRING_BYTES_MAX + 2), Err("length"));
    }
}
