//! Paths and keys for which a plugin declares special rules. Pure.

use crate::StartError;
use crate::wire::pb;
use coffer_sdk::Access;

const PATTERNS_MAX: usize = 1024;

/// The special paths of a plugin.
#[derive(Clone, Debug, Default)]
pub(super) struct SpecialPaths(pb::Paths);

impl SpecialPaths {
    pub(super) fn new(paths: pb::Paths) -> Result<Self, StartError> {
        match paths.root.len() + paths.unauthenticated.len() + paths.local_storage.len() {
            ..=PATTERNS_MAX => Ok(Self(paths)),
            count => Err(StartError(format!("it declares {count} special paths, the limit is {PATTERNS_MAX}"))),
        }
    }

    /// Stands in for the paths of an auth method that has never started, so that a login gets the reason.
    pub(super) fn of_logins() -> Self {
        Self(pb::Paths { unauthenticated: vec!["login*".to_owned()], ..pb::Paths::default() })
    }

    pub(super) fn access(&self, path: &str) -> Access {
        let is_among = |patterns: &[String]| patterns.iter().any(|pattern| matches(pattern, path));
        match self {
            _ if is_among(&self.0.root) => Access::Sudo,
            _ if is_among(&self.0.unauthenticated) => Access::Unauthenticated,
            _ => Access::Policy,
        }
    }

    pub(super) fn local_prefixes(&self) -> impl Iterator<Item = &str> {
        self.0.local_storage.iter().filter(|prefix| !prefix.is_empty()).map(|prefix| prefix.trim_end_matches('*'))
    }

    pub(super) fn is_local(&self, key: &str) -> bool {
        self.local_prefixes().any(|prefix| key.starts_with(prefix))
    }
}

/// `+` matches one segment, and a final `*` the rest.
fn matches(pattern: &str, path: &str) -> bool {
    let (pattern, is_prefix) = pattern.strip_suffix('*').map_or((pattern, false), |prefix| (prefix, true));
    let (mut expected, mut segments) = (pattern.split('/').peekable(), path.split('/'));
    while let Some(part) = expected.next() {
        let is_open = is_prefix && expected.peek().is_none();
        if !segments.next().is_some_and(|segment| part == "+" || part == segment || is_open && segment.starts_with(part)) {
            return false;
        }
    }
    is_prefix || segments.next().is_none()
}

#[cfg(test)]
mod tests {
    use super::matches;

    #[test]
    fn patterns_match_whole_segments_unless_they_end_in_a_star() {
        for (pattern, path) in [("login", "login"), ("login/*", "login/a/b"), ("ca*", "ca_chain"), ("+/pem", "a/pem"), ("*", "")] {
            assert!(matches(pattern, path), "{pattern} {path}");
        }
        for (pattern, path) in [("login", "login/a"), ("login", "logins"), ("login/*", "login"), ("+/pem", "a/b/pem"), ("a/b*", "ab/b")] {
            assert!(!matches(pattern, path), "{pattern} {path}");
        }
    }
}
