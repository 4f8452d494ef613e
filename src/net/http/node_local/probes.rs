//! `sys/live` and `sys/ready`: probes that return 200 or 503. Many callers use them every few seconds, so they do no work,
//! except that [`rollout`] queries the other nodes until it has passed once.
//!
//! Not here: `sys/health`, which has a status for each state (`health`).

use serde_json::json;

use crate::response::HttpResponse;
use coffer_core::node::health::HealthKind;
use coffer_core::{Core, NodeState};

/// Liveness probe. Always succeeds: if Raft or storage fail, the process exits. `instance` shows a restart.
pub fn live(core: &Core) -> HttpResponse {
    HttpResponse::json(200, &json!({ "live": true, "instance": core.health_reporter().instance() }))
}

/// The result of a readiness probe.
#[derive(Debug, Default)]
pub struct Readiness {
    /// The reason why the probe fails.
    obstacle: Option<&'static str>,
    /// Whether the node serves reads, although the probe fails.
    serves_reads: bool,
}

impl Readiness {
    fn failed(reason: &'static str) -> Self {
        Self { obstacle: Some(reason), serves_reads: false }
    }

    /// The response names the cluster's replication set. With `expected_set`, a cluster outside of that set fails.
    pub fn respond(self, core: &Core, expected_set: Option<&str>) -> HttpResponse {
        let set = core.replication_set();
        let is_foreign = expected_set.is_some_and(|expected| set.as_deref() != Some(expected));
        let readiness = if is_foreign {
            Self::failed("this cluster is not a member of the replication set in the query")
        } else if self.obstacle.is_none() && core.is_clock_outvoted() {
            Self::failed("the clock of this node differs by more than five minutes from those of the other nodes")
        } else {
            self
        };
        let mut body = json!({ "ready": readiness.obstacle.is_none() });
        if let Some(reason) = readiness.obstacle {
            body["reason"] = reason.into();
        }
        if readiness.serves_reads {
            body["serves_reads"] = true.into();
        }
        if set.is_some() {
            body["failover_seconds"] = core.failover_time().as_secs().into();
        }
        body["replication_set"] = set.into();
        HttpResponse::json(if readiness.obstacle.is_none() { 200 } else { 503 }, &body)
    }
}

/// Readiness probe: whether this node, or the one that it forwards requests to, serves requests.
pub fn ready(kind: HealthKind, has_lost_active: bool) -> Readiness {
    Readiness::failed(match kind {
        HealthKind::Uninitialized => "the cluster is not initialized: use `operator init`, or join one",
        HealthKind::Removed => "this node was removed from its cluster",
        HealthKind::Sealed => "this node is sealed: use `operator unseal`",
        HealthKind::Unhealthy => "there is no active node: a majority of the nodes must run, be unsealed, and reach each other",
        HealthKind::Closed => "the cluster is a DR secondary, is in its initial sync, or was replaced by another primary",
        HealthKind::Unaudited => "all audit devices fail, so requests are rejected: the active node's log contains the reasons",
        HealthKind::Draining => "this node is about to stop",
        HealthKind::Standby | HealthKind::Active if has_lost_active => "requests do not reach the active node",
        HealthKind::Standby | HealthKind::Active => return Readiness::default(),
    })
}

/// Readiness probe of a pod. A fault of the whole cluster doesn't fail it: operators and other sites must still reach the site.
pub async fn rollout(core: &Core, has_lost_active: bool) -> Readiness {
    let kind = match core.health_kind() {
        HealthKind::Closed | HealthKind::Unaudited => HealthKind::Standby,
        kind => kind,
    };
    match ready(kind, has_lost_active) {
        readiness if readiness.obstacle.is_some() => readiness,
        readiness => core
            .health_reporter()
            .check_rollout(core.node_state() == NodeState::Active)
            .await
            .map_or_else(Readiness::failed, |()| readiness),
    }
}

/// Readiness probe that only the active node of the primary passes. It fails as soon as a lease of automatic failover has expired.
pub fn primary(kind: HealthKind, is_primary: bool) -> Readiness {
    if is_primary { ready(kind, false) } else { Readiness::failed("this is not the active node of a primary that accepts shared writes") }
}

/// Readiness probe that fails within seconds at a site that has lost its primary, if the set has portable tokens.
pub fn portable(readiness: Readiness, can_commit_portable: bool) -> Readiness {
    if can_commit_portable || readiness.obstacle.is_some() {
        return readiness;
    }
    Readiness {
        serves_reads: true,
        ..Readiness::failed("this site has no primary or a wrong clock, so it cannot renew portable tokens and leases")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_serves_or_forwards_is_ready() {
        let is_ready = |kind, has_lost_active| ready(kind, has_lost_active).obstacle.is_none();
        for kind in [HealthKind::Standby, HealthKind::Active] {
            assert_eq!((is_ready(kind, false), is_ready(kind, true)), (true, false), "{kind:?}");
        }
        let waits = [HealthKind::Uninitialized, HealthKind::Removed, HealthKind::Sealed, HealthKind::Unhealthy, HealthKind::Closed];
        for kind in waits.into_iter().chain([HealthKind::Unaudited]) {
            assert!(!is_ready(kind, false), "{kind:?}");
        }
    }
}
