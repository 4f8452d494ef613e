//! Explains decisions of an ACL to people: the rule that decides on a path, and the policies that contain it. Pure.

use std::cmp::Reverse;

use super::acl::Acl;
use super::capability::Capability;
use super::parameters::Constraints;
use super::rules::Rule;
use coffer_sdk::Operation;

/// Decision with the rule behind it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Explanation {
    /// Whether the rule has the capability of the operation.
    pub is_allowed: bool,
    /// Whether the operation is also allowed on endpoints that require `sudo`.
    pub is_sudo: bool,
    /// Whether the rule also limits request fields or response wrapping, which the explanation ignores.
    pub is_conditional: bool,
    /// Path of the rule, as in the policy. Empty if no rule matches, and for the root policy.
    pub rule: String,
    /// Capabilities of the rule, in alphabetical order.
    pub capabilities: Vec<&'static str>,
    /// Policies that contain the rule.
    pub policies: Vec<String>,
}

/// Returns how many parts of `pattern` appear in `path`, in their order, and the length of their common beginning.
fn similarity(pattern: &str, path: &str) -> (usize, usize) {
    let mut parts = path.split('/');
    let mut common = 0;
    for part in pattern.split('/').map(|part| part.trim_end_matches('*')).filter(|part| !matches!(*part, "" | "+")) {
        let mut rest = parts.clone();
        if rest.any(|other| other == part) {
            parts = rest;
            common += 1;
        }
    }
    (common, pattern.bytes().zip(path.bytes()).take_while(|(ours, theirs)| ours == theirs).count())
}

impl Acl {
    /// Returns the rule that allows `operation` on the path below `folder` that is most like `path`, with its policies.
    pub fn nearest_rule(&self, operation: Operation, folder: &str, path: &str) -> Option<(String, Vec<String>)> {
        let needed = Capability::needed(operation)?;
        let allows = |rule: &Rule| !rule.capabilities.is_denied() && rule.capabilities.has(needed);
        let candidates = self.rules.all().filter(|(pattern, rule)| pattern.starts_with(folder) && allows(rule));
        let (pattern, rule) = candidates.max_by_key(|(pattern, _)| (similarity(pattern, path), Reverse(pattern.clone())))?;
        Some((pattern.into_owned(), rule.policies.clone()))
    }

    /// Reports whether a templated rule may match `path` for some entity.
    pub fn has_template_for(&self, path: &str) -> bool {
        let path = path.to_lowercase();
        self.templates
            .iter()
            .any(|templated| path.starts_with(&templated.beginning.split(['+', '*']).next().unwrap_or_default().to_lowercase()))
    }

    /// Explains whether `operation` is allowed on `path`.
    pub fn explain(&self, operation: Operation, path: &str) -> Explanation {
        if self.is_root {
            let (capabilities, policies) = (vec!["root"], vec!["root".to_owned()]);
            return Explanation { is_allowed: true, is_sudo: true, capabilities, policies, ..Explanation::default() };
        }
        let Some((rule, limits)) = self.deciding(path, operation == Operation::List) else { return Explanation::default() };
        let allows = |rule: &Rule, capability| !rule.capabilities.is_denied() && rule.capabilities.has(capability);
        let needed = Capability::needed(operation);
        let refusing = std::iter::once(rule).chain(limits.clone()).find(|rule| needed.is_some_and(|needed| !allows(rule, needed)));
        let decisive = refusing.unwrap_or(rule);
        Explanation {
            is_allowed: refusing.is_none(),
            is_sudo: refusing.is_none() && std::iter::once(rule).chain(limits).all(|rule| allows(rule, Capability::Sudo)),
            is_conditional: decisive.constraints != Constraints::default(),
            rule: self.text_of(decisive),
            capabilities: decisive.capabilities.names(),
            policies: decisive.policies.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Policy;
    use super::*;
    use coffer_sdk::{Entity, FieldData};

    const TEAM: &str = r#"
        path "secret/data/*" { capabilities = ["read"] }
        path "secret/data/+/private" { capabilities = ["deny"] }
        path "secret/data/app" { capabilities = ["read", "update"] required_parameters = ["data"] }
        path "sys/seal" { capabilities = ["update"] }
        path "home/{{identity.entity.name}}/*" { capabilities = ["create"] }
    "#;

    #[track_caller]
    fn check(operation: Operation, path: &str, is_allowed: bool, rule: &str, policies: &[&str]) {
        let more = r#"path "/secret/data/*" { capabilities = ["list"] }"#;
        let policies_of_caller = [("more", Policy::parse(more).unwrap()), ("team", Policy::parse(TEAM).unwrap())];
        let entity = |name: &str| Entity { name: name.to_owned(), ..Entity::default() };
        for entity in [entity("ann"), entity("a/b")] {
            let acl = Acl::compile(policies_of_caller.iter().map(|(name, policy)| (*name, policy)), Some(&entity));
            let explained = acl.explain(operation, path);
            if path.starts_with("home/") && entity.name == "a/b" {
                assert!(!explained.is_allowed, "{path}");
                continue;
            }
            assert_eq!((explained.is_allowed, explained.rule.as_str()), (is_allowed, rule), "{path}");
            assert_eq!(explained.policies, policies, "{path}");
            if !explained.is_conditional {
                assert_eq!(explained.is_allowed, acl.decide(operation, path, &FieldData::default(), None).is_allowed, "{path}");
            }
        }
    }

    #[test]
    fn the_rule_that_decides_is_named_with_its_policies() {
        check(Operation::Read, "secret/data/x", true, "secret/data/*", &["more", "team"]);
        check(Operation::Update, "secret/data/x", false, "secret/data/*", &["more", "team"]);
        check(Operation::Read, "secret/data/x/private", false, "secret/data/+/private", &["team"]);
        check(Operation::Update, "secret/data/app", true, "secret/data/app", &["team"]);
        // The slash does not bypass the rule of the object.
        check(Operation::Update, "secret/data/x/private/", false, "secret/data/*", &["more", "team"]);
        check(Operation::Read, "secret/data/x/private/", false, "secret/data/+/private", &["team"]);
        check(Operation::Create, "home/ann/x", true, "home/ann/*", &["team"]);
        check(Operation::Read, "other", false, "", &[]);
        assert!(Acl::root().explain(Operation::Delete, "any").is_sudo);
    }
}
