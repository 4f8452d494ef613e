//! `sys/storage/raft/snapshot-auto/`: API of automated snapshots. Not here: saving them (`core::snapshots::auto`).

use std::sync::Arc;

use serde_json::{Map, Value};

use crate::base::SystemHandler::SyncHandler;
use crate::base::{SystemApi, SystemEndpoint};
use crate::snapshots::auto::{AutoSnapshots, FIELDS};
use coffer_barrier::Txn;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::{Access, Call, EngineError, Fields, Reply, WriteScope};

/// `sys/storage/raft/snapshot-auto/`.
pub struct SnapshotAutoApi(pub Arc<AutoSnapshots>);

type Endpoint = SystemEndpoint<SnapshotAutoApi>;

const CONFIG: &str = "storage/raft/snapshot-auto/config/:name";

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        "storage/raft/snapshot-auto/config",
        &[List],
        "Lists the configurations of automated snapshots.",
        SyncHandler(|api, _, txn| Ok(Reply::keys(api.0.list(txn)?))),
    )
    .access(Access::Sudo),
    Endpoint::new(
        CONFIG,
        &[Read],
        "Returns a configuration of automated snapshots.",
        SyncHandler(|api, call, txn| api.0.show(txn, name(call)).map(reply)),
    )
    .access(Access::Sudo),
    Endpoint::new(CONFIG, &[Update], "Configures automated snapshots, which are saved at an interval.", SyncHandler(configure))
        .fields(Fields::Typed(&[FIELDS]))
        .access(Access::Sudo)
        .writes(WriteScope::Local),
    Endpoint::new(
        CONFIG,
        &[Delete],
        "Deletes a configuration of automated snapshots. Saved snapshots are not deleted.",
        SyncHandler(remove),
    )
    .access(Access::Sudo)
    .writes(WriteScope::Local),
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

fn configure(api: &SnapshotAutoApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    api.0.configure(txn, name(call), call.data())?;
    Ok(Reply::empty())
}

fn remove(api: &SnapshotAutoApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    api.0.remove(txn, name(call));
    Ok(Reply::empty())
}
