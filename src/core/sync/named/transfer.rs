//! Brings the named copies of one secret up to date.

use std::sync::atomic::Ordering;

use super::names::{Part, StoredNames};
use super::{Content, Edit, NamedSession, Store};
use crate::sync::error::TransferError;
use crate::sync::rows::SecretId;
use crate::sync::transfer::{Cause, CopyState, Delivery, Goal};
use crate::sync::worker::Worker;
use coffer_sdk::EngineError;

impl Goal {
    /// Returns the parts that must have copies.
    fn parts(&self) -> Result<Vec<Part>, EngineError> {
        self.naming.as_ref().zip(self.secret()).map_or(Ok(Vec::new()), |(naming, secret)| naming.parts_of(secret))
    }
}

/// Keeps the first refusal in `refusal`, because the other copies of the secret must still change.
fn unless_refused<T>(result: Result<T, TransferError>, refusal: &mut Option<TransferError>) -> Result<Option<T>, TransferError> {
    match result {
        Err(error @ (TransferError::Refused(_) | TransferError::Forbidden(_))) => {
            refusal.get_or_insert(error);
            Ok(None)
        }
        result => result.map(Some),
    }
}

impl Worker {
    pub(in crate::sync) async fn transfer_by_name(
        &self,
        session: &NamedSession,
        secret: &SecretId,
        cause: Cause,
    ) -> Result<Delivery, TransferError> {
        let result = self.update_copies(session.store.as_ref(), secret, cause).await;
        if matches!(result, Err(TransferError::Failed(_))) {
            session.is_open.store(false, Ordering::Relaxed);
        }
        result
    }

    async fn update_copies(&self, store: &dyn Store, secret: &SecretId, cause: Cause) -> Result<Delivery, TransferError> {
        let (names, unnamed) = self.claim_names(secret).await?;
        let mut found = Vec::new();
        for copy in &names.copies {
            found.push(store.read(&copy.name).await?);
        }
        let Some(goal) = self.current_goal(secret).await? else { return Ok(Delivery::default()) };
        let parts = goal.parts()?;
        if unnamed.is_none() && parts.iter().any(|part| names.of(part).is_none()) {
            return Err(TransferError::Mismatch);
        }
        let fields = goal.secret().and_then(|secret| secret.fields().ok()).unwrap_or_default();
        let (mut refusal, mut edits, mut unused) = (unnamed.map(TransferError::Refused), Vec::new(), Vec::new());
        for (copy, found) in names.copies.iter().zip(found) {
            let text = match &copy.part {
                part if !parts.contains(part) || names.of(part) != Some(copy) => None,
                Some(key) => fields.get(key).map(|text| text.expose().as_bytes()),
                None => goal.secret().map(|secret| secret.json.expose().as_slice()),
            };
            unused.extend(text.is_none().then_some(copy.name.as_str()));
            let edit = store.plan(&copy.name, found, text.map(|text| Content { text, fields: &fields }), &self.hop(&goal), cause);
            edits.extend(unless_refused(edit, &mut refusal)?.flatten().map(|edit| (copy.name.as_str(), edit)));
        }
        // A renamed copy exists at all times.
        edits.sort_by_key(|(_, edit)| matches!(edit, Edit::Delete(_)));
        let has_changed_copy = !edits.is_empty();
        let apply = async {
            let mut refusal = None;
            for (name, edit) in edits {
                unless_refused(store.apply(name, edit).await, &mut refusal)?;
            }
            refusal.map_or(Ok(()), Err)
        };
        if has_changed_copy {
            self.change_copies(secret, &goal, apply).await?;
        }
        refusal.map_or(Ok(()), Err)?;
        // A late call could create a deleted copy again, so its name stays for a repetition.
        let is_final = unused.is_empty() || matches!(goal.wanted, CopyState::Removed);
        let repeat_at = self.state.lock().unsettled_until.filter(|until| !is_final && self.now() < *until);
        if !unused.is_empty() && repeat_at.is_none() {
            let released = self.source.ctx.write(|txn| {
                StoredNames::read(txn, &self.destination, secret)?.release(txn, &unused);
                Ok(())
            });
            released.await.map_err(EngineError::from)?;
        }
        Ok(Delivery { has_changed_copy, expires: goal.expires(), repeat_at })
    }

    /// Returns the names of all copies that should exist or may exist, and why a part has none.
    async fn claim_names<'n>(&'n self, secret: &'n SecretId) -> Result<(StoredNames<'n>, Option<String>), EngineError> {
        let goal = self.goal(secret)?;
        let parts = goal.as_ref().map_or(Ok(Vec::new()), Goal::parts)?;
        let claimed = self.source.ctx.write(|txn| {
            let mut names = StoredNames::read(txn, &self.destination, secret)?;
            let naming = goal.as_ref().and_then(|goal| goal.naming.as_ref()).filter(|_| !parts.is_empty());
            let refusal = naming.map_or(Ok(None), |naming| names.claim(&self.source, txn, naming, &parts))?;
            Ok((names, refusal))
        });
        Ok(claimed.await?)
    }
}
