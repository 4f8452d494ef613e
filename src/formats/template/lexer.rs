//! Lexer: splits a template into text and actions, and actions into tokens. Trims blanks beside `{{-` and `-}}`.

use serde_json::{Number, Value};

use super::bytes::text_of;
use super::{Delimiters, SourceLocation, TemplateError};

/// A part of a template.
#[derive(Clone, Debug, PartialEq)]
pub enum TemplatePart {
    /// Literal text.
    Text(String),
    /// Tokens between two delimiters.
    Action(Vec<Token>, SourceLocation),
}

/// A token of an action.
#[derive(Clone, Debug, PartialEq)]
pub struct Token {
    /// Type and value.
    pub kind: Kind,
    /// Start of the token.
    pub location: SourceLocation,
    /// Whether there is no blank before the token.
    pub is_glued: bool,
}

/// Type of a token.
#[derive(Clone, Debug, PartialEq)]
pub enum Kind {
    /// `.`
    Dot,
    /// `.name`
    Field(String),
    /// `$` or `$name`; with the sign.
    Variable(String),
    /// A function or keyword.
    Word(String),
    /// A text or number.
    Literal(Value),
    /// `|`
    Pipe,
    /// `,`
    Comma,
    /// `:=`
    Declare,
    /// `=`
    Assign,
    /// `(`
    Open,
    /// `)`
    Close,
}

/// Splits a template.
pub fn parts(text: &str, delimiters: &Delimiters) -> Result<Vec<TemplatePart>, TemplateError> {
    let mut reader = Reader { rest: text, location: SourceLocation { line: 1, column: 1 } };
    let mut parts = Vec::new();
    let mut trims_next = false;
    loop {
        let end = reader.rest.find(&delimiters.left).unwrap_or(reader.rest.len());
        let mut plain = reader.take(end);
        if trims_next {
            plain = plain.trim_start_matches(is_space);
        }
        let location = reader.location;
        if reader.rest.is_empty() {
            push_text(&mut parts, plain);
            return Ok(parts);
        }
        reader.take(delimiters.left.len());
        if reader.rest.starts_with('-') && reader.rest[1..].starts_with(is_space) {
            reader.take(1);
            reader.skip_blanks();
            plain = plain.trim_end_matches(is_space);
        }
        push_text(&mut parts, plain);
        if reader.rest.starts_with("/*") {
            let Some(end) = reader.rest.find("*/") else { return Err(TemplateError::at(location, "unclosed comment")) };
            reader.take(end + 2);
            trims_next = reader.close(delimiters).ok_or_else(|| TemplateError::at(location, "comment ends before closing delimiter"))?;
            continue;
        }
        let (tokens, trims) = reader.action(delimiters, location)?;
        trims_next = trims;
        parts.push(TemplatePart::Action(tokens, location));
    }
}

fn push_text(parts: &mut Vec<TemplatePart>, text: &str) {
    if !text.is_empty() {
        parts.push(TemplatePart::Text(text.to_owned()));
    }
}

fn is_space(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\r' | '\n')
}

fn is_name(c: char) -> bool {
    c == '_' || c.is_alphanumeric()
}

struct Reader<'t> {
    rest: &'t str,
    location: SourceLocation,
}

impl<'t> Reader<'t> {
    fn take(&mut self, bytes: usize) -> &'t str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest;
        for c in taken.chars() {
            if c == '\n' {
                self.location = SourceLocation { line: self.location.line + 1, column: 1 };
            } else {
                self.location.column += 1;
            }
        }
        taken
    }

    fn take_while(&mut self, is_part: impl Fn(char) -> bool) -> &'t str {
        let end = self.rest.find(|c: char| !is_part(c)).unwrap_or(self.rest.len());
        self.take(end)
    }

    fn skip_blanks(&mut self) -> bool {
        !self.take_while(is_space).is_empty()
    }

    /// Consumes the end of an action. Returns whether it trims the blanks after it. `None`: the action continues.
    fn close(&mut self, delimiters: &Delimiters) -> Option<bool> {
        let blanks = self.rest.len() - self.rest.trim_start_matches(is_space).len();
        let after = &self.rest[blanks..];
        if after.starts_with(&delimiters.right) {
            self.take(blanks + delimiters.right.len());
            return Some(false);
        }
        let is_trim = blanks > 0 && after.strip_prefix('-').is_some_and(|after| after.starts_with(&delimiters.right));
        is_trim.then(|| {
            self.take(blanks + 1 + delimiters.right.len());
            true
        })
    }

    fn action(&mut self, delimiters: &Delimiters, opened: SourceLocation) -> Result<(Vec<Token>, bool), TemplateError> {
        let mut tokens = Vec::new();
        loop {
            if let Some(trims) = self.close(delimiters) {
                return Ok((tokens, trims));
            }
            let is_glued = !self.skip_blanks();
            let location = self.location;
            if self.rest.is_empty() {
                return Err(TemplateError::at(opened, "unclosed action"));
            }
            let kind = self.token()?;
            tokens.push(Token { kind, location, is_glued });
        }
    }

    fn token(&mut self) -> Result<Kind, TemplateError> {
        let location = self.location;
        let mut chars = self.rest.chars();
        let (first, second) = (chars.next().unwrap_or(' '), chars.next().unwrap_or(' '));
        let is_number = first.is_ascii_digit()
            || (first == '.' && second.is_ascii_digit())
            || (matches!(first, '-' | '+') && (second.is_ascii_digit() || second == '.'));
        Ok(match first {
            _ if is_number => return self.number(),
            '.' if is_name(second) => {
                self.take(1);
                Kind::Field(self.take_while(is_name).to_owned())
            }
            '$' => {
                self.take(1);
                Kind::Variable(format!("${}", self.take_while(is_name)))
            }
            '"' => Kind::Literal(Value::String(self.quoted('"')?)),
            '\'' => {
                let text = self.quoted('\'')?;
                let mut chars = text.chars();
                match (chars.next(), chars.next()) {
                    (Some(c), None) => Kind::Literal(u32::from(c).into()),
                    _ => return Err(TemplateError::at(location, "strings need double quotes: single quotes are for one character")),
                }
            }
            '`' => {
                self.take(1);
                let end = self.rest.find('`').ok_or_else(|| TemplateError::at(location, "unterminated raw quoted string"))?;
                let text = self.take(end).replace('\r', "");
                self.take(1);
                Kind::Literal(Value::String(text))
            }
            ':' if second == '=' => {
                self.take(2);
                Kind::Declare
            }
            c if is_name(c) => {
                let word = self.take_while(is_name);
                match word {
                    "true" => Kind::Literal(true.into()),
                    "false" => Kind::Literal(false.into()),
                    "nil" => Kind::Literal(Value::Null),
                    word => Kind::Word(word.to_owned()),
                }
            }
            c => {
                let kind = match c {
                    '.' => Kind::Dot,
                    '|' => Kind::Pipe,
                    ',' => Kind::Comma,
                    '=' => Kind::Assign,
                    '(' => Kind::Open,
                    ')' => Kind::Close,
                    c => return Err(TemplateError::at(location, format!("unexpected {c:?} in an action"))),
                };
                self.take(1);
                kind
            }
        })
    }

    fn number(&mut self) -> Result<Kind, TemplateError> {
        let location = self.location;
        let mut text = self.take_while(|c| is_name(c) || matches!(c, '.' | '+' | '-')).to_owned();
        text.retain(|c| c != '_');
        let (sign, digits) = match text.strip_prefix(['-', '+']) {
            Some(digits) => (if text.starts_with('-') { "-" } else { "" }, digits),
            None => ("", text.as_str()),
        };
        let lower = digits.to_ascii_lowercase();
        let radix =
            |start: &str, radix| lower.strip_prefix(start).and_then(|rest| i64::from_str_radix(&format!("{sign}{rest}"), radix).ok());
        let is_octal = lower.len() > 1 && lower.starts_with('0') && lower.bytes().all(|byte| byte.is_ascii_digit());
        let whole = radix("0x", 16).or_else(|| radix("0b", 2)).or_else(|| radix("0o", 8));
        let whole = whole.or_else(|| if is_octal { radix("0", 8) } else { text.parse().ok() });
        let number = whole.map(Number::from).or_else(|| text.parse().ok().and_then(Number::from_f64));
        number
            .map(|number| Kind::Literal(Value::Number(number)))
            .ok_or_else(|| TemplateError::at(location, format!("bad number syntax: {text:?}")))
    }

    /// Reads a quoted text with Go's escapes.
    fn quoted(&mut self, quote: char) -> Result<String, TemplateError> {
        let location = self.location;
        self.take(1);
        let mut text = String::new();
        let mut bytes = Vec::new();
        loop {
            let next =
                self.rest.chars().next().filter(|c| *c != '\n').ok_or_else(|| TemplateError::at(location, "unterminated quoted string"))?;
            self.take(next.len_utf8());
            if next == '\\' {
                let escaped = self.escape(quote).ok_or_else(|| TemplateError::at(location, "invalid escape in a quoted string"))?;
                match escaped {
                    Escaped::Letter(c) => {
                        flush(&mut bytes, &mut text);
                        text.push(c);
                    }
                    Escaped::Byte(byte) => bytes.push(byte),
                }
                continue;
            }
            flush(&mut bytes, &mut text);
            if next == quote {
                return Ok(text);
            }
            text.push(next);
        }
    }

    fn escape(&mut self, quote: char) -> Option<Escaped> {
        let c = self.rest.chars().next()?;
        self.take(c.len_utf8());
        let letter = match c {
            'a' => '\u{7}',
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\u{b}',
            '\\' => '\\',
            c if c == quote => c,
            'x' => return u8::from_str_radix(self.digits(2)?, 16).ok().map(Escaped::Byte),
            'u' => char::from_u32(u32::from_str_radix(self.digits(4)?, 16).ok()?)?,
            'U' => char::from_u32(u32::from_str_radix(self.digits(8)?, 16).ok()?)?,
            '0'..='3' => {
                let rest = self.digits(2)?;
                return u8::from_str_radix(&format!("{c}{rest}"), 8).ok().map(Escaped::Byte);
            }
            _ => return None,
        };
        Some(Escaped::Letter(letter))
    }

    fn digits(&mut self, count: usize) -> Option<&'t str> {
        let digits = self.rest.get(..count)?;
        self.take(count);
        Some(digits)
    }
}

enum Escaped {
    Letter(char),
    Byte(u8),
}

/// Appends escaped bytes: several may form one character.
fn flush(bytes: &mut Vec<u8>, text: &mut String) {
    if !bytes.is_empty() {
        text.push_str(&text_of(bytes));
        bytes.clear();
    }
}
