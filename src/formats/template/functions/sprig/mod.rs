//! Functions of sprig, which Helm has too, with sprig's order of arguments. Here: defaults, conditions and types.

pub mod collections;
pub mod encodings;
pub mod locations;
pub mod numbers;
pub mod patterns;
pub mod words;

use serde_json::Value;

use super::{ANY, Function, is_true, text};

/// Functions for defaults, conditions and types.
pub const TABLE: &[Function] = &[
    Function {
        name: "default",
        takes: (1, 2),
        run: |_, args| Ok(args.iter().rev().find(|value| is_true(value)).unwrap_or(&args[0]).clone()),
    },
    Function {
        name: "coalesce",
        takes: (0, ANY),
        run: |_, args| Ok(args.iter().find(|value| is_true(value)).cloned().unwrap_or_default()),
    },
    Function { name: "ternary", takes: (3, 3), run: |_, args| Ok(args[usize::from(!is_true(&args[2]))].clone()) },
    Function { name: "empty", takes: (1, 1), run: |_, args| Ok((!is_true(&args[0])).into()) },
    Function { name: "all", takes: (0, ANY), run: |_, args| Ok(args.iter().all(is_true).into()) },
    Function { name: "any", takes: (0, ANY), run: |_, args| Ok(args.iter().any(is_true).into()) },
    Function { name: "fail", takes: (1, 1), run: |_, args| text(&args[0]).and_then(Err) },
    Function {
        name: "required",
        takes: (2, 2),
        run: |_, args| if is_true(&args[1]) { Ok(args[1].clone()) } else { text(&args[0]).and_then(Err) },
    },
    Function { name: "deepCopy", takes: (1, 1), run: |_, args| Ok(args[0].clone()) },
    Function { name: "deepEqual", takes: (2, 2), run: |_, args| Ok((args[0] == args[1]).into()) },
    Function { name: "kindOf", takes: (1, 1), run: |_, args| Ok(kind_of(&args[0]).into()) },
    Function { name: "kindIs", takes: (2, 2), run: |_, args| Ok((args[0] == kind_of(&args[1])).into()) },
    Function { name: "typeOf", takes: (1, 1), run: |_, args| Ok(type_of(&args[0]).into()) },
    Function { name: "typeIs", takes: (2, 2), run: |_, args| Ok((args[0] == type_of(&args[1])).into()) },
    Function { name: "hello", takes: (0, 0), run: |_, _| Ok("Hello!".into()) },
];

/// Further names of functions.
const ALIASES: &[(&str, &str)] = &[
    ("biggest", "max"),
    ("int64", "int"),
    ("osBase", "base"),
    ("osClean", "clean"),
    ("osDir", "dir"),
    ("osExt", "ext"),
    ("osIsAbs", "isAbs"),
    ("push", "append"),
    ("trimall", "trimAll"),
    ("tuple", "list"),
    ("typeIsLike", "typeIs"),
];

/// Returns the name under which a table has the function. `mustFirst` is `first`: both stop the template at an error.
pub(super) fn primary_name(name: &str) -> String {
    let plain = name.strip_prefix("must").filter(|rest| rest.starts_with(char::is_uppercase));
    let name = plain.map_or_else(|| name.to_owned(), words::untitle);
    ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name, |(_, primary)| (*primary).to_owned())
}

fn kind_of(value: &Value) -> &'static str {
    match value {
        Value::Null => "invalid",
        Value::Bool(_) => "bool",
        Value::Number(number) if number.is_f64() => "float64",
        Value::Number(_) => "int",
        Value::String(_) => "string",
        Value::Array(_) => "slice",
        Value::Object(_) => "map",
    }
}

fn type_of(value: &Value) -> &'static str {
    match value {
        Value::Null => "<nil>",
        Value::Array(_) => "[]interface {}",
        Value::Object(_) => "map[string]interface {}",
        other => kind_of(other),
    }
}
