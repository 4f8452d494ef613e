//! Stores role changes: [`transition`] decides, and one log entry writes the role together with the row that describes it.

use super::Controller;
use crate::base::keys;
use crate::set::record::RoleRecord;
use crate::set::site::cannot;
use coffer_barrier::Txn;
use coffer_chaos::failpoint;
use coffer_rules::{RoleEvent, RoleRejection, transition};
use coffer_sdk::EngineError;
use coffer_state_machine::{ApplyOutcome, Command, DrCommand, RejectReason, ReplicationRole, WalLog, WalPositions};

/// Maximum number of attempts if other role changes conflict.
const ATTEMPTS_MAX: u32 = 8;

/// A role change before it is proposed.
pub(super) struct RoleChange<'t> {
    /// The next role.
    pub role: ReplicationRole,
    /// The row that describes it. Initially the stored one.
    pub record: RoleRecord,
    /// Of a change in DR replication: the next role in performance replication, if that changes too.
    pub performance_role: Option<ReplicationRole>,
    /// For other rows of the same entry.
    pub txn: &'t mut Txn,
}

/// A role change that is stored.
pub(super) struct RoleChanged {
    pub role: ReplicationRole,
    /// Positions of the logs after the change.
    pub positions: WalPositions,
}

impl Controller {
    /// Checks whether an operator's `event` applies to the present role.
    pub fn check_event(&self, event: &RoleEvent) -> Result<(), EngineError> {
        transition(&self.site.role(), event).map(drop).map_err(|rejection| self.explain(rejection, event))
    }

    /// Handles an operator's `event`. `prepare` completes the entry.
    ///
    /// # Errors
    /// With a text for the operator, if the event is rejected or the entry is not committed.
    pub(super) async fn change_role(
        &self,
        event: &RoleEvent,
        prepare: impl FnMut(&mut RoleChange<'_>) -> Result<(), EngineError> + Send,
    ) -> Result<RoleChanged, EngineError> {
        self.try_change_role(event, prepare).await?.map_err(|rejection| self.explain(rejection, event))
    }

    /// As [`Self::change_role`], for events from other clusters, for which a rejection is no error.
    pub(super) async fn try_change_role(
        &self,
        event: &RoleEvent,
        mut prepare: impl FnMut(&mut RoleChange<'_>) -> Result<(), EngineError> + Send,
    ) -> Result<Result<RoleChanged, RoleRejection>, EngineError> {
        for _ in 0..ATTEMPTS_MAX {
            let mut txn = self.site.begin()?;
            let role = match transition(&txn.reader().role_in(self.log), event) {
                Ok(role) => role,
                Err(rejection) => return Ok(Err(rejection)),
            };
            // Reading the row makes it a precondition. Writing it makes concurrent role changes conflict.
            let record = RoleRecord::read(&mut txn, self.log)?;
            let mut change = RoleChange { role, record, performance_role: None, txn: &mut txn };
            prepare(&mut change)?;
            let RoleChange { role, record, performance_role: performance, .. } = change;
            txn.put(keys::replication_role(self.log), record.row());
            if role.is_secondary() {
                self.in_sync.store_last_watermarks(&mut txn);
            }
            let batch = txn.into_batch(self.ctx.now());
            let command = match self.log {
                WalLog::Performance => Command::SetRole { role: role.clone(), batch },
                WalLog::Dr => Command::Dr(DrCommand::SetRole { role: role.clone(), performance, batch }),
            };
            failpoint!("generation-write.before", concurrent_change());
            match self.ctx.raft.propose(&command).await.map_err(|error| EngineError::Unavailable(error.to_string()))? {
                ApplyOutcome::Committed(positions) => {
                    failpoint!("generation-write.after", concurrent_change());
                    tracing::warn!(?role, log = ?self.log, "replication role changed");
                    self.site.refresh();
                    return Ok(Ok(RoleChanged { role, positions }));
                }
                ApplyOutcome::Conflict(_) | ApplyOutcome::Refused(RejectReason::StaleGeneration { .. }) => {}
                ApplyOutcome::Refused(reason) => return Err(cannot(&reason.to_string())),
            }
        }
        Err(concurrent_change())
    }

    pub(super) fn explain(&self, rejection: RoleRejection, event: &RoleEvent) -> EngineError {
        match rejection {
            RoleRejection::WrongRole if matches!(event, RoleEvent::BeginReservedGeneration(_)) => concurrent_change(),
            RoleRejection::WrongRole => self.site.wrong_role(advice(&self.site.role(), event)),
            RoleRejection::InitialSync if *event == RoleEvent::DisableSecondary => {
                cannot("initial sync is in progress, so this cluster has only a part of the data. Wait, or use update-primary")
            }
            RoleRejection::InitialSync => EngineError::Unavailable("initial sync is in progress, try again later".to_owned()),
        }
    }
}

/// Names the role for which `event` is wrong, and the call that the operator may have meant.
fn advice(role: &ReplicationRole, event: &RoleEvent) -> &'static str {
    use ReplicationRole::{Alone, Primary, Secondary};
    use RoleEvent::{BeginDemotion, CompleteDemotion, DisablePrimary, DisableSecondary, EnablePrimary};
    match (role, event) {
        (Alone, DisablePrimary | DisableSecondary) => "performance replication is disabled already",
        (Alone, BeginDemotion | CompleteDemotion) => "performance replication is disabled: there is no primary to demote",
        (Alone, _) => "performance replication is disabled: use primary/enable",
        (Primary { .. }, DisableSecondary) => "this cluster is a performance primary: use primary/disable",
        (Primary { .. }, _) => "this cluster is a performance primary already",
        (Secondary { .. }, EnablePrimary(_)) => {
            "this cluster is a performance secondary: use secondary/promote, or secondary/disable first"
        }
        (Secondary { .. }, DisablePrimary) => "this cluster is a performance secondary: use secondary/disable",
        (Secondary { .. }, _) => "this cluster is a performance secondary already: use secondary/update-primary to follow another",
    }
}

pub(super) fn concurrent_change() -> EngineError {
    EngineError::Unavailable("the replication role changed concurrently, try again".to_owned())
}
