//! Health endpoints for load balancers, probes and clients: `sys/health`, `sys/leader`, `sys/ha-status`. `http` decides the status code of
//! each kind of health, and handles query parameters.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::base::cluster_identity::ClusterIdentity;
use crate::base::{NodeContext, NodeState, SealedError};
use coffer_audit::AuditHealth;
use coffer_raft::{Echoes, PeerContacts, RaftStatus};
use coffer_state_machine::ReplicationRole;
use coffer_types::{API_VERSION, Timestamp};

/// Go's zero time: never.
const NEVER: &str = "0001-01-01T00:00:00Z";

/// Decides the status of `sys/health`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HealthKind {
    /// 501, `uninitcode`.
    Uninitialized,
    /// 530, `removedcode`.
    Removed,
    /// 503, `sealedcode`.
    Sealed,
    /// A standby that has no active node: 474, `haunhealthycode`; `standbyok` does not apply.
    Unhealthy,
    /// A node, active or standby, of a cluster that is not ready: a DR secondary, a secondary that is stale or in its initial sync, or a
    /// replaced primary. 472, `drsecondarycode`; `standbyok` does not apply.
    Closed,
    /// A node, active or standby, of a cluster without a working audit device, which rejects requests: as [`Self::Unhealthy`].
    Unaudited,
    /// A node that still serves, and is about to stop: as [`Self::Unhealthy`].
    Draining,
    /// 429, `standbycode`, `standbyok`.
    Standby,
    /// 200, `activecode`.
    Active,
}

impl HealthKind {
    /// Returns the first kind that applies. A node that waits for the state from its leader is sealed.
    pub fn of(node_state: &NodeState, is_closed: bool, is_unaudited: bool) -> Self {
        match node_state {
            NodeState::Uninitialized => Self::Uninitialized,
            NodeState::Removed => Self::Removed,
            NodeState::Sealed => Self::Sealed,
            NodeState::Standby { active: None } => Self::Unhealthy,
            _ if is_closed => Self::Closed,
            _ if is_unaudited => Self::Unaudited,
            NodeState::Standby { .. } => Self::Standby,
            NodeState::Active => Self::Active,
        }
    }

    /// Reports whether load balancers may send requests to the node.
    pub fn is_serving(self) -> bool {
        matches!(self, Self::Standby | Self::Active)
    }
}

/// The health of a node, as probes, service registries and systemd report it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NodeHealth {
    /// See [`HealthKind`].
    pub kind: HealthKind,
    /// Whether the node leads a DR secondary, and so is the one that takes a promotion.
    pub leads_dr_secondary: bool,
}

impl From<HealthKind> for NodeHealth {
    fn from(kind: HealthKind) -> Self {
        Self { kind, leads_dr_secondary: false }
    }
}

/// `sys/health`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Health {
    /// Kind of health, which decides the status code.
    #[serde(skip)]
    pub kind: HealthKind,
    /// Whether the cluster exists.
    pub initialized: bool,
    /// Whether this node has no keys.
    pub sealed: bool,
    /// Whether this node is not active.
    pub standby: bool,
    /// Always false.
    pub performance_standby: bool,
    /// `disabled`, `primary`, `secondary`, `bootstrapping`; `unknown` while sealed.
    pub replication_performance_mode: &'static str,
    /// As `replication_performance_mode`, for DR replication.
    pub replication_dr_mode: &'static str,
    /// Time of this node, in seconds.
    pub server_time_utc: u64,
    /// Version of the supported API.
    pub version: &'static str,
    /// Whether `version` ends in `+ent`.
    pub enterprise: bool,
    /// Only while unsealed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_name: Option<String>,
    /// Only while unsealed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// The last record of the shared history, on the active node of a replicated cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_wal: Option<u64>,
    /// On standbys: the round trip to the active node.
    pub echo_duration_ms: u64,
    /// On standbys: by how much the clock of the active node is ahead.
    pub clock_skew_ms: i64,
    /// Always zero: not measured.
    pub replication_primary_canary_age_ms: u64,
    /// Whether this node was removed from its cluster.
    pub removed_from_cluster: bool,
    /// On the active node: audit devices that fail.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failing_audit_devices: Vec<String>,
    /// On standbys: whether there is an active node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ha_connection_healthy: Option<bool>,
    /// On standbys: time since the last message from the active node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_request_forwarding_heartbeat_ms: Option<u64>,
}

impl Health {
    /// Returns the health of a node in this state.
    pub fn of(context: &NodeContext, node_state: &NodeState, kind: HealthKind, audit: &AuditHealth) -> Self {
        let role = context.store.role();
        let cluster = ClusterIdentity::of(context);
        let is_open = matches!(node_state, NodeState::Standby { .. } | NodeState::Active);
        let wal = context.store.positions().performance.wal.0;
        let leader = context.raft.status().borrow().leader;
        let echo = leader.and_then(|leader| context.raft.echoes().remove(&leader)).unwrap_or_default();
        Self {
            kind,
            initialized: kind != HealthKind::Uninitialized,
            sealed: !is_open,
            standby: *node_state != NodeState::Active,
            performance_standby: false,
            replication_performance_mode: if is_open { role.mode() } else { "unknown" },
            replication_dr_mode: if is_open { context.store.dr_role().mode() } else { "unknown" },
            server_time_utc: context.now().secs(),
            version: context.api_version,
            enterprise: context.api_version != API_VERSION,
            cluster_name: cluster.as_ref().map(|cluster| cluster.name.clone()),
            cluster_id: cluster.map(|cluster| cluster.id),
            last_wal: (kind == HealthKind::Active && role != ReplicationRole::Alone && wal > 0).then_some(wal),
            echo_duration_ms: millis(echo.round_trip),
            clock_skew_ms: echo.skew_ms,
            replication_primary_canary_age_ms: 0,
            removed_from_cluster: *node_state == NodeState::Removed,
            failing_audit_devices: audit.failing.keys().cloned().collect(),
            ha_connection_healthy: match node_state {
                NodeState::Standby { active } => Some(active.is_some()),
                _ => None,
            },
            last_request_forwarding_heartbeat_ms: match node_state {
                NodeState::Standby { .. } => context.raft.contacts().leader.map(millis),
                _ => None,
            },
        }
    }
}

/// `sys/leader`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct LeaderStatus {
    /// Always true, because storage is Raft.
    pub ha_enabled: bool,
    /// Whether this node is active.
    pub is_self: bool,
    /// Time when this node became active, or the zero time.
    pub active_time: String,
    /// URL of the active node's API, or empty.
    pub leader_address: String,
    /// URL of the active node's cluster listener, or empty.
    pub leader_cluster_address: String,
    /// Always false.
    pub performance_standby: bool,
    /// Always zero.
    pub performance_standby_last_remote_wal: u64,
    /// The last record of the shared history, on the active node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_wal: Option<u64>,
    /// The last entry known to be committed.
    pub raft_committed_index: u64,
    /// The last entry applied here.
    pub raft_applied_index: u64,
}

impl LeaderStatus {
    /// Returns the leader that this node knows.
    ///
    /// # Errors
    /// While sealed, or before there is a cluster.
    pub fn of(context: &NodeContext, node_state: &NodeState, active_since: Option<Timestamp>) -> Result<Self, SealedError> {
        if !matches!(node_state, NodeState::Standby { .. } | NodeState::Active) {
            return Err(SealedError);
        }
        let raft = context.raft.status().borrow().clone();
        let is_self = *node_state == NodeState::Active;
        let leader = if is_self { raft.peers.iter().find(|peer| peer.id == raft.id) } else { raft.leader_peer() };
        let wal = context.store.positions().performance.wal.0;
        Ok(Self {
            ha_enabled: true,
            is_self,
            active_time: active_since.filter(|_| is_self).map_or_else(|| NEVER.to_owned(), Timestamp::rfc3339),
            leader_address: leader.map_or_else(String::new, |peer| peer.member.api_addr.clone()),
            leader_cluster_address: leader.map_or_else(String::new, |peer| format!("https://{}", peer.member.cluster_addr)),
            performance_standby: false,
            performance_standby_last_remote_wal: 0,
            last_wal: (is_self && context.store.role() != ReplicationRole::Alone && wal > 0).then_some(wal),
            raft_committed_index: raft.committed.0,
            raft_applied_index: raft.applied.0,
        })
    }
}

/// Response of the active node to `sys/ha-status`. Times of Raft's heartbeats are reported as echoes.
pub fn ha_status(
    raft: &RaftStatus,
    contacts: &PeerContacts,
    echoes: &Echoes,
    releases: &BTreeMap<String, String>,
    now: Timestamp,
) -> Map<String, Value> {
    let mut peers: Vec<_> = raft.peers.iter().collect();
    peers.sort_by(|a, b| a.member.api_addr.cmp(&b.member.api_addr));
    let nodes: Vec<Value> = peers
        .into_iter()
        .map(|peer| {
            let contact = contacts.peers.get(&peer.id).copied().unwrap_or_default();
            let echoed = contact.answered.map(|ago| Timestamp(now.0.saturating_sub(millis(ago))).rfc3339());
            json!({
                "hostname": peer.member.name,
                "api_address": peer.member.api_addr,
                "cluster_address": format!("https://{}", peer.member.cluster_addr),
                "active_node": raft.leader == Some(peer.id),
                "last_echo": echoed,
                "echo_duration_ms": contact.round_trip.map_or(0, millis),
                "clock_skew_ms": echoes.get(&peer.id).map_or(0, |echo| -echo.skew_ms),
                "replication_primary_canary_age_ms": 0,
                "version": API_VERSION,
                "upgrade_version": releases.get(&peer.member.name).map_or("", String::as_str),
                "redundancy_zone": peer.member.placement.zone,
            })
        })
        .collect();
    Map::from_iter([("nodes".to_owned(), Value::Array(nodes))])
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn health_follows_how_a_node_stands() {
        let other = coffer_raft::Peer { id: coffer_types::NodeId(2), member: coffer_raft::Member::default(), is_voter: true };
        for (node_state, expected, while_closed) in [
            (NodeState::Uninitialized, HealthKind::Uninitialized, HealthKind::Uninitialized),
            (NodeState::Removed, HealthKind::Removed, HealthKind::Removed),
            (NodeState::Sealed, HealthKind::Sealed, HealthKind::Sealed),
            (NodeState::Standby { active: None }, HealthKind::Unhealthy, HealthKind::Unhealthy),
            (NodeState::Standby { active: Some(other) }, HealthKind::Standby, HealthKind::Closed),
            (NodeState::Active, HealthKind::Active, HealthKind::Closed),
        ] {
            assert_eq!(HealthKind::of(&node_state, false, false), expected, "{node_state:?}");
            assert_eq!(HealthKind::of(&node_state, true, true), while_closed, "{node_state:?} of a DR secondary");
            let unaudited = if matches!(expected, HealthKind::Standby | HealthKind::Active) { HealthKind::Unaudited } else { expected };
            assert_eq!(HealthKind::of(&node_state, false, true), unaudited, "{node_state:?} without audit");
        }
    }
}
