//! Factors: the approvals that the `control_group` of a rule demands, and their parser. Pure.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::capability::{Capabilities, Capability};
use coffer_sdk::FieldData;
use coffer_types::Ttl;
use coffer_types::hcl::{HclItem, HclValue};

const DEFAULT_TTL: Ttl = Ttl(24 * 3600);
/// Each deferred request stores its factors.
const FACTORS_MAX: usize = 32;

/// A number of approvals by members of some groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Factor {
    pub(crate) name: String,
    /// Path of the policy's namespace, which `group_names` refer to.
    pub(crate) namespace: String,
    pub(crate) group_names: Vec<String>,
    pub(crate) group_ids: Vec<String>,
    pub(crate) approvals: usize,
    pub(crate) ttl: Ttl,
    pub(crate) self_auth_allowed: bool,
}

impl Factor {
    pub(crate) fn groups(&self) -> impl Iterator<Item = &str> {
        self.group_names.iter().chain(&self.group_ids).map(String::as_str)
    }
}

/// A factor of a rule.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct RuleFactor {
    pub(super) factor: Factor,
    /// `None`: all, including those that other policies add to the path.
    capabilities: Option<Capabilities>,
}

impl RuleFactor {
    /// Handlers may use `sudo` in any operation, so a factor for `sudo` controls all.
    pub(super) fn controls(&self, capability: Capability) -> bool {
        self.capabilities.is_none_or(|controlled| controlled.has(capability) || controlled.has(Capability::Sudo))
    }
}

/// Parses the `control_group` of a rule that grants `granted`.
pub(super) fn parse(node: HclValue, granted: Capabilities) -> Result<Vec<RuleFactor>, String> {
    let (fields, blocks) = split(node, &["ttl", "controlled_capabilities", "self_auth_allowed"], Some("factor"))?;
    let ttl = fields.ttl("ttl").map_err(|error| format!("error parsing control group max ttl: {error}"))?;
    let ttl = ttl.filter(|ttl| ttl.0 > 0).unwrap_or(DEFAULT_TTL);
    let self_auth_allowed = fields.flag("self_auth_allowed").map_err(|error| error.to_string())?.unwrap_or(false);
    let mut factors = Vec::new();
    for block in blocks {
        let labelled = if block.keys.len() == 1 { items(block.node)? } else { vec![HclItem { keys: block.keys[1..].to_vec(), ..block }] };
        for HclItem { keys, node, .. } in labelled {
            let (own, identity) = split(node, &["controlled_capabilities"], Some("identity"))?;
            let (group_names, group_ids, approvals) = parse_identity(identity)?;
            let factor =
                Factor { name: keys.join(" "), namespace: String::new(), group_names, group_ids, approvals, ttl, self_auth_allowed };
            factors.push(RuleFactor { factor, capabilities: controlled_capabilities(&own, granted)? });
        }
    }
    if factors.is_empty() {
        return Err("no control group factors provided".to_owned());
    }
    if factors.len() > FACTORS_MAX {
        return Err(format!("a control group can have at most {FACTORS_MAX} factors"));
    }
    if let Some(of_block) = controlled_capabilities(&fields, granted)? {
        let all = factors.iter().filter_map(|factor| factor.capabilities).fold(of_block, Capabilities::union);
        factors.iter_mut().for_each(|factor| factor.capabilities = factor.capabilities.or(Some(all)));
    }
    Ok(factors)
}

fn parse_identity(mut blocks: Vec<HclItem>) -> Result<(Vec<String>, Vec<String>, usize), String> {
    let block = blocks.pop().ok_or("no control_group factor provided")?;
    if !blocks.is_empty() {
        return Err("a control group factor can have only one identity".to_owned());
    }
    let (fields, _) = split(block.node, &["group_names", "group_ids", "approvals"], None)?;
    let (names, ids) = (texts(&fields, "group_names")?, texts(&fields, "group_ids")?);
    let approvals = fields.integer("approvals").map_err(|error| error.to_string())?.and_then(|count| usize::try_from(count).ok());
    match approvals {
        Some(approvals @ 1..) if names.len() + ids.len() > 0 => Ok((names, ids, approvals)),
        _ => Err("must provide more than one identity group and approvals > 0".to_owned()),
    }
}

fn controlled_capabilities(fields: &FieldData, granted: Capabilities) -> Result<Option<Capabilities>, String> {
    let names = texts(fields, "controlled_capabilities")?;
    let capabilities: Option<Vec<_>> =
        names.iter().map(|name| Capability::parse(name).filter(|capability| granted.has(*capability))).collect();
    let capabilities = capabilities.ok_or("control group factor capabilities must be a subset of the policy's capabilities")?;
    Ok((!capabilities.is_empty()).then(|| Capabilities::of(&capabilities)))
}

/// A single text is one element: names of LDAP groups contain commas.
fn texts(fields: &FieldData, key: &str) -> Result<Vec<String>, String> {
    match fields.get(key) {
        Some(Value::String(text)) => Ok(vec![text.clone()]),
        _ => Ok(fields.texts(key).map_err(|error| error.to_string())?.unwrap_or_default()),
    }
}

/// Splits a block into its attributes and the blocks called `nested`. Any other key is an error: a typing error would weaken the rule.
fn split(node: HclValue, attributes: &[&str], nested: Option<&str>) -> Result<(FieldData, Vec<HclItem>), String> {
    let (blocks, others): (Vec<_>, Vec<_>) = items(node)?.into_iter().partition(|item| Some(item.keys[0].as_str()) == nested);
    let mut fields = FieldData::default();
    for HclItem { keys, node, line } in others {
        let key = keys.join(" ");
        if !attributes.contains(&key.as_str()) || fields.0.contains_key(&key) {
            return Err(format!("invalid or repeated key {key:?} in control_group on line {line}"));
        }
        fields.0.insert(key, node.into_json());
    }
    Ok((fields, blocks))
}

/// In JSON, a block may be a list of objects.
fn items(node: HclValue) -> Result<Vec<HclItem>, String> {
    match node {
        HclValue::Object(items) => Ok(items),
        HclValue::List(nodes) => Ok(nodes.into_iter().map(items).collect::<Result<Vec<_>, _>>()?.concat()),
        _ => Err("control_group, factor and identity must be blocks".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use crate::access::policy::{Acl, Policy};
    use coffer_sdk::Operation::{self, Delete, Read, Update};

    const IDENTITY: &str = r#"identity { group_names = ["g"] approvals = 1 }"#;

    fn policy(control_group: &str) -> Policy {
        let control_group = control_group.replace("IDENTITY", IDENTITY);
        Policy::parse(&format!(
            r#"path "a" {{ control_group = {{ {control_group} }} capabilities = ["read", "update", "delete", "sudo"] }}"#
        ))
        .unwrap()
    }

    fn factors(policy: &Policy, operation: Operation) -> Vec<String> {
        let acl = Acl::compile([("p", policy)], None);
        let (decision, factors) = acl.decide_with_factors(operation, "a", &Default::default(), coffer_sdk::Fields::Any, None);
        assert!(decision.is_allowed);
        assert_eq!(acl.decide(operation, "a", &Default::default(), None).is_allowed, factors.is_empty());
        factors.into_iter().map(|factor| factor.name.clone()).collect()
    }

    #[test]
    fn an_invalid_control_group_is_reported_and_denies_its_path() {
        for (control_group, expected) in [
            (r#"ttl = "1h""#, "no control group factors provided"),
            (r#"factor "f" {}"#, "no control_group factor provided"),
            (r#"factor "f" { identity { approvals = 1 } }"#, "more than one identity group and approvals > 0"),
            (r#"factor "f" { identity { group_ids = ["g"] approvals = -1 } }"#, "approvals > 0"),
            (r#"factor "f" { IDENTITY controlled_capabilities = ["list"] }"#, "must be a subset"),
            (r#"ttl = "soon" factor "f" { IDENTITY }"#, "error parsing control group max ttl"),
            (r#"factor "f" { IDENTITY approvals = 2 }"#, "key \"approvals\""),
            (r#"factor "f" { identity { group_ids = ["g"] approvals = 2 approvals = 1 } }"#, "repeated key"),
            (r#"factor "f" { IDENTITY IDENTITY }"#, "only one identity"),
        ] {
            let policy = policy(control_group);
            assert!(policy.check_restrictions().unwrap_err().0.contains(expected), "{control_group}");
            assert_eq!(Acl::compile([("p", &policy)], None).capabilities("a"), ["deny"]);
        }
    }

    #[test]
    fn factors_apply_to_their_capabilities() {
        let both = policy(
            r#"controlled_capabilities = ["update"] factor "x" { IDENTITY } factor "y" { IDENTITY controlled_capabilities = ["delete"] }"#,
        );
        assert_eq!([Read, Update, Delete].map(|operation| factors(&both, operation).concat()), ["", "x", "xy"]);
        assert_eq!(factors(&policy(r#"factor "x" { IDENTITY controlled_capabilities = ["sudo"] }"#), Read), ["x"]);
    }

    #[test]
    fn json_has_the_same_meaning() {
        let text = r#"{"path": {"a": {"capabilities": ["read", "update", "delete", "sudo"],
            "control_group": [{"factor": [{"x": [{"identity": [{"group_names": ["g"], "approvals": 1}]}]}]}]}}}"#;
        assert_eq!(Policy::parse(text).unwrap(), policy(r#"factor "x" { IDENTITY }"#));
    }
}
