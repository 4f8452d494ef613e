//! Admin socket of a test build, `chaos.sock` in the data folder. Returns the state of the node to checkers.

use std::path::PathBuf;
use std::sync::Arc;

use serde_json::json;
use tokio_util::sync::CancellationToken;

use coffer_chaos as chaos;
use coffer_raft::{Consensus, Raft};
use coffer_state_machine::{WalLog, root_of};
use coffer_storage::StateStore;
use coffer_types::Scope;

/// File name of the socket in the data folder.
const SOCKET: &str = "chaos.sock";

/// Serves the socket until `stop`. If that fails, the node still runs, and the test that needs the socket fails.
pub async fn serve(folder: PathBuf, store: Arc<dyn StateStore>, raft: Arc<Raft>, stop: CancellationToken) {
    tracing::warn!("{}", chaos::MARKER);
    let dump = Arc::new(move || dump(&*store, &raft));
    let path = folder.join(SOCKET);
    let served = tokio::select! {
        () = stop.cancelled() => return,
        served = chaos::serve(&path, dump) => served,
    };
    if let Err(error) = served {
        tracing::error!(%error, "there is no chaos socket");
    }
}

/// Returns positions, Merkle roots and Raft's metrics: only numbers and hashes, no rows, keys or secrets.
fn dump(store: &dyn StateStore, raft: &Raft) -> String {
    // Read from one read view, so that positions and roots are consistent.
    let reader = store.reader();
    let (positions, role) = (reader.positions(), reader.role());
    let root = |scope| hex::encode(root_of(&reader.pages(scope)));
    let status = raft.status().borrow().clone();
    let peers: Vec<_> = status.peers.iter().map(|peer| json!({ "name": peer.member.name, "votes": peer.is_voter })).collect();
    json!({
        "role": role.mode(),
        "set": role.set().map(|set| set.to_string()),
        "generation": role.generation().0,
        "performance": positions.performance.wal.0,
        "history": hex::encode(positions.performance.history.0),
        "dr": positions.dr.wal.0,
        "kept": { "first": store.records_kept(WalLog::Performance).first.0, "last": store.records_kept(WalLog::Performance).last.0 },
        "roots": { "shared": root(Scope::Shared), "local": root(Scope::Local) },
        "raft": {
            "id": status.id.0,
            "leader": status.leader.map(|leader| leader.0),
            "leads": status.is_leader,
            "term": status.term.0,
            "committed": status.committed.0,
            "applied": status.applied.0,
            "removed": status.is_removed,
            "peers": peers,
            "metrics": raft.format_metrics(),
        },
        "clock_offset_ms": chaos::clock_offset_ms(),
        "failpoints": chaos::hits().into_iter().filter(|(_, hits)| *hits > 0).collect::<std::collections::BTreeMap<_, _>>(),
    })
    .to_string()
}
