//! Functions of sprig for numbers. A value that is no number counts as zero.

use serde_json::{Number, Value};

use crate::Host;
use crate::functions::data::sequence;
use crate::functions::{ANY, Function, show, text, whole};

/// Functions for numbers.
pub const TABLE: &[Function] = &[
    Function { name: "int", takes: (1, 1), run: |_, args| Ok(integer(&args[0]).into()) },
    Function { name: "atoi", takes: (1, 1), run: |_, args| Ok(text(&args[0])?.parse::<i64>().unwrap_or(0).into()) },
    Function { name: "toDecimal", takes: (1, 1), run: |_, args| Ok(i64::from_str_radix(&show(&args[0]), 8).unwrap_or(0).into()) },
    Function { name: "float64", takes: (1, 1), run: |_, args| finite(float(&args[0])) },
    Function { name: "add", takes: (1, ANY), run: |_, args| integers(args, i64::checked_add) },
    Function { name: "add1", takes: (1, 1), run: |_, args| integers(&[args[0].clone(), 1.into()], i64::checked_add) },
    Function { name: "sub", takes: (2, 2), run: |_, args| integers(args, i64::checked_sub) },
    Function { name: "mul", takes: (1, ANY), run: |_, args| integers(args, i64::checked_mul) },
    Function { name: "div", takes: (2, 2), run: |_, args| integers(args, i64::checked_div) },
    Function { name: "mod", takes: (2, 2), run: |_, args| integers(args, i64::checked_rem) },
    Function { name: "max", takes: (1, ANY), run: |_, args| integers(args, |a, b| Some(a.max(b))) },
    Function { name: "min", takes: (1, ANY), run: |_, args| integers(args, |a, b| Some(a.min(b))) },
    Function { name: "addf", takes: (1, ANY), run: |_, args| floats(args, sum) },
    Function { name: "add1f", takes: (1, 1), run: |_, args| finite(sum(float(&args[0]), 1.0)) },
    Function { name: "subf", takes: (1, ANY), run: |_, args| floats(args, |a, b| sum(a, -b)) },
    Function { name: "mulf", takes: (1, ANY), run: |_, args| floats(args, |a, b| with_decimals(a * b, decimals(a) + decimals(b))) },
    Function { name: "divf", takes: (1, ANY), run: |_, args| floats(args, |a, b| format!("{:.15e}", a / b).parse().unwrap_or(f64::NAN)) },
    Function { name: "maxf", takes: (1, ANY), run: |_, args| floats(args, f64::max) },
    Function { name: "minf", takes: (1, ANY), run: |_, args| floats(args, f64::min) },
    Function { name: "ceil", takes: (1, 1), run: |_, args| finite(float(&args[0]).ceil()) },
    Function { name: "floor", takes: (1, 1), run: |_, args| finite(float(&args[0]).floor()) },
    Function { name: "round", takes: (2, 3), run: round },
    Function {
        name: "until",
        takes: (1, 1),
        run: |_, args| whole(&args[0]).and_then(|end| sequence(0, end, end.signum())).map(Value::from),
    },
    Function {
        name: "untilStep",
        takes: (3, 3),
        run: |_, args| sequence(whole(&args[0])?, whole(&args[1])?, whole(&args[2])?).map(Value::from),
    },
    Function { name: "seq", takes: (1, 3), run: seq },
    Function { name: "duration", takes: (1, 1), run: |_, args| Ok(duration(whole(&args[0]).unwrap_or(0)).into()) },
];

/// A text may have the prefixes of Go's literals: `0x1f`, `010`.
fn integer(value: &Value) -> i64 {
    let Value::String(text) = value else { return value.as_i64().unwrap_or(float(value) as i64) };
    let text =
        text.split_once('.').filter(|(_, fraction)| fraction.bytes().all(|digit| digit == b'0')).map_or(text.as_str(), |(whole, _)| whole);
    let prefixes = [("0x", 16), ("0b", 2), ("0o", 8), ("0", 8)];
    let (digits, radix) = prefixes.iter().find_map(|(prefix, radix)| Some((text.strip_prefix(prefix)?, *radix))).unwrap_or((text, 10));
    i64::from_str_radix(digits, radix).unwrap_or(0)
}

fn float(value: &Value) -> f64 {
    match value {
        Value::String(text) => text.parse().unwrap_or(0.0),
        Value::Bool(flag) => f64::from(*flag),
        other => other.as_f64().unwrap_or(0.0),
    }
}

fn finite(number: f64) -> Result<Value, String> {
    Number::from_f64(number).map(Value::Number).ok_or_else(|| "the result is not a number".to_owned())
}

fn integers(args: &[Value], combine: fn(i64, i64) -> Option<i64>) -> Result<Value, String> {
    let result = args[1..].iter().map(integer).try_fold(integer(&args[0]), combine);
    result.map(Value::from).ok_or_else(|| "the result is not a number".to_owned())
}

fn floats(args: &[Value], combine: fn(f64, f64) -> f64) -> Result<Value, String> {
    finite(args[1..].iter().map(float).fold(float(&args[0]), combine))
}

/// Sprig calculates with decimal fractions: 0.1 and 0.2 are 0.3.
fn sum(a: f64, b: f64) -> f64 {
    with_decimals(a + b, decimals(a).max(decimals(b)))
}

fn decimals(number: f64) -> usize {
    number.to_string().split_once('.').map_or(0, |(_, fraction)| fraction.len())
}

fn with_decimals(number: f64, decimals: usize) -> f64 {
    format!("{number:.decimals$}").parse().unwrap_or(number)
}

/// `round NUMBER DECIMALS [THRESHOLD]`: rounds up from a fraction of `THRESHOLD`.
fn round(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let scale = 10_f64.powf(float(&args[1]));
    let scaled = float(&args[0]) * scale;
    finite(if scaled.fract() >= args.get(2).map_or(0.5, float) { scaled.ceil() } else { scaled.floor() } / scale)
}

/// `seq [FIRST [STEP]] LAST`, as the Unix command.
fn seq(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let (first, last) = (if args.len() > 1 { whole(&args[0])? } else { 1 }, whole(&args[args.len() - 1])?);
    let direction = if last < first { -1 } else { 1 };
    let step = if args.len() == 3 { whole(&args[1])? } else { direction };
    let numbers = sequence(first, last.saturating_add(direction), step)?;
    Ok(numbers.iter().map(i64::to_string).collect::<Vec<_>>().join(" ").into())
}

fn duration(secs: i64) -> String {
    let (sign, secs) = (if secs < 0 { "-" } else { "" }, secs.unsigned_abs());
    match (secs / 3600, secs / 60 % 60, secs % 60) {
        (0, 0, secs) => format!("{sign}{secs}s"),
        (0, minutes, secs) => format!("{sign}{minutes}m{secs}s"),
        (hours, minutes, secs) => format!("{sign}{hours}h{minutes}m{secs}s"),
    }
}
