//! Properties of all policies (see `types::properties`), and a comparison with a second implementation of the documented rules.

use super::{Acl, Policy};
use coffer_sdk::{FieldData, Operation};
use coffer_types::ApiPath;

/// Any parsed policy decides on any path, consistently with the capabilities that it reports. A zero byte separates the text from the path.
pub fn policy(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    let (text, path) = text.split_once('\0').unwrap_or((text, "secret/data/a"));
    let (Ok(policy), Ok(path)) = (Policy::parse(text), ApiPath::parse(path.trim_end_matches('/'))) else { return };
    policy.find_ineffective_rules();
    let acl = Acl::compile([("p", &policy)], None);
    let shown = acl.capabilities(path.as_str());
    let is_allowed = acl.decide(Operation::Read, path.as_str(), &FieldData::default(), None).is_allowed;
    assert!(!is_allowed || shown.contains(&"read"), "{shown:?}");
}

#[cfg(test)]
mod tests {
    use std::cmp::Reverse;

    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::{select, subsequence};

    use super::*;
    use coffer_testkit::inputs::{always, check};

    #[test]
    fn policies_decide_or_are_refused() {
        check(policy, 5_000, "policy");
    }

    /// One `path` block: pattern and capabilities.
    type Block = (String, Vec<&'static str>);

    fn parts(of: &'static [&'static str]) -> impl Strategy<Value = String> {
        vec(select(of), 1..4).prop_map(|parts| parts.join("/"))
    }

    fn blocks() -> impl Strategy<Value = Vec<Vec<Block>>> {
        let pattern = (parts(&["a", "b", "ab", "+", "+"]), select(&["", "", "*", "/*", "/"][..]));
        let pattern = pattern.prop_map(|(body, end)| body + end).prop_filter("it is refused", |pattern| !pattern.contains("+*"));
        let capabilities = subsequence(vec!["read", "list", "update", "delete", "sudo", "deny"], 0..4);
        // Most blocks have no `deny`, which would hide the other capabilities.
        let capabilities = (capabilities, any::<bool>()).prop_map(|(mut names, may_deny)| {
            names.retain(|name| may_deny || *name != "deny");
            names
        });
        vec(vec((pattern, capabilities), 0..5), 1..4)
    }

    /// `+` matches one part, which may be empty only at the end, so that a rule for all objects of a folder includes its listing. `*` at
    /// the end matches any rest.
    fn matches(pattern: &str, path: &str) -> bool {
        let (body, is_prefix) = pattern.strip_suffix('*').map_or((pattern, false), |body| (body, true));
        let (wanted, given): (Vec<&str>, Vec<&str>) = (body.split('/').collect(), path.split('/').collect());
        let last = wanted.len() - 1;
        let fits = |at: usize| match (wanted[at], given[at]) {
            ("+", part) => !part.is_empty() || at == last,
            (literal, part) if is_prefix && at == last => part.starts_with(literal),
            (literal, part) => part == literal,
        };
        (given.len() == wanted.len() || is_prefix && given.len() > wanted.len()) && (0..wanted.len()).all(fits)
    }

    /// Returns the pattern that decides on `path`: the path itself, or the most specific match.
    fn deciding<'b>(blocks: &'b [Block], path: &str) -> Option<&'b str> {
        let patterns = blocks.iter().map(|(pattern, _)| pattern.as_str());
        let is_wild = |pattern: &&str| pattern.ends_with('*') || pattern.split('/').any(|part| part == "+");
        let rank = |pattern: &&str| {
            let first = pattern.split_inclusive('/').take_while(|part| part.trim_end_matches('/') != "+").map(str::len).sum::<usize>();
            let first = if pattern.ends_with('*') { first.min(pattern.len() - 1) } else { first };
            let pluses = pattern.split('/').filter(|part| *part == "+").count();
            (first, !pattern.ends_with('*'), Reverse(pluses), pattern.len(), pattern.to_string())
        };
        patterns
            .clone()
            .find(|pattern| *pattern == path && !is_wild(pattern))
            .or_else(|| patterns.filter(is_wild).filter(|pattern| matches(pattern, path)).max_by_key(rank))
    }

    /// Reports whether all blocks with this pattern together allow the capability.
    fn allow(blocks: &[Block], pattern: &str, capability: &str) -> bool {
        let mut names = blocks.iter().filter(|(of, _)| of == pattern).flat_map(|(_, names)| names);
        names.clone().all(|name| *name != "deny") && names.any(|name| *name == capability)
    }

    mod slow {
        use super::*;

        #[test]
        fn random_policies_decide_as_documented() {
            let paths = vec(parts(&["a", "b", "ab", "c"]), 12);
            always((blocks(), paths), 5_000, |(policies, paths)| {
                let text = |blocks: &Vec<Block>| {
                    let lines = blocks.iter().map(|(pattern, names)| format!("path {pattern:?} {{ capabilities = {names:?} }}\n"));
                    lines.collect::<String>()
                };
                let parsed: Vec<Policy> = policies.iter().map(|blocks| Policy::parse(&text(blocks)).unwrap()).collect();
                let acl = Acl::compile(parsed.iter().map(|policy| ("p", policy)), None);
                let blocks = policies.concat();
                for path in paths {
                    for (operation, capability) in [(Operation::Read, "read"), (Operation::Update, "update"), (Operation::Delete, "delete")]
                    {
                        let decision = acl.decide(operation, &path, &FieldData::default(), None);
                        let pattern = deciding(&blocks, &path);
                        let expected = pattern.is_some_and(|pattern| allow(&blocks, pattern, capability));
                        assert_eq!(decision.is_allowed, expected, "{operation:?} {path}, decided by {pattern:?}");
                        let is_sudo = pattern.is_some_and(|pattern| allow(&blocks, pattern, "sudo"));
                        assert_eq!(decision.is_sudo, expected && is_sudo, "sudo {operation:?} {path}, decided by {pattern:?}");
                    }
                    // A rule for the folder precedes one for its name, but doesn't bypass a `deny` of the name.
                    let folder = format!("{path}/");
                    let exact = [folder.as_str(), &path].into_iter().find(|exact| blocks.iter().any(|(pattern, _)| pattern == exact));
                    let pattern = exact.or_else(|| deciding(&blocks, &folder)).or_else(|| deciding(&blocks, &path));
                    let expected = pattern.is_some_and(|pattern| allow(&blocks, pattern, "list"));
                    let is_denied =
                        |pattern: &str| ["read", "list", "update", "delete", "sudo"].iter().all(|name| !allow(&blocks, pattern, name));
                    let may_be_stricter = deciding(&blocks, &path).is_some_and(is_denied);
                    let is_allowed = acl.decide(Operation::List, &folder, &FieldData::default(), None).is_allowed;
                    assert!(is_allowed == expected || expected && may_be_stricter, "list {folder}, decided by {pattern:?}: {is_allowed}");
                }
            });
        }
    }
}
