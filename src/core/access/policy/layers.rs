//! The rules of an ACL, as layers that ACLs share. The most specific rule that matches a path decides alone. Pure.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::pattern::Pattern;
use super::rules::{Rule, RuleSet};

/// Each layer costs every decision a lookup, so further policies are copied into one.
const SHARED_LAYERS_MAX: usize = 8;

/// If several layers have a path, the first of them has the merged rule.
#[derive(Clone, Debug, Default)]
pub(super) struct RuleLayers(Vec<Arc<RuleSet>>);

impl RuleLayers {
    /// Combines the rules of policies. The largest ones are shared, and the size of the very largest costs nothing.
    pub(super) fn combine(mut shared: Vec<Arc<RuleSet>>) -> Self {
        shared.sort_by_key(|rules| Reverse(rules.len()));
        let copied = shared.split_off(shared.len().min(SHARED_LAYERS_MAX));
        let mut merged = RuleSet::default();
        for (path, rule) in copied.iter().flat_map(|rules| rules.all()) {
            merged.add(&path, rule.clone());
        }
        let mut overlaps = BTreeSet::new();
        for (position, rules) in shared.iter().chain(&copied).enumerate().skip(1) {
            let is_in_larger = |path: &str| shared.iter().take(position).any(|larger| larger.get(path).is_some());
            overlaps.extend(rules.all().map(|(path, _)| path).filter(|path| is_in_larger(path)));
        }
        for path in overlaps {
            for rule in shared.iter().filter_map(|rules| rules.get(&path)) {
                merged.add(&path, rule.clone());
            }
        }
        Self(shared).below(merged)
    }

    /// Returns these rules together with `added`.
    pub(super) fn with(&self, added: Vec<(String, Rule)>) -> Self {
        let mut top = RuleSet::default();
        for (path, rule) in added {
            if let (None, Some(existing)) = (top.get(&path), self.get(&path)) {
                top.add(&path, existing.clone());
            }
            top.add(&path, rule);
        }
        self.clone().below(top)
    }

    fn below(mut self, top: RuleSet) -> Self {
        if top.len() > 0 {
            self.0.insert(0, Arc::new(top));
        }
        self
    }

    /// The rule that decides on `path`.
    pub(super) fn matching(&self, path: &str, is_list: bool) -> Option<&Rule> {
        if !is_list {
            return self.exact(path).or_else(|| self.pattern(path).map(|(_, rule)| rule));
        }
        // A listing is of a folder: patterns that match the folder take precedence over those that match only its name.
        let name = path.strip_suffix('/').unwrap_or(path);
        let folder = format!("{name}/");
        if let Some(exact) = self.exact(&folder).or_else(|| self.exact(name)) {
            return Some(exact);
        }
        let decides = match (self.pattern(&folder), self.pattern(name)) {
            // A rule that denies a name also denies its listing, unless another rule is more specific.
            (Some((broad, _)), Some(named)) if named.1.capabilities.is_denied() && named.0.by_priority(broad).is_lt() => Some(named),
            (of_folder, of_name) => of_folder.or(of_name),
        };
        decides.map(|(_, rule)| rule)
    }

    fn get(&self, path: &str) -> Option<&Rule> {
        self.0.iter().find_map(|layer| layer.get(path))
    }

    fn exact(&self, path: &str) -> Option<&Rule> {
        self.0.iter().find_map(|layer| layer.exact(path))
    }

    /// Of equal patterns, `min_by` returns the first.
    fn pattern(&self, path: &str) -> Option<&(Pattern, Rule)> {
        self.0.iter().filter_map(|layer| layer.pattern(path)).min_by(|(one, _), (other, _)| one.by_priority(other))
    }

    /// Reports whether a rule allows anything on some path that starts with `folder`.
    pub(super) fn reaches(&self, folder: &str) -> bool {
        let paths = self.0.iter().flat_map(|layer| layer.reaching(folder));
        paths.filter_map(|path| self.get(&path)).any(|rule| !rule.capabilities.is_denied())
    }

    /// Returns each path and pattern once, with its merged rule.
    pub(super) fn all(&self) -> impl Iterator<Item = (Cow<'_, str>, &Rule)> {
        let of_all_layers = self.0.iter().flat_map(|layer| layer.all());
        of_all_layers.filter(|(path, rule)| self.get(path).is_some_and(|first| std::ptr::eq(first, *rule)))
    }

    /// Reports whether any path isn't in lower case.
    pub(super) fn has_capitals(&self) -> bool {
        self.0.iter().any(|layer| layer.has_capitals())
    }

    /// Returns all rules with their paths in lower case.
    pub(super) fn to_lowercase(&self) -> Self {
        Self::default().with(self.all().map(|(path, rule)| (path.to_lowercase(), rule.clone())).collect())
    }

    /// Returns the memory of the layers that at most one other owner has, which is usually their policy.
    pub(super) fn unshared_bytes(&self) -> usize {
        self.0.iter().filter(|layer| Arc::strong_count(layer) <= 2).map(|layer| layer.bytes()).sum()
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::sample::select;

    use super::super::Policy;
    use super::super::compiled::CompiledPolicy;
    use super::*;
    use coffer_testkit::inputs::always;

    const PATTERNS: &[&str] = &["*", "a", "a/", "a*", "a/*", "a/+", "+/b", "a/b", "a/b*", "a/+/c", "+/+/*", "A/b", "é/*"];
    const PATHS: &[&str] = &["a", "a/", "ab", "a/b", "a/bc", "a/b/c", "x/b", "x/y/z", "é/x", "aé"];

    fn compile(number: usize, blocks: &[(&str, &str)]) -> Arc<RuleSet> {
        let blocks: Vec<String> =
            blocks.iter().map(|(path, capability)| format!("path {path:?} {{ capabilities = [{capability:?}] }}")).collect();
        CompiledPolicy::new("", &number.to_string(), &Policy::parse(&blocks.join("\n")).unwrap()).rules
    }

    fn copies(policies: &[Arc<RuleSet>]) -> Vec<(String, Rule)> {
        policies.iter().flat_map(|rules| rules.all()).map(|(path, rule)| (path.into_owned(), rule.clone())).collect()
    }

    #[test]
    fn layers_decide_like_one_merged_set() {
        let block = (select(PATTERNS), select(&["read", "list", "update", "deny"][..]));
        always(vec(vec(block, 1..5), 1..14), 200, |policies| {
            let policies: Vec<_> = policies.iter().enumerate().map(|(number, blocks)| compile(number, blocks)).collect();
            let merged = RuleLayers::default().with(copies(&policies));
            let layered = RuleLayers::combine(policies[1..].to_vec()).with(copies(&policies[..1]));
            assert_eq!(layered.all().count(), merged.all().count());
            for path in PATHS {
                let decide = |rules: &RuleLayers| {
                    [false, true]
                        .map(|is_list| rules.matching(path, is_list).map(|rule| (rule.capabilities.names(), rule.policies.clone())))
                };
                assert_eq!(decide(&layered), decide(&merged));
                assert_eq!(decide(&layered.to_lowercase()), decide(&merged.to_lowercase()));
                assert_eq!(layered.reaches(path), merged.reaches(path));
            }
        });
    }
}
