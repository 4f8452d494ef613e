//! `printf` with Go's verbs and flags, and `print`. What does not fit is shown in the text, as Go does: `%!d(string=x)`.

use serde_json::Value;

use super::{show, whole};
use crate::bytes::{byte_of, bytes_of};

/// Largest width of a field, which limits the memory.
const WIDTH_MAX: usize = 10_000;

/// Prints all values, with a blank between two that are not texts.
pub fn print(args: &[Value]) -> String {
    let mut out = String::new();
    for (at, value) in args.iter().enumerate() {
        if at > 0 && !value.is_string() && !args[at - 1].is_string() {
            out.push(' ');
        }
        out.push_str(&show(value));
    }
    out
}

#[derive(Default)]
struct Spec {
    is_left: bool,
    has_sign: bool,
    has_zeros: bool,
    width: usize,
    precision: Option<usize>,
}

/// Fills in a format.
pub fn printf(format: &str, args: &[Value]) -> String {
    let mut out = String::new();
    let mut values = args.iter();
    let mut rest = format;
    while let Some(at) = rest.find('%') {
        out.push_str(&rest[..at]);
        let (spec, after) = read(&rest[at + 1..]);
        let Some(verb) = after.chars().next() else {
            out.push_str("%!(NOVERB)");
            return out;
        };
        rest = &after[verb.len_utf8()..];
        if verb == '%' {
            out.push('%');
            continue;
        }
        match values.next() {
            None => out.push_str(&format!("%!{verb}(MISSING)")),
            Some(value) => out.push_str(&padded(&spec, &one(&spec, verb, value), value.is_number())),
        }
    }
    out.push_str(rest);
    let extra: Vec<String> = values.map(|value| format!("{}={}", kind(value), show(value))).collect();
    if !extra.is_empty() {
        out.push_str(&format!("%!(EXTRA {})", extra.join(", ")));
    }
    out
}

fn read(text: &str) -> (Spec, &str) {
    let mut spec = Spec::default();
    let flags = text.find(|c| !"-+# 0".contains(c)).unwrap_or(text.len());
    for flag in text[..flags].chars() {
        match flag {
            '-' => spec.is_left = true,
            '+' => spec.has_sign = true,
            '0' => spec.has_zeros = true,
            _ => {}
        }
    }
    let (width, rest) = number(&text[flags..]);
    spec.width = width.unwrap_or(0);
    let Some(after) = rest.strip_prefix('.') else { return (spec, rest) };
    let (precision, rest) = number(after);
    spec.precision = Some(precision.unwrap_or(0));
    (spec, rest)
}

fn number(text: &str) -> (Option<usize>, &str) {
    let digits = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let (number, rest) = text.split_at(digits);
    (number.parse().ok().map(|number: usize| number.min(WIDTH_MAX)), rest)
}

fn padded(spec: &Spec, text: &str, is_number: bool) -> String {
    let missing = spec.width.saturating_sub(text.chars().count());
    if spec.is_left {
        return format!("{text}{}", " ".repeat(missing));
    }
    if spec.has_zeros && is_number {
        let (sign, digits) = text.split_at(usize::from(text.starts_with(['-', '+'])));
        return format!("{sign}{}{digits}", "0".repeat(missing));
    }
    format!("{}{text}", " ".repeat(missing))
}

fn one(spec: &Spec, verb: char, value: &Value) -> String {
    let wrong = || format!("%!{verb}({}={})", kind(value), show(value));
    let sign = |text: String| if spec.has_sign && !text.starts_with('-') { format!("+{text}") } else { text };
    let float = || match value {
        Value::Number(number) => number.as_f64(),
        Value::String(text) => text.parse().ok(),
        _ => None,
    };
    match verb {
        'v' | 's' => {
            let text = show(value);
            spec.precision.filter(|_| value.is_string()).map_or(text.clone(), |most| text.chars().take(most).collect())
        }
        'q' => quoted(&show(value)),
        't' if value.is_boolean() => show(value),
        'd' => whole(value).map_or_else(|_| wrong(), |number| sign(number.to_string())),
        'x' | 'X' => {
            let hex = match value {
                Value::String(text) => hex::encode(bytes_of(text)),
                other => match whole(other) {
                    Ok(number) => format!("{}{:x}", if number < 0 { "-" } else { "" }, number.unsigned_abs()),
                    Err(_) => return wrong(),
                },
            };
            if verb == 'X' { hex.to_uppercase() } else { hex }
        }
        'o' => whole(value).map_or_else(|_| wrong(), |number| format!("{number:o}")),
        'b' => whole(value).map_or_else(|_| wrong(), |number| format!("{number:b}")),
        'c' => {
            let letter = whole(value).ok().and_then(|number| u32::try_from(number).ok()).and_then(char::from_u32);
            letter.map_or_else(wrong, |letter| letter.to_string())
        }
        'U' => whole(value).map_or_else(|_| wrong(), |number| format!("U+{number:04X}")),
        'f' | 'F' => float().map_or_else(wrong, |number| sign(format!("{number:.*}", spec.precision.unwrap_or(6)))),
        'e' => float().map_or_else(wrong, |number| sign(with_exponent(number, spec.precision.unwrap_or(6)))),
        'g' => float().map_or_else(wrong, |number| sign(number.to_string())),
        _ => wrong(),
    }
}

/// Go writes the exponent with its sign and two digits at least.
fn with_exponent(number: f64, places: usize) -> String {
    let text = format!("{number:.places$e}");
    let (digits, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    let (sign, exponent) = exponent.strip_prefix('-').map_or(('+', exponent), |rest| ('-', rest));
    format!("{digits}e{sign}{exponent:0>2}")
}

/// Quotes a text as Go does.
pub fn quoted(text: &str) -> String {
    let mut out = String::from('"');
    for c in text.chars() {
        if let Some(byte) = byte_of(c) {
            out.push_str(&format!("\\x{byte:02x}"));
            continue;
        }
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            c if c.is_ascii_control() => out.push_str(&format!("\\x{:02x}", u32::from(c))),
            c if c.is_control() => out.push_str(&format!("\\u{:04x}", u32::from(c))),
            c => out.push(c),
        }
    }
    out.push('"');
    out
}

fn kind(value: &Value) -> &'static str {
    match value {
        Value::Null => "<nil>",
        Value::Bool(_) => "bool",
        Value::Number(number) if number.is_f64() => "float64",
        Value::Number(_) => "int",
        Value::String(_) => "string",
        Value::Array(_) => "[]interface {}",
        Value::Object(_) => "map[string]interface {}",
    }
}
