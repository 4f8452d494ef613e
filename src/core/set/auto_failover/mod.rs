//! Automatic failover: this cluster's part in the failover group (`coffer_failover`). One group spans both types of replication.
//!
//! | Step of a failover | Code |
//! | --- | --- |
//! | each site runs its voter, unless it can't commit | `service`, `commit_probe` |
//! | the primary keeps voters and candidates current | `voters`, `primary`, `tracker` |
//! | the sites measure whether records flow, for the status and for a handover | `progress`, `status` |
//! | a majority misses the primary, which has lost its lease by then | `coffer_failover`'s detector, `gate::primary_lease` |
//! | the best candidate is elected and promoted | `candidate`, `controller::promotion` |
//! | the successor registers, and calls all members | `primary` |
//! | the members and the former primary follow it | `controller::observe` |
//!
//! The reasons are in docs/contributing/adr.

mod candidate;
mod commit_probe;
mod primary;
mod progress;
mod service;
mod status;
mod tracker;
mod voters;

use std::sync::Arc;

pub use service::AutoFailoverService;

use crate::base::NodeContext;
use crate::set::controller::Controller;
use crate::set::gate::SyncGate;
use coffer_failover::VoterClient;
use coffer_rules::SecondaryKind;

/// Runs the voter of this cluster, and acts on the decisions of the group.
pub struct Supervisor {
    pub ctx: Arc<NodeContext>,
    pub gate: Arc<SyncGate>,
    pub performance: Arc<Controller>,
    pub dr: Arc<Controller>,
    pub voter_client: Arc<dyn VoterClient>,
    /// Reports whether all audit devices fail, as the readiness probe does.
    pub is_unaudited: Arc<dyn Fn() -> bool + Send + Sync>,
}

impl Supervisor {
    pub fn controllers(&self) -> [&Arc<Controller>; 2] {
        [&self.performance, &self.dr]
    }

    pub fn controller(&self, kind: SecondaryKind) -> &Arc<Controller> {
        match kind {
            SecondaryKind::Performance => &self.performance,
            SecondaryKind::Dr => &self.dr,
        }
    }
}
