//! Changes the role of this cluster. `coffer_rules` decides; this folder collects its input and stores its result.
//!
//! | Cause | Start at |
//! | --- | --- |
//! | an operator, an election or a handoff promotes this cluster | `promotion` |
//! | another site reports a generation or a primary | `observe` |
//! | an operator moves the primary | `switchover` |
//! | an operator enables, demotes or disables | `operator` |
//!
//! All of them end in `role_change`. Not here: joining a set, which replaces all rows together with the role (`activation`).

mod catch_up;
mod dr_promotion;
mod fence;
mod follow;
mod handoff;
mod handoff_target;
mod notify;
mod observe;
mod operator;
mod outage_return;
mod promotion;
mod promotion_log;
mod refusals;
mod role_change;
mod search;
mod switchover;
#[cfg(test)]
pub mod tests;
mod watch;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use tokio::sync::Notify;

pub use observe::Observation;
pub use outage_return::{OutageReturnConfig, OutageReturnService};
pub use promotion::{Cause, PromotionOutcome};
pub use refusals::INTERRUPTED_REPAIR;

use crate::base::{NodeContext, prove_sync};
use crate::set::divergence::Reconciler;
use crate::set::gate::{InSyncTracker, SyncGate};
use crate::set::peers::Peers;
use crate::set::site::LocalSite;
use coffer_shipping::ReplicationHandle;
use coffer_state_machine::WalLog;
use notify::NotifiedPrimaries;
use outage_return::PendingClusters;

/// Changes the role in one type of replication.
pub struct Controller {
    pub log: WalLog,
    pub ctx: Arc<NodeContext>,
    pub streams: ReplicationHandle,
    pub site: Arc<LocalSite>,
    pub peers: Arc<Peers>,
    pub gate: Arc<SyncGate>,
    pub in_sync: Arc<InSyncTracker>,
    pub reconciler: Arc<Reconciler>,
    /// Of DR replication: performance replication, in which a promoted cluster takes over a role.
    pub performance: Option<Arc<Self>>,
    /// Wakes the task that continues switchovers.
    pub role_changed: Notify,
    pub responses: PeerResponses,
}

prove_sync!(Controller: log, ctx, streams, site, peers, gate, in_sync, reconciler, performance, role_changed, responses);

/// The responses of other sites since this node became active.
#[derive(Default)]
pub struct PeerResponses {
    /// Ids of the members that have reported their state.
    members: Mutex<BTreeSet<String>>,
    /// The id of the primary that a member has named last.
    reported_primary: Mutex<Option<String>>,
    replaced_primaries: NotifiedPrimaries,
    /// The clusters whose response is missing after an outage.
    pending: Mutex<Option<PendingClusters>>,
    /// Whether an operator has ended the wait for them.
    is_resumed: AtomicBool,
}
