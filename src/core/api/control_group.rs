//! `sys/control-group/` and `sys/config/control-group`: reads, approves and denies deferred requests.

use std::sync::Arc;

use serde_json::{Map, Value, json};

use crate::access::control_group::{ControlGroupConfig, DeferredRequest, Denial, Payload, Tally, check_reason, describe, is_member};
use crate::access::token::TokenStore;
use crate::base::SystemHandler::SyncHandler;
use crate::base::{NodeContext, SystemApi, SystemEndpoint, keys};
use coffer_barrier::Txn;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::{Call, EngineError, Field, FieldType, Fields, Reply, WriteScope};
use coffer_types::{Timestamp, object};

type Endpoint = SystemEndpoint<ControlGroupApi>;

/// Number of requests that one listing examines.
const PAGE_ROWS: usize = 1000;
const ACCESSOR: Field = Field::new("accessor", FieldType::Text, "Accessor of the request's wrapping token. Required.");
const REASON: Field = Field::new("reason", FieldType::Text, "Reason for the requester, up to 500 characters.");
const AFTER: Field = Field::new("after", FieldType::Text, "Value of next in the previous page.");
const MAX_TTL: Field = Field::new("max_ttl", FieldType::Duration, "Limit for the ttl of control groups. Default: none.");

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new("control-group/request", &[Update], "Returns a deferred request with its approvals.", SyncHandler(read))
        .fields(Fields::Typed(&[&[ACCESSOR]]))
        .writes(WriteScope::Nothing),
    Endpoint::new(
        "control-group/requests",
        &[List],
        "Lists the pending requests that the caller has made or may approve.",
        SyncHandler(list),
    )
    .fields(Fields::Typed(&[&[AFTER]])),
    Endpoint::new("control-group/authorize", &[Update], "Approves a deferred request.", SyncHandler(authorize))
        .fields(Fields::Typed(&[&[ACCESSOR]]))
        .writes(WriteScope::Local),
    Endpoint::new("control-group/deny", &[Update], "Denies or withdraws a deferred request.", SyncHandler(deny))
        .rejects_unknown_fields()
        .fields(Fields::Typed(&[&[ACCESSOR, REASON]]))
        .writes(WriteScope::Local),
    Endpoint::new("config/control-group", &[Read], "Returns the settings of control groups.", SyncHandler(read_config)),
    Endpoint::new("config/control-group", &[Update], "Changes the settings of control groups.", SyncHandler(write_config))
        .fields(Fields::Typed(&[&[MAX_TTL]])),
    Endpoint::new("config/control-group", &[Delete], "Resets the settings of control groups.", SyncHandler(delete_config)),
];

/// `sys/control-group/`, `sys/config/control-group`.
pub struct ControlGroupApi {
    pub(crate) context: Arc<NodeContext>,
    pub(crate) tokens: Arc<TokenStore>,
}

impl SystemApi for ControlGroupApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

/// A deferred request, and the caller's relation to it.
struct RequestView {
    accessor: String,
    deferred: DeferredRequest,
    tally: Tally,
    is_requester: bool,
    /// Whether the caller is in a group of a factor.
    is_member: bool,
}

impl ControlGroupApi {
    fn view(&self, call: &Call<'_>, txn: &mut Txn, accessor: String) -> Result<Option<RequestView>, EngineError> {
        if self.tokens.by_accessor(txn, &call.mount.namespace.id, &accessor, call.now)?.is_none() {
            return Ok(None);
        }
        let Some(deferred) = DeferredRequest::read(txn, &accessor)? else { return Ok(None) };
        let (namespaces, entity) = (self.context.namespaces()?, call.caller.entity.as_ref());
        let tally = Tally::count(txn, &namespaces, &deferred.factors, &deferred.entity_id, &deferred.approval.approvers)?;
        let is_requester = entity.zip(tally.requester.as_ref()).is_some_and(|(entity, requester)| entity.id == requester.id)
            || call.caller.accessor.as_ref().is_some_and(|own| own.as_str() == deferred.token_accessor);
        let is_member = entity.is_some_and(|entity| deferred.factors.iter().any(|factor| is_member(entity, factor, &namespaces)));
        Ok(Some(RequestView { accessor, deferred, tally, is_requester, is_member }))
    }

    fn requested_view(&self, call: &Call<'_>, txn: &mut Txn) -> Result<RequestView, EngineError> {
        self.view(call, txn, call.data().required_text("accessor")?)?.ok_or_else(|| EngineError::invalid("invalid accessor"))
    }
}

impl RequestView {
    fn is_involved(&self) -> bool {
        self.is_requester || self.is_member
    }

    fn is_forbidden_self_approval(&self) -> bool {
        self.is_requester && !self.deferred.factors.iter().all(|factor| factor.self_auth_allowed)
    }

    fn has_approval_of(&self, call: &Call<'_>) -> bool {
        call.caller.entity.as_ref().is_some_and(|entity| self.tally.approvers.iter().any(|approver| approver.id == entity.id))
    }

    fn not_a_member(&self) -> EngineError {
        EngineError::Forbidden(format!("the caller is not an approver: the request needs {}", describe(&self.deferred.factors)))
    }

    fn requester_aliases(&self) -> Value {
        let aliases = self.tally.requester.iter().flat_map(|entity| &entity.aliases);
        aliases.map(|alias| json!({ "name": alias.name, "mount_accessor": alias.mount_accessor })).collect()
    }

    fn summary(&self, call: &Call<'_>) -> Map<String, Value> {
        let Self { deferred, tally, .. } = self;
        let factors = deferred.factors.iter().zip(&tally.missing).map(|(factor, missing)| {
            json!({ "name": factor.name, "groups": factor.groups().collect::<Vec<_>>(), "approvals": factor.approvals, "missing": missing })
        });
        let is_open = deferred.denial.is_none();
        object(json!({
            "approved": is_open && tally.is_approved(),
            "request_path": call.mount.namespace.relative(&deferred.path),
            "request_operation": deferred.approval.operation,
            "request_entity": tally.requester.as_ref().map(|entity| json!({ "id": entity.id, "name": entity.name })),
        "request_aliases": self.is_involved().then(|| self.requester_aliases()),
            "authorizations": tally.authorizations(),
            "factors": factors.collect::<Value>(),
            "reason": deferred.reason,
            "expire_time": Timestamp(deferred.expires_ms).rfc3339(),
            "denial": deferred.denial,
            "is_requester": self.is_requester,
            "may_approve": is_open && self.is_member && !self.is_forbidden_self_approval() && !self.has_approval_of(call),
        }))
    }
}

fn read(api: &ControlGroupApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let view = api.requested_view(call, txn)?;
    let mut data = view.summary(call);
    if let Some(payload) = txn.get_json::<Payload>(&keys::deferred_payload(&view.accessor))? {
        data.insert("request_fields".to_owned(), payload.data.keys().cloned().collect());
        data.extend(view.is_involved().then(|| ("request_data".to_owned(), payload.data.into())));
    }
    Ok(Reply::data(data))
}

fn list(api: &ControlGroupApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let accessors = txn.children(&keys::deferred_requests(&call.mount.namespace.id), call.data().text("after")?.as_deref(), PAGE_ROWS)?;
    // The last request may be another client's, so the cursor is not its complete accessor.
    let next = accessors.get(PAGE_ROWS - 1).map(|last| last.chars().take(12).chain(['~']).collect::<String>());
    let mut key_info = Map::new();
    for accessor in accessors {
        if let Some(view) = api.view(call, txn, accessor)?.filter(|view| view.is_involved() && view.deferred.denial.is_none()) {
            key_info.insert(view.accessor.clone(), view.summary(call).into());
        }
    }
    if key_info.is_empty() && next.is_none() {
        return Ok(Reply::not_found());
    }
    Ok(Reply::json(json!({ "keys": key_info.keys().collect::<Vec<_>>(), "key_info": key_info, "next": next })))
}

fn authorize(api: &ControlGroupApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let mut view = api.requested_view(call, txn)?;
    view.deferred.check_not_denied()?;
    let entity = call
        .caller
        .entity
        .as_ref()
        .ok_or_else(|| EngineError::invalid("the token has no entity: log in with an auth method to approve"))?;
    if view.is_forbidden_self_approval() {
        return Err(EngineError::Forbidden("token owner cannot be approver".to_owned()));
    }
    if !view.is_member {
        return Err(view.not_a_member());
    }
    if !view.deferred.approval.approvers.contains(&entity.id) {
        view.deferred.approval.approvers.push(entity.id.clone());
        txn.put_json(keys::deferred_request(&view.accessor), &view.deferred);
    }
    Ok(Reply::json(json!({ "approved": api.requested_view(call, txn)?.tally.is_approved() })))
}

fn deny(api: &ControlGroupApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let view = api.requested_view(call, txn)?;
    if !view.is_involved() {
        return Err(view.not_a_member());
    }
    view.deferred.check_not_denied()?;
    let denial = Denial {
        entity_id: call.caller.entity_id.clone(),
        entity_name: call.caller.entity.as_ref().map_or(&call.caller.display_name, |entity| &entity.name).clone(),
        reason: check_reason(call.data().text("reason")?.unwrap_or_default())?,
    };
    view.deferred.deny(txn, &view.accessor, denial)?;
    Ok(Reply::empty())
}

fn read_config(_: &ControlGroupApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    Ok(Reply::fields(&txn.get_json::<ControlGroupConfig>(&keys::control_group_config(&call.mount.namespace.id))?.unwrap_or_default()))
}

fn write_config(_: &ControlGroupApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    if let Some(max_ttl) = call.data().ttl("max_ttl")? {
        txn.put_json(keys::control_group_config(&call.mount.namespace.id), &ControlGroupConfig { max_ttl });
    }
    Ok(Reply::empty())
}

fn delete_config(_: &ControlGroupApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    txn.delete(keys::control_group_config(&call.mount.namespace.id));
    Ok(Reply::empty())
}
