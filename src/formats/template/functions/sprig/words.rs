//! Functions of sprig for texts. Positions and lengths are in characters.

use serde_json::Value;

use crate::Host;
use crate::functions::strings::{self, replace_all, split_into};
use crate::functions::{ANY, Function, amount, check_length, inner, printf, text, whole};

/// Functions for texts.
pub const TABLE: &[Function] = &[
    Function { name: "toString", takes: (1, 1), run: |_, args| Ok(inner(&args[0]).into()) },
    Function { name: "toStrings", takes: (1, 1), run: |_, args| Ok(texts_of(&args[0]).into()) },
    Function { name: "quote", takes: (0, ANY), run: |_, args| Ok(each(args, |text| printf::quoted(&text))) },
    Function { name: "squote", takes: (0, ANY), run: |_, args| Ok(each(args, |text| format!("'{text}'"))) },
    Function { name: "cat", takes: (0, ANY), run: |_, args| Ok(each(args, |text| text)) },
    Function { name: "lower", takes: (1, 1), run: |_, args| Ok(text(&args[0])?.to_lowercase().into()) },
    Function { name: "upper", takes: (1, 1), run: |_, args| Ok(text(&args[0])?.to_uppercase().into()) },
    Function {
        name: "title",
        takes: (1, 1),
        run: |_, args| Ok(text(&args[0])?.split_inclusive('\'').map(strings::title).collect::<String>().into()),
    },
    Function { name: "untitle", takes: (1, 1), run: |_, args| Ok(untitle(&text(&args[0])?).into()) },
    Function { name: "swapcase", takes: (1, 1), run: |_, args| Ok(text(&args[0])?.chars().map(swap_case).collect::<String>().into()) },
    Function { name: "snakecase", takes: (1, 1), run: |_, args| Ok(lowercase_words(&text(&args[0])?, '_').into()) },
    Function { name: "kebabcase", takes: (1, 1), run: |_, args| Ok(lowercase_words(&text(&args[0])?, '-').into()) },
    Function { name: "camelcase", takes: (1, 1), run: |_, args| Ok(camel_case(&text(&args[0])?).into()) },
    Function {
        name: "initials",
        takes: (1, 1),
        run: |_, args| Ok(text(&args[0])?.split_whitespace().filter_map(|word| word.chars().next()).collect::<String>().into()),
    },
    Function { name: "nospace", takes: (1, 1), run: |_, args| Ok(text(&args[0])?.replace(char::is_whitespace, "").into()) },
    Function { name: "trim", takes: (1, 1), run: |_, args| Ok(text(&args[0])?.trim().into()) },
    Function { name: "trimAll", takes: (2, 2), run: strings::trim },
    Function { name: "trimPrefix", takes: (2, 2), run: strings::trim_prefix },
    Function { name: "trimSuffix", takes: (2, 2), run: strings::trim_suffix },
    Function { name: "trunc", takes: (2, 2), run: trunc },
    Function { name: "substr", takes: (3, 3), run: substr },
    Function { name: "abbrev", takes: (2, 2), run: abbrev },
    Function { name: "repeat", takes: (2, 2), run: repeat },
    Function { name: "replace", takes: (3, 3), run: replace_all },
    Function { name: "indent", takes: (2, 2), run: |_, args| Ok(indent(args)?.into()) },
    Function { name: "nindent", takes: (2, 2), run: |_, args| Ok(format!("\n{}", indent(args)?).into()) },
    Function { name: "wrap", takes: (2, 2), run: |_, args| join("\n", &wrap(amount(&args[0])?, &text(&args[1])?, false)) },
    Function { name: "wrapWith", takes: (3, 3), run: |_, args| join(&text(&args[1])?, &wrap(amount(&args[0])?, &text(&args[2])?, true)) },
    Function { name: "plural", takes: (3, 3), run: |_, args| Ok(args[usize::from(whole(&args[2])? != 1)].clone()) },
    Function { name: "contains", takes: (2, 2), run: |_, args| Ok(text(&args[1])?.contains(&text(&args[0])?).into()) },
    Function { name: "hasPrefix", takes: (2, 2), run: |_, args| Ok(text(&args[1])?.starts_with(&text(&args[0])?).into()) },
    Function { name: "hasSuffix", takes: (2, 2), run: |_, args| Ok(text(&args[1])?.ends_with(&text(&args[0])?).into()) },
    Function { name: "splitList", takes: (2, 2), run: |_, args| Ok(split_into(ANY, &text(&args[0])?, &text(&args[1])?).into()) },
    Function { name: "split", takes: (2, 2), run: |_, args| Ok(numbered(split_into(ANY, &text(&args[0])?, &text(&args[1])?))) },
    Function {
        name: "splitn",
        takes: (3, 3),
        run: |_, args| Ok(numbered(split_into(limit(&args[1])?, &text(&args[0])?, &text(&args[2])?))),
    },
    Function { name: "join", takes: (2, 2), run: |_, args| join(&text(&args[0])?, &texts_of(&args[1])) },
];

/// Converts the elements of a list, or a single value. Skips missing values.
pub(super) fn texts_of(value: &Value) -> Vec<String> {
    let values = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    values.iter().filter(|value| !value.is_null()).map(inner).collect()
}

/// Converts a limit. A negative one is no limit.
pub(super) fn limit(value: &Value) -> Result<usize, String> {
    Ok(usize::try_from(whole(value)?).unwrap_or(ANY))
}

fn each(args: &[Value], write: fn(String) -> String) -> Value {
    let parts: Vec<String> = args.iter().filter(|value| !value.is_null()).map(|value| write(inner(value))).collect();
    parts.join(" ").into()
}

fn join(separator: &str, parts: &[String]) -> Result<Value, String> {
    check_length(separator.len().saturating_mul(parts.len()))?;
    Ok(parts.join(separator).into())
}

/// Returns a map with the keys `_0`, `_1` and so on.
fn numbered(parts: Vec<String>) -> Value {
    parts.into_iter().enumerate().map(|(index, part)| (format!("_{index}"), part)).collect()
}

/// Lowers the first letter of each word.
pub(super) fn untitle(text: &str) -> String {
    let lower = |word: &str| {
        let mut chars = word.chars();
        chars.next().into_iter().flat_map(char::to_lowercase).chain(chars).collect::<String>()
    };
    text.split_inclusive(char::is_whitespace).map(lower).collect()
}

fn swap_case(c: char) -> String {
    if c.is_uppercase() { c.to_lowercase().to_string() } else { c.to_uppercase().to_string() }
}

fn is_connector(c: char) -> bool {
    c == '-' || c == '_' || c.is_whitespace()
}

/// `HTTPServer` has the words `http` and `server`. Digits end a word, unless lowercase letters follow: `s3_bucket`, `http_2xx`.
fn lowercase_words(text: &str, connector: char) -> String {
    let chars: Vec<char> = text.chars().collect();
    let (mut out, mut is_in_number) = (String::new(), false);
    for (index, &c) in chars.iter().enumerate() {
        let previous = index.checked_sub(1).map(|index| chars[index]).filter(|previous| previous.is_alphanumeric());
        let begins_word = match previous {
            Some(previous) if c.is_uppercase() => !previous.is_uppercase() || chars.get(index + 1).is_some_and(|next| next.is_lowercase()),
            Some(previous) if c.is_numeric() && !previous.is_numeric() && !is_in_number => {
                chars[index..].iter().find(|next| !next.is_numeric()).is_some_and(|next| next.is_lowercase())
            }
            _ => false,
        };
        if begins_word {
            out.push(connector);
        }
        if begins_word || previous.is_none() {
            is_in_number = c.is_numeric();
        }
        if is_connector(c) { out.push(connector) } else { out.extend(c.to_lowercase()) }
    }
    out
}

/// Capitalizes each word, lowers the capitals that follow its first letter, and drops one connector between words.
fn camel_case(text: &str) -> String {
    let (mut out, mut has_word) = (String::new(), false);
    for part in text.split_inclusive(is_connector) {
        let mut chars = part.chars().peekable();
        let Some(first) = chars.next_if(|c| !is_connector(*c)) else {
            out.push_str(part);
            continue;
        };
        if std::mem::replace(&mut has_word, true) {
            out.pop();
        }
        out.extend(first.to_uppercase());
        while let Some(capital) = chars.next_if(|c| first.is_uppercase() && c.is_uppercase()) {
            out.extend(capital.to_lowercase());
        }
        out.extend(chars);
    }
    out
}

/// A negative length retains the end.
fn trunc(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let (signed, text) = (whole(&args[0])?, text(&args[1])?);
    let length = usize::try_from(signed.unsigned_abs()).unwrap_or(ANY);
    let start = if signed < 0 { text.chars().count().saturating_sub(length) } else { 0 };
    Ok(text.chars().skip(start).take(length).collect::<String>().into())
}

fn substr(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let (start, end) = (usize::try_from(whole(&args[0])?).unwrap_or(0), limit(&args[1])?);
    Ok(text(&args[2])?.chars().take(end).skip(start).collect::<String>().into())
}

fn abbrev(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let (width, text) = (limit(&args[0])?, text(&args[1])?);
    if width < 4 || text.chars().count() <= width {
        return Ok(text.into());
    }
    Ok(text.chars().take(width - 3).chain("...".chars()).collect::<String>().into())
}

fn repeat(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let (count, part) = (amount(&args[0])?, text(&args[1])?);
    check_length(part.len() * count)?;
    Ok(part.repeat(count).into())
}

/// Indents all lines, empty ones too.
fn indent(args: &[Value]) -> Result<String, String> {
    let (margin, text) = (" ".repeat(amount(&args[0])?), text(&args[1])?);
    check_length(text.len() + margin.len() * text.split('\n').count())?;
    Ok(format!("{margin}{}", text.replace('\n', &format!("\n{margin}"))))
}

fn wrap(width: usize, text: &str, breaks_words: bool) -> Vec<String> {
    let (width, chars) = (width.max(1), text.chars().collect::<Vec<_>>());
    let (mut lines, mut rest) = (Vec::new(), chars.as_slice());
    while rest.len() > width {
        if rest[0] == ' ' {
            rest = &rest[1..];
            continue;
        }
        let (end, next) = match rest[..=width].iter().rposition(|c| *c == ' ') {
            Some(blank) => (blank, blank + 1),
            None if breaks_words => (width, width),
            None => match rest.iter().position(|c| *c == ' ') {
                Some(blank) => (blank, blank + 1),
                None => break,
            },
        };
        lines.push(rest[..end].iter().collect());
        rest = &rest[next..];
    }
    lines.push(rest.iter().collect());
    lines
}
