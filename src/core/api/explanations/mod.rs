//! `sys/policies/explain` and `sys/policies/who-can`: the rule that decides a request, and the callers whose request would pass.
//!
//! Both read the ACLs that authorize requests, and stay within the namespace of their own request.

mod question;
mod roles;
#[cfg(test)]
mod tests;
mod who_can;

use std::sync::{Arc, Weak};

use serde_json::json;

use super::CoreEndpoints;
use crate::access::identity::IdentityStore;
use crate::access::policy::{PolicyStore, sanitize};
use crate::access::token::{TokenError, TokenStore};
use crate::base::SystemHandler::AsyncHandler;
use crate::base::{SystemApi, SystemEndpoint, identity_keys};
use crate::mounts::MountTable;
use coffer_barrier::Txn;
use coffer_sdk::FieldType::{List, Text};
use coffer_sdk::Operation::Update;
use coffer_sdk::{Call, Caller, EngineError, Field, Fields, Reply, WriteScope};
use coffer_types::{NamespaceId, Secret};
use question::Question;

type Endpoint = SystemEndpoint<ExplanationsApi>;

const REQUEST: &[Field] = &[
    Field::new("path", Text, "API path of the request, such as secret/data/app. Required."),
    Field::new("operation", Text, "Operation of the request: read, list, create, update, patch or delete.").with_default("read"),
];
const SUBJECT: &[Field] = &[
    Field::new("accessor", Text, "Accessor of the caller's token. Default: the token of this request."),
    Field::new("token", Text, "Token of the caller."),
    Field::new("entity", Text, "Name or id of the caller's entity. May be combined with role or policies."),
    Field::new("role", Text, "Path of the role, user or group of an auth method that the caller logs in with."),
    Field::new("policies", List, "Policies of the caller's token."),
];

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        "policies/explain",
        &[Update],
        "Names the policy rule that decides a request, or the nearest one.",
        AsyncHandler(|api, call, txn| Box::pin(explain(api, call, txn))),
    )
    .fields(Fields::Typed(&[REQUEST, SUBJECT]))
    .rejects_unknown_fields()
    .writes(WriteScope::Nothing),
    Endpoint::new(
        "policies/who-can",
        &[Update],
        "Lists the policies, groups, entities and roles that allow a request.",
        AsyncHandler(|api, call, txn| Box::pin(who_can::list(api, call, txn))),
    )
    .fields(Fields::Typed(&[REQUEST]))
    .rejects_unknown_fields()
    .writes(WriteScope::Nothing),
];

/// `sys/policies/explain` and `sys/policies/who-can`.
pub struct ExplanationsApi {
    /// Finds the endpoint of a path, and the roles of auth methods.
    pub mounts: Arc<MountTable>,
    /// Compiles ACLs.
    pub policies: Arc<PolicyStore>,
    /// Finds a caller by its token.
    pub tokens: Arc<TokenStore>,
    /// Finds the entity of a caller.
    pub identities: Arc<IdentityStore>,
    /// Endpoints of the core, which include this API.
    pub endpoints: Weak<CoreEndpoints>,
}

impl SystemApi for ExplanationsApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

async fn explain(api: &ExplanationsApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let question = Question::read(api, call)?;
    let caller = match api.identities.resolve_caller(subject(api, call, txn).await?) {
        Err(EngineError::Denied) => return Ok(Reply::json(json!({ "allowed": false, "reason": "The entity is disabled or deleted." }))),
        caller => caller?,
    };
    let acl = api.policies.acl_for_caller(&caller)?;
    let decision = question.decide(&acl);
    let namespace = &call.mount.namespace;
    let nearest = acl.nearest_rule(question.operation, &question.mount_path, &question.path).filter(|_| !decision.is_allowed);
    let nearest = nearest.map(|(rule, policies)| json!({ "rule": namespace.relative(&rule), "policies": policies }));
    let mut policies = caller.policies.clone();
    policies.extend(caller.entity.iter().flat_map(|entity| entity.policies.iter().cloned()));
    let policies = sanitize(policies);
    let mut missing = Vec::new();
    for name in &policies {
        missing.extend((!api.policies.exists(&caller.namespace, name)?).then_some(name));
    }
    Ok(Reply::json(json!({
        "allowed": decision.is_allowed,
        "reason": question.reason(&acl, &decision),
        "rule": namespace.relative(&decision.rule),
        "capabilities": decision.capabilities,
        "rule_policies": decision.policies,
        "conditional": decision.is_conditional,
        "nearest": nearest,
        "policies": policies,
        "missing_policies": missing,
    })))
}

/// Returns the caller that the fields describe, without its entity.
async fn subject(api: &ExplanationsApi, call: &Call<'_>, txn: &mut Txn) -> Result<Caller, EngineError> {
    let (data, namespace) = (call.data(), &call.mount.namespace.id);
    let sent = Vec::from_iter(SUBJECT.iter().map(|field| field.name).filter(|name| data.get(name).is_some()));
    let token = match sent.as_slice() {
        [] => return Ok(call.caller.clone()),
        ["accessor"] => api.tokens.by_accessor(txn, namespace, &data.required_text("accessor")?, call.now)?,
        ["token"] => match api.tokens.find(txn, &Secret::new(data.required_text("token")?), call.now) {
            Err(TokenError::Unknown) => None,
            token => Some(token?),
        },
        ["accessor" | "token", ..] => return Err(EngineError::invalid("accessor and token exclude all other fields that name a caller")),
        _ => return hypothetical_caller(api, call, txn).await,
    };
    let caller = token.map(|token| token.caller()).filter(|caller| caller.namespace == *namespace);
    caller.ok_or_else(|| EngineError::invalid("this namespace has no such token: it may have expired or been revoked"))
}

async fn hypothetical_caller(api: &ExplanationsApi, call: &Call<'_>, txn: &mut Txn) -> Result<Caller, EngineError> {
    let (data, namespace) = (call.data(), &call.mount.namespace.id);
    let mut caller = Caller { namespace: namespace.clone(), policies: data.texts("policies")?.unwrap_or_default(), ..Caller::default() };
    if let Some(path) = data.text("role")? {
        caller.policies.extend(roles::policies_at(api, call, txn, &path).await?);
    }
    if let Some(name) = data.text("entity")? {
        let id: Option<String> = txn.get_json(&identity_keys::entity_name(namespace, &name))?;
        caller.entity_id = id.unwrap_or_else(|| name.clone());
        if NamespaceId::in_suffix(&caller.entity_id) != *namespace || api.identities.entity(&caller.entity_id)?.is_none() {
            return Err(EngineError::Invalid(format!("this namespace has no entity with the name or id {name:?}")));
        }
    }
    Ok(caller)
}
