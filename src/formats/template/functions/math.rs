//! Arithmetic. The second argument comes first, as through a pipe: `5 | subtract 2` is `subtract 2 5` is 3.

use serde_json::{Number, Value};

use super::{Function, whole};
use crate::Host;

/// Functions for numbers.
pub const TABLE: &[Function] = &[
    Function { name: "add", takes: (2, 2), run: |_, args| both(args, i64::checked_add, |a, b| a + b) },
    Function { name: "subtract", takes: (2, 2), run: |_, args| both(args, i64::checked_sub, |a, b| a - b) },
    Function { name: "multiply", takes: (2, 2), run: |_, args| both(args, i64::checked_mul, |a, b| a * b) },
    Function { name: "divide", takes: (2, 2), run: |_, args| both(args, i64::checked_div, |a, b| a / b) },
    Function { name: "modulo", takes: (2, 2), run: modulo },
    Function { name: "minimum", takes: (2, 2), run: |_, args| both(args, |a, b| Some(a.min(b)), f64::min) },
    Function { name: "maximum", takes: (2, 2), run: |_, args| both(args, |a, b| Some(a.max(b)), f64::max) },
];

fn modulo(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let rest = whole(&args[1])?.checked_rem(whole(&args[0])?);
    rest.map(Value::from).ok_or_else(|| "the result is not a number".to_owned())
}

/// Calculates with two numbers. Whole numbers stay whole.
fn both(args: &[Value], of_whole: fn(i64, i64) -> Option<i64>, of_any: fn(f64, f64) -> f64) -> Result<Value, String> {
    let (b, a) = (&args[0], &args[1]);
    let result = match (whole(a), whole(b)) {
        (Ok(a), Ok(b)) => of_whole(a, b).map(Value::from),
        _ => Number::from_f64(of_any(any(a)?, any(b)?)).map(Value::Number),
    };
    result.ok_or_else(|| "the result is not a number".to_owned())
}

fn any(value: &Value) -> Result<f64, String> {
    let number = match value {
        Value::Number(number) => number.as_f64(),
        Value::String(text) => text.trim().parse().ok(),
        _ => None,
    };
    number.ok_or_else(|| "needs a number".to_owned())
}
