//! Metrics of Raft, under Vault's names where they exist, and `vault.raft.log.*` for the log.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use metrics::{Histogram, counter, gauge, histogram};

use super::PeerContacts;
use coffer_telemetry::millis;
use coffer_types::NodeId;

/// Counts entries written to the log.
pub fn log_entries(count: u64) {
    counter!("vault.raft.log.entries").increment(count);
}

/// Counts bytes written to the log.
pub fn log_bytes(count: u64) {
    counter!("vault.raft.log.bytes").increment(count);
}

/// Counts an fsync of a log file.
pub fn log_synced(took: Duration) {
    counter!("vault.raft.log.syncs").increment(1);
    histogram!("vault.raft.log.sync").record(millis(took));
}

/// Sets whether this node rejects writes because its data disk is full.
pub fn disk_full(is_full: bool) {
    gauge!("coffer_disk_full").set(f64::from(u8::from(is_full)));
}

/// Records a proposal that was applied.
pub fn committed(took: Duration, bytes: usize) {
    counter!("vault.raft.apply").increment(1);
    histogram!("vault.raft.commitTime").record(millis(took));
    histogram!("vault.raft-storage.entry_size").record(bytes as f64);
}

/// Records a check of leadership for a read.
pub fn verified() {
    counter!("vault.raft.verify_leader").increment(1);
}

/// Records a round of messages that confirms the leadership for all waiting requests.
pub fn quorum_round() {
    counter!("coffer_raft_quorum_rounds_total").increment(1);
}

/// Records a message that requested the read index from the leader.
pub fn read_index_requested() {
    counter!("coffer_raft_read_index_requests_total").increment(1);
}

/// Records an applied batch of entries.
pub fn applied(took: Duration, entries: usize) {
    histogram!("vault.raft.fsm.applyBatch").record(millis(took));
    histogram!("vault.raft.fsm.apply").record(entries as f64);
    counter!("vault.raft.fsm.applyBatchNum").increment(entries as u64);
}

/// Records a created snapshot.
pub fn snapshot_taken(took: Duration) {
    histogram!("vault.raft.snapshot.takeSnapshot").record(millis(took));
    histogram!("vault.raft.fsm.snapshot").record(millis(took));
}

/// Records an installed snapshot.
pub fn restored(took: Duration) {
    counter!("vault.raft.restore").increment(1);
    histogram!("vault.raft.fsm.restore").record(millis(took));
}

/// Metrics of one peer. The handles are stored, because looking them up for each message is too slow.
#[derive(Clone)]
pub struct PeerMetrics {
    appends: Histogram,
    entries: Histogram,
    heartbeats: Histogram,
    snapshots: Histogram,
}

impl PeerMetrics {
    /// Creates the metrics of the node called `name`.
    pub fn new(name: &str) -> Self {
        let of = |metric: &'static str| histogram!(metric, "peer" => name.to_owned());
        Self {
            appends: of("vault.raft.replication.appendEntries.rpc"),
            entries: of("vault.raft.replication.appendEntries.log"),
            heartbeats: of("vault.raft.replication.heartbeat"),
            snapshots: of("vault.raft.replication.installSnapshot"),
        }
    }

    /// Records a response to a message with `entries` entries; a message without entries is a heartbeat.
    pub fn answered(&self, took: Duration, entries: usize) {
        if entries == 0 {
            self.heartbeats.record(millis(took));
        } else {
            self.appends.record(millis(took));
            self.entries.record(entries as f64);
        }
    }

    /// Records a sent snapshot.
    pub fn snapshot_sent(&self, took: Duration) {
        self.snapshots.record(millis(took));
    }
}

/// Metrics of one incoming stream of appends.
pub struct AppendMetrics {
    entries: Histogram,
    heartbeats: Histogram,
}

impl AppendMetrics {
    pub fn new() -> Self {
        Self { entries: histogram!("vault.raft.rpc.appendEntries"), heartbeats: histogram!("vault.raft.rpc.processHeartbeat") }
    }

    /// Records a response to an append.
    pub fn answered(&self, took: Duration, has_entries: bool) {
        let of = if has_entries { &self.entries } else { &self.heartbeats };
        of.record(millis(took));
    }
}

/// Records a response to another message of a leader or candidate.
pub fn served(call: &'static str, took: Duration) {
    histogram!(call).record(millis(took));
}

/// Sets the gauges of a leader about its followers. `led` contains the followers of the last call: the gauges of those that are gone become
/// NaN.
pub fn followers(contacts: &PeerContacts, quorum_acked: Option<Duration>, names: &BTreeMap<NodeId, String>, led: &mut BTreeSet<String>) {
    const APPLIED_INDEX_DELTA: &str = "vault.raft_storage.follower.applied_index_delta";
    const HEARTBEAT: &str = "vault.raft_storage.follower.last_heartbeat_ms";
    if let Some(ago) = quorum_acked {
        histogram!("vault.raft.leader.lastContact").record(millis(ago));
    }
    let mut now = BTreeSet::new();
    for (id, contact) in &contacts.peers {
        let Some(name) = names.get(id) else { continue };
        let behind = contacts.last.0.saturating_sub(contact.matched.0);
        gauge!(APPLIED_INDEX_DELTA, "peer" => name.clone()).set(behind as f64);
        gauge!(HEARTBEAT, "peer" => name.clone()).set(contact.answered.map_or(f64::NAN, millis));
        now.insert(name.clone());
    }
    for gone in led.difference(&now) {
        gauge!(APPLIED_INDEX_DELTA, "peer" => gone.clone()).set(f64::NAN);
        gauge!(HEARTBEAT, "peer" => gone.clone()).set(f64::NAN);
    }
    *led = now;
}

/// Sets the indexes of this node.
pub fn set_indexes(committed: u64, applied: u64, peers: usize) {
    gauge!("vault.raft_storage.stats.commit_index").set(committed as f64);
    gauge!("vault.raft_storage.stats.applied_index").set(applied as f64);
    gauge!("vault.raft_storage.stats.fsm_pending").set(committed.saturating_sub(applied) as f64);
    gauge!("vault.raft.peers").set(peers as f64);
}

/// Counts an election that started because the connection to the leader broke.
pub fn fast_election_started() {
    counter!("coffer_raft_early_elections_total").increment(1);
}

/// Sets the recent round trip of this leader's heartbeats to a majority.
pub fn reaches_majority(took: Option<Duration>) {
    gauge!("coffer_raft_majority_round_trip_ms").set(took.map_or(f64::NAN, millis));
}

/// Counts a leadership transfer because of slow connections.
pub fn slow_leader_detected() {
    counter!("coffer_raft_badly_reached_total").increment(1);
}

/// Records an election of this node: the time until there was a leader.
pub fn elected(took: Duration) {
    histogram!("vault.raft.candidate.electSelf").record(millis(took));
}

/// Records a change of this node's Raft role.
pub fn state_changed(state: &'static str) {
    counter!("vault.raft.state", "state" => state).increment(1);
    match state {
        "leader" => counter!("vault.raft.state.leader").increment(1),
        "candidate" => counter!("vault.raft.state.candidate").increment(1),
        "follower" => counter!("vault.raft.state.follower").increment(1),
        _ => {}
    }
}
