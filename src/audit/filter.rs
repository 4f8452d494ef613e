//! The options `filter` and `fallback`: which records a device gets. Pure.
//!
//! A filter is an expression in Vault's syntax, such as `namespace == "team/" and not operation == read`.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::vec::IntoIter;

use regex::Regex;

use super::{AuditError, Event, option};

/// Maximum length of a filter, in bytes.
const FILTER_BYTES_MAX: usize = 4096;
/// Maximum nesting of parentheses and negations, which the parser follows by recursion.
const DEPTH_MAX: usize = 32;
/// Fields of a record that a filter can test.
const FIELDS: [&str; 5] = ["mount_point", "mount_type", "namespace", "operation", "path"];

/// Records that a device gets.
#[derive(Debug, Default)]
pub enum Selection {
    /// Every record.
    #[default]
    All,
    /// Records that match.
    Filter(Filter),
    /// Records that no other device has written.
    Fallback,
}

impl Selection {
    /// Reads the options of a device.
    ///
    /// # Errors
    /// If the filter is invalid, or the device is also the fallback.
    pub fn parse(options: &BTreeMap<String, String>) -> Result<Self, AuditError> {
        match (option(options, "filter"), super::flag(options, "fallback", false)?) {
            (None, false) => Ok(Self::All),
            (None, true) => Ok(Self::Fallback),
            (Some(text), false) => {
                Filter::parse(text).map(Self::Filter).map_err(|error| AuditError::Options(format!("option filter: {error}")))
            }
            (Some(_), true) => Err(AuditError::Options("a fallback device cannot have a filter".to_owned())),
        }
    }

    /// Reports whether the device gets the record of `event`, whatever other devices do.
    pub(super) fn includes(&self, event: &Event<'_>) -> bool {
        match self {
            Self::All => true,
            Self::Fallback => false,
            Self::Filter(Filter(expression)) => {
                let (mount_point, mount_type) = event.place.map_or(("", ""), |mount| (mount.mount_point, mount.mount_type));
                let (namespace, path) = (event.namespace.map_or("", |namespace| &namespace.path), event.request.path.as_str());
                expression.matches(&[
                    mount_point,
                    mount_type,
                    namespace,
                    event.operation.name(),
                    path.strip_prefix(namespace).unwrap_or(path),
                ])
            }
        }
    }
}

/// Parsed filter.
#[derive(Debug)]
pub struct Filter(Expression);

/// Numbers are indexes of [`FIELDS`].
#[derive(Debug)]
enum Expression {
    Equals(usize, String),
    Contains(usize, String),
    Matches(usize, Regex),
    Not(Box<Self>),
    All(Vec<Self>),
    Any(Vec<Self>),
}

impl Expression {
    fn matches(&self, values: &[&str; FIELDS.len()]) -> bool {
        match self {
            Self::Equals(field, text) => values[*field] == text,
            Self::Contains(field, text) => values[*field].contains(text.as_str()),
            Self::Matches(field, pattern) => pattern.is_match(values[*field]),
            Self::Not(inner) => !inner.matches(values),
            Self::All(parts) => parts.iter().all(|part| part.matches(values)),
            Self::Any(parts) => parts.iter().any(|part| part.matches(values)),
        }
    }

    fn negated_if(self, is_negated: bool) -> Self {
        if is_negated { Self::Not(Box::new(self)) } else { self }
    }
}

impl Filter {
    fn parse(text: &str) -> Result<Self, String> {
        if text.len() > FILTER_BYTES_MAX {
            return Err(format!("it is longer than {FILTER_BYTES_MAX} bytes"));
        }
        let mut parser = Parser(tokens(text)?.into_iter().peekable());
        let expression = parser.any(0)?;
        parser.0.next().map_or(Ok(Self(expression)), |token| Err(format!("unexpected {token}")))
    }
}

/// Splits a filter into operators, words, and texts with their quotes.
fn tokens(text: &str) -> Result<Vec<&str>, String> {
    let pattern = Regex::new(r#"^("(\\.|[^"\\])*"|`[^`]*`|[=!]=|[()]|[\w/.-]+)"#).expect("the pattern is valid");
    let (mut tokens, mut rest) = (Vec::new(), text.trim_start());
    while !rest.is_empty() {
        let token = pattern.find(rest).ok_or_else(|| format!("unexpected {rest}"))?.as_str();
        tokens.push(token);
        rest = rest[token.len()..].trim_start();
    }
    Ok(tokens)
}

fn field(token: &str) -> Result<usize, String> {
    FIELDS.iter().position(|field| *field == token).ok_or_else(|| format!("unknown field {token}: use {}", FIELDS.join(", ")))
}

fn value(token: &str) -> Result<String, String> {
    match token.chars().next() {
        Some('"') => serde_json::from_str(token).map_err(|_| format!("invalid escape sequence in {token}")),
        Some('(' | ')' | '=' | '!') => Err(format!("unexpected {token}")),
        _ => Ok(token.trim_matches('`').to_owned()),
    }
}

/// Recursive descent parser: `not` binds most tightly, then `and`, then `or`.
struct Parser<'t>(Peekable<IntoIter<&'t str>>);

impl<'t> Parser<'t> {
    fn take(&mut self) -> Result<&'t str, String> {
        self.0.next().ok_or_else(|| "the expression is incomplete".to_owned())
    }

    fn skip(&mut self, token: &str) -> bool {
        self.0.next_if(|next| *next == token).is_some()
    }

    fn any(&mut self, depth: usize) -> Result<Expression, String> {
        let mut alternatives = Vec::new();
        while alternatives.is_empty() || self.skip("or") {
            let mut parts = vec![self.term(depth)?];
            while self.skip("and") {
                parts.push(self.term(depth)?);
            }
            alternatives.push(Expression::All(parts));
        }
        Ok(Expression::Any(alternatives))
    }

    fn term(&mut self, depth: usize) -> Result<Expression, String> {
        if depth == DEPTH_MAX {
            return Err(format!("it has more than {DEPTH_MAX} levels"));
        }
        match self.take()? {
            "not" => Ok(self.term(depth + 1)?.negated_if(true)),
            "(" => {
                let inner = self.any(depth + 1)?;
                if self.skip(")") { Ok(inner) } else { Err("a parenthesis is not closed".to_owned()) }
            }
            left => self.comparison(left),
        }
    }

    fn comparison(&mut self, left: &str) -> Result<Expression, String> {
        let is_negated = self.skip("not");
        let expression = match self.take()? {
            operator @ ("==" | "!=") if !is_negated => Expression::Equals(field(left)?, value(self.take()?)?).negated_if(operator == "!="),
            "contains" => Expression::Contains(field(left)?, value(self.take()?)?),
            "in" => Expression::Contains(field(self.take()?)?, value(left)?),
            "matches" => Expression::Matches(field(left)?, Regex::new(&value(self.take()?)?).map_err(|error| error.to_string())?),
            "is" if !is_negated => {
                let empty = Expression::Equals(field(left)?, String::new()).negated_if(self.skip("not"));
                self.skip("empty").then_some(empty).ok_or("`is` needs `empty` or `not empty`")?
            }
            other => return Err(format!("unknown operator {other}")),
        };
        Ok(expression.negated_if(is_negated))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_test_the_fields_of_a_record() {
        for (text, expected) in [
            (r#"namespace=="team/""#, true),
            ("namespace != `team/`", false),
            ("namespace is not empty", true),
            (r#"mount_point matches "^team/""#, true),
            (r#"path not matches "^kv/\\w""#, false),
            (r#""v/" in path and "x" not in mount_type and path contains kv"#, true),
            ("mount_type == kv or operation == list and namespace is empty", true),
            ("(mount_type == kv or operation == list) and namespace is empty", false),
            ("not operation == read or not mount_type == kv", false),
        ] {
            assert_eq!(Filter::parse(text).unwrap().0.matches(&["team/kv/", "kv", "team/", "read", "kv/x"]), expected, "{text}");
        }
    }

    #[test]
    fn invalid_filters_are_rejected_with_the_reason() {
        for (text, part) in [
            ("tenant == a", "unknown field tenant"),
            ("path = a", "unexpected = a"),
            ("path == \"a", "unexpected \"a"),
            ("path ==", "incomplete"),
            ("path == a b", "unexpected b"),
            ("path not == a", "unknown operator"),
            ("(path == a", "not closed"),
            ("path matches `(`", "unclosed group"),
            ("(".repeat(1000).as_str(), "levels"),
        ] {
            let error = Filter::parse(text).unwrap_err();
            assert!(error.contains(part), "{text}: {error}");
        }
    }
}
