//! Fetches the records that a candidate lacks.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Controller;
use super::observe::Direction;
use crate::replication::peers::Survey;
use coffer_sdk::EngineError;

/// Time limit for receiving the records of another member.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Controller {
    /// Fetches the records that `survey` has found, from another primary or from a secondary. Gives up after a time limit.
    pub async fn catch_up(&self, survey: &Survey) -> Result<(), EngineError> {
        if let Some(primary) = &survey.other_primary {
            self.learn(primary, Direction::Response).await?;
            self.wait_for_primary(primary.generation).await?;
        } else if let Some(source) = &survey.most_advanced {
            let deadline = Instant::now() + CATCH_UP_TIMEOUT;
            while self.peers.fetch_records(&source.member, None, deadline).await.is_some() {}
        }
        Ok(())
    }

    async fn wait_for_primary(&self, generation: u64) -> Result<(), EngineError> {
        let is_following = self.site.role_record()?.primary.is_some() && self.site.role().generation().0 >= generation;
        let has_caught_up = || {
            let status = self.streams.sync_status();
            self.site.has_active_primary() && !status.is_comparing && status.behind_ms == Some(0)
        };
        let deadline = Instant::now() + CATCH_UP_TIMEOUT;
        while is_following && !has_caught_up() && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}
