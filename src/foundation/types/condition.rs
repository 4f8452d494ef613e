//! Conditional writes: the state that a write expects of its object.

/// Requests [`ETAG`] in the response to a read. Other reads compute none.
pub const WANTS_ETAG: &str = "x-coffer-wants-etag";
/// The tag of an object, in quotes.
pub const ETAG: &str = "etag";
/// Request header with a tag, or `*`.
pub const IF_MATCH: &str = "if-match";
/// Request header whose only value is `*`.
pub const IF_NONE_MATCH: &str = "if-none-match";

const TAG_BYTES_MAX: usize = 128;

/// The condition of a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The object doesn't exist.
    Absent,
    /// The object exists.
    Present,
    /// The object still has this tag, which is without quotes.
    Unchanged(String),
}

impl Condition {
    /// Parses the value of [`IF_MATCH`]. Shells remove the quotes of a tag, so they are optional.
    pub fn of_match(value: &str) -> Option<Self> {
        let tag = value.strip_circumfix('"', '"').unwrap_or(value);
        let is_tag = (1..=TAG_BYTES_MAX).contains(&tag.len()) && tag.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'.');
        if value == "*" { Some(Self::Present) } else { is_tag.then(|| Self::Unchanged(tag.to_owned())) }
    }

    /// Parses a header; `None` if it is no valid condition.
    pub fn of_header(name: &str, value: &str) -> Option<Self> {
        match (name, value) {
            (IF_NONE_MATCH, "*") => Some(Self::Absent),
            (IF_MATCH, value) => Self::of_match(value),
            _ => None,
        }
    }

    /// Returns the name and the value of its header.
    pub fn header(&self) -> (&'static str, String) {
        match self {
            Self::Absent => (IF_NONE_MATCH, "*".to_owned()),
            Self::Present => (IF_MATCH, "*".to_owned()),
            Self::Unchanged(tag) => (IF_MATCH, format!("\"{tag}\"")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_is_one_strong_tag_or_a_star() {
        for condition in [Condition::Absent, Condition::Present, Condition::Unchanged("a1.b2".to_owned())] {
            let (name, value) = condition.header();
            assert_eq!(Condition::of_header(name, &value), Some(condition));
        }
        assert_eq!(Condition::of_match("a1"), Condition::of_match("\"a1\""));
        for (name, value) in [(IF_MATCH, ""), (IF_MATCH, "W/\"a\""), (IF_MATCH, "\"a\", \"b\""), (IF_NONE_MATCH, "\"a\"")] {
            assert_eq!(Condition::of_header(name, value), None, "{value}");
        }
    }
}
