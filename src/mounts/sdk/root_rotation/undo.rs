//! Undo of a configuration with a root credential. Its settings return, but the external system is not rolled back. So the undo
//! searches all states since then for the credential that is most likely valid.

use serde_json::Value;

use super::CredentialFields;
use super::deleted::DELETED;
use super::initial::Fingerprint;
use super::job::{JOBS, QUEUE, RotationJob};
use crate::undo::{Exception, HistoryRows, Phase, RowKind, Undo, UndoOutcome, restore_row};
use crate::{BarrierError, EngineError, Storage};

/// The configurations of a [`super::RootCredential`].
pub const CONFIG: RowKind = RowKind::Object(Phase::Settings, restore_config);
pub(crate) const ROWS: HistoryRows = &[(JOBS, RowKind::Part), (DELETED, RowKind::Part), (QUEUE, RowKind::Exempt(Exception::Derived))];

const ONLY_COPY: &str = "it has the only copy of a rotated credential, which the undo would remove";

/// A configuration at one time.
#[derive(Clone)]
struct ConfigState {
    value: Value,
    job: RotationJob,
    credential: Option<Fingerprint>,
}

impl ConfigState {
    fn load(fields: &CredentialFields, row: &str, storage: &mut Storage<'_>) -> Result<Option<Self>, BarrierError> {
        let Some(value) = storage.get_json::<Value>(row)? else { return Ok(None) };
        let job = RotationJob::load(storage, row)?.unwrap_or_default();
        Ok(Some(Self { credential: fields.in_row(&value), value, job }))
    }

    fn is_generated(&self) -> bool {
        self.credential.as_ref().is_some_and(|credential| self.job.has_generated(credential))
    }

    fn has_account_of(&self, other: &Self) -> bool {
        self.credential.as_ref().zip(other.credential.as_ref()).is_some_and(|(own, other)| own.has_same_account(other))
    }

    /// Reports whether the credential is that of `former`, or has replaced it in a rotation. In a cloud, that changes the name too.
    fn descends_from(&self, former: &Self, fields: &CredentialFields) -> bool {
        if self.credential == former.credential {
            return true;
        }
        let initial = if former.is_generated() { &former.job.initial } else { &former.credential };
        self.is_generated() && (self.has_account_of(former) || !fields.is_password && self.job.initial == *initial)
    }
}

fn restore_config(undo: &mut Undo<'_>) -> Result<UndoOutcome, EngineError> {
    let Some(fields) = undo.engine.root_credential().map(|credential| credential.fields()) else { return restore_row(undo) };
    let row = undo.row;
    let current = ConfigState::load(&fields, row, &mut undo.current)?;
    let former = ConfigState::load(&fields, row, &mut undo.former)?;
    if let Some(current) = current.as_ref().filter(|current| current.is_generated())
        && !former.as_ref().is_some_and(|former| current.descends_from(former, &fields))
    {
        return Ok(UndoOutcome::Kept(ONLY_COPY.to_owned()));
    }
    let Some(former) = former else {
        RotationJob::take(&mut undo.current, row)?;
        return restore_row(undo);
    };
    let source = find_credential(undo, &fields, &former)?;
    let mut config = former.value.clone();
    fields.copy(&source.value, &mut config);

    let now = undo.call.now.secs();
    let stored_job = RotationJob::take(&mut undo.current, row)?.unwrap_or_default();
    let has_other_schedule = stored_job.clone().restore_schedule(&former.job, now);
    if !has_other_schedule && current.is_some_and(|current| current.value == config) {
        return Ok(UndoOutcome::Unchanged);
    }
    let mut job = source.job;
    job.restore_schedule(&former.job, now);
    job.store(&mut undo.current, row);
    undo.current.put_json(row, &config);
    Ok(UndoOutcome::Restored)
}

/// Returns the state whose credential the restored configuration gets.
fn find_credential(undo: &mut Undo<'_>, fields: &CredentialFields, former: &ConfigState) -> Result<ConfigState, EngineError> {
    let row = undo.row;
    let load = |storage: &mut Storage<'_>| ConfigState::load(fields, row, storage);
    let descendant = undo.find_last(row, |storage| Ok(load(storage)?.filter(|state| state.descends_from(former, fields))))?;
    let descendant = descendant.unwrap_or_else(|| former.clone());
    // A client may have reset the account, or may have written a wrong password. Only the operator can tell.
    let newest = undo.find_last(row, |storage| Ok(load(storage)?.filter(|state| state.has_account_of(former))))?;
    if let Some(newest) = newest.filter(|newest| !newest.descends_from(former, fields) && !undo.includes_credentials) {
        undo.report.omit("the former credential returns only if include_credentials names this path");
        return Ok(newest);
    }
    if descendant.credential != former.credential {
        undo.note("its rotated credential stays");
    }
    Ok(descendant)
}
