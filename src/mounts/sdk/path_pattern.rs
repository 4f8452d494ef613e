//! Path patterns: matches a request's path and captures the values of placeholders. [`Route::pattern`](super::Route) describes the syntax.

/// Maximum number of placeholders in a pattern. Fixed, so that matching allocates nothing.
const CAPTURES_MAX: usize = 4;

/// Values of a route's placeholders.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Captures<'p>([(&'static str, &'p str); CAPTURES_MAX]);

impl<'p> Captures<'p> {
    /// Returns the value of `name`; empty if the pattern has no such placeholder.
    pub fn get(&self, name: &str) -> &'p str {
        self.0.iter().find(|(placeholder, _)| *placeholder == name).map_or("", |(_, text)| *text)
    }

    /// Adds a value. There is always a free slot, because patterns with more placeholders never match.
    #[must_use]
    fn add(&mut self, name: &'static str, text: &'p str) -> bool {
        let free = self.0.iter_mut().find(|(placeholder, _)| placeholder.is_empty());
        free.map(|slot| *slot = (name, text)).is_some()
    }

    /// Reports whether the pattern has the placeholder `name`.
    pub fn has(&self, name: &str) -> bool {
        !name.is_empty() && self.0.iter().any(|(placeholder, _)| *placeholder == name)
    }
}

/// Returns the captured values if `pattern` matches `path`.
pub(super) fn match_pattern<'p>(pattern: &'static str, path: &'p str) -> Option<Captures<'p>> {
    // Most patterns of a table differ from the path in their first bytes.
    let literal = pattern.bytes().take_while(|byte| !matches!(byte, b'/' | b':' | b'*'));
    if literal.zip(path.bytes()).any(|(expected, byte)| expected != byte) {
        return None;
    }
    let mut captures = Captures::default();
    let mut rest = path;
    let mut parts = pattern.split('/').peekable();
    while let Some(part) = parts.next() {
        if let Some(name) = part.strip_prefix('*') {
            let end = pattern.rsplit_once(part).map_or("", |(_, end)| end);
            let rest = if end.is_empty() { rest } else { rest.trim_end_matches('/').strip_suffix(end)? };
            return captures.add(name, rest).then_some(captures);
        }
        let is_last = parts.peek().is_none();
        let (head, tail) = match rest.split_once('/') {
            Some((head, tail)) if !is_last => (head, tail),
            None if !is_last => {
                // `a/*rest` also matches `a`.
                let rest_is_open = parts.peek().is_some_and(|next| next.starts_with('*'));
                if rest_is_open { (rest, "") } else { return None }
            }
            // A trailing slash after the last part is ignored.
            _ => (rest.strip_suffix('/').unwrap_or(rest), ""),
        };
        if head.contains('/') {
            return None;
        }
        match part.strip_prefix(':') {
            Some(_) if head.is_empty() => return None,
            Some(name) if captures.add(name, head) => {}
            Some(_) => return None,
            None if part == head => {}
            None => return None,
        }
        rest = tail;
    }
    Some(captures)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(pattern: &'static str, path: &str, expected: Option<&[(&str, &str)]>) {
        let matched = match_pattern(pattern, path);
        let pairs = matched.map(|captures| captures.0.into_iter().filter(|(name, _)| !name.is_empty()).collect::<Vec<_>>());
        assert_eq!(pairs.as_deref(), expected, "{pattern} {path}");
    }

    #[test]
    fn patterns_match_whole_paths() {
        check("config", "config", Some(&[]));
        check("config", "config/", Some(&[]));
        check("config", "config/a", None);
        check("data/*path", "data/a/b", Some(&[("path", "a/b")]));
        check("data/*path", "data/", Some(&[("path", "")]));
        check("data/*path", "data", Some(&[("path", "")]));
        check("data/*path", "dat", None);
        check("users/:name", "users/bob", Some(&[("name", "bob")]));
        check("users/:name", "users/", None);
        check("users/:name/password", "users/bob/password", Some(&[("name", "bob")]));
        check("users/:name/password", "users/bob", None);
        check("export/:type/:name/:version", "export/key/k/2", Some(&[("type", "key"), ("name", "k"), ("version", "2")]));
        check("mounts/*path/tune", "mounts/a/b/tune", Some(&[("path", "a/b")]));
        check("mounts/*path/tune", "mounts/a/tune/", Some(&[("path", "a")]));
        check("mounts/*path/tune", "mounts/tune", None);
        check("mounts/*path/tune", "mounts/a", None);
        check("mounts/*path/tune", "mounts", None);
        check("*path", "", Some(&[("path", "")]));
        check("*path", "a/b/", Some(&[("path", "a/b/")]));
        check("", "", Some(&[]));
        check("", "a", None);
    }
}
