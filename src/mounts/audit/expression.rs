//! Filter expressions in Vault's syntax, such as `namespace == "team/" and not operation == read`. Pure.

use std::iter::Peekable;
use std::vec::IntoIter;

use regex::{Regex, RegexBuilder};

/// Maximum length of a filter, in bytes.
const FILTER_BYTES_MAX: usize = 4096;
/// Maximum compiled size of all patterns of a filter together.
const PATTERN_BYTES_MAX: usize = 16 << 20;
/// Maximum nesting of parentheses and negations, which the parser follows by recursion.
const DEPTH_MAX: usize = 32;

/// Parsed filter.
#[derive(Debug)]
pub struct Filter<const N: usize>(Expression);

/// Numbers are indexes of fields.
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
    fn matches(&self, values: &[&str]) -> bool {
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

impl<const N: usize> Filter<N> {
    /// Reports whether `values`, in the order of the fields, satisfy the filter.
    pub fn matches(&self, values: [&str; N]) -> bool {
        self.0.matches(&values)
    }

    /// Parses a filter that may test `fields`.
    ///
    /// # Errors
    /// If the filter is invalid. The text is for the client.
    pub fn parse(text: &str, fields: &[&str; N]) -> Result<Self, String> {
        if text.len() > FILTER_BYTES_MAX {
            return Err(format!("it is longer than {FILTER_BYTES_MAX} bytes"));
        }
        let tokens = tokens(text)?;
        let pattern_bytes_max = PATTERN_BYTES_MAX / tokens.iter().filter(|token| **token == "matches").count().max(1);
        let mut parser = Parser { tokens: tokens.into_iter().peekable(), fields, pattern_bytes_max };
        let expression = parser.any(0)?;
        parser.tokens.next().map_or(Ok(Self(expression)), |token| Err(format!("unexpected {token}")))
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

fn value(token: &str) -> Result<String, String> {
    match token.chars().next() {
        Some('"') => serde_json::from_str(token).map_err(|_| format!("invalid escape sequence in {token}")),
        Some('(' | ')' | '=' | '!') => Err(format!("unexpected {token}")),
        _ => Ok(token.trim_matches('`').to_owned()),
    }
}

/// Recursive descent parser: `not` binds most tightly, then `and`, then `or`.
struct Parser<'t> {
    tokens: Peekable<IntoIter<&'t str>>,
    fields: &'t [&'t str],
    pattern_bytes_max: usize,
}

impl<'t> Parser<'t> {
    fn take(&mut self) -> Result<&'t str, String> {
        self.tokens.next().ok_or_else(|| "the expression is incomplete".to_owned())
    }

    fn pattern(&mut self) -> Result<Regex, String> {
        let limit = self.pattern_bytes_max;
        RegexBuilder::new(&value(self.take()?)?).size_limit(limit).dfa_size_limit(limit / 8).build().map_err(|error| error.to_string())
    }

    /// A field is a name, or a JSON pointer in quotes.
    fn field(&self, token: &str) -> Result<usize, String> {
        let name = token.strip_prefix("\"/").and_then(|rest| rest.strip_suffix('"')).unwrap_or(token);
        self.fields.iter().position(|field| *field == name).ok_or_else(|| format!("unknown field {name}: use {}", self.fields.join(", ")))
    }

    fn skip(&mut self, token: &str) -> bool {
        self.tokens.next_if(|next| *next == token).is_some()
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
            operator @ ("==" | "!=") if !is_negated => {
                Expression::Equals(self.field(left)?, value(self.take()?)?).negated_if(operator == "!=")
            }
            "contains" => Expression::Contains(self.field(left)?, value(self.take()?)?),
            "in" => Expression::Contains(self.take().and_then(|name| self.field(name))?, value(left)?),
            "matches" => Expression::Matches(self.field(left)?, self.pattern()?),
            "is" if !is_negated => {
                let empty = Expression::Equals(self.field(left)?, String::new()).negated_if(self.skip("not"));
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
    use crate::selection::FIELDS;

    #[test]
    fn filters_test_the_fields_of_a_record() {
        for (text, expected) in [
            (r#"namespace=="team/""#, true),
            ("namespace != `team/`", false),
            ("namespace is not empty", true),
            (r#""/mount_type" == kv"#, true),
            (r#"mount_point matches "^team/""#, true),
            (r#"path not matches "^kv/\\w""#, false),
            (r#""v/" in path and "x" not in mount_type and path contains kv"#, true),
            ("mount_type == kv or operation == list and namespace is empty", true),
            ("(mount_type == kv or operation == list) and namespace is empty", false),
            ("not operation == read or not mount_type == kv", false),
        ] {
            assert_eq!(Filter::parse(text, &FIELDS).unwrap().matches(["team/kv/", "kv", "team/", "read", "kv/x"]), expected, "{text}");
        }
    }

    #[test]
    fn invalid_filters_are_rejected_with_the_reason() {
        for (text, part) in [
            ("tenant == a", "unknown field tenant"),
            ("path = a", "unexpected = a"),
            ("path == \"a", "unexpected \"a"),
            ("path ==", "incomplete"),
            (&[r"path matches `\w{50}`"; 150].join(" or "), "size limit"),
            ("path == a b", "unexpected b"),
            ("path not == a", "unknown operator"),
            ("(path == a", "not closed"),
            ("path matches `(`", "unclosed group"),
            ("(".repeat(1000).as_str(), "levels"),
        ] {
            let error = Filter::parse(text, &FIELDS).unwrap_err();
            assert!(error.contains(part), "{text}: {error}");
        }
    }
}
