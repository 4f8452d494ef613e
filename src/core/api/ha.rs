//! `sys/step-down` and `sys/ha-status`: leadership of the cluster.

use std::sync::Arc;
use std::time::Duration;

use crate::base::SystemHandler::{AsyncHandler, SyncHandler};
use crate::base::{NodeContext, SystemApi, SystemEndpoint};
use crate::health::HealthReporter;
use crate::node::health;
use crate::node::lifecycle::Lifecycle;
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::{Access, EngineError, Reply, WriteScope};

/// A node without a heartbeat for this long is not queried for its release, so that it doesn't delay the response.
const CONTACT_AGE_MAX: Duration = Duration::from_secs(2);

/// `sys/step-down` and `sys/ha-status`.
pub struct HaApi {
    /// Raft status.
    pub context: Arc<NodeContext>,
    /// Transfers leadership.
    pub lifecycle: Arc<Lifecycle>,
    /// Queries the releases of nodes.
    pub reporter: Arc<HealthReporter>,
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
    Endpoint::new("ha-status", &[Read], "Returns the nodes of this cluster.", AsyncHandler(|api, _, _| Box::pin(api.status())))
        .id("ha-status"),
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

    async fn status(&self) -> Result<Reply, EngineError> {
        let status = self.context.raft.status().borrow().clone();
        let contacts = self.context.raft.contacts();
        let mut live_peers = status.peers.to_vec();
        live_peers.retain(|peer| {
            let age = contacts.peers.get(&peer.id).and_then(|contact| contact.answered);
            status.leader == Some(peer.id) || age.is_some_and(|age| age < CONTACT_AGE_MAX)
        });
        let releases = self.reporter.releases(live_peers).await;
        Ok(Reply::data(health::ha_status(&status, &contacts, &self.context.raft.echoes(), &releases, self.context.now())))
    }
}
