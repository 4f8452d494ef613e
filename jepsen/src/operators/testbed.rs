//! The environment of the operators: the simulator, or real processes.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use serde_json::Value;

use crate::core::{BrokerHandler, PartialFault};

/// The `mode` in the status of one type of replication.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    /// No replication.
    #[default]
    Disabled,
    /// A primary, which may be fenced.
    Primary,
    /// A secondary during its initial sync.
    Bootstrapping,
    /// A secondary with data.
    Secondary,
}

/// The role of a site in one type of replication.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Role {
    /// The mode.
    pub mode: Mode,
    /// The generation of the role.
    pub generation: u64,
    /// Of a primary that rejects writes: the generation that replaces it, or its own during a demotion.
    pub fenced_by: Option<u64>,
}

impl Role {
    pub(super) fn is_member(self) -> bool {
        self.mode != Mode::Disabled
    }

    pub(super) fn is_primary(self) -> bool {
        self.mode == Mode::Primary
    }

    pub(super) fn is_active_primary(self) -> bool {
        self.is_primary() && self.fenced_by.is_none()
    }

    pub(super) fn is_secondary(self) -> bool {
        matches!(self.mode, Mode::Bootstrapping | Mode::Secondary)
    }

    /// The latest generation that the site knows.
    pub(super) fn latest(self) -> u64 {
        self.fenced_by.unwrap_or(self.generation)
    }
}

/// The end of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// Number of the last record.
    pub wal: u64,
    /// Equal for two copies with the same contents.
    pub digest: u64,
}

/// The state of a site's active node, or the last one that is known.
#[derive(Clone, Copy, Debug, Default)]
pub struct SiteState {
    /// The role in performance replication.
    pub role: Role,
    /// The role in DR replication.
    pub dr_role: Role,
    /// The end of the shared log.
    pub position: Position,
    /// The end of the DR log.
    pub dr_position: Position,
    /// Whether a paths filter has reduced the site's copy.
    pub is_filtered: bool,
}

/// Scopes of stored rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Replicated to all secondaries.
    Shared,
    /// Replicated to DR secondaries only.
    Local,
    /// Of the cluster itself, such as its diverged writes.
    Node,
}

/// The seals in the configuration of a site's nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SealConfig {
    /// No stanza: key shares.
    #[default]
    Shamir,
    /// Auto-unseal with a static key.
    Static,
    /// The static key is disabled, so the site migrates to key shares.
    StaticDisabled,
}

/// A lasting fault of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFault {
    /// No bytes can be added.
    Full,
    /// Syncs don't return.
    Hanging,
}

/// A request to the API.
#[derive(Clone, Debug, Default)]
pub struct Request {
    /// HTTP method.
    pub method: String,
    /// Path below `/v1/`.
    pub path: String,
    /// Client token; empty for none.
    pub token: String,
    /// Further headers, with names in lower case.
    pub headers: Vec<(String, String)>,
    /// JSON body, or null.
    pub body: Value,
    /// A snapshot, in place of the body.
    pub upload: Option<Vec<u8>>,
}

impl Request {
    pub(super) fn new(method: &str, path: &str, token: &str, body: Value) -> Self {
        Self { method: method.to_owned(), path: path.to_owned(), token: token.to_owned(), body, ..Self::default() }
    }
}

/// A response.
#[derive(Debug, Default)]
pub struct Response {
    /// Zero if there was no response, [`Self::NOT_SENT`] if the site has no active node.
    pub status: u16,
    /// JSON body, or null.
    pub body: Value,
    /// `X-Vault-Index`.
    pub index: Option<String>,
    /// `X-Coffer-Unconfirmed-Sites`.
    pub unconfirmed_sites: Option<String>,
    /// A body that is no JSON: a snapshot.
    pub download: Vec<u8>,
}

impl Response {
    /// Status of a request that certainly had no effect.
    pub const NOT_SENT: u16 = 499;
}

/// Receives a site, whether it has just received the row as a performance secondary, and the scope and path of a row that it stores.
pub type RowObserver = Arc<dyn Fn(usize, bool, Scope, &str) + Send + Sync>;

/// Sites that can be operated and broken. They are numbered as in the script. Sealed nodes are unsealed in the background.
#[async_trait]
pub trait Testbed: Send + Sync + 'static {
    /// Time since the start of the run.
    fn now(&self) -> Duration;
    /// Adds a line to the log of the run.
    fn trace(&self, line: fmt::Arguments<'_>);

    /// Initializes and unseals all sites. Returns their root tokens.
    ///
    /// # Errors
    /// If a site does not start.
    async fn initialize(&self) -> Result<Vec<String>, String>;
    /// Starts a message broker that accepts every request. Returns its URL.
    ///
    /// # Errors
    /// If it cannot listen.
    fn serve_broker(&self, handler: BrokerHandler) -> Result<String, String>;
    /// While it is silent, the broker accepts connections, and neither runs requests nor responds.
    fn set_broker_silent(&self, is_silent: bool);
    /// The key shares of each seal that may be in force, the newest first.
    fn unseal_keys(&self) -> Vec<Vec<String>>;
    /// Adds key shares that may unseal nodes from now on.
    fn add_unseal_keys(&self, shares: Vec<String>);

    /// Reports whether the site has an active node.
    fn is_up(&self, site: usize) -> bool;
    /// Returns the state of a site.
    fn state(&self, site: usize) -> SiteState;
    /// Reports whether the site's active node accepts `token`.
    fn is_token_valid(&self, site: usize, token: &str) -> bool;
    /// Returns the paths of a site's rows; `None` if only the API can be used.
    fn rows(&self, site: usize, scope: Scope) -> Option<Vec<String>>;
    /// Calls `observer` for each row that any node stores, if rows can be inspected.
    fn observe_rows(&self, observer: RowObserver);
    /// Sends a request to the active node of a site.
    async fn send(&self, site: usize, request: Request) -> Response;
    /// Sends a request through the proxy that has the addresses of `sites`, in this order. Returns `None` if the testbed has no proxies.
    async fn send_through_proxy(&self, sites: &[usize], request: Request) -> Option<Response>;

    /// Turns off the machine of the active node, so that it drops all packets. Returns that node; `None` if the site can't spare it.
    fn power_off_active_node(&self, site: usize) -> Option<usize>;

    /// Undoes [`Self::power_off_active_node`].
    fn power_on_node(&self, node: usize);

    /// Ends all processes of a site.
    async fn stop(&self, site: usize);
    /// Starts them again, with these seals.
    async fn start(&self, site: usize, seals: SealConfig);
    /// Cuts or restores one direction of the connections between two sites.
    fn set_link(&self, from: usize, to: usize, is_cut: bool);
    /// Blocks the connections of other sites to this one, but not those that it opens. Returns when the fault has ended.
    async fn close_firewall(&self, site: usize, duration: Duration);
    /// Begins or ends a partial fault of a site.
    fn set_partial_fault(&self, site: usize, fault: PartialFault, is_on: bool);
    /// Pauses or resumes all nodes of a site, with their clocks.
    fn set_paused(&self, site: usize, is_paused: bool);
    /// Injects a fault into nodes of a site that loses no acknowledged write. Returns when it has ended.
    async fn node_fault(&self, site: usize, seed: u64);
    /// The faults that [`Self::impair_disks`] supports.
    fn disk_faults(&self) -> &'static [DiskFault];
    /// Injects `fault` into all disks of a site. Returns when it has ended.
    async fn impair_disks(&self, site: usize, fault: DiskFault, duration: Duration);
    /// Copies all disks of a site at one point in time.
    ///
    /// # Errors
    /// If a disk can't be copied.
    fn copy_disks(&self, site: usize) -> Result<(), String>;
    /// Replaces the disks of a stopped site with their last copies.
    ///
    /// # Errors
    /// If a disk can't be replaced.
    fn roll_back_disks(&self, site: usize) -> Result<(), String>;
    /// Stops a standby, and after `lag` destroys the other nodes. Returns the standby; `None` if the site lacks a node or has only one.
    async fn lose_quorum(&self, site: usize, lag: Duration) -> Option<usize>;
    /// Recovers the site from `survivor`, and lets new nodes join it.
    ///
    /// # Errors
    /// If that takes too long.
    async fn recover_quorum(&self, site: usize, survivor: usize) -> Result<(), String>;
    /// Restarts a standby, and offers it the first key share that its site had. Returns the response; `None` without a standby.
    async fn offer_initial_key(&self, site: usize) -> Option<Response>;
}
