//! Diverged writes: what a cluster reports of acknowledged writes that its primary lacks.

use serde_json::json;

use super::cluster::{Cluster, LONG};
use super::replicate::until;
use crate::client::http::Request;

const DIVERGENCE: &str = "sys/replication/performance/divergence";

/// Number of diverged writes in the status, which needs no token. `None` without a response.
pub fn diverged_writes(cluster: &Cluster) -> Option<i64> {
    let status = cluster.replication();
    status["mode"].is_string().then(|| status["diverged_writes"].as_i64().unwrap_or(0))
}

/// Number of diverged writes that `primary` reports of its connected secondaries.
pub fn diverged_writes_of_secondaries(primary: &Cluster) -> i64 {
    let status = primary.replication();
    status["secondaries"].as_array().into_iter().flatten().filter_map(|secondary| secondary["diverged_writes"].as_i64()).sum()
}

/// API paths of all diverged writes. `None` without a response.
pub fn diverged_paths(cluster: &Cluster) -> Option<Vec<String>> {
    let mut paths: Vec<String> = Vec::new();
    loop {
        let after = paths.last().map(|path| format!("?after={path}")).unwrap_or_default();
        let reply = cluster.active()?.ask(&Request::new("LIST", format!("{DIVERGENCE}{after}")).with_token(&cluster.token()))?;
        match reply.status {
            404 => return Some(paths),
            200 => paths.extend(reply.body["data"]["keys"].as_array()?.iter().filter_map(|path| path.as_str().map(str::to_owned))),
            _ => return None,
        }
    }
}

/// Hands all diverged writes over to the primary, and returns their number.
///
/// # Errors
/// If the cluster rejects the call, or diverged writes remain.
pub fn hand_over(cluster: &Cluster) -> Result<i64, String> {
    let writes = diverged_writes(cluster).unwrap_or(0);
    if writes > 0 {
        // A call may hand over only the first paths: the call is repeated until none is left.
        let mut failure = None;
        until("all diverged writes are handed over", LONG, || {
            failure = cluster.must(&format!("{DIVERGENCE}/hand-over"), &json!({ "all": true })).err();
            diverged_writes(cluster) == Some(0)
        })
        .map_err(|error| format!("{error}: {}", failure.unwrap_or_default()))?;
    }
    Ok(writes)
}
