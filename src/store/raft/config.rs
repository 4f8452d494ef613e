//! Configuration of openraft. With its defaults, acknowledged writes can be lost.

use std::time::Duration;

use openraft::{Config, SnapshotPolicy};

use super::{RaftConfig, StartError};

/// With this many entries in a batch or in flight, a node is under load and trades latency for processor time. The simulator
/// has few clients, and must reach that state too.
pub const LOAD_ENTRIES: usize = if cfg!(feature = "sim") { 2 } else { 8 };

/// openraft's configuration for `options`.
///
/// # Errors
/// If the timings contradict each other.
pub fn config(options: &RaftConfig) -> Result<Config, StartError> {
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let config = Config {
        cluster_name: "coffer".to_owned(),
        // A leader that restarts must win an election. If it were restored into its old term, it would assign log ids whose entries were
        // replicated but not synced on its own disk to other commands, and followers would take those for duplicates.
        enable_leader_restore: Some(false),
        // A node that was disconnected sends a pre-vote first, so it doesn't disturb a working leader with a higher term.
        enable_pre_vote: Some(true),
        heartbeat_interval: millis(options.heartbeat_interval),
        election_timeout_min: millis(options.election_timeout.0),
        // Also the length of the leader lease, during which it serves reads alone.
        election_timeout_max: millis(options.election_timeout.1),
        // `compaction` takes snapshots: it counts bytes as well as entries, and staggers the nodes.
        snapshot_policy: SnapshotPolicy::Never,
        // `compaction` purges entries: only those that are durable in the state, with a margin for slow followers.
        max_in_snapshot_log_to_keep: u64::MAX,
        // Waiting to batch proposals costs a third of the throughput; the log thread batches anyway.
        api_batch_linger_ms: Some(0),
        // `service` enables elections once this node has caught up.
        enable_elect: false,
        ..Config::default()
    };
    config.validate().map_err(|error| StartError::Raft(error.to_string()))
}

/// Time for the response to a heartbeat, which delays the next one. A round trip may be longer than their interval.
pub fn heartbeat_timeout(config: &Config) -> Duration {
    Duration::from_millis(config.heartbeat_interval.max(config.election_timeout_min * 5 / 6))
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_types::NodeId;

    #[test]
    fn settings_that_keep_acknowledged_writes_are_set() {
        let config = config(&RaftConfig::new(NodeId(1), "unused")).unwrap();
        assert_eq!(config.enable_leader_restore, Some(false));
        assert_eq!(config.enable_pre_vote, Some(true));
        assert_eq!(config.snapshot_policy, SnapshotPolicy::Never);
        assert_eq!(config.max_in_snapshot_log_to_keep, u64::MAX);
        assert_eq!(config.api_batch_linger_ms, Some(0));
    }
}
