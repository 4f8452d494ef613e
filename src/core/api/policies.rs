//! `sys/policies/acl` and the older `sys/policy`: ACL policy API.

use std::collections::BTreeSet;
use std::time::Instant;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, json};

use crate::access::identity::resolve;
use crate::access::identity::rows::EntityRow;
use crate::access::policy::Policy;
use crate::access::policy::builtin::{DEFAULT, DEFAULT_TEXT, RESPONSE_WRAPPING, ROOT};
use crate::access::policy::cache::StoredPolicy;
use crate::base::SystemHandler::SyncHandler;
use crate::base::{SystemApi, SystemEndpoint, identity_keys, keys};
use crate::mounts;
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::{Call, EngineError, Field, FieldType, Fields, ReadScope, Reply};
use coffer_types::{NamespaceId, RowKey};

type Endpoint = SystemEndpoint<PoliciesApi>;

const TEXT: Field = Field::new("policy", FieldType::Text, "Text of the policy, in HCL or JSON. Required; also in base64.");
const RULES: Field = Field::new("rules", FieldType::Text, "The older name of policy.");

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new("policies/acl", &[Read], "Lists the names of all ACL policies.", SyncHandler(|_, call, txn| list(call, txn, false)))
        .reads(ReadScope::Transaction)
        .id("policies-list-acl-policies"),
    Endpoint::new("policies/acl", &[List], "Lists the names of all ACL policies.", SyncHandler(|_, call, txn| list(call, txn, false)))
        .reads(ReadScope::Transaction),
    Endpoint::new("policies/acl/*name", &[Read], "Returns an ACL policy.", SyncHandler(|_, call, txn| read(call, txn, "policy")))
        .reads(ReadScope::Transaction)
        .id("policies-read-acl-policy"),
    Endpoint::new(
        "policies/acl/*name",
        &[Update],
        "Creates or updates an ACL policy.",
        SyncHandler(|_, call, txn| write(call, txn, false)),
    )
    .fields(Fields::Typed(&[&[TEXT]]))
    .id("policies-write-acl-policy"),
    Endpoint::new("policies/acl/*name", &[Delete], "Deletes an ACL policy.", SyncHandler(delete))
        .critical()
        .id("policies-delete-acl-policy"),
    Endpoint::new("policy", &[Read], "Lists the names of all ACL policies.", SyncHandler(|_, call, txn| list(call, txn, true)))
        .reads(ReadScope::Transaction)
        .id("policies-list"),
    Endpoint::new("policy", &[List], "Lists the names of all ACL policies.", SyncHandler(|_, call, txn| list(call, txn, true)))
        .reads(ReadScope::Transaction),
    Endpoint::new("policy/*name", &[Read], "Returns an ACL policy.", SyncHandler(|_, call, txn| read(call, txn, "rules")))
        .reads(ReadScope::Transaction)
        .id("policies-read-acl-policy2"),
    Endpoint::new("policy/*name", &[Update], "Creates or updates an ACL policy.", SyncHandler(|_, call, txn| write(call, txn, true)))
        .fields(Fields::Typed(&[&[TEXT, RULES]]))
        .id("policies-write-acl-policy2"),
    Endpoint::new("policy/*name", &[Delete], "Deletes an ACL policy.", SyncHandler(delete)).critical().id("policies-delete-acl-policy2"),
];

/// Number of entities whose values the write of a templated policy checks.
const ENTITIES_CHECKED_MAX: usize = 500;

/// `sys/policies/acl`, `sys/policy`.
pub struct PoliciesApi;

/// Returns the complete names of all stored policies: `team/app` is a policy, not a policy in a folder.
fn stored_names(txn: &Txn, namespace: &NamespaceId) -> Result<Vec<String>, BarrierError> {
    let rows = keys::policies(namespace);
    Ok(mounts::all_paths(txn, &rows)?.iter().map(|key| key.path[rows.path.len()..].to_owned()).collect())
}

fn list(call: &Call<'_>, txn: &Txn, is_old: bool) -> Result<Reply, EngineError> {
    let namespace = &call.mount.namespace.id;
    let mut names = stored_names(txn, namespace)?;
    names.push(DEFAULT.to_owned());
    names.extend(namespace.is_root().then(|| ROOT.to_owned()));
    names.sort_unstable();
    names.dedup();
    Ok(Reply::json(if is_old { json!({ "keys": names, "policies": names }) } else { json!({ "keys": names }) }))
}

/// Returns the policy name in the request's path: as sent, and normalized to lower case without surrounding blanks.
fn name_of<'a>(call: &Call<'a>) -> Result<(&'a str, String), EngineError> {
    let sent = call.captures.get("name").trim_end_matches('/');
    if sent.is_empty() {
        return Err(EngineError::Unsupported);
    }
    let name = sent.trim().to_lowercase();
    if name.is_empty() { Err(EngineError::invalid("a policy's name cannot be blank")) } else { Ok((sent, name)) }
}

/// Returns the name of an existing policy.
///
/// Stored by 0.1.0: names with surrounding blanks. Such a policy can't be assigned to tokens, but can be read and deleted.
fn name_of_stored(call: &Call<'_>, txn: &mut Txn) -> Result<String, EngineError> {
    let (sent, name) = name_of(call)?;
    let with_blanks = sent.to_lowercase();
    Ok(if with_blanks != name && txn.exists(&keys::policy(&call.mount.namespace.id, &with_blanks))? { with_blanks } else { name })
}

/// Returns the policy's text in the field `field`.
fn read(call: &Call<'_>, txn: &mut Txn, field: &str) -> Result<Reply, EngineError> {
    let name = name_of_stored(call, txn)?;
    let name = name.as_str();
    let text = match name {
        ROOT => call.mount.namespace.is_root().then(String::new),
        RESPONSE_WRAPPING => Some(crate::access::policy::builtin::RESPONSE_WRAPPING_TEXT.to_owned()),
        _ => {
            let stored: Option<StoredPolicy> = txn.get_json(&keys::policy(&call.mount.namespace.id, name))?;
            stored.map(|stored| stored.text).or_else(|| (name == DEFAULT).then(|| DEFAULT_TEXT.to_owned()))
        }
    };
    let Some(text) = text else { return Ok(Reply::not_found()) };
    let mut data = Map::new();
    data.insert("name".to_owned(), json!(name));
    data.insert(field.to_owned(), json!(text));
    Ok(Reply::data(data))
}

fn write(call: &Call<'_>, txn: &mut Txn, is_old: bool) -> Result<Reply, EngineError> {
    let rules = if is_old { call.data().text("rules")? } else { None };
    let (sent, name) = name_of(call)?;
    if name == ROOT || name == RESPONSE_WRAPPING {
        return Err(EngineError::invalid(format!("cannot update {name:?} policy")));
    }
    let mut reply = Reply::empty();
    let text = match (call.data().text("policy")?.filter(|text| !text.is_empty()), rules.filter(|rules| !rules.is_empty())) {
        (Some(text), _) => text,
        (None, Some(rules)) => {
            reply = reply.warn("'rules' is deprecated, please use 'policy' instead");
            rules
        }
        (None, None) => return Err(EngineError::invalid("'policy' parameter not supplied or empty")),
    };
    let began = Instant::now();
    let text = decoded(&text).unwrap_or(text);
    let policy = Policy::parse(&text).and_then(|policy| policy.check_restrictions().map(|()| policy));
    let policy = policy.map_err(|error| EngineError::invalid(format!("failed to parse policy: {error}")))?;
    for group in missing_groups(&policy, &call.mount.namespace.id, txn)? {
        reply = reply.warn(format!("the group {group:?} of a control_group does not exist"));
    }
    for warning in policy.find_ineffective_rules() {
        reply = reply.warn(warning);
    }
    if let Some(warning) = find_refused_value(&policy, &call.mount.namespace.id, txn)? {
        reply = reply.warn(warning);
    }
    if policy.rules.is_empty() {
        reply = reply.warn("this policy has no rules: it allows nothing");
    }
    txn.put_json(keys::policy(&call.mount.namespace.id, &name), &StoredPolicy { text });
    metrics::histogram!("vault.policy.set_policy").record(coffer_telemetry::millis(began.elapsed()));
    Ok(if sent == name { reply } else { reply.warn(format!("policy name was converted to {name}")) })
}

/// Returns a warning for the first entity whose value can't be inserted into `policy`. Its reads are no preconditions.
fn find_refused_value(policy: &Policy, namespace: &NamespaceId, txn: &Txn) -> Result<Option<String>, BarrierError> {
    if policy.chosen_placeholders().is_empty() {
        return Ok(None);
    }
    let (mut txn, entities) = (txn.fork(), identity_keys::entities(namespace));
    for path in txn.stored_paths(&entities, None, ENTITIES_CHECKED_MAX)? {
        let Some(row) = txn.get_json::<EntityRow>(&RowKey::new(entities.scope, path))? else { continue };
        if let Some(warning) = resolve(&mut txn, &row.id)?.and_then(|resolved| policy.find_refused_value(&resolved.entity)) {
            return Ok(Some(warning));
        }
    }
    Ok(None)
}

fn missing_groups<'p>(policy: &'p Policy, namespace: &NamespaceId, txn: &mut Txn) -> Result<BTreeSet<&'p String>, BarrierError> {
    let mut missing = BTreeSet::new();
    for factor in policy.factors() {
        let by_name = factor.group_names.iter().map(|name| (name, identity_keys::group_name(namespace, name)));
        for (group, row) in by_name.chain(factor.group_ids.iter().map(|id| (id, identity_keys::group(id)))) {
            if !txn.exists(&row)? {
                missing.insert(group);
            }
        }
    }
    Ok(missing)
}

/// Decodes a base64 text. `None` if it isn't base64: no useful policy is valid base64.
pub(super) fn decoded(text: &str) -> Option<String> {
    let bytes = STANDARD.decode(text.trim()).ok()?;
    String::from_utf8(bytes).ok()
}

fn delete(_: &PoliciesApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let name = name_of_stored(call, txn)?;
    match name.as_str() {
        ROOT | RESPONSE_WRAPPING => Err(EngineError::invalid(format!("cannot delete {name:?} policy"))),
        DEFAULT => Err(EngineError::invalid("cannot delete default policy")),
        _ => {
            txn.delete(keys::policy(&call.mount.namespace.id, &name));
            Ok(Reply::empty())
        }
    }
}

impl SystemApi for PoliciesApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
    fn has_case_insensitive_names(&self) -> bool {
        true
    }
}
