//! Lists, maps, and their notations.

use serde_json::{Map, Value};

use super::builtin::same;
use super::{Function, is_true, list, text, toml, whole};
use crate::{Host, yaml};

/// Functions for lists, maps and their notations.
pub const TABLE: &[Function] = &[
    Function { name: "parseJSON", takes: (1, 1), run: parse_json },
    Function { name: "parseYAML", takes: (1, 1), run: parse_yaml },
    Function { name: "parseBool", takes: (1, 1), run: parse_bool },
    Function { name: "parseInt", takes: (1, 1), run: |_, args| Ok(parsed::<i64>(&args[0])?.unwrap_or_default().into()) },
    Function { name: "parseUint", takes: (1, 1), run: |_, args| Ok(parsed::<u64>(&args[0])?.unwrap_or_default().into()) },
    Function { name: "parseFloat", takes: (1, 1), run: |_, args| Ok(parsed::<f64>(&args[0])?.unwrap_or_default().into()) },
    Function { name: "loop", takes: (1, 2), run: numbers },
    Function { name: "contains", takes: (2, 2), run: |_, args| Ok(has(&args[1], &args[0])?.into()) },
    Function { name: "in", takes: (2, 2), run: |_, args| Ok(has(&args[0], &args[1])?.into()) },
    Function { name: "containsAll", takes: (2, 2), run: |_, args| Ok((count_matches(args)? == list(&args[0])?.len()).into()) },
    Function { name: "containsAny", takes: (2, 2), run: |_, args| Ok((count_matches(args)? > 0).into()) },
    Function { name: "containsNone", takes: (2, 2), run: |_, args| Ok((count_matches(args)? == 0).into()) },
    Function { name: "containsNotAll", takes: (2, 2), run: |_, args| Ok((count_matches(args)? < list(&args[0])?.len()).into()) },
    Function { name: "mergeMap", takes: (2, 2), run: |_, args| merged(&args[0], &args[1], false) },
    Function { name: "mergeMapWithOverride", takes: (2, 2), run: |_, args| merged(&args[0], &args[1], true) },
    Function { name: "toTOML", takes: (1, 1), run: |_, args| toml::document(&args[0]).map(Value::from) },
    Function { name: "explodeMap", takes: (1, 1), run: explode_map },
];

fn parse_json(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let text = text(&args[0])?;
    if text.is_empty() {
        return Ok(Map::new().into());
    }
    json_of(&text)
}

pub(super) fn json_of(text: &str) -> Result<Value, String> {
    // Without the parser's message, which may quote a secret.
    serde_json::from_str(text).map_err(|error| format!("invalid JSON in line {}, column {}", error.line(), error.column()))
}

fn parse_yaml(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let text = text(&args[0])?;
    if text.is_empty() {
        return Ok(Map::new().into());
    }
    yaml::parse(&text)
}

fn parse_bool(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    match text(&args[0])?.as_str() {
        "" => Ok(false.into()),
        text => coffer_types::parse_bool(text).map(Value::from).ok_or_else(|| "expected true or false".to_owned()),
    }
}

/// Parses a number. An empty text is zero.
fn parsed<T: std::str::FromStr>(value: &Value) -> Result<Option<T>, String> {
    let text = text(value)?;
    if text.is_empty() { Ok(None) } else { text.parse().map(Some).map_err(|_| "invalid number".to_owned()) }
}

/// `loop 3` is 0, 1, 2; `loop 5 8` is 5, 6, 7.
fn numbers(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let (from, to) = match args {
        [to] => (0, whole(to)?),
        _ => (whole(&args[0])?, whole(&args[1])?),
    };
    sequence(from, to, 1).map(Value::from)
}

/// Counts from `start` to before `end`. Empty if `step` doesn't lead there.
pub(super) fn sequence(start: i64, end: i64, step: i64) -> Result<Vec<i64>, String> {
    const ROUNDS_MAX: usize = 100_000;
    let is_before_end = |number: &i64| step != 0 && end.cmp(number) == step.cmp(&0);
    let numbers = std::iter::successors(Some(start), |number| number.checked_add(step));
    let numbers: Vec<i64> = numbers.take_while(is_before_end).take(ROUNDS_MAX + 1).collect();
    if numbers.len() > ROUNDS_MAX { Err(format!("more than {ROUNDS_MAX} iterations")) } else { Ok(numbers) }
}

/// Returns whether a list has a value, or a text a part.
fn has(whole: &Value, part: &Value) -> Result<bool, String> {
    match whole {
        Value::String(whole) => Ok(whole.contains(&text(part)?)),
        Value::Object(members) => Ok(members.values().any(|value| same(value, part))),
        other => Ok(list(other)?.iter().any(|value| same(value, part))),
    }
}

/// Counts the elements of the first list that are in the second.
fn count_matches(args: &[Value]) -> Result<usize, String> {
    let mut count = 0;
    for part in list(&args[0])? {
        count += usize::from(has(&args[1], part)?);
    }
    Ok(count)
}

/// Merges two maps and their inner maps. Without `overwrites`, `source` replaces only empty values.
pub(super) fn merged(target: &Value, source: &Value, overwrites: bool) -> Result<Value, String> {
    let (Value::Object(target), Value::Object(source)) = (target, source) else { return Err("needs two maps".to_owned()) };
    let mut out = target.clone();
    for (name, value) in source {
        let value = match out.get(name) {
            Some(inner) if inner.is_object() && value.is_object() => merged(inner, value, overwrites)?,
            Some(inner) if !overwrites && is_true(inner) => continue,
            _ => value.clone(),
        };
        out.insert(name.clone(), value);
    }
    Ok(out.into())
}

/// `{"a/b": 1}` becomes `{"a": {"b": 1}}`.
fn explode_map(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let Value::Object(members) = &args[0] else { return Err("needs a map".to_owned()) };
    let mut out = Map::new();
    for (path, value) in members {
        let mut parts: Vec<&str> = path.split('/').filter(|part| !part.is_empty()).collect();
        let Some(last) = parts.pop() else { continue };
        let mut inner = &mut out;
        for part in parts {
            let next = inner.entry(part).or_insert_with(|| Map::new().into());
            inner = next.as_object_mut().ok_or_else(|| format!("{part:?} is both a value and a map"))?;
        }
        inner.insert(last.to_owned(), value.clone());
    }
    Ok(out.into())
}
