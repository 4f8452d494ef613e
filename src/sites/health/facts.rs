//! The facts that nodes and sites report. Releases exchange them, so each field has a default, and each enum an unknown value.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// All sites of a replication set. A cluster without replication is a set of one site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Set {
    /// The site that has collected the facts.
    pub observer: String,
    /// The observer's wall time.
    pub now_ms: u64,
    /// The sites, sorted by id.
    pub sites: Vec<Site>,
}

/// One cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Site {
    /// Whether its primary has revoked it. Only the site itself reports that.
    pub is_revoked: bool,
    /// The id in its set.
    pub id: String,
    /// Of a DR secondary: the site that it copies.
    pub copy_of: Option<String>,
    /// The address of its API.
    pub api_address: String,
    /// The site's part in replication.
    pub state: SiteState,
    /// Of a site that the observer doesn't reach: whether it has told the operator's computer that it accepts shared writes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_probed_primary: bool,
    /// The reason why the site has not reported its nodes.
    pub error: Option<String>,
    /// The round trip from the observer.
    pub round_trip_ms: Option<u64>,
    /// By how much its clock is at least ahead of the observer's. Negative if it is behind.
    pub clock_skew_ms: Option<i64>,
    /// The generation of its data.
    pub generation: u64,
    /// Of a secondary: the age of its data.
    pub lag_ms: Option<u64>,
    /// Whether a paths filter reduces its copy.
    pub is_filtered: bool,
    /// Of a primary: the secondaries that confirm its writes.
    pub in_sync: BTreeSet<String>,
    /// Of a primary: whether writes wait for a kind of secondary of which none is in sync.
    pub lacks_in_sync_secondary: bool,
    /// Of a primary: its promotion, unless it has always been the primary.
    pub takeover: Option<Takeover>,
    /// Of a primary: the number of replaced primaries that have not acknowledged its promotion.
    pub unfenced_primaries: usize,
    /// Of a primary after an outage: the sites without whose response it refuses shared writes.
    pub awaited_sites: Vec<String>,
    /// Of a voter: the reason why no site would replace the primary.
    pub failover_obstacle: Option<String>,
    /// Of a voter: the voters of automatic failover, witnesses too, each with whether this site reaches it.
    pub failover_voters: BTreeMap<String, bool>,
    /// The reason why it refuses requests.
    pub closed_reason: Option<String>,
    /// The number of its writes that the primary lacks.
    pub diverged_writes: u64,
    /// Of a primary: the stolen sites that have the root key.
    pub compromised_sites: Vec<String>,
    /// Of a primary or a single cluster: whether the previous release is still admitted.
    pub is_upgrade_unfinished: bool,
    /// The end of a drill that is in progress.
    pub drill_until_ms: Option<u64>,
    /// The settings of the set, as this site has them.
    pub settings: Option<Settings>,
    /// Jobs, rotations and revocations.
    pub work: Work,
    /// The schedules of automated snapshots.
    pub backups: Vec<Backup>,
    /// The expiry of the token that promotes its DR secondary.
    pub dr_token_expires_ms: Option<u64>,
    /// The default issuers of its PKI mounts.
    pub issuers: Vec<Expiry>,
    /// The number of default issuers in other namespaces than root that expire within [`ISSUER_MARGIN_MS`].
    pub expiring_tenant_issuers: usize,
    /// The nodes, sorted by name.
    pub nodes: Vec<Node>,
}

/// The part of a site in replication.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SiteState {
    /// A cluster without replication.
    Standalone,
    /// A primary that accepts writes.
    Primary,
    /// A primary in a switchover.
    Demoting,
    /// A primary that another site has replaced.
    Fenced,
    /// A secondary that receives the records of the primary.
    Streaming,
    /// A secondary in its first copy or in a comparison.
    Syncing,
    /// A secondary without a primary.
    Disconnected,
    /// No active node of the site responds.
    Unreachable,
    /// A state of a later release.
    #[default]
    #[serde(other)]
    Unknown,
}

/// The promotion of a site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Takeover {
    /// The wall time.
    pub at_ms: u64,
    /// The former primary, if it is known.
    pub from: Option<String>,
    /// The cause.
    pub cause: TakeoverCause,
    /// Whether the site had every acknowledged write.
    pub is_lossless: bool,
    /// The age of its data then.
    pub lag_ms: Option<u64>,
}

/// The cause of a promotion.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TakeoverCause {
    /// Automatic failover.
    Election,
    /// A planned switchover.
    Switchover,
    /// An operator has promoted the site.
    Operator,
    /// Another release has promoted the site.
    #[default]
    #[serde(other)]
    Unknown,
}

/// The settings on which the promises of a set rest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// `async`, `sync` or `sync-strict`.
    pub durability: String,
    /// Whether the sites elect a new primary.
    pub auto_failover: bool,
    /// Whether tokens are valid at all sites.
    pub portable_tokens: bool,
    /// Whether changes can be undone.
    pub history: bool,
    /// The number of enabled audit devices.
    pub audit_devices: usize,
    /// The intended settings that are not in force, as fields of `sys/replication/config`.
    pub unmet_intent: Vec<String>,
    /// What the operator wants the set to have.
    pub description: Description,
}

/// The sites and features that a set should have. It is stored, and no server acts on it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Description {
    /// The API URLs of the nodes, by the id of their site.
    pub nodes: BTreeMap<String, BTreeSet<String>>,
    /// Some of [`Self::FEATURES`].
    pub features: BTreeSet<String>,
}

impl Description {
    /// The features that a description can name.
    pub const FEATURES: [&str; 4] = ["audit", "backups", "history", "offsite-backups"];

    /// Reports whether nothing is described.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Background work that needs an operator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Work {
    /// The number of jobs that have failed, or keep failing.
    pub failing_jobs: usize,
    /// The paths of credentials whose rotation has failed, and is retried.
    pub failing_rotations: Vec<String>,
    /// The last error of the first of them.
    pub rotation_error: Option<String>,
    /// The number of leases that can't be revoked.
    pub irrevocable_leases: usize,
    /// Whether rotations and revocations are held since a restore or a move.
    pub is_held: bool,
    /// Whether a restore has held the expiry of leases, although no operator has asked for that.
    pub holds_expiry: bool,
    /// The first destinations of secrets sync that need an operator.
    pub sync_faults: Vec<SyncFault>,
}

/// A destination of secrets sync whose copies are not up to date, or soon won't be.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct SyncFault {
    /// Path of the destination's namespace; empty for root.
    pub namespace: String,
    /// Type of the destination.
    pub kind: String,
    /// Name of the destination.
    pub name: String,
    /// Whether the destination refuses a login or a secret, instead of being late.
    pub is_refusal: bool,
    /// The cause.
    pub reason: String,
}

/// A schedule of automated snapshots at one site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Backup {
    /// The name of the configuration.
    pub name: String,
    /// Whether the schedule belongs to the set, and runs only at its primary.
    pub follows_primary: bool,
    /// Whether the destination is a folder.
    pub is_local: bool,
    /// The time between snapshots.
    pub interval_ms: u64,
    /// The start of the newest snapshot that this site has saved and verified.
    pub verified_ms: Option<u64>,
    /// The error of the last attempt.
    pub error: Option<String>,
    /// The reason why this site could not run the schedule.
    pub obstacle: Option<String>,
}

/// A certificate and the end of its validity.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Expiry {
    /// The use of the certificate, or its mount.
    pub name: String,
    /// The wall time.
    pub expires_ms: u64,
}

/// One node, as its active node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Node {
    /// The name in its cluster.
    pub name: String,
    /// The address of its API.
    pub api_address: String,
    /// Role and seal state.
    pub state: NodeState,
    /// Whether it votes in its cluster.
    pub is_voter: bool,
    /// Whether it is in the operator's list of nodes, but no member of its cluster.
    pub is_only_listed: bool,
    /// Whether it is a member that the operator's list of nodes lacks.
    pub is_unlisted: bool,
    /// Whether it follows the log of the active node closely.
    pub is_caught_up: bool,
    /// The reason why it is unreachable.
    pub error: Option<String>,
    /// By how much its clock is at least ahead of the active node's. Negative if it is behind.
    pub clock_skew_ms: Option<i64>,
    /// The node's own report. `None` if it is unreachable.
    pub process: Option<Process>,
    /// The result of a call to its API from the operator's computer. Servers don't report it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub api_probe: Option<ApiProbe>,
}

/// The result of calling a node as a client would.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ApiProbe {
    /// The API has responded.
    Responds,
    /// No process listens on the port.
    Refused,
    /// The process accepts a connection, and sends nothing.
    Silent,
    /// No packet returns from the port.
    Blocked,
    /// The API's certificate has expired.
    CertificateExpired,
    /// Another error.
    Failed(String),
}

/// The state of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeState {
    /// Unsealed, and leads its cluster.
    Active,
    /// Unsealed, and does not lead.
    Standby,
    /// Runs without its keys.
    Sealed,
    /// Does not respond.
    #[default]
    #[serde(other)]
    Unreachable,
}

/// The report of a node about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Process {
    /// Coffer's release.
    pub release: String,
    /// A random id of the process, which `sys/live` returns too.
    pub instance: String,
    /// The wall time of this report.
    pub now_ms: u64,
    /// Whether the node is sealed.
    pub is_sealed: bool,
    /// The error of its auto-unseal service.
    pub auto_unseal_error: Option<String>,
    /// The paths of its audit devices that fail.
    pub failing_audit_devices: Vec<String>,
    /// The paths of its audit devices that have deleted files early, because their disk was full.
    pub truncated_audit_devices: Vec<String>,
    /// The reasons why it can't write to folders for snapshots, by the name of their schedule.
    pub backup_obstacles: BTreeMap<String, String>,
    /// Whether its cluster has removed it.
    pub is_removed: bool,
    /// Whether it waits for the keys of a seal migration.
    pub awaits_migration: bool,
    /// Whether its cluster has auto-unseal without recovery keys.
    pub lacks_recovery_keys: bool,
    /// Why its last reload has failed.
    pub reload_error: Option<String>,
    /// Why it can't renew the certificate of its API.
    pub renewal_error: Option<String>,
    /// Whether all of its audit devices have a filter.
    pub lacks_audit_fallback: bool,
    /// Disk, memory and certificates.
    pub machine: Machine,
}

/// The machine of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Machine {
    /// Free bytes on the disk of the data folder.
    pub disk_free_bytes: Option<u64>,
    /// The certificates of its listeners and of its cluster port.
    pub certificates: Vec<Expiry>,
    /// Whether a listener without TLS accepts other machines.
    pub has_plaintext_listener: bool,
    /// Whether the memory of the process can be swapped to a disk.
    pub can_swap: bool,
    /// Whether the kernel denies the congestion control BBR to the process.
    pub lacks_bbr: bool,
    /// The keys of its configuration that no server has, with their places.
    pub unknown_keys: Vec<String>,
}

impl Set {
    /// Returns the site `id`.
    pub fn site(&self, id: &str) -> Option<&Site> {
        self.sites.iter().find(|site| site.id == id)
    }

    /// Reports whether the primary has revoked the observer, which then sees no other site.
    pub fn is_observer_revoked(&self) -> bool {
        self.site(&self.observer).is_some_and(|site| site.is_revoked)
    }

    /// Returns the site that accepts shared writes.
    pub fn primary(&self) -> Option<&Site> {
        let writable = self.sites.iter().filter(|site| matches!(site.state, SiteState::Primary | SiteState::Standalone));
        writable.max_by_key(|site| site.generation)
    }

    /// Returns the settings of the primary, or else those of another site.
    pub fn settings(&self) -> Option<&Settings> {
        self.primary().into_iter().chain(&self.sites).find_map(|site| site.settings.as_ref())
    }

    /// Returns all nodes, each with its site.
    pub fn nodes(&self) -> impl Iterator<Item = (&Site, &Node)> {
        self.sites.iter().flat_map(|site| site.nodes.iter().map(move |node| (site, node)))
    }
}

impl Site {
    /// Returns the number of voters that may fail now.
    pub fn failure_tolerance(&self) -> usize {
        self.healthy_voters().count().saturating_sub(self.quorum())
    }

    pub(crate) fn active_node(&self) -> Option<&Node> {
        self.nodes.iter().find(|node| node.state == NodeState::Active)
    }

    pub(crate) fn voters(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.is_voter)
    }

    pub(crate) fn healthy_voters(&self) -> impl Iterator<Item = &Node> {
        self.voters().filter(|node| node.is_healthy())
    }

    pub(crate) fn quorum(&self) -> usize {
        self.voters().count() / 2 + 1
    }
}

impl Node {
    /// Reports whether the node is active, or could become so at once.
    pub fn is_healthy(&self) -> bool {
        self.is_caught_up && matches!(self.state, NodeState::Active | NodeState::Standby)
    }
}

impl Settings {
    /// Reports whether writes are refused while no secondary confirms them.
    pub fn is_strict(&self) -> bool {
        self.durability == "sync-strict"
    }
}

/// How long before its expiry an issuer is reported.
pub const ISSUER_MARGIN_MS: u64 = 30 * 24 * 3600 * 1000;
