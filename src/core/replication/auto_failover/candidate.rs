//! A candidate's side of a failover: check that a promotion is possible, win the election, then begin exactly the elected generation.

use std::sync::Arc;
use std::time::Duration;

use super::Supervisor;
use coffer_failover::Group;
use coffer_sdk::EngineError;

const RETRY_DELAY: Duration = Duration::from_millis(300);

impl Supervisor {
    pub(super) async fn run_for_election(self: &Arc<Self>, group: &Arc<Group>, cooldown: Duration) -> Result<(), EngineError> {
        let Some(state) = group.vacancy(cooldown) else { return Ok(()) };
        let controller =
            self.controllers().into_iter().find(|controller| state.candidates.get(group.id()) == Some(&controller.site.kind()));
        let (Some(controller), group) = (controller.cloned(), group.clone()) else { return Ok(()) };
        // A task of its own: a DR promotion restarts the services of the active node, this one too.
        let promoted = tokio::spawn(async move { controller.fail_over(&group, &state).await }).await;
        let promoted = promoted.map_err(|error| EngineError::Internal(error.to_string()))?;
        if promoted.is_err() {
            tokio::time::sleep(RETRY_DELAY).await;
        }
        promoted
    }
}
