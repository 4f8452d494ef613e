//! `sys/hold`: shows and ends the hold after a move from another server, and updates the held cluster with a newer backup.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::json;

use crate::access::lease::lookup::count_due;
use crate::base::SystemHandler::{AsyncHandler, SyncHandler};
use crate::base::{Hold, NodeContext, SystemApi, SystemEndpoint, keys, stored_time};
use crate::migrate::update_held_cluster;
use crate::mounts::MountTable;
use coffer_barrier::Txn;
use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_sdk::{Access, Call, EngineError, Reply, WriteScope};
use coffer_types::Timestamp;

/// `sys/hold`.
pub struct HoldApi {
    /// Store and keys of this node.
    pub context: Arc<NodeContext>,
    /// Paths of mounts.
    pub mounts: Arc<MountTable>,
    /// Number of rows that the last update has changed so far.
    pub changed: AtomicU64,
}

type Endpoint = SystemEndpoint<HoldApi>;

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        "hold",
        &[Read],
        "Returns whether this cluster is held after a move or a restore, and how many leases are due.",
        SyncHandler(read),
    )
    .access(Access::Sudo)
    .id("hold-read-status"),
    Endpoint::new(
        "hold",
        &[Delete],
        "Ends the hold after a move or a restore: the cluster revokes expired leases and rotates credentials from now on.",
        SyncHandler(end),
    )
    .access(Access::Sudo)
    .writes(WriteScope::Dynamic)
    .id("hold-end"),
    Endpoint::new(
        "hold/update",
        &[Update],
        "Writes the differences between a translated backup and this held cluster, and returns their number.",
        AsyncHandler(|api, call, _| Box::pin(api.update(call))),
    )
    .access(Access::Sudo)
    .writes(WriteScope::Cluster)
    .takes_snapshot()
    .id("hold-update"),
    Endpoint::new(
        "hold/update",
        &[Read],
        "Returns how many rows the running update has changed.",
        SyncHandler(|api, _, _| Ok(Reply::json(json!({ "changed_rows": api.changed.load(Ordering::Relaxed) })))),
    )
    .access(Access::Sudo)
    .id("hold-read-update"),
];

/// Reports whether the endpoint at `pattern` takes a snapshot as its body.
pub(super) fn takes_snapshot(pattern: &str) -> bool {
    ENDPOINTS.iter().any(|endpoint| endpoint.route.takes_snapshot && endpoint.route.pattern == pattern)
}

impl SystemApi for HoldApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

impl HoldApi {
    async fn update(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let router = || self.mounts.router().map_err(|error| EngineError::Unavailable(error.to_string()));
        let before = router()?;
        self.changed.store(0, Ordering::Relaxed);
        let changes = update_held_cluster(&self.context, call.request.upload.as_ref(), &self.changed).await?;
        let after = router()?;
        let path_of = |subject: String| {
            let mounted = after.by_id(&subject).or_else(|| before.by_id(&subject));
            mounted.map_or(subject, |mounted| mounted.mount.path.clone())
        };
        let by_subject: BTreeMap<String, u64> = changes.by_subject.into_iter().map(|(subject, count)| (path_of(subject), count)).collect();
        Ok(Reply::json(json!({ "written": changes.written, "deleted": changes.deleted, "changed": by_subject })))
    }
}

fn read(api: &HoldApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let moved = txn.get_json::<Hold>(&keys::hold())?.map(|hold| Timestamp(hold.since_ms));
    Ok(Reply::json(match moved.or(stored_time(txn, &keys::restore_hold())?) {
        Some(since) => json!({ "held": true, "since": since.rfc3339(), "due_leases": count_due(txn, call.now)? }),
        None if txn.exists(&keys::expiry_hold())? => json!({ "held": false, "rotations_held": true, "expiry_held": true }),
        None if api.context.are_rotations_held() => json!({ "held": false, "rotations_held": true }),
        None => json!({ "held": false }),
    }))
}

fn end(_: &HoldApi, _: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    for key in [keys::hold(), keys::restore_hold(), keys::expiry_hold(), keys::rotation_hold()] {
        if txn.exists(&key)? {
            tracing::info!(row = %key.path, "ending a hold");
            txn.delete(key);
        }
    }
    Ok(Reply::empty())
}
