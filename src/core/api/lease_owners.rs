//! Finds, counts and revokes tokens and leases by their owners.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use serde_json::{Map, json};

use crate::access::entity_epoch;
use crate::access::identity::find_entity;
use crate::access::lease::LeaseManager;
use crate::access::lease::owners::OwnedLease;
use crate::base::SystemHandler::{AsyncHandler, SyncHandler};
use crate::base::{NodeContext, SystemApi, SystemEndpoint, WriteError, keys, portable};
use crate::jobs::PagedScan;
use coffer_barrier::Txn;
use coffer_sdk::Operation::{List, Read, Update};
use coffer_sdk::{Access, Call, CommitFailpoint, EngineError, Field, FieldType, Fields, PAGE_FIELDS, Reply};
use coffer_types::NamespaceId;

type Endpoint = SystemEndpoint<LeaseOwnersApi>;

const TOP_DEFAULT: usize = 20;

const FILTERS: &[Field] = &[
    Field::new("entity_id", FieldType::Text, "Selects those of this entity, and of entities that were merged into it."),
    Field::new("role", FieldType::Text, "Selects those of this role, or of this user of an auth method."),
    Field::new("prefix", FieldType::Text, "Selects those below this path, such as a mount. Only they are read."),
];
const TOP: &[Field] = &[
    Field::new("by", FieldType::Text, "Type of the owners: entity, role or mount.").with_default("entity"),
    Field::new("limit", FieldType::Integer, "Maximum number of owners.").with_default("20"),
];
const FORCE: Field =
    Field::new("force", FieldType::Flag, "Whether to accept the id of an entity that no longer exists.").with_default("false");

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        "leases/search",
        &[List],
        "Lists the tokens and leases of this cluster with their owners.",
        AsyncHandler(|api, call, txn| Box::pin(api.search(call, txn))),
    )
    .fields(Fields::Typed(&[FILTERS, PAGE_FIELDS]))
    .access(Access::Sudo)
    .id("leases-search"),
    Endpoint::new(
        "leases/top",
        &[Read],
        "Returns the owners with the most tokens and leases in this cluster.",
        AsyncHandler(|api, call, txn| Box::pin(api.top(call, txn))),
    )
    .fields(Fields::Typed(&[FILTERS, TOP]))
    .access(Access::Sudo)
    .id("leases-top"),
    Endpoint::new(
        "leases/revoke-entity/:entity_id",
        &[Update],
        "Revokes all tokens and leases of an entity, in all clusters. The entity can log in again unless it is disabled.",
        SyncHandler(|_, call, txn| LeaseOwnersApi::revoke_entity(call, txn)),
    )
    .rejects_unknown_fields()
    .fields(Fields::Typed(&[&[FORCE]]))
    .critical()
    .access(Access::Sudo)
    .failpoint(CommitFailpoint::RevokeWrite)
    .id("leases-revoke-entity"),
];

/// `sys/leases/search`, `sys/leases/top` and `sys/leases/revoke-entity`.
pub struct LeaseOwnersApi {
    /// Storage and namespaces.
    pub context: Arc<NodeContext>,
    /// The leases.
    pub leases: Arc<LeaseManager>,
}

impl SystemApi for LeaseOwnersApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

/// Returns all ids that tokens of the entity `id` may have: a merge doesn't change them.
fn with_merged_ids(txn: &mut Txn, id: &str) -> Result<Vec<String>, EngineError> {
    Ok(match find_entity(txn, id)? {
        Some(entity) => [vec![entity.id], entity.merged].concat(),
        None => vec![id.to_owned()],
    })
}

impl LeaseOwnersApi {
    /// Visits the leases of the request's namespace that its filters select, in the order of their ids.
    async fn scan(
        &self,
        call: &Call<'_>,
        txn: &mut Txn,
        after: Option<&str>,
        mut visit: impl FnMut(&str, OwnedLease) -> ControlFlow<()>,
    ) -> Result<(), EngineError> {
        let (namespace, data) = (&call.mount.namespace, call.data());
        let entity_ids = data.text("entity_id")?.map(|id| with_merged_ids(txn, &id)).transpose()?;
        let role = data.text("role")?;
        let is_selected = |lease: &OwnedLease| {
            entity_ids.as_ref().is_none_or(|ids| ids.contains(&lease.entity_id)) && role.as_ref().is_none_or(|role| *role == lease.role)
        };
        let prefix = match data.text("prefix")?.unwrap_or_default().trim_matches('/') {
            "" => namespace.path.clone(),
            prefix => format!("{}{prefix}/", namespace.path),
        };
        let after = after.map(|id| keys::lease(&[&namespace.path, id].concat()).path);
        let rows = portable::SCOPES.map(|scope| keys::leases(scope, &prefix));
        let mut scan = PagedScan::merging(&self.context, &rows).after(after);
        while let Some(page) = scan.next_page().await? {
            // A transaction retains the keys of all its reads.
            let mut txn = self.context.begin().map_err(WriteError::from)?;
            for id in page.iter().filter_map(|row| keys::split_lease(&row.path)) {
                if NamespaceId::in_suffix(id.rsplit('/').next().unwrap_or(id)) == namespace.id
                    && let Some(lease) = self.leases.find_owners(&mut txn, id)?.filter(is_selected)
                    && visit(namespace.relative(id), lease).is_break()
                {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    async fn search(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let page = call.page()?;
        let mut key_info = Map::new();
        let collect = |id: &str, lease: OwnedLease| {
            key_info.insert(id.to_owned(), json!(lease));
            if key_info.len() < page.limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        self.scan(call, txn, page.after.as_deref(), collect).await?;
        Ok(Reply::key_info(key_info))
    }

    async fn top(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let owner_of: fn(&OwnedLease) -> String = match call.data().text("by")?.as_deref() {
            None | Some("entity") => |lease| lease.entity_id.clone(),
            Some("role") => |lease| [lease.mount.as_str(), &lease.role].concat(),
            Some("mount") => |lease| lease.mount.clone(),
            Some(_) => return Err(EngineError::invalid("by must be entity, role or mount")),
        };
        let limit = call.data().integer("limit")?.map_or(Ok(TOP_DEFAULT), usize::try_from).ok().filter(|limit| *limit > 0);
        let limit = limit.ok_or_else(|| EngineError::invalid("limit must be a positive integer"))?;
        let mut counts: BTreeMap<String, (u64, u64)> = BTreeMap::new();
        let count = |_: &str, lease: OwnedLease| {
            let (tokens, leases) = counts.entry(owner_of(&lease)).or_default();
            *tokens += u64::from(lease.is_token);
            *leases += u64::from(!lease.is_token);
            ControlFlow::Continue(())
        };
        self.scan(call, txn, None, count).await?;
        let mut counts = Vec::from_iter(counts);
        counts.sort_by_key(|(_, (tokens, leases))| Reverse(tokens + leases));
        let owners =
            counts.iter().take(limit).map(|(owner, (tokens, leases))| json!({ "owner": owner, "tokens": tokens, "leases": leases }));
        Ok(Reply::json(json!({ "owners": Vec::from_iter(owners) })))
    }

    fn revoke_entity(call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let id = call.captures.get("entity_id");
        if NamespaceId::in_suffix(id) != call.mount.namespace.id {
            return Err(EngineError::Invalid(format!("{id:?} is no id of this namespace")));
        }
        if find_entity(txn, id)?.is_none() && call.data().flag("force")? != Some(true) {
            return Err(EngineError::Invalid(format!("there is no entity with the id {id:?}: use force for one that was deleted")));
        }
        for id in with_merged_ids(txn, id)? {
            entity_epoch::raise(txn, &id, call.now)?;
        }
        Ok(Reply::empty())
    }
}
