//! `switchover`: any member passes the call on to the primary.

use serde_json::json;

use crate::set::protocol::{CallError, RequestSwitchover, SwitchoverReport, SwitchoverRequest};
use crate::set::site::configured_addrs;
use crate::set::{Replication, dry_run};
use coffer_sdk::{Call, EngineError, Reply};

impl Replication {
    /// Makes the member `to` the primary. Runs on any member.
    pub(crate) async fn switchover(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let to = call.data().required_text("to")?;
        let is_dry_run = dry_run::is_requested(call)?;
        let request = SwitchoverRequest { to: to.clone(), primary_cluster_addr: configured_addrs(call)?, is_dry_run };
        let report = if self.site.role().is_secondary() {
            self.switchover_at_primary(request).await?
        } else {
            self.controller.switch_to(request).await?
        };
        let SwitchoverReport { from, api_addr, generation, pause_ms, warnings } = report;
        let data = json!({ "from": from, "primary": to, "api_address": api_addr, "generation": generation, "pause_ms": pause_ms });
        let reply = warnings.into_iter().fold(Reply::json(data), Reply::warn);
        Ok(if is_dry_run { dry_run::instead_of(reply) } else { reply })
    }

    async fn switchover_at_primary(&self, request: SwitchoverRequest) -> Result<SwitchoverReport, EngineError> {
        let primary = if self.site.has_active_primary() { self.site.role_record()?.primary } else { None };
        let primary = primary.ok_or_else(|| {
            EngineError::Unavailable(
                "This secondary has no link to a primary that accepts writes. Nothing was changed. If the primary is lost, promote a \
                 secondary instead."
                    .to_owned(),
            )
        })?;
        self.peers.call_primary(&primary, RequestSwitchover(request)).await.map_err(|error| match error {
            CallError::NotSent(reason) => {
                EngineError::Unavailable(format!("The primary can't be reached ({reason}). Nothing was changed."))
            }
            CallError::Unknown(reason) => EngineError::Unavailable(format!(
                "The primary did not respond ({reason}), so the outcome is unknown. sys/replication/topology names the primary."
            )),
            CallError::Rejected(error) => error,
        })
    }
}
