//! Brings the copy of one secret up to date.

use super::plan::{Change, plan};
use super::session::Session;
use crate::sync::error::TransferError;
use crate::sync::rows::SecretId;
use crate::sync::transfer::{Cause, Delivery};
use crate::sync::worker::Worker;

impl Worker {
    pub(in crate::sync) async fn transfer_to_kv(
        &self,
        session: &Session,
        secret: &SecretId,
        cause: Cause,
    ) -> Result<Delivery, TransferError> {
        let copy = session.read_metadata(secret.path()).await?;
        let Some(goal) = self.current_goal(secret).await? else { return Ok(Delivery::default()) };
        let change = match plan(session.target(), &self.hop(&goal), copy.as_ref(), &goal.wanted, self.now())? {
            Some(Change::Write { secret: current, metadata: None, .. })
                if cause == Cause::Check && session.has_data(secret.path(), current).await? =>
            {
                None
            }
            change => change,
        };
        if let Some(change) = &change {
            self.change_copies(secret, &goal, session.apply(secret.path(), change)).await?;
        }
        Ok(Delivery { has_changed_copy: change.is_some(), expires: goal.expires(), repeat_at: None })
    }
}
