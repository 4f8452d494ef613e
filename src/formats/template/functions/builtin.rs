//! The functions of Go's templates: comparisons, printing, parts of lists and maps.
//!
//! A number and a text with the same digits are equal: how a secret was stored should not matter.

use std::cmp::Ordering;

use serde_json::Value;

use super::{ANY, Function, amount, is_true, list, printf, show, text, whole};
use crate::Host;
use crate::bytes::{bytes_of, text_of};

/// Functions of every dialect.
pub const TABLE: &[Function] = &[
    Function { name: "eq", takes: (2, ANY), run: |_, args| Ok(args[1..].iter().any(|other| same(&args[0], other)).into()) },
    Function { name: "ne", takes: (2, 2), run: |_, args| Ok((!same(&args[0], &args[1])).into()) },
    Function { name: "lt", takes: (2, 2), run: |_, args| Ok(order(args)?.is_lt().into()) },
    Function { name: "le", takes: (2, 2), run: |_, args| Ok(order(args)?.is_le().into()) },
    Function { name: "gt", takes: (2, 2), run: |_, args| Ok(order(args)?.is_gt().into()) },
    Function { name: "ge", takes: (2, 2), run: |_, args| Ok(order(args)?.is_ge().into()) },
    Function { name: "not", takes: (1, 1), run: |_, args| Ok((!is_true(&args[0])).into()) },
    Function { name: "len", takes: (1, 1), run: len },
    Function { name: "index", takes: (1, ANY), run: index },
    Function { name: "slice", takes: (1, 3), run: slice },
    Function { name: "print", takes: (0, ANY), run: |_, args| Ok(printf::print(args).into()) },
    Function { name: "println", takes: (0, ANY), run: |_, args| Ok(format!("{}\n", shown(args, " ")).into()) },
    Function { name: "printf", takes: (1, ANY), run: |_, args| Ok(printf::printf(&text(&args[0])?, &args[1..]).into()) },
    Function { name: "html", takes: (1, ANY), run: |_, args| Ok(escaped(&shown(args, ""), HTML).into()) },
    Function { name: "js", takes: (1, ANY), run: |_, args| Ok(escaped(&shown(args, ""), JS).into()) },
    Function { name: "urlquery", takes: (1, ANY), run: |_, args| Ok(url_query(&shown(args, "")).into()) },
];

/// Returns whether two values are equal.
pub fn same(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::Number(_), Value::Number(_)) => a.as_f64() == b.as_f64(),
        (Value::Number(_) | Value::Bool(_), Value::String(_)) | (Value::String(_), Value::Number(_) | Value::Bool(_)) => show(a) == show(b),
        _ => a == b,
    }
}

fn order(args: &[Value]) -> Result<Ordering, String> {
    let number = |value: &Value| match value {
        Value::Number(number) => number.as_f64(),
        Value::String(text) => text.parse::<f64>().ok(),
        _ => None,
    };
    let ordering = match (&args[0], &args[1]) {
        (Value::String(a), Value::String(b)) => Some(a.cmp(b)),
        (a, b) => number(a).zip(number(b)).and_then(|(a, b)| a.partial_cmp(&b)),
    };
    ordering.ok_or_else(|| "these values cannot be compared".to_owned())
}

fn len(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    match &args[0] {
        Value::Array(several) => Ok(several.len().into()),
        Value::Object(members) => Ok(members.len().into()),
        Value::String(text) => Ok(bytes_of(text).len().into()),
        _ => Err("the value has no length".to_owned()),
    }
}

/// `index $map "key" 0`: one thing inside another, each by its name or number.
fn index(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let mut value = &args[0];
    for key in &args[1..] {
        value = match value {
            Value::Object(members) => members.get(&text(key)?).unwrap_or(&Value::Null),
            Value::Array(several) => {
                let at = whole(key)?;
                usize::try_from(at).ok().and_then(|at| several.get(at)).ok_or_else(|| format!("index out of range: {at}"))?
            }
            Value::Null => return Err("cannot index a missing value: check the key".to_owned()),
            _ => return Err("expected a map or list".to_owned()),
        };
    }
    Ok(value.clone())
}

pub(super) fn slice(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let of_text = args[0].as_str().map(bytes_of);
    let length = of_text.as_ref().map_or_else(|| list(&args[0]).map(<[Value]>::len), |bytes| Ok(bytes.len()))?;
    let bound = |at: usize, default: usize| args.get(at).map_or(Ok(default), amount);
    let range = bound(1, 0)?..bound(2, length)?;
    let part = match of_text {
        Some(bytes) => bytes.get(range).map(|part| text_of(part).into()),
        None => list(&args[0])?.get(range).map(|part| part.to_vec().into()),
    };
    part.ok_or_else(|| "out of range".to_owned())
}

const HTML: &[(char, &str)] = &[('"', "&#34;"), ('\'', "&#39;"), ('&', "&amp;"), ('<', "&lt;"), ('>', "&gt;"), ('\0', "\u{fffd}")];
const JS: &[(char, &str)] = &[
    ('\\', "\\\\"),
    ('\'', "\\'"),
    ('"', "\\\""),
    ('<', "\\u003C"),
    ('>', "\\u003E"),
    ('&', "\\u0026"),
    ('=', "\\u003D"),
    ('\n', "\\u000A"),
    ('\r', "\\u000D"),
    ('\t', "\\u0009"),
];

fn escaped(text: &str, escapes: &[(char, &str)]) -> String {
    let mut out = String::new();
    for c in text.chars() {
        match escapes.iter().find(|(plain, _)| *plain == c) {
            Some((_, escape)) => out.push_str(escape),
            None => out.push(c),
        }
    }
    out
}

fn url_query(text: &str) -> String {
    url::form_urlencoded::byte_serialize(&bytes_of(text)).collect()
}

fn shown(args: &[Value], between: &str) -> String {
    args.iter().map(show).collect::<Vec<_>>().join(between)
}
