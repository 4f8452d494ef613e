//! `sys/live` and `sys/ready`: probes that return 200 or 503. Many callers use them every few seconds, so they do no work.
//!
//! Not here: `sys/health`, which has a status for each state (`health`).

use serde_json::json;

use crate::response::HttpResponse;
use coffer_core::node::health::HealthKind;

/// Liveness probe. Always succeeds: if Raft or storage fail, the process exits.
pub fn live() -> HttpResponse {
    HttpResponse::json(200, &json!({ "live": true }))
}

/// Readiness probe: whether this node, or the one that it forwards requests to, serves requests.
pub fn ready(kind: HealthKind, has_lost_active: bool) -> HttpResponse {
    let reason = match kind {
        HealthKind::Uninitialized => "the cluster is not initialized: use `operator init`, or join one",
        HealthKind::Removed => "this node was removed from its cluster",
        HealthKind::Sealed => "this node is sealed: use `operator unseal`",
        HealthKind::Unhealthy => "there is no active node: a majority of the nodes must run, be unsealed, and reach each other",
        HealthKind::Closed => "the cluster is a DR secondary, is in its initial sync, or was replaced by another primary",
        HealthKind::Unaudited => "all audit devices fail, so requests are rejected: the active node's log contains the reasons",
        HealthKind::Standby | HealthKind::Active if has_lost_active => "requests do not reach the active node",
        HealthKind::Standby | HealthKind::Active => return HttpResponse::json(200, &json!({ "ready": true })),
    };
    HttpResponse::json(503, &json!({ "ready": false, "reason": reason }))
}

/// Readiness probe that only the active node of the primary passes. It fails as soon as a lease of automatic failover has expired.
pub fn primary(kind: HealthKind, is_primary: bool) -> HttpResponse {
    if is_primary {
        return ready(kind, false);
    }
    HttpResponse::json(503, &json!({ "ready": false, "reason": "this is not the active node of a primary that accepts shared writes" }))
}

/// Readiness probe that fails within seconds at a site that has lost its primary, if the set has portable tokens.
pub fn portable(readiness: HttpResponse, can_share: bool) -> HttpResponse {
    if can_share || readiness.status != 200 {
        return readiness;
    }
    HttpResponse::json(
        503,
        &json!({ "ready": false, "serves_reads": true, "reason": "this site has no primary, so it cannot renew portable tokens and leases" }),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_serves_or_forwards_is_ready() {
        let status = |kind, has_lost_active| ready(kind, has_lost_active).status;
        for kind in [HealthKind::Standby, HealthKind::Active] {
            assert_eq!((status(kind, false), status(kind, true)), (200, 503), "{kind:?}");
        }
        let waits = [HealthKind::Uninitialized, HealthKind::Removed, HealthKind::Sealed, HealthKind::Unhealthy, HealthKind::Closed];
        for kind in waits.into_iter().chain([HealthKind::Unaudited]) {
            let response = ready(kind, false);
            let body: serde_json::Value = serde_json::from_slice(response.body()).unwrap();
            assert!(response.status == 503 && body["ready"] == false && body["reason"].is_string(), "{kind:?}: {body}");
        }
    }
}
