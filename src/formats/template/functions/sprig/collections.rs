//! Functions of sprig for lists and maps.

use serde_json::{Map, Value};

use super::words::texts_of;
use crate::Host;
use crate::functions::builtin::{self, same};
use crate::functions::data::merged;
use crate::functions::{ANY, Function, amount, is_true, list, text};

/// Functions for lists and maps.
pub const TABLE: &[Function] = &[
    Function { name: "list", takes: (0, ANY), run: |_, args| Ok(args.to_vec().into()) },
    Function { name: "first", takes: (1, 1), run: |_, args| Ok(list(&args[0])?.first().cloned().unwrap_or_default()) },
    Function { name: "last", takes: (1, 1), run: |_, args| Ok(list(&args[0])?.last().cloned().unwrap_or_default()) },
    Function { name: "rest", takes: (1, 1), run: |_, args| Ok(list(&args[0])?.iter().skip(1).cloned().collect()) },
    Function { name: "initial", takes: (1, 1), run: |_, args| Ok(list(&args[0])?.iter().rev().skip(1).rev().cloned().collect()) },
    Function { name: "append", takes: (2, 2), run: |_, args| Ok([list(&args[0])?, &args[1..]].concat().into()) },
    Function { name: "prepend", takes: (2, 2), run: |_, args| Ok([&args[1..], list(&args[0])?].concat().into()) },
    Function { name: "concat", takes: (0, ANY), run: |_, args| Ok(args.iter().map(list).collect::<Result<Vec<_>, _>>()?.concat().into()) },
    Function { name: "reverse", takes: (1, 1), run: |_, args| Ok(list(&args[0])?.iter().rev().cloned().collect()) },
    Function { name: "compact", takes: (1, 1), run: |_, args| filter(&args[0], is_true) },
    Function { name: "without", takes: (1, ANY), run: |_, args| filter(&args[0], |value| !has(&args[1..], value)) },
    Function { name: "uniq", takes: (1, 1), run: uniq },
    Function { name: "has", takes: (2, 2), run: |_, args| Ok(has(list(&args[1])?, &args[0]).into()) },
    Function { name: "slice", takes: (1, 3), run: builtin::slice },
    Function { name: "chunk", takes: (2, 2), run: chunk },
    Function { name: "sortAlpha", takes: (1, 1), run: sort_alpha },
    Function { name: "dict", takes: (0, ANY), run: dict },
    Function {
        name: "get",
        takes: (2, 2),
        run: |_, args| Ok(members(&args[0])?.get(&text(&args[1])?).cloned().unwrap_or_else(|| "".into())),
    },
    Function { name: "hasKey", takes: (2, 2), run: |_, args| Ok(members(&args[0])?.contains_key(&text(&args[1])?).into()) },
    Function { name: "keys", takes: (1, ANY), run: |_, args| Ok(entries(args)?.into_iter().map(|(key, _)| key.as_str()).collect()) },
    Function { name: "values", takes: (1, 1), run: |_, args| Ok(entries(args)?.into_iter().map(|(_, value)| value.clone()).collect()) },
    Function { name: "pluck", takes: (1, ANY), run: pluck },
    Function { name: "dig", takes: (3, ANY), run: dig },
    Function { name: "pick", takes: (1, ANY), run: |_, args| select(args, true) },
    Function { name: "omit", takes: (1, ANY), run: |_, args| select(args, false) },
    Function { name: "set", takes: (3, 3), run: set },
    Function { name: "unset", takes: (2, 2), run: |_, args| select(args, false) },
    Function { name: "merge", takes: (1, ANY), run: |_, args| merge(args, false) },
    Function { name: "mergeOverwrite", takes: (1, ANY), run: |_, args| merge(args, true) },
];

/// Reports whether the result of a function also replaces its first argument.
pub(crate) fn changes_its_map(function: &Function) -> bool {
    matches!(function.name, "set" | "unset" | "merge" | "mergeOverwrite")
}

fn members(value: &Value) -> Result<&Map<String, Value>, String> {
    value.as_object().ok_or_else(|| "needs a map".to_owned())
}

fn has(values: &[Value], value: &Value) -> bool {
    values.iter().any(|other| same(other, value))
}

fn filter(values: &Value, mut retains: impl FnMut(&Value) -> bool) -> Result<Value, String> {
    Ok(list(values)?.iter().filter(|value| retains(value)).cloned().collect())
}

fn uniq(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let mut seen = std::collections::HashSet::new();
    filter(&args[0], |value| seen.insert(value.clone()))
}

fn chunk(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    match amount(&args[0])? {
        0 => Err("needs a size of at least 1".to_owned()),
        size => Ok(list(&args[1])?.chunks(size).map(<[Value]>::to_vec).collect()),
    }
}

fn sort_alpha(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let mut texts = texts_of(&args[0]);
    texts.sort();
    Ok(texts.into())
}

fn dict(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let mut out = Map::new();
    for pair in args.chunks(2) {
        out.insert(text(&pair[0])?, pair.get(1).cloned().unwrap_or_else(|| "".into()));
    }
    Ok(out.into())
}

/// Returns the entries of all maps, sorted so that equal maps render equal files.
fn entries(maps: &[Value]) -> Result<Vec<(&String, &Value)>, String> {
    let mut entries = Vec::new();
    for map in maps {
        entries.extend(members(map)?);
    }
    entries.sort_by_key(|(key, _)| *key);
    Ok(entries)
}

fn pluck(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let name = text(&args[0])?;
    Ok(entries(&args[1..])?.into_iter().filter(|(key, _)| **key == name).map(|(_, value)| value.clone()).collect())
}

/// `dig KEY… DEFAULT MAP`.
fn dig(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let [keys @ .., default, map] = args else { return Err("needs a default and a map".to_owned()) };
    let mut value = map;
    for key in keys {
        let Some(member) = members(value)?.get(&text(key)?) else { return Ok(default.clone()) };
        value = member;
    }
    Ok(value.clone())
}

/// Returns the entries whose keys are among the further arguments, or the others.
fn select(args: &[Value], is_listed: bool) -> Result<Value, String> {
    let keys: Vec<String> = args[1..].iter().map(text).collect::<Result<_, _>>()?;
    let mut map = members(&args[0])?.clone();
    map.retain(|key, _| keys.contains(key) == is_listed);
    Ok(map.into())
}

fn set(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let mut map = members(&args[0])?.clone();
    map.insert(text(&args[1])?, args[2].clone());
    Ok(map.into())
}

fn merge(args: &[Value], overwrites: bool) -> Result<Value, String> {
    args[1..].iter().try_fold(args[0].clone(), |target, source| merged(&target, source, overwrites))
}
