//! The seal: how this node receives its keys, and how they are changed.
//!
//! Secret sharing: a threshold of unseal shares combines to the *unseal key*, which decrypts the *root key*, which decrypts the *keyring*.
//! Shares are never stored. With auto-unseal (`auto`), a second key decrypts the root key as well, which an external unsealer keeps; the
//! shares are called recovery shares then. The three rows of the seal are raw (`core::keys`): a sealed node can read them, and on a
//! secondary they are the primary's. Requests are authenticated by the shares that they contain.
//!
//! Not here: which node is active (`lifecycle`), how a value is encrypted (`barrier`).

mod attempts;
mod auto;
mod auto_rotate;
mod collector;
mod dr_token;
mod error;
mod first_shares;
mod follow;
mod generate_root;
mod init;
pub mod join;
mod metrics;
mod migrate;
mod next_root;
mod recipients;
mod rekey;
mod rekey_verify;
pub(crate) mod rotate;
mod self_init;
mod status;
mod stored;
#[cfg(test)]
pub(super) mod testing;
#[cfg(test)]
mod tests;
mod unseal;
mod unsealer;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

pub use attempts::ShareOperationsReset;
pub use auto::auto_seal_for;
pub(crate) use auto_rotate::keyring_rotation;
pub use error::SealError;
pub use follow::root_key_handover_row;
pub use generate_root::{GenerateRootRequest, GenerateRootStatus, decode_token};
pub use init::{InitRequest, InitResponse, InitRows};
pub use migrate::{NewKeys, open_held_keyring};
pub use next_root::{NEXT_ROOT_KEY_URI, RootKeyClient};
pub use recipients::ShareBackup;
pub use rekey::{RekeyRequest, RekeyResponse, RekeyStatus, RekeyTarget};
pub use rekey_verify::{VerifyResponse, VerifyStatus};
pub use rotate::{KeyStatus, RotateConfig};
pub use self_init::{PendingAutoSeal, SelfInitStatus};
pub use status::SealStatus;
pub use stored::SealConfig;
pub(super) use stored::UnsealKey;
pub(crate) use stored::root_key_of_shares;
pub(super) use unseal::WRONG_SHARES;
pub use unseal::{ShareRequest, UnsealRequest};
pub use unsealer::{
    AwsKms, AzureKeyVault, GcpCkms, GroupMember, NamedKey, OciKms, SealGroup, Shamir, StaticKey, Transit, Unsealer, UnsealerSet, WrappedKey,
};

use super::identity::NodeIdentity;
use crate::base::{NodeContext, NodeState, RowVersion, keys};
use auto::AutoState;
use coffer_raft::Member;
use collector::Collector;
use join::{JoinClient, JoinTarget, PendingJoin};

/// How long an unseal waits until the node is active, or has an active node.
const SETTLE_MAX: Duration = Duration::from_secs(5);

/// Dependencies of the seal.
pub struct SealParts {
    /// Store, log, clock, entropy, keys.
    pub context: Arc<NodeContext>,
    /// This node, as others know it.
    pub me: Member,
    /// Certificate and key of this node in its cluster.
    pub identity: Arc<NodeIdentity>,
    /// `cluster_name` of the configuration; generated at initialization if it is missing.
    pub cluster_name: Option<String>,
    /// First rows of other parts of the core.
    pub first_rows: Arc<dyn InitRows>,
    /// Client for the leader's API.
    pub join_client: Arc<dyn JoinClient>,
    /// Client for the other nodes.
    pub root_key_client: Arc<dyn RootKeyClient>,
    /// Configured unsealers.
    pub seals: UnsealerSet,
}

/// The seal of one node.
pub struct Seal {
    ctx: Arc<NodeContext>,
    me: Member,
    identity: Arc<NodeIdentity>,
    cluster_name: Option<String>,
    first_rows: Arc<dyn InitRows>,
    join_client: Arc<dyn JoinClient>,
    root_key_client: Arc<dyn RootKeyClient>,
    seals: UnsealerSet,
    auto: AutoState,
    /// Number of changes: unsealed, sealed, initialized.
    changes: watch::Sender<u64>,
    /// Number of unseals.
    unseals: AtomicU64,
    /// Version of the row with the cluster's certificate authority.
    pub(crate) authority: RowVersion,
    progress: Mutex<Progress>,
    /// Locked while keys are set or dropped.
    taking: Mutex<()>,
    /// Whether the cluster exists. Never becomes false again.
    exists: AtomicBool,
    /// Node state, once the lifecycle publishes it.
    node_state: OnceLock<watch::Receiver<NodeState>>,
    /// Locked by an init or unseal.
    turn: tokio::sync::Mutex<()>,
    /// Locked while this node queries another one for its cluster.
    pub(in super::super) looking_around: tokio::sync::Mutex<()>,
}

/// Operations that operators have begun and not finished, in memory only.
#[derive(Default)]
struct Progress {
    unseal: Collector,
    generate_root: Option<generate_root::Attempt>,
    rekey: Option<rekey::Attempt>,
    join: Option<Arc<PendingJoin>>,
    /// Configured `retry_join` targets, and whether to join without a vote.
    retry_join: (Vec<JoinTarget>, bool),
    /// Reason of the last failed attempt to join, by the index of its target in `retry_join`.
    join_failures: BTreeMap<usize, String>,
    /// Set if the configuration has `initialize` stanzas and `retry_join`.
    self_init: Option<SelfInitStatus>,
}

impl fmt::Debug for Seal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Seal")
    }
}

impl Seal {
    /// Creates the seal of a sealed node.
    pub fn new(parts: SealParts) -> Arc<Self> {
        let SealParts { context, me, identity, cluster_name, first_rows, join_client, root_key_client, seals } = parts;
        let registry = context.caches.clone();
        let seal = Arc::new(Self {
            ctx: context,
            me,
            identity,
            cluster_name,
            first_rows,
            join_client,
            root_key_client,
            seals,
            auto: AutoState::default(),
            changes: watch::Sender::new(0),
            unseals: AtomicU64::new(0),
            authority: RowVersion::new(
                &registry,
                "certificate authority",
                [keys::cluster_ca().into(), keys::copied(&keys::cluster_ca()).into()],
            ),
            progress: Mutex::default(),
            taking: Mutex::default(),
            exists: AtomicBool::new(false),
            node_state: OnceLock::new(),
            turn: tokio::sync::Mutex::default(),
            looking_around: tokio::sync::Mutex::default(),
        });
        registry.register_keys(Self::rows(), &seal);
        seal
    }

    /// Returns a receiver that is notified when this node was initialized, sealed or unsealed.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Returns how often this node was unsealed since it started.
    pub fn unseals(&self) -> u64 {
        self.unseals.load(Ordering::Relaxed)
    }

    /// Returns the certificate and key of this node in its cluster.
    pub fn identity(&self) -> &Arc<NodeIdentity> {
        &self.identity
    }

    /// Returns name and addresses of this node.
    pub fn me(&self) -> &Member {
        &self.me
    }

    /// Reports whether the cluster exists and this node is a member, or is joining.
    pub fn is_initialized(&self) -> bool {
        if !self.exists.load(Ordering::Relaxed) && self.has_seal_config() {
            self.exists.store(true, Ordering::Relaxed);
        }
        self.exists.load(Ordering::Relaxed) || self.is_joining()
    }

    /// Reports whether this node waits for unseal shares, or for its leader, to become a member.
    pub fn is_joining(&self) -> bool {
        self.progress().join.is_some()
    }

    /// Drops the keys, until people or a restart unseal this node. The lifecycle stops the services.
    pub fn seal(&self) {
        self.auto.is_held.store(true, Ordering::Relaxed);
        let taking = self.taking();
        self.drop_keys(&taking);
    }

    fn drop_keys(&self, _: &MutexGuard<'_, ()>) {
        if self.ctx.is_sealed() {
            return;
        }
        self.ctx.drop_keys();
        let mut progress = self.progress();
        progress.unseal = Collector::default();
        progress.forget_attempts();
        drop(progress);
        tracing::warn!("sealed");
        self.announce();
    }

    /// Sets the source of the node state.
    pub(super) fn follow_node_state(&self, node_state: watch::Receiver<NodeState>) {
        let _ = self.node_state.set(node_state);
    }

    /// Waits for a limited time until an unsealed node is active or has an active node, so that the client can continue at once.
    async fn settle(&self) {
        let Some(mut node_state) = self.node_state.get().cloned() else { return };
        let settled =
            |node_state: &NodeState| matches!(node_state, NodeState::Active | NodeState::Removed | NodeState::Standby { active: Some(_) });
        let _ = tokio::time::timeout(SETTLE_MAX, node_state.wait_for(settled)).await;
    }

    fn taking(&self) -> MutexGuard<'_, ()> {
        self.taking.lock()
    }

    pub(super) fn ctx(&self) -> &Arc<NodeContext> {
        &self.ctx
    }

    pub(super) fn join_client(&self) -> &Arc<dyn JoinClient> {
        &self.join_client
    }

    pub(super) fn set_pending_join(&self, join: Option<Arc<PendingJoin>>) {
        self.progress().join = join;
        self.announce();
    }

    /// Returns the cluster to join, once one was found.
    pub(super) fn pending_join(&self) -> Option<Arc<PendingJoin>> {
        self.progress().join.clone()
    }

    /// Returns the configured `retry_join` targets, and whether to join without a vote.
    pub(super) fn retry_join(&self) -> (Vec<JoinTarget>, bool) {
        self.progress().retry_join.clone()
    }

    pub(super) fn set_retry_join(&self, targets: Vec<JoinTarget>, non_voter: bool) {
        let mut progress = self.progress();
        progress.retry_join = (targets, non_voter);
        progress.join_failures.clear();
    }

    /// Clears the unseal shares that were provided so far.
    pub(super) fn forget_shares(&self) {
        self.progress().unseal = Collector::default();
    }

    fn announce(&self) {
        self.changes.send_modify(|count| *count += 1);
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock()
    }

    /// Returns an error unless this node is unsealed and leads.
    fn needs_active(&self) -> Result<Arc<crate::base::UnsealedKeys>, SealError> {
        if !self.is_initialized() {
            return Err(SealError::invalid("server is not yet initialized"));
        }
        let keys = self.ctx.keys().map_err(|_| SealError::Sealed)?;
        if self.ctx.raft.status().borrow().is_leader { Ok(keys) } else { Err(SealError::Standby) }
    }
}
