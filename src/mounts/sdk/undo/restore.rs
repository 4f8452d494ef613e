//! Undo of objects that are one row.

use serde_json::Value;

use super::{Undo, UndoOutcome};
use crate::EngineError;

/// Restores an object without a credential.
///
/// # Errors
/// If the former value is no longer retained.
pub fn restore_row(undo: &mut Undo<'_>) -> Result<UndoOutcome, EngineError> {
    let former = undo.former.get(undo.row)?;
    let outcome = UndoOutcome::of_values(former.as_ref(), undo.current.get(undo.row)?.as_ref());
    match former {
        Some(value) => undo.current.put(undo.row, value),
        None => undo.current.delete(undo.row),
    }
    Ok(outcome)
}

/// Restores a deleted key. A key that exists may be in use, so it is replaced only if the operator has named it.
///
/// # Errors
/// If the former value is no longer retained.
pub fn restore_key(undo: &mut Undo<'_>) -> Result<UndoOutcome, EngineError> {
    let exists = undo.current.exists(undo.row)?;
    undo.current.mark_critical();
    Ok(restore_row(undo)?.of_key(exists && !undo.includes_credentials))
}

/// Restores settings with `secrets` that only clients write. The newest of each may be the only valid one, so it stays unless the
/// operator has named the object.
///
/// # Errors
/// If the former value is no longer retained.
pub fn restore_settings(undo: &mut Undo<'_>, secrets: &[&str]) -> Result<UndoOutcome, EngineError> {
    let (Some(mut settings), current) = undo.load::<Value>()? else { return restore_row(undo) };
    let latest: Value = undo.latest.get_json(undo.row)?.unwrap_or_default();
    let is_set = |secret: &Value| secret.as_str().is_some_and(|text| !text.is_empty());
    for name in secrets {
        if let Some(former) = settings.get_mut(name).filter(|former| is_set(former) && is_set(&latest[name])) {
            *former = undo.credential(name, former.take(), latest[name].clone());
        }
    }
    if current.as_ref() == Some(&settings) {
        return Ok(UndoOutcome::Unchanged);
    }
    undo.current.put_json(undo.row, &settings);
    Ok(UndoOutcome::Restored)
}
