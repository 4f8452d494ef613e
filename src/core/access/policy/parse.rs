//! Policy parser: HCL or JSON to rules. Pure.

use serde_json::Value;

use super::capability::{Capabilities, Capability};
use super::factor::{self, Factor};
use super::parameters::{Constraints, Values};
use super::pattern::Pattern;
use coffer_sdk::entity::is_template;
use coffer_types::hcl::{HclItem, HclValue};
use coffer_types::{Ttl, hcl};

/// Error in a policy's text, for the client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct PolicyError(pub String);

/// Rule of one `path` block.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct PathRule {
    pub(super) pattern: String,
    pub(super) capabilities: Capabilities,
    pub(super) constraints: Constraints,
    /// Coffer can't enforce `mfa_methods`, so the rule denies its path.
    has_mfa_methods: bool,
    /// Stored by 0.1.0: policies with an invalid `control_group`. Such a policy must load, so the rule denies its path.
    control_group_error: Option<String>,
}

/// Parsed policy.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct Policy {
    pub(crate) rules: Vec<PathRule>,
}

/// Bounds a search that is quadratic in the number of rules.
const OVERRIDE_CHECKS_MAX: usize = 100;

const UNKNOWN_PLACEHOLDER: &str = "it has an unknown placeholder. A valid one is {{identity.entity.name}}";

const PATH_KEYS: &[&str] = &[
    "capabilities",
    "policy",
    "allowed_parameters",
    "denied_parameters",
    "required_parameters",
    "min_wrapping_ttl",
    "max_wrapping_ttl",
    "mfa_methods",
    "control_group",
    "subscribe_event_types",
    "comment",
];

fn invalid<T>(text: impl Into<String>) -> Result<T, PolicyError> {
    Err(PolicyError(text.into()))
}

impl PathRule {
    /// Reports whether the path contains placeholders for the caller's entity.
    pub(super) fn is_templated(&self) -> bool {
        self.pattern.contains("{{")
    }

    /// Returns the text that all matching paths start with.
    pub(super) fn beginning(&self) -> &str {
        let end = self.pattern.find("{{").unwrap_or(self.pattern.len());
        let plain = &self.pattern[..end];
        // A `+` matches any part.
        plain.find('+').map_or(plain, |plus| &plain[..plus])
    }
}

impl Policy {
    /// Returns warnings for the author: rules that never apply, and rules whose conditions can't be enforced.
    pub(crate) fn find_ineffective_rules(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for rule in &self.rules {
            if !is_template(&rule.pattern) {
                warnings.push(format!("path {:?} never applies: {UNKNOWN_PLACEHOLDER}", rule.pattern));
            }
            if rule.capabilities.has(Capability::Recover) && !rule.capabilities.has(Capability::Update) {
                warnings.push(format!("path {:?}: recover alone allows no recovery from a snapshot. Add read and update", rule.pattern));
            }
        }
        warnings.extend(self.find_denied_conditions());
        warnings.extend(self.find_overridden_control_groups());
        warnings
    }

    /// Returns a warning for each rule that denies its path because of a condition that can't be enforced.
    pub(crate) fn find_denied_conditions(&self) -> impl Iterator<Item = String> {
        self.rules.iter().flat_map(|rule| {
            let reasons =
                rule.has_mfa_methods.then_some("mfa_methods is not supported").into_iter().chain(rule.control_group_error.as_deref());
            reasons.map(|reason| format!("path {:?} is denied: {reason}", rule.pattern))
        })
    }

    /// Rejects restrictions that would not hold. A stored policy with one must still load, so this is no part of parsing.
    pub(crate) fn check_restrictions(&self) -> Result<(), PolicyError> {
        self.rules.iter().try_for_each(|rule| {
            if !is_template(&rule.pattern) && (rule.capabilities.is_denied() || !rule.constraints.factors.is_empty()) {
                return invalid(format!("path {:?} would restrict nothing: {UNKNOWN_PLACEHOLDER}", rule.pattern));
            }
            rule.control_group_error.as_ref().map_or(Ok(()), |error| invalid(format!("{error} (path {:?})", rule.pattern)))
        })
    }

    pub(crate) fn factors(&self) -> impl Iterator<Item = &Factor> {
        self.rules.iter().flat_map(|rule| &rule.constraints.factors).map(|factor| &factor.factor)
    }

    fn find_overridden_control_groups(&self) -> Vec<String> {
        let granting = self.rules.iter().filter(|rule| !rule.capabilities.is_denied());
        let (plain, controlled): (Vec<_>, Vec<_>) = granting.partition(|rule| rule.constraints.factors.is_empty());
        let warning = |broad: &&PathRule| {
            let pattern = Pattern::parse(&broad.pattern)?;
            let narrow = plain.iter().find(|rule| rule.pattern != broad.pattern && pattern.matches(&rule.pattern))?;
            Some(format!(
                "path {:?} needs no approval: it is more specific than {:?}, and has no control_group",
                narrow.pattern, broad.pattern
            ))
        };
        controlled.iter().take(OVERRIDE_CHECKS_MAX).filter_map(warning).collect()
    }

    /// Reports whether a rule lists texts as allowed or denied values: requests are split at commas before they are compared with these.
    pub(super) fn has_text_parameters(&self) -> bool {
        let mut lists = self.rules.iter().flat_map(|rule| rule.constraints.allowed.values().chain(rule.constraints.denied.values()));
        lists.any(|values| values.iter().any(Value::is_string))
    }

    /// Reports whether a path contains the name of an entity alias, which keeps its case.
    pub(super) fn has_alias_name(&self) -> bool {
        let placeholders = self.rules.iter().flat_map(|rule| rule.pattern.split("{{").skip(1));
        let mut names = placeholders.filter_map(|text| text.split_once("}}")?.0.trim().strip_prefix("identity.entity.aliases."));
        names.any(|name| name.split_once('.').is_some_and(|(_, field)| field == "name"))
    }

    /// Parses a policy's text.
    ///
    /// # Errors
    /// With a text for the client.
    pub fn parse(text: &str) -> Result<Self, PolicyError> {
        let lines = hcl::read(text).map_err(|malformed| PolicyError(malformed.to_string()))?;
        let mut policy = Self::default();
        for HclItem { mut keys, node, line } in lines {
            match (keys[0].as_str(), keys.len(), node) {
                ("name", 1, HclValue::Text(_)) => {}
                ("path", 2, HclValue::Object(body)) => policy.rules.push(path_rule(&keys.remove(1), body)?),
                ("path", 1, node) => {
                    let bodies = if let HclValue::List(nodes) = node { nodes } else { vec![node] };
                    for body in bodies {
                        let HclValue::Object(paths) = body else { return invalid("path must be a block") };
                        for path in paths {
                            let HclValue::Object(body) = path.node else {
                                return invalid(format!("path {:?} must be a block", path.keys[0]));
                            };
                            policy.rules.push(path_rule(&path.keys[0], body)?);
                        }
                    }
                }
                ("path" | "name", ..) => return invalid(format!("invalid use of {:?} on line {line}", keys[0])),
                (unknown, ..) => return invalid(format!("invalid key {unknown:?} on line {line}")),
            }
        }
        Ok(policy)
    }
}

fn path_rule(path: &str, body: Vec<HclItem>) -> Result<PathRule, PolicyError> {
    let pattern = path.strip_prefix('/').unwrap_or(path);
    if pattern.contains("+*") {
        return invalid(format!("path {pattern:?}: policies cannot contain \"+*\""));
    }
    if pattern.matches("{{").count() != pattern.matches("}}").count() {
        return invalid(format!("path {pattern:?}: unbalanced templating characters"));
    }
    let mut rule = PathRule {
        pattern: pattern.to_owned(),
        capabilities: Capabilities::NONE,
        constraints: Constraints::default(),
        has_mfa_methods: false,
        control_group_error: None,
    };
    let mut control_group = None;
    let mut seen: Vec<String> = Vec::new();
    for HclItem { keys, node, line } in body {
        let key = keys[0].as_str();
        if keys.len() != 1 || !PATH_KEYS.contains(&key) {
            return invalid(format!("path {pattern:?}: invalid key {key:?} on line {line}"));
        }
        if seen.iter().any(|known| known == key) {
            return invalid(format!("path {pattern:?}: the key {key:?} on line {line} was set before, it can be set only once"));
        }
        seen.push(key.to_owned());
        let constraints = &mut rule.constraints;
        match key {
            "capabilities" => {
                for name in texts(pattern, key, node)? {
                    match Capability::parse(&name) {
                        Some(capability) => rule.capabilities = rule.capabilities.with(capability),
                        None => return invalid(format!("path {pattern:?}: invalid capability {name:?}")),
                    }
                }
            }
            "policy" => rule.capabilities = rule.capabilities.union(legacy(pattern, node)?),
            "allowed_parameters" => constraints.allowed = values(pattern, key, node)?,
            "denied_parameters" => constraints.denied = values(pattern, key, node)?,
            "required_parameters" => {
                constraints.required = texts(pattern, key, node)?.into_iter().map(|name| name.to_lowercase()).collect();
            }
            "subscribe_event_types" => constraints.event_types = texts(pattern, key, node)?,
            "min_wrapping_ttl" => constraints.min_wrapping_ttl = ttl(pattern, key, node)?,
            "max_wrapping_ttl" => constraints.max_wrapping_ttl = ttl(pattern, key, node)?,
            "mfa_methods" => rule.has_mfa_methods = !texts(pattern, key, node)?.is_empty(),
            "control_group" => control_group = Some(node),
            _ => {}
        }
    }
    match control_group.map_or(Ok(Vec::new()), |node| factor::parse(node, rule.capabilities)) {
        Ok(factors) => rule.constraints.factors = factors,
        Err(error) => rule.control_group_error = Some(error),
    }
    if rule.has_mfa_methods || rule.control_group_error.is_some() {
        rule.capabilities = Capabilities::of(&[Capability::Deny]);
    }
    let Constraints { min_wrapping_ttl: min, max_wrapping_ttl: max, .. } = rule.constraints;
    if max.0 > 0 && max < min {
        return invalid(format!("path {pattern:?}: max_wrapping_ttl cannot be less than min_wrapping_ttl"));
    }
    Ok(rule)
}

fn legacy(pattern: &str, node: HclValue) -> Result<Capabilities, PolicyError> {
    use Capability::{Create, Delete, Deny, List, Read, Sudo, Update};
    let HclValue::Text(name) = node else { return invalid(format!("path {pattern:?}: policy must be a string")) };
    let write = [Create, Read, Update, Delete, List];
    Ok(match name.as_str() {
        "deny" => Capabilities::of(&[Deny]),
        "read" => Capabilities::of(&[Read, List]),
        "write" => Capabilities::of(&write),
        "sudo" => Capabilities::of(&write).with(Sudo),
        _ => return invalid(format!("path {pattern:?}: invalid policy {name:?}")),
    })
}

fn texts(pattern: &str, key: &str, node: HclValue) -> Result<Vec<String>, PolicyError> {
    let one = |node| match node {
        HclValue::Text(text) => Ok(text),
        _ => invalid(format!("path {pattern:?}: {key} must be a list of strings")),
    };
    match node {
        HclValue::List(nodes) => nodes.into_iter().map(one).collect(),
        node => one(node).map(|text| vec![text]),
    }
}

fn values(pattern: &str, key: &str, node: HclValue) -> Result<Values, PolicyError> {
    let must = || PolicyError(format!("path {pattern:?}: {key} must map names to lists"));
    let bodies = if let HclValue::List(nodes) = node { nodes } else { vec![node] };
    let mut all = Values::new();
    for body in bodies {
        let HclValue::Object(lines) = body else { return Err(must()) };
        for line in lines {
            let name = line.keys.into_iter().next().ok_or_else(must)?.to_lowercase();
            match line.node.into_json() {
                Value::Array(values) => all.insert(name, values),
                single => all.insert(name, vec![single]),
            };
        }
    }
    Ok(all)
}

fn ttl(pattern: &str, key: &str, node: HclValue) -> Result<Ttl, PolicyError> {
    let parsed = match node {
        HclValue::Text(text) => Ttl::parse(&text).ok(),
        HclValue::Other(Value::Number(number)) => number.as_u64().map(Ttl),
        _ => None,
    };
    parsed.ok_or_else(|| PolicyError(format!("path {pattern:?}: {key} must be a duration")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, expected: Result<usize, &str>) {
        match (Policy::parse(text), expected) {
            (Ok(policy), Ok(rules)) => assert_eq!(policy.rules.len(), rules, "{text}"),
            (Err(error), Err(part)) => assert!(error.0.contains(part), "{text}: {error}"),
            (got, _) => panic!("{text}: {got:?}"),
        }
    }

    #[test]
    fn rules_without_effect_return_warnings() {
        let warnings = |text: &str| Policy::parse(text).unwrap().find_ineffective_rules();
        assert_eq!(warnings(r#"path "a/+" { capabilities = ["read"] min_wrapping_ttl = "1m" comment = "{{" }"#), [""; 0]);
        assert_eq!(warnings(r#"path "a/{{identity.entity.name}}" { capabilities = ["read"] }"#), [""; 0]);
        let mistyped = warnings(r#"path "a/{{identity.entity.nmae}}" { capabilities = ["read"] }"#);
        assert!(mistyped.len() == 1 && mistyped[0].starts_with(r#"path "a/{{identity.entity.nmae}}" never applies"#), "{mistyped:?}");
        assert_eq!(warnings(r#"path "a" { capabilities = ["read", "update", "recover"] }"#), [""; 0]);
        assert!(warnings(r#"path "a" { capabilities = ["recover"] }"#)[0].contains("Add read and update"));
        let idle = warnings(r#"path "a" { capabilities = ["read"] mfa_methods = ["m"] control_group = {} }"#);
        assert!(idle.len() == 2 && idle[0].contains("mfa_methods is not supported"), "{idle:?}");
    }

    #[test]
    fn policies_are_read_and_mistakes_named() {
        check("", Ok(0));
        check("# saved with CR\rpath \"a\" { policy = \"read\" }\r", Ok(1));
        check("\u{feff}{\"path\": {\"a\": {\"policy\": \"read\"}}}", Ok(1));
        check("```hcl\npath \"a\" { }\n```", Err("this is Markdown"));
        check("name = \"x\"\npath \"a\" { policy = \"read\" }", Ok(1));
        check(r#"{"path": {"a": {"capabilities": ["read"]}, "b": {"policy": "deny"}}}"#, Ok(2));
        check(r#"{"path": [{"a": {"capabilities": ["read"]}}]}"#, Ok(1));
        check(r#"path "a" { capabilities = ["read"] allowed_parameters = { "A" = ["x", 1], "*" = [] } }"#, Ok(1));
        check(r#"path "a" { capabilities = ["subscribe", "recover", "patch"] }"#, Ok(1));
        check(r#"path "a" { capabilities = ["fly"] }"#, Err("path \"a\": invalid capability \"fly\""));
        check(r#"path "a" { policy = "fly" }"#, Err("path \"a\": invalid policy \"fly\""));
        check(r#"path "a/+*" { }"#, Err("policies cannot contain \"+*\""));
        check("\npaht \"a\" { }", Err("invalid key \"paht\" on line 2"));
        check("path \"a\" {\n capability = [] }", Err("invalid key \"capability\" on line 2"));
        check(r#"path "a" { min_wrapping_ttl = "10m" max_wrapping_ttl = 60 }"#, Err("cannot be less than min_wrapping_ttl"));
        check("path \"a\" {\n policy = \"read\"\n policy = \"deny\" }", Err("only once"));
        check(r#"path "a/{{identity.entity.id}" { }"#, Err("unbalanced"));
    }

    #[test]
    fn a_leading_slash_means_nothing() {
        assert_eq!(Policy::parse("path \"/a/b\" { }").unwrap().rules[0].pattern, "a/b");
    }
}
