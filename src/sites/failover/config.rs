//! The configuration of a group, which the primary distributes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use openraft::SnapshotPolicy;
use serde::{Deserialize, Serialize};

use coffer_rules::VoterId;

/// Number of entries between two snapshots, and of those retained behind one.
pub(crate) const LOG_ENTRIES: u64 = 16;

/// Voters by their ids.
pub type Voters = BTreeMap<VoterId, Voter>;

/// Addresses and certificates of a voter. Nothing here is secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Voter {
    /// The name that operators see.
    pub name: String,
    /// The member of performance replication that this cluster is, or is a DR secondary of.
    pub member: String,
    /// The cluster ports of its nodes.
    pub addrs: BTreeSet<String>,
    /// The certificate authorities of its nodes.
    pub ca_pem: String,
    /// SHA-256 of the certificates with which it calls other voters.
    pub fingerprints: BTreeSet<String>,
}

/// The configuration of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupConfig {
    /// Random. Each activation of automatic failover creates another group.
    pub id: String,
    /// The only voter that initializes the group.
    pub founder: VoterId,
    /// Time without a working primary after which a voter suspects it.
    pub timeout: Duration,
    /// The intended voters. Raft's membership follows them.
    pub voters: Voters,
    /// Stolen members. Their voters are rejected at once, because a thief could lead the group and never commit its own removal.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub stolen: BTreeSet<String>,
    /// Former voters. They keep running until their removal is committed, which needs a majority of the former membership.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub leaving: BTreeSet<VoterId>,
}

impl GroupConfig {
    /// The valid values of `timeout`.
    pub const TIMEOUTS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(600);

    /// The number of round trips that `timeout` must cover. A probe has two fifths of it, and may need a hedge, TCP, TLS and its request.
    pub const ROUND_TRIPS_PER_TIMEOUT: u32 = 12;

    /// A shorter `timeout` doesn't shorten those of Raft.
    pub(crate) const RAFT_TIMEOUT_MIN: Duration = Duration::from_secs(2);

    /// Reports whether a voter has the certificate with this `fingerprint`.
    pub fn knows_certificate(&self, fingerprint: &str) -> bool {
        self.voters.values().any(|voter| voter.fingerprints.contains(fingerprint))
    }

    /// Replaces the intended voters. `present` are those of Raft's membership.
    #[must_use]
    pub fn with_voters(self, voters: Voters, present: BTreeSet<VoterId>) -> Self {
        Self { leaving: present.into_iter().filter(|id| !voters.contains_key(id)).collect(), voters, ..self }
    }

    /// Reports whether the cluster `id` has to run a voter.
    pub fn needs(&self, id: &str) -> bool {
        self.voters.contains_key(id) || self.leaving.contains(id)
    }

    /// Interval at which voters probe each other.
    pub fn probe_interval(&self) -> Duration {
        (self.timeout / 8).min(Duration::from_millis(500))
    }

    /// A lost leader is replaced within `timeout`, so the election of a primary doesn't wait for that.
    pub(crate) fn raft(&self) -> openraft::Config {
        let budget = u64::from(u32::try_from(self.timeout.max(Self::RAFT_TIMEOUT_MIN).as_millis() / 2).unwrap_or(u32::MAX));
        openraft::Config {
            cluster_name: self.id.clone(),
            heartbeat_interval: budget / 5,
            election_timeout_min: budget * 3 / 10,
            election_timeout_max: budget * 9 / 20,
            install_snapshot_timeout: budget * 2,
            enable_pre_vote: Some(true),
            // A leader whose disks were rolled back would assign used log ids to other entries, which followers take for duplicates.
            enable_leader_restore: Some(false),
            // Otherwise a leader panics when a rolled-back voter returns. `guard` keeps that voter from undoing a commit.
            allow_log_reversion: Some(true),
            snapshot_policy: SnapshotPolicy::LogsSinceLast(LOG_ENTRIES),
            max_in_snapshot_log_to_keep: LOG_ENTRIES,
            ..openraft::Config::default()
        }
    }
}
