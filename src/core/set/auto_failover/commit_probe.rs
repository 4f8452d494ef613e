//! Detects that this site can't commit.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::Supervisor;
use coffer_state_machine::{Batch, Command};

/// Interval of checks whether automatic failover is on, and of retries of a commit.
const RETRY_DELAY: Duration = Duration::from_millis(250);

impl Supervisor {
    /// Commits an empty entry four times per `failover_timeout`. Runs on the active node until it is dropped.
    pub(super) async fn probe_commits(&self) {
        let cannot_commit = &self.gate.supervision.cannot_commit;
        let is_overdue = &self.gate.supervision.is_commit_overdue;
        loop {
            let group_timeout = self.gate.policy().config.failover.group.as_ref().map(|group| group.timeout);
            let Some(group_timeout) = group_timeout else {
                sleep(RETRY_DELAY).await;
                continue;
            };
            let mut commit = std::pin::pin!(self.commit_empty_entry());
            let overdue_after = group_timeout / 20;
            let is_late = timeout(overdue_after, &mut commit).await.is_err();
            is_overdue.store(is_late, Ordering::SeqCst);
            if is_late && timeout(group_timeout / 2 - overdue_after, &mut commit).await.is_err() {
                tracing::error!("this site can't commit, leaving the failover group");
                cannot_commit.store(true, Ordering::SeqCst);
                commit.await;
                cannot_commit.store(false, Ordering::SeqCst);
                tracing::info!("this site commits again, rejoining the failover group");
            }
            is_overdue.store(false, Ordering::SeqCst);
            self.gate.supervision.wake.notify_one();
            sleep(group_timeout / 4).await;
        }
    }

    async fn commit_empty_entry(&self) {
        while self.ctx.raft.propose(&Command::Write(Batch { at: self.ctx.now(), ..Batch::default() })).await.is_err() {
            sleep(RETRY_DELAY).await;
        }
    }
}
