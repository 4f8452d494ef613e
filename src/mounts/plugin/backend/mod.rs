//! Secrets engines and auth methods. A [`PluginMount`] keeps one instance running, which calls back through [`MountServices`].

mod engine;
mod instance;
mod invalidations;
mod paths;
mod reply;
mod request;
mod state;
mod storage;
mod supervisor;
mod system_view;

use std::collections::BTreeMap;

use async_trait::async_trait;

pub use instance::CallGuard;
pub(crate) use instance::probe;
use paths::SpecialPaths;
pub use reply::{PluginReply, PluginResponse};
pub use request::PluginRequest;
pub use state::{LeaseState, LoginState, TokenRenewal};
pub use supervisor::{MountStatus, PluginMount};

use crate::PluginEntry;
use crate::wire::pb;
use coffer_sdk::{EngineError, Mount, Page};
use coffer_types::{Scope, Secret, Term, Ttl};

/// Error of a shared write on a secondary. Plugins return it for requests that the primary must run.
pub const READ_ONLY: &str = "cannot write to readonly storage";

const NANOS_PER_SECOND: u64 = 1_000_000_000;

pub(crate) type Options = BTreeMap<String, String>;

/// The conditions under which an instance has started. It is replaced when they change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Epoch {
    /// The Raft term in which this node leads. Writes of the instance are committed in no other.
    pub term: Term,
    /// The roles of the cluster, as bits of Vault's `ReplicationState`.
    pub replication_state: i64,
    /// Whether the cluster is held after a move.
    pub is_held: bool,
    /// Number of reloads of the mount.
    pub reloads: u64,
}

/// Parameters of a new instance.
#[derive(Clone, Debug)]
pub struct MountSetup {
    /// The plugin.
    pub entry: PluginEntry,
    /// Permanent id of the mount for the plugin, which may be part of its keys.
    pub backend_uuid: String,
}

/// The server's side of one mount. Keys are relative to the mount.
#[async_trait]
pub trait MountServices: Send + Sync + 'static {
    /// Returns the current settings.
    fn mount(&self) -> Mount;
    /// Returns `force_no_cache`.
    fn is_caching_disabled(&self) -> bool;
    /// Returns `None` while this node must not run plugins.
    fn epoch(&self) -> Option<Epoch>;
    /// Looks the plugin up in the catalog.
    async fn setup(&self) -> Result<MountSetup, EngineError>;
    /// Reports whether the plugin may run its periodic work now.
    async fn may_run_periodic(&self) -> bool;

    /// Reads a row.
    fn get(&self, scope: Scope, key: &str) -> Result<Option<Secret<Vec<u8>>>, EngineError>;
    /// Lists the keys and folders directly below `prefix`.
    fn list(&self, scope: Scope, prefix: &str, page: &Page) -> Result<Vec<String>, EngineError>;
    /// Commits one row, or its deletion, in `term`.
    async fn write(&self, term: Term, scope: Scope, key: &str, value: Option<Secret<Vec<u8>>>) -> Result<(), EngineError>;
    /// Moves shared rows that begin with `prefix` to the local scope, if this cluster may write them.
    async fn localize(&self, prefix: &str) -> Result<(), EngineError>;

    /// Returns an entity that the mount may see, with its groups.
    fn entity(&self, id: &str) -> Result<Option<(pb::Entity, Vec<pb::Group>)>, EngineError>;
    /// Returns name and id of the cluster.
    fn cluster(&self) -> pb::ClusterReply;
}

fn nanos(ttl: Ttl) -> i64 {
    i64::try_from(ttl.0.saturating_mul(NANOS_PER_SECOND)).unwrap_or(i64::MAX)
}

/// Rounds up: zero would select the mount's default.
fn ttl(nanos: i64) -> Ttl {
    Ttl(u64::try_from(nanos).unwrap_or_default().div_ceil(NANOS_PER_SECOND)).min(Ttl::MAX)
}
