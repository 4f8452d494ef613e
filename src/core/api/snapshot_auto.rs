//! `sys/storage/raft/snapshot-auto/`: API of automated snapshots. Not here: saving them (`core::snapshots::auto`).

use std::sync::Arc;

use serde_json::{Map, Value};

use crate::base::SystemHandler::{AsyncHandler, SyncHandler};
use crate::base::{SystemApi, SystemEndpoint, keys};
use crate::snapshots::auto::{AutoSnapshots, CREDENTIALS, FIELDS, Owner};
use coffer_barrier::Txn;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::{Access, Call, EngineError, Fields, Reply, WriteScope};

/// `sys/storage/raft/snapshot-auto/`.
pub struct SnapshotAutoApi(pub Arc<AutoSnapshots>);

type Endpoint = SystemEndpoint<SnapshotAutoApi>;

const CONFIG: &str = "storage/raft/snapshot-auto/config/:name";
const SET_CONFIG: &str = "storage/raft/snapshot-auto/set-config/:name";
const SITE_CREDENTIALS: &str = "storage/raft/snapshot-auto/credentials/:name";

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        "storage/raft/snapshot-auto/config",
        &[List],
        "Lists the configurations of automated snapshots.",
        SyncHandler(|api, _, txn| Ok(Reply::keys(api.0.list(txn, Owner::Cluster)?))),
    )
    .access(Access::Sudo),
    Endpoint::new(
        CONFIG,
        &[Read],
        "Returns a configuration of automated snapshots.",
        SyncHandler(|api, call, txn| api.0.show(txn, Owner::Cluster, name(call)).map(reply)),
    )
    .access(Access::Sudo),
    Endpoint::new(
        CONFIG,
        &[Update],
        "Configures automated snapshots, which are saved at an interval.",
        SyncHandler(|api, call, txn| configure(api, Owner::Cluster, call, txn)),
    )
    .fields(Fields::Typed(&[FIELDS, CREDENTIALS]))
    .access(Access::Sudo)
    .writes(WriteScope::Local),
    Endpoint::new(
        CONFIG,
        &[Delete],
        "Deletes a configuration of automated snapshots. Saved snapshots are not deleted.",
        SyncHandler(|api, call, txn| Ok(remove(api, Owner::Cluster, call, txn))),
    )
    .access(Access::Sudo)
    .writes(WriteScope::Local),
    Endpoint::new(
        "storage/raft/snapshot-auto/set-config",
        &[List],
        "Lists the configurations of automated snapshots that follow the primary.",
        SyncHandler(|api, _, txn| Ok(Reply::keys(api.0.list(txn, Owner::Set)?))),
    )
    .access(Access::Sudo),
    Endpoint::new(
        SET_CONFIG,
        &[Read],
        "Returns a configuration of automated snapshots that follow the primary.",
        SyncHandler(|api, call, txn| api.0.show(txn, Owner::Set, name(call)).map(reply)),
    )
    .access(Access::Sudo),
    Endpoint::new(
        SET_CONFIG,
        &[Update],
        "Configures automated snapshots of the set, which its primary saves. Credentials are refused: each site has its own.",
        SyncHandler(|api, call, txn| configure(api, Owner::Set, call, txn)),
    )
    .rejects_unknown_fields()
    .fields(Fields::Typed(&[FIELDS, CREDENTIALS]))
    .access(Access::Sudo)
    .writes(WriteScope::Shared),
    Endpoint::new(
        SET_CONFIG,
        &[Delete],
        "Deletes a configuration of the set. Saved snapshots are not deleted.",
        SyncHandler(|api, call, txn| Ok(remove(api, Owner::Set, call, txn))),
    )
    .access(Access::Sudo)
    .writes(WriteScope::Shared),
    Endpoint::new(
        SITE_CREDENTIALS,
        &[Read],
        "Returns the id of this site's access key for a configuration of the set.",
        SyncHandler(|api, call, txn| api.0.show_credentials(txn, name(call)).map(reply)),
    )
    .access(Access::Sudo),
    Endpoint::new(
        SITE_CREDENTIALS,
        &[Update],
        "Stores this site's credentials for a configuration of the set. Without fields, the site uses the identity of its servers.",
        SyncHandler(|api, call, txn| api.0.set_credentials(txn, name(call), call.data()).map(|()| Reply::empty())),
    )
    .rejects_unknown_fields()
    .fields(Fields::Typed(&[CREDENTIALS]))
    .access(Access::Sudo)
    .writes(WriteScope::Local),
    Endpoint::new(
        SITE_CREDENTIALS,
        &[Delete],
        "Deletes this site's credentials for a configuration of the set.",
        SyncHandler(|_, call, txn| {
            txn.delete(keys::auto_snapshot_credentials(name(call)));
            Ok(Reply::empty())
        }),
    )
    .access(Access::Sudo)
    .writes(WriteScope::Local),
    Endpoint::new(
        "storage/raft/snapshot-auto/saved/:name",
        &[Read],
        "Returns the names and sizes of the saved snapshots of a configuration. A folder is that of the active node.",
        AsyncHandler(|api, call, txn| Box::pin(saved(api, call, txn))),
    )
    .access(Access::Sudo),
    Endpoint::new(
        "storage/raft/snapshot-auto/status/:name",
        &[Read],
        "Returns the result of the last automated snapshot of a configuration.",
        SyncHandler(|api, call, txn| api.0.status(txn, name(call)).map(reply)),
    ),
];

impl SystemApi for SnapshotAutoApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

fn name<'a>(call: &Call<'a>) -> &'a str {
    call.captures.get("name")
}

fn reply(data: Option<Map<String, Value>>) -> Reply {
    data.map_or_else(Reply::not_found, Reply::data)
}

async fn saved(api: &SnapshotAutoApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let Some(files) = api.0.saved(txn, name(call)).await? else { return Ok(Reply::not_found()) };
    let files = Vec::from_iter(files.iter().map(|file| serde_json::json!({ "name": file.name, "bytes": file.bytes })));
    Ok(Reply::json(serde_json::json!({ "snapshots": files })))
}

fn configure(api: &SnapshotAutoApi, owner: Owner, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    api.0.configure(txn, owner, name(call), call.data())?;
    Ok(Reply::empty())
}

fn remove(api: &SnapshotAutoApi, owner: Owner, call: &Call<'_>, txn: &mut Txn) -> Reply {
    api.0.remove(txn, owner, name(call));
    Reply::empty()
}
