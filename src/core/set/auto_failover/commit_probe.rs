//! Measures this site's commits, and detects that it can't commit.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::Supervisor;
use coffer_rules::VoterCheck;
use coffer_state_machine::{Batch, Command};

/// Interval of checks whether this site votes, and of retries of a commit.
const RETRY_DELAY: Duration = Duration::from_millis(250);

impl Supervisor {
    /// Commits an empty entry four times per `failover_timeout`. Runs on the active node until it is dropped.
    pub(super) async fn probe_commits(&self) {
        let cannot_commit = &self.gate.supervision.cannot_commit;
        let is_overdue = &self.gate.supervision.is_commit_overdue;
        let mut previous = Duration::ZERO;
        loop {
            let Some(group_timeout) = self.timeout_as_voter() else {
                sleep(RETRY_DELAY).await;
                continue;
            };
            let began = Instant::now();
            let mut commit = std::pin::pin!(self.commit_empty_entry());
            let overdue_after = group_timeout / 20;
            let is_late = timeout(overdue_after, &mut commit).await.is_err();
            is_overdue.store(is_late, Ordering::SeqCst);
            let has_withdrawn = is_late && timeout(self.commit_limit(group_timeout) - overdue_after, &mut commit).await.is_err();
            if has_withdrawn {
                tracing::error!("this site can't commit, leaving the failover group");
                cannot_commit.store(true, Ordering::SeqCst);
                commit.await;
                tracing::info!("this site commits again, rejoining the failover group");
            }

            // One slow commit is no slow disk, unless it has cost the site its vote.
            let latest = began.elapsed().min(group_timeout);
            let commit_time = if has_withdrawn { latest } else { latest.min(previous) };
            let has_result = !is_late || !previous.is_zero();
            previous = latest;
            *self.gate.supervision.commit_time.lock() = commit_time;
            if let Some(group) = self.gate.group() {
                group.update_measurements(|measurements| measurements.commit_time = commit_time);
                group.set_checked(VoterCheck::CommitTime, has_result);
            }
            cannot_commit.store(false, Ordering::SeqCst);
            is_overdue.store(false, Ordering::SeqCst);
            self.gate.supervision.wake.notify_one();

            // A secondary checks again at once, but a primary would stay overdue.
            let is_unconfirmed = is_late && (has_withdrawn || commit_time < overdue_after) && !self.is_primary();
            sleep(if is_unconfirmed { Duration::ZERO } else { group_timeout / 4 }).await;
        }
    }

    /// Returns `None` if this site runs no voter, so that its commits don't matter to the group.
    fn timeout_as_voter(&self) -> Option<Duration> {
        let policy = self.gate.policy();
        policy.config.failover.group.as_ref().filter(|group| self.is_needed_in(group).unwrap_or(true)).map(|group| group.timeout)
    }

    /// Returns how long a commit may take before this site withdraws. A secondary that is known to be slow stays longer: an election may
    /// need its vote.
    fn commit_limit(&self, group_timeout: Duration) -> Duration {
        let usual = if self.is_primary() { Duration::ZERO } else { *self.gate.supervision.commit_time.lock() };
        (group_timeout / 2).max(usual * 3)
    }

    async fn commit_empty_entry(&self) {
        while self.ctx.raft.propose(&Command::Write(Batch { at: self.ctx.now(), ..Batch::default() })).await.is_err() {
            sleep(RETRY_DELAY).await;
        }
    }
}
