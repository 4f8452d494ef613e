//! ACL: several policies compiled into one set of rules, and its decisions. Pure.

use std::sync::{Arc, OnceLock};

use super::capability::{Capabilities, Capability};
use super::compiled::{CompiledPolicy, TemplatedRule};
use super::factor::Factor;
use super::layers::RuleLayers;
use super::parse::Policy;
use super::placeholders::fits_in_path;
use super::rules::Rule;
use coffer_sdk::entity::render_template;
use coffer_sdk::{Entity, FieldData, Fields, Operation};
use coffer_types::Ttl;
use coffer_types::text::glob;

/// Rules of all policies of one caller.
#[derive(Clone, Debug, Default)]
pub struct Acl {
    pub(super) is_root: bool,
    /// Granting policy of the root ACL.
    root: Vec<String>,
    pub(super) rules: RuleLayers,
    /// Rules that don't apply, because the ACL has no entity.
    pub(super) templates: Vec<Arc<TemplatedRule>>,
    /// Templated rules whose values aren't valid in a path, by the text before the first placeholder. They may cover any path below it, and
    /// so limit what other rules allow there.
    pub(super) unresolved: Vec<(String, Rule)>,
    /// Rules with all paths in lower case. `None` if they are already. Built when it is first needed.
    ignoring_case: OnceLock<Option<Box<Acl>>>,
}

/// Result of checking one request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Decision<'a> {
    /// Whether the operation is allowed.
    pub is_allowed: bool,
    /// Whether the operation is also allowed on endpoints that require `sudo`. Implies `is_allowed`.
    pub is_sudo: bool,
    /// Policies that allowed the operation, for the audit log.
    pub granting: &'a [String],
}

impl Acl {
    /// ACL of the root policy: allows everything.
    pub fn root() -> Self {
        Self { is_root: true, root: vec!["root".to_owned()], ..Self::default() }
    }

    /// Compiles `policies` of the root namespace, given with their names, for `entity`. Without an entity, templated rules are left out.
    pub fn compile<'p>(policies: impl IntoIterator<Item = (&'p str, &'p Policy)>, entity: Option<&Entity>) -> Self {
        let policies: Vec<_> = policies.into_iter().map(|(name, policy)| Arc::new(CompiledPolicy::new("", name, policy))).collect();
        let acl = Self::combine(&policies);
        entity.map(|entity| acl.for_entity(entity)).unwrap_or(acl)
    }

    /// Combines compiled policies. Their templated rules apply only after [`Self::for_entity`].
    pub(super) fn combine(policies: &[Arc<CompiledPolicy>]) -> Self {
        let rules = RuleLayers::combine(policies.iter().map(|policy| policy.rules.clone()).collect());
        Self { rules, templates: policies.iter().flat_map(|policy| policy.templates.iter().cloned()).collect(), ..Self::default() }
    }

    /// Returns this ACL with its templated rules for `entity`. All other rules are shared.
    pub(super) fn for_entity(&self, entity: &Entity) -> Self {
        let mut rendered = Vec::new();
        let mut unresolved = Vec::new();
        for templated in &self.templates {
            let TemplatedRule { namespace, template, beginning, rule } = &**templated;
            if let Some(path) = render_template(template, entity, fits_in_path) {
                rendered.push(([namespace.as_str(), &path].concat(), rule.clone()));
            } else if render_template(template, entity, |_, _| true).is_some() {
                // A missing value makes the rule irrelevant. An invalid one must not bypass it.
                unresolved.push((beginning.clone(), rule.clone()));
            }
        }
        Self { is_root: self.is_root, root: self.root.clone(), rules: self.rules.with(rendered), unresolved, ..Self::default() }
    }

    /// Returns the estimated memory, without the rules that other ACLs have too.
    pub(super) fn bytes(&self) -> usize {
        size_of::<Self>() + self.rules.unshared_bytes() + size_of_val(self.templates.as_slice()) + size_of_val(self.unresolved.as_slice())
    }

    /// Reports whether this is the root ACL.
    pub fn is_root(&self) -> bool {
        self.is_root
    }

    /// ACL for paths in lower case, whose rules match in any case: for endpoints with case-insensitive names.
    pub fn ignoring_case(&self) -> &Self {
        let build = || {
            let has_capitals = self.rules.has_capitals() || self.unresolved.iter().any(|(prefix, _)| *prefix != prefix.to_lowercase());
            has_capitals.then(|| {
                let unresolved = self.unresolved.iter().map(|(prefix, rule)| (prefix.to_lowercase(), rule.clone())).collect();
                Box::new(Self { rules: self.rules.to_lowercase(), unresolved, ..Self::default() })
            })
        };
        self.ignoring_case.get_or_init(build).as_deref().unwrap_or(self)
    }

    /// Decides whether `operation` is allowed on `path` with these fields and this wrapping TTL. An operation that needs approval is not.
    pub fn decide(&self, operation: Operation, path: &str, data: &FieldData, wrap_ttl: Option<Ttl>) -> Decision<'_> {
        let (decision, factors) = self.decide_with_factors(operation, path, data, Fields::Any, wrap_ttl);
        if factors.is_empty() { decision } else { Decision::default() }
    }

    /// Reports whether `operation` is allowed on `path` whatever a write would send.
    pub fn allows_any_fields(&self, operation: Operation, path: &str, needs_sudo: bool) -> bool {
        let decision = self.decide(operation, path, &FieldData::default(), None);
        let is_limited = || {
            self.deciding(path, false).is_some_and(|(rule, limits)| limits.chain([rule]).any(|rule| !rule.constraints.admits_any_fields()))
        };
        let sends_fields = matches!(operation, Operation::Create | Operation::Update);
        decision.is_allowed && (decision.is_sudo || !needs_sudo) && !(sends_fields && is_limited())
    }

    /// Returns a decision that holds only if the returned factors are met. Compares the `declared` fields in their types.
    pub fn decide_with_factors(
        &self,
        operation: Operation,
        path: &str,
        data: &FieldData,
        declared: Fields,
        wrap_ttl: Option<Ttl>,
    ) -> (Decision<'_>, Vec<&Factor>) {
        if self.is_root {
            return (Decision { is_allowed: true, is_sudo: true, granting: &self.root }, Vec::new());
        }
        let Some(needed) = Capability::needed(operation) else {
            return (Decision { is_allowed: true, is_sudo: false, granting: &[] }, Vec::new());
        };
        let Some((rule, mut limits)) = self.deciding(path, operation == Operation::List) else { return Default::default() };
        let takes_fields = !matches!(operation, Operation::List | Operation::Delete);
        let allows = |rule: &Rule| {
            !rule.capabilities.is_denied()
                && rule.capabilities.has(needed)
                && rule.constraints.admit_wrapping(wrap_ttl)
                && (!takes_fields || rule.constraints.admit_fields(data, declared))
        };
        if !allows(rule) || !limits.clone().all(allows) {
            return Default::default();
        }
        let has_sudo = |rule: &Rule| rule.capabilities.has(Capability::Sudo);
        let factors = limits.clone().chain([rule]).flat_map(|rule| rule.factors(needed)).collect();
        (Decision { is_allowed: true, is_sudo: has_sudo(rule) && limits.all(has_sudo), granting: &rule.policies }, factors)
    }

    /// Reports whether a control group applies to the recovery of `path` from a snapshot.
    pub fn controls_recovery(&self, path: &str) -> bool {
        self.deciding(path, false)
            .is_some_and(|(rule, limits)| limits.chain([rule]).any(|rule| rule.factors(Capability::Recover).next().is_some()))
    }

    /// Reports whether the caller may receive events of the type `kind` about `path`.
    pub fn may_subscribe(&self, path: &str, kind: &str) -> bool {
        let allows = |rule: &Rule| {
            !rule.capabilities.is_denied()
                && rule.capabilities.has(Capability::Subscribe)
                && rule.factors(Capability::Subscribe).next().is_none()
                && rule.constraints.event_types.iter().any(|pattern| glob(pattern, kind))
        };
        self.is_root || self.deciding(path, false).is_some_and(|(rule, mut limits)| allows(rule) && limits.all(allows))
    }

    /// Returns the rule that decides on `path`, and further rules that must allow the operation too.
    pub(super) fn deciding(&self, path: &str, is_list: bool) -> Option<(&Rule, impl Iterator<Item = &Rule> + Clone)> {
        let rule = self.rules.matching(path, is_list)?;
        // A trailing slash leads to the same object, so it must not bypass the object's own rule.
        let plain = path.strip_suffix('/').filter(|_| !is_list);
        let named = plain.and_then(|plain| self.rules.matching(plain, false));
        Some((rule, named.into_iter().chain(self.unresolved_at(path))))
    }

    /// Returns the path of a rule of this ACL. For a templated rule whose value isn't valid in a path: the text before the placeholder.
    pub(super) fn text_of(&self, rule: &Rule) -> String {
        let unresolved = self.unresolved.iter().map(|(prefix, rule)| (prefix.as_str().into(), rule));
        self.rules
            .all()
            .chain(unresolved)
            .find(|(_, other)| std::ptr::eq(*other, rule))
            .map_or_else(String::new, |(path, _)| path.into_owned())
    }

    /// Unresolved rules that may cover `path`.
    fn unresolved_at(&self, path: &str) -> impl Iterator<Item = &Rule> + Clone {
        let covers = |prefix: &str| path.len() > prefix.len() && path.starts_with(prefix);
        self.unresolved.iter().filter(move |(prefix, _)| covers(prefix)).map(|(_, rule)| rule)
    }

    /// Capabilities on `path`, in alphabetical order; `root` and `deny` appear alone.
    pub fn capabilities(&self, path: &str) -> Vec<&'static str> {
        if self.is_root {
            return vec!["root"];
        }
        let path = path.strip_prefix('/').unwrap_or(path);
        let capabilities = self.rules.matching(path, path.ends_with('/')).map_or(Capabilities::NONE, |rule| rule.capabilities);
        self.unresolved_at(path).fold(capabilities, |all, rule| all.intersection(rule.capabilities)).names()
    }

    /// Reports whether any path that starts with `folder` allows anything. If not, clients don't see the mount.
    pub fn reaches(&self, folder: &str) -> bool {
        self.is_root || self.rules.reaches(folder)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acl(texts: &[&str]) -> Acl {
        let policies: Vec<(String, Policy)> =
            texts.iter().enumerate().map(|(n, text)| (format!("p{n}"), Policy::parse(text).unwrap())).collect();
        Acl::compile(policies.iter().map(|(name, policy)| (name.as_str(), policy)), None)
    }

    fn allows(acl: &Acl, operation: Operation, path: &str) -> bool {
        acl.decide(operation, path, &FieldData::default(), None).is_allowed
    }

    #[track_caller]
    fn check(acl: &Acl, path: &str, expected: &[&str]) {
        assert_eq!(acl.capabilities(path), expected, "{path}");
    }

    #[test]
    fn the_most_specific_pattern_decides_alone() {
        let acl = acl(&[r#"
            path "secret/*" { capabilities = ["read", "list"] }
            path "secret/a/*" { capabilities = ["create"] }
            path "secret/a/b" { capabilities = ["delete"] }
            path "secret/+/deep" { capabilities = ["update"] }
            path "secret/no/*" { capabilities = ["deny"] }
            path "secret/no/but" { capabilities = ["read", "sudo"] }
        "#]);
        check(&acl, "secret/x", &["list", "read"]);
        check(&acl, "secret/a/x", &["create"]);
        check(&acl, "secret/a/b", &["delete"]);
        check(&acl, "secret/a/b/c", &["create"]);
        check(&acl, "secret/x/deep", &["update"]);
        check(&acl, "secret/a/deep", &["create"]);
        check(&acl, "secret/no/x", &["deny"]);
        check(&acl, "secret/no/but", &["read", "sudo"]);
        check(&acl, "other", &["deny"]);
        check(&acl, "secret", &["deny"]);
        check(&acl, "/secret/x", &["list", "read"]);
        assert!(acl.decide(Operation::Read, "secret/no/but", &FieldData::default(), None).is_sudo);
        assert!(!acl.decide(Operation::Update, "secret/no/but", &FieldData::default(), None).is_sudo);
    }

    #[test]
    fn a_slash_at_the_end_leads_around_no_rule() {
        let acl = acl(&[r#"
            path "users/*" { capabilities = ["read", "delete", "list"] }
            path "users/admin" { capabilities = ["deny"] }
            path "users/guest" { capabilities = ["read"] }
            path "mounts/a/" { capabilities = ["delete"] }
        "#]);
        assert!(allows(&acl, Operation::Delete, "users/other/"));
        assert!(!allows(&acl, Operation::Delete, "users/admin/"));
        assert!(!allows(&acl, Operation::Delete, "users/guest/"));
        assert!(allows(&acl, Operation::Read, "users/guest/"));
        assert!(allows(&acl, Operation::Delete, "mounts/a/"));
    }

    #[test]
    fn a_listing_escapes_no_deny() {
        let acl = acl(&[r#"
            path "secret/*" { capabilities = ["read", "list"] }
            path "secret/+/private" { capabilities = ["deny"] }
            path "secret/a/+" { capabilities = ["deny"] }
        "#]);
        for path in ["secret/x/private", "secret/x/private/", "secret/a", "secret/a/"] {
            assert!(!allows(&acl, Operation::List, path), "{path}");
        }
        assert!(allows(&acl, Operation::List, "secret/x"));
    }

    /// OpenBao decides the same, except in the last two cases, where it ignores the `deny` of the name.
    #[test]
    fn a_listing_is_decided_by_what_matches_the_folder() {
        for (lists, other, capability, expected) in [
            ("kv/m/+", "kv/m/+/*", "deny", false),
            ("kv/m/+", "kv/m/+/+", "read", false),
            ("kv/m/+", "kv/*", "read", false),
            ("kv/m/+", "kv/+/team", "read", true),
            ("kv/m/*", "kv/m/+", "read", true),
            ("kv/m/+/*", "kv/m/+", "read", true),
            ("kv/m/+/*", "kv/m/*", "read", false),
            ("kv/m/team/", "kv/m/team", "deny", true),
            ("kv/m/team", "kv/m/team/", "read", false),
            ("kv/m/team/*", "kv/m/team", "read", false),
            ("kv/m/*", "kv/m/+", "deny", false),
            ("kv/*", "kv/+/team", "deny", false),
        ] {
            let acl = acl(&[&format!(
                "path \"{lists}\" {{ capabilities = [\"list\"] }} path \"{other}\" {{ capabilities = [\"{capability}\"] }}"
            )]);
            for path in ["kv/m/team", "kv/m/team/"] {
                assert_eq!(allows(&acl, Operation::List, path), expected, "{lists} lists, {other} has {capability}: {path}");
            }
        }
    }

    #[test]
    fn equal_patterns_unite_and_deny_wins() {
        let two = acl(&[r#"path "a/*" { capabilities = ["read"] }"#, r#"path "a/*" { capabilities = ["list"] }"#]);
        check(&two, "a/b", &["list", "read"]);
        assert_eq!(two.decide(Operation::Read, "a/b", &FieldData::default(), None).granting, ["p0", "p1"]);
        let denied = acl(&[r#"path "a/*" { capabilities = ["read"] }"#, r#"path "a/*" { policy = "deny" }"#]);
        check(&denied, "a/b", &["deny"]);
        assert!(!allows(&denied, Operation::Read, "a/b"));
        check(&acl(&[r#"path "a" { capabilities = ["sudo", "deny", "read"] }"#]), "a", &["deny"]);
    }

    #[test]
    fn a_listing_does_not_escape_a_more_specific_deny() {
        let acl = acl(&[r#"
            path "secret/*" { capabilities = ["list", "read"] }
            path "secret/foo" { capabilities = ["deny"] }
            path "secret/bar*" { capabilities = ["deny"] }
            path "kv/meta/" { capabilities = ["list"] }
            path "kv/app" { capabilities = ["list"] }
        "#]);
        assert!(!allows(&acl, Operation::List, "secret/foo/"));
        assert!(!allows(&acl, Operation::List, "secret/foo"));
        assert!(!allows(&acl, Operation::List, "secret/bar/"));
        assert!(!allows(&acl, Operation::List, "secret/bar/x/"));
        assert!(allows(&acl, Operation::List, "secret/x/"));
        assert!(allows(&acl, Operation::List, "kv/meta"));
        assert!(allows(&acl, Operation::List, "kv/app/"));
        assert!(!allows(&acl, Operation::Read, "kv/app"));
    }

    #[test]
    fn every_verb_needs_its_own_capability() {
        use Operation::{Create, Delete, Help, List, Patch, Read, Update};
        for (name, operation) in
            [("read", Read), ("list", List), ("create", Create), ("update", Update), ("patch", Patch), ("delete", Delete)]
        {
            let acl = acl(&[&format!("path \"a\" {{ capabilities = [\"{name}\"] }}")]);
            for other in [Read, List, Create, Update, Patch, Delete] {
                assert_eq!(allows(&acl, other, "a"), other == operation, "{name} {other:?}");
            }
            assert!(allows(&acl, Help, "anything"));
        }
        assert!(allows(&Acl::root(), Delete, "anything"));
        assert!(!allows(&Acl::default(), Read, "a"));
    }

    #[test]
    fn fields_and_wrapping_are_part_of_the_decision() {
        let acl = acl(&[r#"
            path "a" { capabilities = ["update", "patch"] required_parameters = ["ttl"] }
            path "b" { capabilities = ["update"] min_wrapping_ttl = "1m" max_wrapping_ttl = "10m" }
        "#]);
        let sent = FieldData(serde_json::json!({"ttl": 1}).as_object().unwrap().clone());
        for operation in [Operation::Update, Operation::Patch] {
            assert!(!allows(&acl, operation, "a"));
            assert!(acl.decide(operation, "a", &sent, None).is_allowed);
        }
        assert!(!allows(&acl, Operation::Update, "b"));
        assert!(acl.decide(Operation::Update, "b", &sent, Some(Ttl(60))).is_allowed);
        assert!(!acl.decide(Operation::Update, "b", &sent, Some(Ttl(601))).is_allowed);
    }

    #[test]
    fn rules_that_name_who_asks_hold_for_them_alone() {
        let policy = Policy::parse(
            r#"
            path "kv/*" { capabilities = ["list"] }
            path "kv/{{identity.entity.name}}/*" { capabilities = ["read"] }
            path "kv/{{identity.entity.metadata.team}}" { capabilities = ["deny"] }
            path "kv/all" { capabilities = ["read"] }
        "#,
        )
        .unwrap();
        let of = |name: &str, team: &str| {
            let metadata = [("team".to_owned(), team.to_owned())].into();
            let entity = Entity { name: name.to_owned(), metadata, ..Entity::default() };
            Acl::compile([("p", &policy)], Some(&entity))
        };
        check(&of("ann", "ops"), "kv/ann/a", &["read"]);
        check(&of("ann", "ops"), "kv/bob/a", &["list"]);
        check(&of("ann", "ops"), "kv/ops", &["deny"]);
        check(&of("ann", "all"), "kv/all", &["deny"]);
        check(&of("a+b", "a+b"), "kv/a+b/x", &["read"]);
        check(&of("", ""), "kv/x", &["list"]);
        check(&Acl::compile([("p", &policy)], None), "kv/ann/a", &["list"]);
    }

    /// As OpenBao, which refuses such a caller everything, and not only what the rule may cover.
    #[test]
    fn a_value_that_is_invalid_in_a_path_bypasses_no_rule() {
        let of = |team: &str, text: &str| {
            let entity = Entity { metadata: [("team".to_owned(), team.to_owned())].into(), ..Entity::default() };
            let policy = Policy::parse(&format!(r#"path "kv/*" {{ capabilities = ["read", "update"] }} {text}"#)).unwrap();
            Acl::compile([("p", &policy)], Some(&entity))
        };
        let denies = r#"path "kv/{{identity.entity.metadata.team}}/*" { capabilities = ["deny"] }"#;
        let reads = r#"path "kv/{{identity.entity.metadata.team}}" { capabilities = ["read"] }"#;
        for team in ["a/b", "*", "+", "a*", "/"] {
            for path in ["kv/a/b/x", "kv/a/x"] {
                check(&of(team, denies), path, &["deny"]);
                assert!(!allows(&of(team, denies), Operation::Read, path), "{team} {path}");
                check(&of(team, reads), path, &["read"]);
                assert!(allows(&of(team, reads), Operation::Read, path) && !allows(&of(team, reads), Operation::Update, path));
            }
            assert!(!of(team, denies).ignoring_case().decide(Operation::Read, "kv/a/x", &FieldData::default(), None).is_allowed);
        }
        for team in ["c", ""] {
            check(&of(team, denies), "kv/a/x", &["read", "update"]);
        }
    }

    #[test]
    fn rules_with_capitals_match_lower_case_paths_where_case_is_ignored() {
        let acl = acl(&[r#"
            path "users/*" { capabilities = ["read"] }
            path "users/Boss" { capabilities = ["deny"] }
            path "users/Ann*" { capabilities = ["update"] }
            path "users/ann*" { capabilities = ["delete"] }
        "#]);
        assert!(allows(&acl, Operation::Read, "users/boss"));
        let acl = acl.ignoring_case();
        assert!(!allows(acl, Operation::Read, "users/boss") && allows(acl, Operation::Read, "users/bob"));
        assert!(allows(acl, Operation::Update, "users/anna") && allows(acl, Operation::Delete, "users/anna"));
    }

    #[test]
    fn templated_rules_do_not_apply_without_an_entity() {
        check(&acl(&[r#"path "id/{{identity.entity.id}}" { capabilities = ["read"] }"#]), "id/{{identity.entity.id}}", &["deny"]);
    }
}
