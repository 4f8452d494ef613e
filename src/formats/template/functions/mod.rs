//! Functions of templates, in tables. A [`Dialect`] chooses its tables.
//!
//! The value that comes through a pipe is the last argument. Not here: what needs variables or other templates (`evaluate`).

pub mod builtin;
pub mod data;
pub mod math;
pub mod printf;
pub mod sprig;
pub mod strings;
pub mod time;
mod toml;

use serde_json::Value;

use super::bytes::bytes_of;
use super::{Dialect, Host};

/// One function.
#[derive(Debug)]
pub struct Function {
    /// The name that templates call.
    pub name: &'static str,
    /// The fewest and the most arguments.
    pub takes: (usize, usize),
    /// Implementation. Errors must not contain values.
    pub run: fn(&mut dyn Host, &[Value]) -> Result<Value, String>,
}

/// As many arguments as there are.
pub const ANY: usize = usize::MAX;
/// Longest text that a function returns, in bytes, whatever the limits of a dialect are.
const TEXT_BYTES_MAX: usize = 16 * 1024 * 1024;

const KEYWORDS: &[&str] = &["if", "else", "end", "with", "range", "template", "define", "block", "break", "continue"];

/// Target of a call.
#[derive(Clone, Copy, Debug)]
pub enum Callee {
    /// `and`, which stops at the first value that is false.
    And,
    /// `or`, which stops at the first value that is true.
    Or,
    /// `executeTemplate`.
    ExecuteTemplate,
    /// `scratch`, whose methods store values while a template is rendered.
    Scratch,
    /// A function of the dialect.
    Function(&'static Function),
}

/// Returns whether a word begins or ends a block.
pub fn is_keyword(word: &str) -> bool {
    KEYWORDS.contains(&word)
}

/// Finds a function by name. Also returns the name that consul-template has for the function: with `sprig_`, if it is sprig's.
///
/// # Errors
/// If the dialect has none.
pub fn find(dialect: &'static Dialect, name: &str) -> Result<(Callee, String), String> {
    let find = |tables: &'static [&'static [Function]], name: &str| {
        tables.iter().flat_map(|table| table.iter()).find(|function| function.name == name).map(Callee::Function)
    };
    let callee = match name {
        "and" => Some(Callee::And),
        "or" => Some(Callee::Or),
        "executeTemplate" if dialect.has_scratch => Some(Callee::ExecuteTemplate),
        "scratch" if dialect.has_scratch => Some(Callee::Scratch),
        _ => find(dialect.functions, name),
    };
    if let Some(callee) = callee {
        return Ok((callee, name.to_owned()));
    }
    let plain = name.strip_prefix("sprig_").unwrap_or(name);
    match find(dialect.sprig, plain).or_else(|| find(dialect.sprig, &sprig::primary_name(plain))) {
        Some(callee) => Ok((callee, format!("sprig_{plain}"))),
        None => Err(format!("function {name:?} {}", (dialect.why_missing)(name).unwrap_or("not defined"))),
    }
}

impl Function {
    /// Calls the function.
    ///
    /// # Errors
    /// If the arguments do not fit, or the function fails.
    pub fn call(&self, host: &mut dyn Host, arguments: &[Value]) -> Result<Value, String> {
        let (least, most) = self.takes;
        if arguments.len() < least || arguments.len() > most {
            let expected = if least == most { least.to_string() } else { format!("at least {least}") };
            return Err(format!("wrong number of arguments: want {expected}, got {}", arguments.len()));
        }
        let value = (self.run)(host, arguments)?;
        check_length(value.as_str().map_or(0, str::len))?;
        Ok(value)
    }
}

/// Refuses texts that would be too long, before they take memory.
pub fn check_length(bytes: usize) -> Result<(), String> {
    if bytes > TEXT_BYTES_MAX { Err(format!("the text would be longer than {TEXT_BYTES_MAX} bytes")) } else { Ok(()) }
}

/// Returns whether Go's templates take a value as true.
pub fn is_true(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(is) => *is,
        Value::Number(number) => number.as_f64() != Some(0.0),
        Value::String(text) => !text.is_empty(),
        Value::Array(several) => !several.is_empty(),
        Value::Object(members) => !members.is_empty(),
    }
}

/// Formats a value as Go prints it.
pub fn show(value: &Value) -> String {
    match value {
        Value::Null => "<no value>".to_owned(),
        Value::String(text) => text.clone(),
        other => inner(other),
    }
}

/// Formats a value inside a list or a map.
fn inner(value: &Value) -> String {
    match value {
        Value::Null => "<nil>".to_owned(),
        Value::Bool(is) => is.to_string(),
        Value::Number(number) if number.is_f64() => number.as_f64().unwrap_or_default().to_string(),
        Value::Number(number) => number.to_string(),
        Value::String(text) => text.clone(),
        Value::Array(several) => format!("[{}]", several.iter().map(inner).collect::<Vec<_>>().join(" ")),
        Value::Object(members) => {
            let mut parts: Vec<(&String, String)> = members.iter().map(|(name, value)| (name, inner(value))).collect();
            parts.sort();
            format!("map[{}]", parts.into_iter().map(|(name, text)| format!("{name}:{text}")).collect::<Vec<_>>().join(" "))
        }
    }
}

/// Converts a text, number or boolean to text.
pub fn text(value: &Value) -> Result<String, String> {
    match value {
        Value::String(_) | Value::Number(_) | Value::Bool(_) => Ok(show(value)),
        Value::Null => Err("expected a string, got no value: check the key".to_owned()),
        _ => Err("expected a string, got a map or list".to_owned()),
    }
}

/// Returns the bytes of a text.
pub fn bytes(value: &Value) -> Result<Vec<u8>, String> {
    Ok(bytes_of(&text(value)?).into_owned())
}

/// Converts a whole number, or a text with one.
pub fn whole(value: &Value) -> Result<i64, String> {
    let number = match value {
        Value::Number(number) => number.as_i64(),
        Value::String(text) => text.trim().parse().ok(),
        _ => None,
    };
    number.ok_or_else(|| "expected an integer".to_owned())
}

/// Converts a small number: a count of blanks, digits or characters.
pub fn amount(value: &Value) -> Result<usize, String> {
    const AMOUNT_MAX: usize = 10_000;
    let amount = usize::try_from(whole(value)?).map_err(|_| "expected a non-negative number")?;
    if amount > AMOUNT_MAX { Err(format!("{amount} exceeds the limit")) } else { Ok(amount) }
}

/// Returns the elements of a list. No value is an empty list.
pub fn list(value: &Value) -> Result<&[Value], String> {
    match value {
        Value::Array(several) => Ok(several),
        Value::Null => Ok(&[]),
        _ => Err("needs a list".to_owned()),
    }
}
