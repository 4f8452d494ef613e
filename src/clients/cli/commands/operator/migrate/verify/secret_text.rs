//! Compares secrets exactly: all names, texts and the order of lists, and numbers by their digits.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

/// Begins a text that replaces a number.
const NUMBER: &str = "\0number ";

/// Parses a response without rounding: each number becomes a text that begins with [`NUMBER`].
pub(crate) fn parse(json: &[u8]) -> Option<Map<String, Value>> {
    let mut quoted = Vec::with_capacity(json.len());
    let (mut in_text, mut is_escaped, mut in_number) = (false, false, false);
    for &byte in json {
        if in_text {
            in_text = is_escaped || byte != b'"';
            is_escaped = !is_escaped && byte == b'\\';
        } else {
            let is_number = matches!(byte, b'-' | b'0'..=b'9') || in_number && matches!(byte, b'.' | b'e' | b'E' | b'+');
            match (in_number, is_number) {
                (false, true) => quoted.extend(br#""\u0000number "#),
                (true, false) => quoted.push(b'"'),
                _ => {}
            }
            (in_number, in_text) = (is_number, byte == b'"');
        }
        quoted.push(byte);
    }
    serde_json::from_slice(&quoted).ok()
}

/// Returns the names whose values differ. `old_rounds`: the old server stores numbers exactly, but returns them as floats, as Vault's KV
/// version 2 does.
pub(crate) fn different_names(old: &Value, new: &Value, old_rounds: bool) -> Vec<String> {
    let names: BTreeSet<&String> = [old, new].into_iter().filter_map(Value::as_object).flat_map(Map::keys).collect();
    let is_same = |name: &str| old.get(name).zip(new.get(name)).is_some_and(|(old, new)| is_equal(old, new, old_rounds));
    names.into_iter().filter(|name| !is_same(name)).cloned().collect()
}

fn is_equal(old: &Value, new: &Value, old_rounds: bool) -> bool {
    match (old, new) {
        (Value::Object(_), Value::Object(_)) => different_names(old, new, old_rounds).is_empty(),
        (Value::Array(old), Value::Array(new)) => {
            old.len() == new.len() && old.iter().zip(new).all(|(old, new)| is_equal(old, new, old_rounds))
        }
        (Value::String(old), Value::String(new)) if old != new && old_rounds => {
            old.strip_prefix(NUMBER).zip(new.strip_prefix(NUMBER)).is_some_and(|(old, new)| is_rounded(old, new))
        }
        _ => old == new,
    }
}

/// Reports whether `rounded` is the float that is nearest to `exact`, in its shortest digits.
fn is_rounded(rounded: &str, exact: &str) -> bool {
    let digits = |number: &str| number.split(['e', 'E']).next().unwrap_or_default().replace(['-', '.'], "").trim_matches('0').to_owned();
    let float = |number: &str| number.parse::<f64>().ok().map(|float| format!("{float:e}"));
    float(exact).is_some_and(|exact| float(rounded).as_ref() == Some(&exact) && digits(rounded) == digits(&exact))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(old: &str, new: &str, old_rounds: bool, expected: &[&str]) {
        let [old, new] = [old, new].map(|json| Value::Object(parse(json.as_bytes()).unwrap()));
        assert_eq!(different_names(&old, &new, old_rounds), expected);
    }

    #[test]
    fn secrets_are_compared_as_text() {
        check(r#"{"a":1234567890123456.78,"b":1.0,"c":1e999}"#, r#"{"a":1234567890123456.8,"b":1,"c":1e999}"#, false, &["a", "b"]);
        check(r#"{"a":"x\n","b":[1,2],"c":null,"d":{"e":1}}"#, r#"{"a":"x","b":[2,1],"c":"","d":{}}"#, false, &["a", "b", "c", "d"]);
        check(r#"{"ttl":1,"old":null,"n":7}"#, r#"{"ttl":2,"new":1,"n":"7"}"#, false, &["n", "new", "old", "ttl"]);
        check(r#"{"a":"\u003c\"1\\","b":[-1,true,false]}"#, r#"{"b": [-1, true, false], "a": "<\"1\\"}"#, false, &[]);
    }

    #[test]
    fn only_the_old_server_may_round() {
        let exact = r#"{"a":1234567890123456.78,"b":123456789012345678901234567890,"c":1e3}"#;
        let rounded = r#"{"a":1234567890123456.8,"b":1.2345678901234568e+29,"c":1000}"#;
        check(rounded, exact, true, &[]);
        check(exact, rounded, true, &["a", "b"]);
        check(r#"{"a":1,"b":"1"}"#, r#"{"a":2,"b":"1.0"}"#, true, &["a", "b"]);
    }
}
