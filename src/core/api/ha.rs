//! `sys/step-down` and `sys/ha-status`: leadership of the cluster.

use std::sync::Arc;

use crate::base::SystemHandler::SyncHandler;
use crate::base::{NodeContext, SystemApi, SystemEndpoint};
use crate::node::health;
use crate::node::lifecycle::Lifecycle;
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::{Access, Reply, WriteScope};

/// `sys/step-down` and `sys/ha-status`.
pub struct HaApi {
    /// Raft status.
    pub context: Arc<NodeContext>,
    /// Transfers leadership.
    pub lifecycle: Arc<Lifecycle>,
}

type Endpoint = SystemEndpoint<HaApi>;

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        "step-down",
        &[Update],
        "Transfers leadership from the active node to another node.",
        SyncHandler(|api, _, _| Ok(api.step_down())),
    )
    .access(Access::Sudo)
    .writes(WriteScope::Nothing)
    .last_resort()
    .id("step-down-leader"),
    Endpoint::new("ha-status", &[Read], "Returns the nodes of this cluster.", SyncHandler(|api, _, _| Ok(api.status()))).id("ha-status"),
];

impl SystemApi for HaApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

impl HaApi {
    fn step_down(&self) -> Reply {
        self.lifecycle.step_down();
        Reply::empty()
    }

    fn status(&self) -> Reply {
        Reply::data(health::ha_status(&self.context.raft.status().borrow(), &self.context.raft.contacts(), self.context.now()))
    }
}
