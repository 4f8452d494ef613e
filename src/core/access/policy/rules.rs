//! Index of rules by path. Rules with equal paths are merged. Pure.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};

use super::capability::{Capabilities, Capability};
use super::factor::Factor;
use super::parameters::Constraints;
use super::pattern::Pattern;

/// Capabilities and constraints of one path, merged over all policies that have it.
#[derive(Clone, Debug)]
pub(super) struct Rule {
    pub(super) capabilities: Capabilities,
    pub(super) constraints: Constraints,
    /// Names of these policies, sorted.
    pub(super) policies: Vec<String>,
}

impl Rule {
    pub(super) fn factors(&self, capability: Capability) -> impl Iterator<Item = &Factor> {
        self.constraints.factors.iter().filter(move |factor| factor.controls(capability)).map(|factor| &factor.factor)
    }

    fn merge(&mut self, other: Self) {
        self.capabilities = self.capabilities.union(other.capabilities);
        self.constraints.merge(&other.constraints);
        for policy in other.policies {
            if let Err(position) = self.policies.binary_search(&policy) {
                self.policies.insert(position, policy);
            }
        }
    }
}

/// Patterns with one [`Pattern::literal`], the most specific first.
type Candidates = Vec<(Pattern, Rule)>;

/// Rules with distinct paths.
#[derive(Clone, Debug, Default)]
pub(super) struct RuleSet {
    exact: HashMap<String, Rule>,
    /// By the length and the text of their literal. A longer one has priority.
    patterns: BTreeMap<usize, BTreeMap<String, Candidates>>,
    len: usize,
    bytes: usize,
    has_capitals: bool,
}

impl RuleSet {
    /// Adds a rule, or merges it with that of the same path.
    pub(super) fn add(&mut self, path: &str, rule: Rule) {
        self.has_capitals |= path.chars().any(char::is_uppercase);
        // The maps have about as much spare capacity as contents.
        self.bytes += 2 * (size_of::<(Pattern, Rule)>() + path.len()) + rule.constraints.heap_bytes();
        if let Some(pattern) = Pattern::parse(path) {
            let literal = pattern.literal();
            let of_length = self.patterns.entry(literal.len()).or_default();
            let candidates = of_length.entry(literal.to_owned()).or_insert_with(|| Vec::with_capacity(1));
            match candidates.binary_search_by(|(other, _)| other.by_priority(&pattern)) {
                Ok(position) => return candidates[position].1.merge(rule),
                Err(position) => candidates.insert(position, (pattern, rule)),
            }
        } else if let Some(existing) = self.exact.get_mut(path) {
            return existing.merge(rule);
        } else {
            self.exact.insert(path.to_owned(), rule);
        }
        self.len += 1;
    }

    /// Returns the rule whose path or pattern has this text.
    pub(super) fn get(&self, path: &str) -> Option<&Rule> {
        let Some(pattern) = Pattern::parse(path) else { return self.exact(path) };
        let candidates = self.patterns.get(&pattern.literal().len())?.get(pattern.literal())?;
        let position = candidates.binary_search_by(|(other, _)| other.by_priority(&pattern)).ok()?;
        Some(&candidates[position].1)
    }

    pub(super) fn exact(&self, path: &str) -> Option<&Rule> {
        self.exact.get(path)
    }

    /// Returns the most specific pattern that matches `path`, with its rule.
    pub(super) fn pattern(&self, path: &str) -> Option<&(Pattern, Rule)> {
        let longest_first = self.patterns.range(..=path.len()).rev();
        let mut candidates = longest_first.filter_map(|(length, by_literal)| by_literal.get(path.get(..*length)?)).flatten();
        candidates.find(|(pattern, _)| pattern.matches(path))
    }

    fn all_patterns(&self) -> impl Iterator<Item = &(Pattern, Rule)> {
        self.patterns.values().flat_map(BTreeMap::values).flatten()
    }

    /// Returns paths and patterns as their policies have them, with their rules.
    pub(super) fn all(&self) -> impl Iterator<Item = (Cow<'_, str>, &Rule)> {
        let exact = self.exact.iter().map(|(path, rule)| (Cow::Borrowed(path.as_str()), rule));
        exact.chain(self.all_patterns().map(|(pattern, rule)| (pattern.text(), rule)))
    }

    /// Returns the paths and patterns that match some path that starts with `folder`.
    pub(super) fn reaching(&self, folder: &str) -> impl Iterator<Item = Cow<'_, str>> {
        let exact = self.exact.keys().filter(move |path| path.starts_with(folder)).map(Cow::from);
        exact.chain(self.all_patterns().filter(move |(pattern, _)| pattern.reaches(folder)).map(|(pattern, _)| pattern.text()))
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Returns the estimated memory.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn has_capitals(&self) -> bool {
        self.has_capitals
    }
}
