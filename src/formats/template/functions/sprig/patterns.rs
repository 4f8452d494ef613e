//! Functions of sprig for regular expressions.

use serde_json::Value;

use super::words::limit;
use crate::Host;
use crate::functions::strings::{pattern, regex_match, regex_replace};
use crate::functions::{Function, text};

/// Functions for regular expressions.
pub const TABLE: &[Function] = &[
    Function { name: "regexMatch", takes: (2, 2), run: regex_match },
    Function {
        name: "regexFind",
        takes: (2, 2),
        run: |_, args| Ok(pattern(&args[0])?.find(&text(&args[1])?).map_or("", |found| found.as_str()).into()),
    },
    Function {
        name: "regexFindAll",
        takes: (3, 3),
        run: |_, args| Ok(pattern(&args[0])?.find_iter(&text(&args[1])?).take(limit(&args[2])?).map(|found| found.as_str()).collect()),
    },
    Function { name: "regexReplaceAll", takes: (3, 3), run: |_, args| regex_replace(&args[0], &text(&args[2])?, &args[1]) },
    Function {
        name: "regexReplaceAllLiteral",
        takes: (3, 3),
        run: |_, args| regex_replace(&args[0], &text(&args[2])?.replace('$', "$$"), &args[1]),
    },
    Function { name: "regexSplit", takes: (3, 3), run: split },
    Function { name: "regexQuoteMeta", takes: (1, 1), run: quote },
];

/// An empty match at either end separates nothing.
fn split(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let (pattern, text) = (pattern(&args[0])?, text(&args[1])?);
    let Some(separators_max) = limit(&args[2])?.checked_sub(1) else { return Ok(Value::Array(Vec::new())) };
    let (mut parts, mut start) = (Vec::new(), 0);
    for separator in pattern.find_iter(&text).filter(|found| found.end() > 0 && found.start() < text.len()).take(separators_max) {
        parts.push(&text[start..separator.start()]);
        start = separator.end();
    }
    parts.push(&text[start..]);
    Ok(parts.into())
}

/// Escapes only the characters that Go escapes: other programs read the result.
fn quote(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let escape = |c: char| r"\.+*?()|[]{}^$".contains(c).then_some('\\').into_iter().chain([c]);
    Ok(text(&args[0])?.chars().flat_map(escape).collect::<String>().into())
}
