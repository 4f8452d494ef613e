//! Automatic failover: this cluster's part in the failover group (`coffer_failover`).
//!
//! | Role | Task of the active node |
//! | --- | --- |
//! | any | runs the cluster's voter (`service`), unless the site can't do its work (`withdrawal`) |
//! | primary | registers, and lists the candidates (`primary`); keeps the voters current (`voters`); writes only under its `lease` |
//! | candidate | runs for election, and is promoted (`candidate`) |
//! | replaced primary | follows its successor (`rejoin`) |
//!
//! One group spans both types of replication. Its methods belong to the instance of performance replication, unless they name a type.
//! The reasons are in docs/adr.

mod candidate;
mod commit_probe;
mod primary;
mod service;
mod status;
mod tracker;
mod voters;

use std::sync::Arc;

pub use service::AutoFailoverService;
pub use voters::VOTERS_MIN;

use crate::base::NodeContext;
use crate::replication::controller::Controller;
use crate::replication::gate::SyncGate;
use coffer_failover::VoterClient;
use coffer_sites::SecondaryKind;

/// Runs the voter of this cluster, and acts on the decisions of the group.
pub struct Supervisor {
    pub ctx: Arc<NodeContext>,
    pub gate: Arc<SyncGate>,
    pub performance: Arc<Controller>,
    pub dr: Arc<Controller>,
    pub voter_client: Arc<dyn VoterClient>,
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
