//! `sys/upgrade/finish`: ends the way back to the previous release.

use std::sync::Arc;

use crate::base::SystemHandler::AsyncHandler;
use crate::base::{NodeContext, SystemApi, SystemEndpoint};
use coffer_sdk::Operation::Update;
use coffer_sdk::{Access, Reply, WriteScope};

/// `sys/upgrade`.
pub struct UpgradeApi(pub Arc<NodeContext>);

type Endpoint = SystemEndpoint<UpgradeApi>;

static ENDPOINTS: &[Endpoint] = &[Endpoint::new(
    "upgrade/finish",
    &[Update],
    "Finishes an upgrade, if all nodes of all sites run this release. Afterwards, the previous release can't start or join.",
    AsyncHandler(|api: &UpgradeApi, _, _| Box::pin(async { api.0.require_upgraded().await.map(|()| Reply::empty()) })),
)
.access(Access::Sudo)
.writes(WriteScope::Shared)
.rejects_unknown_fields()
.id("upgrade-finish")];

impl SystemApi for UpgradeApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}
