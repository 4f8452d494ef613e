//! Functions for texts: case, parts, encodings, patterns.

use base64::Engine as _;
use base64::engine::general_purpose::{GeneralPurpose, STANDARD, URL_SAFE};
use hmac::{Hmac, KeyInit, Mac};
use md5::Md5;
use regex::Regex;
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::{ANY, Function, amount, bytes, check_length, list, text};
use crate::Host;
use crate::bytes::text_of;

/// Functions for texts.
pub const TABLE: &[Function] = &[
    Function { name: "base64Decode", takes: (1, 1), run: base64_decode },
    Function { name: "base64Encode", takes: (1, 1), run: base64_encode },
    Function { name: "base64URLDecode", takes: (1, 1), run: |_, args| decode(&URL_SAFE, &args[0]) },
    Function { name: "base64URLEncode", takes: (1, 1), run: |_, args| Ok(URL_SAFE.encode(bytes(&args[0])?).into()) },
    Function { name: "toLower", takes: (1, 1), run: |_, args| Ok(text(&args[0])?.to_lowercase().into()) },
    Function { name: "toUpper", takes: (1, 1), run: |_, args| Ok(text(&args[0])?.to_uppercase().into()) },
    Function { name: "toTitle", takes: (1, 1), run: |_, args| Ok(title(&text(&args[0])?).into()) },
    Function { name: "trimSpace", takes: (1, 1), run: |_, args| Ok(text(&args[0])?.trim().into()) },
    Function { name: "trim", takes: (2, 2), run: trim },
    Function { name: "trimPrefix", takes: (2, 2), run: trim_prefix },
    Function { name: "trimSuffix", takes: (2, 2), run: trim_suffix },
    Function { name: "split", takes: (2, 2), run: split },
    Function { name: "splitToMap", takes: (3, 3), run: split_to_map },
    Function { name: "join", takes: (2, 2), run: join },
    Function { name: "replaceAll", takes: (3, 3), run: replace_all },
    Function { name: "indent", takes: (2, 2), run: |_, args| Ok(indent(&args[0], &args[1])?.into()) },
    Function { name: "regexMatch", takes: (2, 2), run: regex_match },
    Function { name: "regexReplaceAll", takes: (3, 3), run: |_, args| regex_replace(&args[0], &text(&args[1])?, &args[2]) },
    Function { name: "sha256Hex", takes: (1, 1), run: |_, args| Ok(hex::encode(Sha256::digest(bytes(&args[0])?)).into()) },
    Function { name: "md5sum", takes: (1, 1), run: |_, args| Ok(hex::encode(Md5::digest(bytes(&args[0])?)).into()) },
    Function { name: "hmacSHA256Hex", takes: (2, 2), run: hmac_sha256_hex },
];

/// Base64 with padding.
pub fn base64_encode(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    Ok(STANDARD.encode(bytes(&args[0])?).into())
}

pub(super) fn base64_decode(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    decode(&STANDARD, &args[0])
}

/// Skips line ends, which `base64(1)` inserts.
fn decode(engine: &GeneralPurpose, encoded: &Value) -> Result<Value, String> {
    let bytes = engine.decode(text(encoded)?.trim().replace(['\r', '\n'], ""));
    Ok(text_of(&bytes.map_err(|_| "illegal base64 data")?).into())
}

/// Capitalizes each word.
pub fn title(text: &str) -> String {
    let mut begins = true;
    let mut out = String::new();
    for c in text.chars() {
        if begins {
            out.extend(c.to_uppercase())
        } else {
            out.push(c)
        }
        begins = !(c.is_alphanumeric() || c == '_' || c == '\'');
    }
    out
}

pub(super) fn trim(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let letters = text(&args[0])?;
    Ok(text(&args[1])?.trim_matches(|c| letters.contains(c)).into())
}

pub(super) fn trim_prefix(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    without(args, |all, part| all.strip_prefix(part))
}

pub(super) fn trim_suffix(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    without(args, |all, part| all.strip_suffix(part))
}

fn without(args: &[Value], strip: for<'t> fn(&'t str, &str) -> Option<&'t str>) -> Result<Value, String> {
    let (part, all) = (text(&args[0])?, text(&args[1])?);
    Ok(strip(&all, &part).unwrap_or(&all).into())
}

fn split(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    Ok(parts(&text(&args[0])?, &text(&args[1])?).into())
}

/// Splits a text after trimming it. An empty text has no parts.
fn parts(separator: &str, text: &str) -> Vec<String> {
    let text = text.trim();
    if text.is_empty() { Vec::new() } else { split_into(ANY, separator, text) }
}

/// Splits a text into at most `count` parts. An empty separator splits between characters.
pub(super) fn split_into(count: usize, separator: &str, text: &str) -> Vec<String> {
    if separator.is_empty() {
        return text.splitn(count.saturating_add(1), "").filter(|part| !part.is_empty()).map(str::to_owned).collect();
    }
    text.splitn(count, separator).map(str::to_owned).collect()
}

/// `splitToMap "," "=" "a=1,b=2"`. Skips parts without a value.
fn split_to_map(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let (parts, assignment) = (parts(&text(&args[0])?, &text(&args[2])?), text(&args[1])?);
    Ok(parts.iter().filter_map(|part| part.split_once(&assignment)).collect())
}

fn join(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let parts: Vec<String> = list(&args[1])?.iter().map(text).collect::<Result<_, _>>()?;
    Ok(parts.join(&text(&args[0])?).into())
}

/// Replaces all occurrences of a text.
pub fn replace_all(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let (part, other, whole) = (text(&args[0])?, text(&args[1])?, text(&args[2])?);
    check_length(whole.len() + whole.matches(&part).count().saturating_mul(other.len()))?;
    Ok(whole.replace(&part, &other).into())
}

/// Indents all lines that are not empty.
fn indent(blanks: &Value, whole: &Value) -> Result<String, String> {
    let (blanks, whole) = (amount(blanks)?, text(whole)?);
    check_length(whole.len() + blanks * whole.lines().count())?;
    let margin = " ".repeat(blanks);
    Ok(whole.split_inclusive('\n').map(|line| if line == "\n" { line.to_owned() } else { format!("{margin}{line}") }).collect())
}

pub(super) fn pattern(value: &Value) -> Result<Regex, String> {
    Regex::new(&text(value)?).map_err(|_| "invalid regular expression".to_owned())
}

pub(super) fn regex_match(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    Ok(pattern(&args[0])?.is_match(&text(&args[1])?).into())
}

pub(super) fn regex_replace(expression: &Value, replacement: &str, input: &Value) -> Result<Value, String> {
    let (pattern, whole) = (pattern(expression)?, text(input)?);
    let (mut out, mut end) = (String::new(), 0);
    for captures in pattern.captures_iter(&whole) {
        let Some(found) = captures.get(0) else { continue };
        out.push_str(&whole[end..found.start()]);
        captures.expand(replacement, &mut out);
        check_length(out.len())?;
        end = found.end();
    }
    out.push_str(&whole[end..]);
    Ok(out.into())
}

fn hmac_sha256_hex(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let mut mac = Hmac::<Sha256>::new_from_slice(&bytes(&args[1])?).map_err(|error| error.to_string())?;
    mac.update(&bytes(&args[0])?);
    Ok(hex::encode(mac.finalize().into_bytes()).into())
}
