//! `sys/leases/` and the older `sys/renew`, `sys/revoke`, `sys/revoke-prefix`, `sys/revoke-force`: lease API.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::json;

use crate::access::Lease;
use crate::access::lease::lookup::{LeaseRecord, find, to_response_data};
use crate::access::lease::{LeaseManager, NOT_UPGRADED, SharedRevocation, TIDY_STARTED};
use crate::base::SystemHandler::{AsyncHandler, SyncHandler};
use crate::base::{SystemApi, SystemEndpoint, keys, portable};
use crate::jobs::{JobKind, JobSpec, JobStore};
use coffer_barrier::Txn;
use coffer_sdk::Operation::{List, Read, Update};
use coffer_sdk::{Access, Body, Call, CatchUp, CommitFailpoint, EngineError, Field, FieldType, Fields, Reply, Revocation, WriteScope};

type Endpoint = SystemEndpoint<LeasesApi>;

const ID: Field = Field::new("lease_id", FieldType::Text, "Id of the lease. Required, unless the path contains it.");
const RENEW: Fields = Fields::Typed(&[&[
    ID,
    Field::new("increment", FieldType::Duration, "Requested TTL from now on; 0 for the initial TTL.").with_default("0"),
]]);
const SYNC: Field =
    Field::new("sync", FieldType::Flag, "Whether the response has status 204 instead of 202. The revocation is complete in both cases.")
        .with_default("true");
const ALL_SITES: Field =
    Field::new("all_sites", FieldType::Flag, "Whether the other sites revoke their local leases below the prefix too.")
        .with_default("false");
const COUNT: Fields = Fields::Typed(&[&[
    Field::new("type", FieldType::Text, "Type of the leases. Required: irrevocable, the only valid value."),
    Field::new("limit", FieldType::Text, "Maximum number of leases to return, or none for all.").with_default("10000"),
    Field::new("include_child_namespaces", FieldType::Flag, "Whether to include the leases of namespaces below this one.")
        .with_default("false"),
]]);

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new("leases/lookup", &[Update], "Returns the properties of a lease.", SyncHandler(look_up))
        .catch_up(CatchUp::AfterRejection)
        .fields(Fields::Typed(&[&[ID]]))
        .writes(WriteScope::Nothing)
        .id("leases-read-lease"),
    Endpoint::new("leases/lookup/*prefix", &[List], "Lists the leases below a prefix.", SyncHandler(list))
        .catch_up(CatchUp::AfterRejection)
        .access(Access::Sudo)
        .id("leases-look-up-with-prefix"),
    renew("leases/renew/*url_lease_id").id("leases-renew-lease"),
    renew("renew/*url_lease_id"),
    revoke("leases/revoke/*url_lease_id").id("leases-revoke-lease"),
    revoke("revoke/*url_lease_id"),
    revoke_prefix("leases/revoke-prefix/*prefix").id("leases-revoke-lease-with-prefix"),
    revoke_prefix("revoke-prefix/*prefix"),
    revoke_force("leases/revoke-force/*prefix").id("leases-force-revoke-lease-with-prefix"),
    revoke_force("revoke-force/*prefix"),
    Endpoint::new(
        "leases/tidy",
        &[Update],
        "Deletes leftover rows of revoked leases.",
        SyncHandler(|_, _, _| Ok(Reply::from(Body::Accepted).warn(TIDY_STARTED))),
    )
    .writes(WriteScope::Nothing)
    .id("leases-tidy"),
    Endpoint::new("leases/count", &[Read], "Returns the number of irrevocable leases.", SyncHandler(count))
        .fields(COUNT)
        .id("leases-count"),
    Endpoint::new("leases", &[Read], "Lists irrevocable leases.", SyncHandler(irrevocable))
        .fields(COUNT)
        .access(Access::Sudo)
        .id("leases-list"),
];

const fn renew(pattern: &'static str) -> Endpoint {
    Endpoint::new(pattern, &[Update], "Renews a lease.", AsyncHandler(|api, call, txn| Box::pin(api.renew(call, txn))))
        .fields(RENEW)
        .catch_up(CatchUp::First)
        .idempotent()
        .writes(WriteScope::Local)
}

const fn revoke(pattern: &'static str) -> Endpoint {
    Endpoint::new(pattern, &[Update], "Revokes a lease.", AsyncHandler(|api, call, txn| Box::pin(api.revoke(call, txn))))
        .fields(Fields::Typed(&[&[ID, SYNC]]))
        .catch_up(CatchUp::First)
        .revokes(Revocation::Lease)
        .writes(WriteScope::Dynamic)
        .failpoint(CommitFailpoint::RevokeWrite)
}

const fn revoke_prefix(pattern: &'static str) -> Endpoint {
    Endpoint::new(
        pattern,
        &[Update],
        "Revokes all leases below a prefix.",
        AsyncHandler(|api, call, txn| Box::pin(api.revoke_prefix(call, txn))),
    )
    .fields(Fields::Typed(&[&[SYNC, ALL_SITES]]))
    .catch_up(CatchUp::First)
    .revokes(Revocation::Prefix)
    .access(Access::Sudo)
    .writes(WriteScope::Dynamic)
    .failpoint(CommitFailpoint::RevokeWrite)
}

const fn revoke_force(pattern: &'static str) -> Endpoint {
    Endpoint::new(
        pattern,
        &[Update],
        "Deletes all leases below a prefix, even if their secrets can't be revoked.",
        AsyncHandler(|api, call, txn| Box::pin(api.revoke_force(call, txn))),
    )
    .fields(Fields::Typed(&[&[ALL_SITES]]))
    .catch_up(CatchUp::First)
    .revokes(Revocation::Prefix)
    .access(Access::Sudo)
    .writes(WriteScope::Dynamic)
    .failpoint(CommitFailpoint::RevokeWrite)
}

const REVOKED_ELSEWHERE: &str = "A site that has it ends it, and deletes its secret in the background.";
/// Default limit of listed leases.
const LISTED_DEFAULT: usize = 10_000;

/// `sys/leases/`.
#[derive(Debug)]
pub struct LeasesApi {
    leases: Arc<LeaseManager>,
    jobs: Arc<JobStore>,
}

impl LeasesApi {
    /// Creates the API.
    pub fn new(leases: Arc<LeaseManager>, jobs: Arc<JobStore>) -> Self {
        Self { leases, jobs }
    }

    /// Returns the complete id of the lease in the path or the fields.
    fn lease_id(&self, call: &Call<'_>) -> Result<String, EngineError> {
        self.leases.complete_id(&lease_id(call)?)
    }

    /// Returns the complete prefix in the path; `None` if it leads into another namespace, whose leases the request doesn't reach.
    fn prefix(&self, call: &Call<'_>) -> Result<Option<String>, EngineError> {
        let (namespace, prefix) = (&call.mount.namespace, call.captures.get("prefix"));
        if prefix.trim_matches('/').is_empty() {
            return Err(EngineError::invalid("prefix must be specified"));
        }
        let complete = format!("{}{}/", namespace.path, prefix.trim_end_matches('/'));
        Ok((self.leases.namespaces()?.of_path(&complete).id == namespace.id).then_some(complete))
    }

    async fn renew(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let id = self.lease_id(call)?;
        let increment = call.data().ttl("increment")?.unwrap_or_default();
        match find(txn, &id)? {
            None => Err(EngineError::invalid("lease not found")),
            Some(LeaseRecord::Token(..)) => Err(EngineError::invalid("tokens cannot be renewed through this endpoint")),
            Some(LeaseRecord::Secret(lease)) => {
                let (lease, warnings, data) = self.leases.renew(txn, *lease, increment, call.now).await?;
                let lease_id = call.mount.namespace.relative(&lease.id).to_owned();
                let body = Body::Renewed { lease_duration: lease.ttl_left(call.now).0, lease_id, renewable: lease.renewable, data };
                Ok(Reply { body, warnings, ..Reply::default() })
            }
        }
    }

    async fn revoke(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let id = self.lease_id(call)?;
        if txn.exists(&keys::lease(&id))? || !self.leases.may_be_at_other_site(&id) {
            self.leases.revoke_for_client(txn, &id, call.caller).await?;
            return revoked(call);
        }
        let warning = self.leases.share_revocation(txn, &SharedRevocation::Lease(id)).await?;
        Ok(revoked(call)?.warn(format!("This site has no such lease. {}", warning.unwrap_or(REVOKED_ELSEWHERE))))
    }

    async fn revoke_prefix(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        self.revoke_below(call, txn, |prefix| JobKind::RevokePrefix { prefix }).await?;
        revoked(call)
    }

    async fn revoke_force(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        self.revoke_below(call, txn, |prefix| JobKind::RevokeForce { prefix }).await?;
        Ok(Reply::empty())
    }

    async fn revoke_below(&self, call: &Call<'_>, txn: &mut Txn, kind: fn(String) -> JobKind) -> Result<(), EngineError> {
        let Some(path) = self.prefix(call)? else { return Ok(()) };
        let includes_all_sites = call.data().flag("all_sites")? == Some(true);
        if includes_all_sites && self.leases.awaits_upgrade()? {
            return Err(EngineError::Invalid(format!("Nothing was revoked. {NOT_UPGRADED}")));
        }
        let spec = JobSpec::new(kind(path.clone()), call.mount.namespace.id.clone(), path.clone()).started_by(call.caller);
        self.leases.run_job(&self.jobs, &spec).await?;
        if includes_all_sites {
            self.leases.share_revocation(txn, &SharedRevocation::Prefix { path, at_ms: call.now.0 }).await?;
        }
        Ok(())
    }
}

impl SystemApi for LeasesApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

fn look_up(api: &LeasesApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let id = api.lease_id(call)?;
    let lease = find(txn, &id)?.filter(|_| !api.leases.is_being_removed(&id)).ok_or_else(|| EngineError::invalid("invalid lease"))?;
    Ok(Reply::data(to_response_data(&id, &lease, &call.mount.namespace, call.now)))
}

fn list(api: &LeasesApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let (namespace, prefix) = (&call.mount.namespace, call.captures.get("prefix").trim_end_matches('/'));
    let prefix = if prefix.is_empty() { namespace.path.clone() } else { format!("{}{prefix}/", namespace.path) };
    let namespaces = api.leases.namespaces()?;
    if namespaces.of_path(&prefix).id != namespace.id {
        return Ok(Reply::not_found());
    }
    let page = call.page()?;
    // Folders of other namespaces must not shorten the page.
    let limit = page.limit.saturating_add(namespaces.below(&prefix).count());
    let mut names = txn.merged_children(&portable::SCOPES.map(|scope| keys::leases(scope, &prefix)), page.after.as_deref(), limit)?;
    names.retain(|name| {
        let path = [prefix.as_str(), name].concat();
        namespaces.at(&path).is_none() && !api.leases.is_being_removed(&path)
    });
    Ok(Reply::keys(names))
}

fn lease_id(call: &Call<'_>) -> Result<String, EngineError> {
    let id = match call.captures.get("url_lease_id") {
        "" => call.data().text("lease_id")?.filter(|id| !id.is_empty()),
        id => Some(id.to_owned()),
    };
    id.ok_or_else(|| EngineError::invalid("lease_id must be specified"))
}

/// With `sync=false`, clients get the status for a running operation, though it is complete.
fn revoked(call: &Call<'_>) -> Result<Reply, EngineError> {
    Ok(if call.data().flag("sync")? == Some(false) { Body::Accepted.into() } else { Reply::empty() })
}

/// Returns irrevocable leases, at most one more than the limit, and the limit. `None` for other types of leases.
fn irrevocable_leases(api: &LeasesApi, call: &Call<'_>, txn: &mut Txn) -> Result<Option<(Vec<Lease>, usize)>, EngineError> {
    if call.data().text("type")?.as_deref() != Some("irrevocable") {
        return Ok(None);
    }
    let limit = match call.data().text("limit")?.as_deref() {
        None | Some("") => LISTED_DEFAULT,
        Some("none") => usize::MAX,
        Some(text) => text
            .parse()
            .ok()
            .filter(|limit| *limit > 0)
            .ok_or_else(|| EngineError::invalid("limit must be 'none' or a positive integer"))?,
    };
    let (namespace, namespaces) = (&call.mount.namespace, api.leases.namespaces()?);
    let with_children = call.data().flag("include_child_namespaces")?.unwrap_or(false);
    let is_wanted = |id: &str| {
        let is_below = id.starts_with(&namespace.path);
        is_below && (with_children || namespaces.of_path(id).id == namespace.id)
    };
    Ok(Some((LeaseManager::irrevocable(txn, is_wanted, limit.saturating_add(1))?, limit)))
}

fn count(api: &LeasesApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let Some((leases, _)) = irrevocable_leases(api, call, txn)? else { return Ok(Reply::not_found()) };
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for lease in &leases {
        *counts.entry(lease.mount_accessor.as_str()).or_default() += 1;
    }
    Ok(Reply::json(json!({ "lease_count": leases.len(), "counts": counts })))
}

fn irrevocable(api: &LeasesApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let Some((mut leases, limit)) = irrevocable_leases(api, call, txn)? else { return Ok(Reply::not_found()) };
    let is_cut = leases.len() > limit;
    leases.truncate(limit);
    let rows: Vec<_> =
        leases.iter().map(|lease| json!({ "lease_id": call.mount.namespace.relative(&lease.id), "mount_id": lease.mount_accessor, "error": lease.revoke_error })).collect();
    let reply = Reply::json(json!({ "lease_count": rows.len(), "leases": rows }));
    Ok(if is_cut { reply.warn(format!("Results limited to {limit}; use limit=none to see all")) } else { reply })
}
