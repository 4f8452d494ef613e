//! Numbers that a [`Value`] would round, on their way from a response to the output, or from a file to a request:
//! each is a text that begins with a mark.

use std::sync::LazyLock;

use serde_json::{Map, Value};

use coffer_types::ExactNumbers;

/// Random, so that no text of a secret can pass for a number.
static MARK: LazyLock<String> = LazyLock::new(|| format!("number-{}-", uuid::Uuid::new_v4()));

/// Marks the numbers of `object` that `json`, its text, spells differently.
pub fn marked(json: &[u8], mut object: Map<String, Value>) -> Map<String, Value> {
    if let Some(ExactNumbers(exact)) = ExactNumbers::find(json, &object) {
        let exact = Value::Object(*exact);
        object.iter_mut().for_each(|(name, value)| mark(value, &exact[name]));
    }
    object
}

fn mark(value: &mut Value, exact: &Value) {
    match (value, exact) {
        (value @ Value::Number(_), Value::String(digits)) => *value = format!("{}{digits}", *MARK).into(),
        (Value::Array(items), _) => items.iter_mut().enumerate().for_each(|(index, item)| mark(item, &exact[index])),
        (Value::Object(members), _) => members.iter_mut().for_each(|(name, member)| mark(member, &exact[name])),
        _ => {}
    }
}

/// Returns the digits if `text` is a marked number.
pub fn of(text: &str) -> Option<&str> {
    text.strip_prefix(MARK.as_str())
}

/// Replaces the marked numbers in JSON text with their digits.
pub fn in_json(json: &str) -> String {
    let start = format!("\"{}", *MARK);
    let parts = json.split(&start).enumerate();
    parts.map(|(index, part)| part.replacen('"', "", usize::from(index > 0))).collect()
}

#[cfg(test)]
mod tests {
    use super::super::{json, value, yaml};
    use super::*;

    #[test]
    fn all_formats_have_all_digits() {
        let text = r#"{"a":1234567890123456.78,"b":[123456789012345678901234567890,"1.10",0.5]}"#;
        let secret = Value::Object(marked(text.as_bytes(), serde_json::from_str(text).unwrap()));
        assert_eq!(json::pretty(&secret).replace([' ', '\n'], ""), text);
        assert_eq!(value::go_text(&secret), "map[a:1234567890123456.78 b:[123456789012345678901234567890 1.10 0.5]]");
        assert_eq!(yaml::document(&secret), "a: 1234567890123456.78\nb:\n- 123456789012345678901234567890\n- \"1.10\"\n- 0.5");
    }
}
