//! Undo of secrets, with their settings and erased versions.

use super::record::{KeyRecord, Version};
use super::rollback::{Rollback, newest_value};
use super::{load, load_config, record_name, save, value_name, version_name};
use coffer_sdk::EngineError;
use coffer_sdk::Operation::{Delete, Update};
use coffer_sdk::undo::{Undo, UndoOutcome, if_retained};
use coffer_types::Timestamp;
use coffer_types::limits::BATCH_BYTES_MAX;

/// Size of the earlier versions that return with an erased secret, which is one log entry.
const VERSION_BYTES_MAX: usize = BATCH_BYTES_MAX / 4;

pub(in crate::kv) fn restore_config(undo: &mut Undo<'_>) -> Result<UndoOutcome, EngineError> {
    let former = load_config(&mut undo.former)?;
    if former == load_config(&mut undo.current)? {
        return Ok(UndoOutcome::Unchanged);
    }
    undo.current.put_json(undo.row, &former);
    Ok(UndoOutcome::Restored)
}

/// Restores a secret of version 1 in an upgraded mount. Once the secret has a record, that is its object.
pub(in crate::kv) fn restore_upgraded_secret(undo: &mut Undo<'_>) -> Result<UndoOutcome, EngineError> {
    let record = record_name(undo.name);
    if undo.former.exists(&record)? {
        return Ok(UndoOutcome::Unchanged);
    }
    let has_record = undo.current.exists(&record)?;
    match restore_secret(undo)? {
        UndoOutcome::Restored | UndoOutcome::Deleted if has_record => {
            Ok(UndoOutcome::Kept("it was written since the upgrade of its mount".to_owned()))
        }
        outcome => Ok(outcome),
    }
}

pub(in crate::kv) fn restore_secret(undo: &mut Undo<'_>) -> Result<UndoOutcome, EngineError> {
    let path = undo.name;
    let now = undo.call.now;
    let current = load(&mut undo.current, path)?;
    let Some(mut former) = load(&mut undo.former, path)? else {
        return Ok(current.map_or(UndoOutcome::Unchanged, |current| erase(undo, &current)));
    };
    if let Some(current) = &current {
        keep_later_labels(undo, &mut former, current)?;
    }
    let former_value = newest_value(&mut undo.former, path, &former, undo.time)?;
    let mut record = match &current {
        Some(current) => current.clone(),
        None => revive(undo)?,
    };
    restore_settings(undo, &mut record, &former);
    undelete_earlier_versions(undo, &mut record, &former);
    let current_value = newest_value(&mut undo.current, path, &record, now)?;
    let Some(rollback) = Rollback::between(former_value, current_value.as_ref())? else {
        if current.as_ref() == Some(&record) {
            return Ok(UndoOutcome::Unchanged);
        }
        save(&mut undo.current, path, &record);
        return Ok(UndoOutcome::Restored);
    };
    note_lost_versions(undo, &record, &former);
    match rollback {
        // A secret that was erased and written again has reused its numbers.
        Rollback::Write(_) => record.current = record.current.max(former.current),
        Rollback::Delete => undo.require(Delete, &format!("data/{path}")),
    }
    rollback.apply(undo.call, &mut undo.current, path, record)?;
    Ok(UndoOutcome::Restored)
}

/// Resolves the conflict with other callers that have changed only `custom_metadata`: their changes are applied to `former`.
fn keep_later_labels(undo: &mut Undo<'_>, former: &mut KeyRecord, current: &KeyRecord) -> Result<(), EngineError> {
    let Some(storage) = &mut undo.damaged else { return Ok(()) };
    let Some(damaged) = load(storage, undo.name)? else { return Ok(()) };
    let unlabelled = |record: &KeyRecord| KeyRecord { custom_metadata: None, updated_ms: 0, last_updated_by: None, ..record.clone() };
    if unlabelled(&damaged) != unlabelled(current) {
        return Ok(());
    }
    let [before, after, mut labels] = [&damaged, current, former].map(|record| record.custom_metadata.clone().unwrap_or_default());
    labels.retain(|name, _| after.contains_key(name) || !before.contains_key(name));
    labels.extend(after.into_iter().filter(|(name, value)| before.get(name) != Some(value)));
    former.custom_metadata = (former.custom_metadata.is_some() || !labels.is_empty()).then_some(labels);
    undo.damaged = None;
    Ok(())
}

fn erase(undo: &mut Undo<'_>, record: &KeyRecord) -> UndoOutcome {
    undo.require(Delete, &format!("metadata/{}", undo.name));
    for number in record.numbers() {
        undo.current.delete(&value_name(undo.name, record, number));
    }
    undo.current.delete(&record_name(undo.name));
    UndoOutcome::Deleted
}

/// Writes the versions of an erased secret, the newest first, and returns its record.
fn revive(undo: &mut Undo<'_>) -> Result<KeyRecord, EngineError> {
    let path = undo.name;
    let erased = load(&mut undo.latest, path)?.unwrap_or_else(|| KeyRecord::new(undo.call.now));
    let mut record = KeyRecord { first_is_plain: false, ..erased.clone() };
    let mut bytes = 0;
    for (&number, version) in record.versions.iter_mut().rev().filter(|(_, version)| !version.destroyed) {
        let name = version_name(path, number);
        let value = if_retained(undo.latest.get(&value_name(path, &erased, number)))?;
        bytes += name.len() + value.as_ref().map_or(0, |value| value.expose().len());
        match value {
            Some(value) if bytes <= VERSION_BYTES_MAX => undo.current.put(&name, value),
            _ => version.destroyed = true,
        }
    }
    if bytes > VERSION_BYTES_MAX {
        undo.report.omit("earlier versions are too large to return: read them at a time before the deletion");
    }
    Ok(record)
}

/// Returns the versions below the newest one that were readable at `time`.
fn earlier_versions(former: &KeyRecord, time: Timestamp) -> impl Iterator<Item = (&u64, &Version)> {
    former.versions.range(..former.current).filter(move |(_, version)| version.is_readable(time))
}

fn undelete_earlier_versions(undo: &mut Undo<'_>, record: &mut KeyRecord, former: &KeyRecord) {
    for (number, version) in earlier_versions(former, undo.time) {
        let is_deleted = |current: &&mut Version| current.created_ms == version.created_ms && current.deleted && !current.destroyed;
        if let Some(current) = record.versions.get_mut(number).filter(is_deleted) {
            undo.require(Update, &format!("undelete/{}", undo.name));
            current.clone_from(version);
        }
    }
}

fn note_lost_versions(undo: &mut Undo<'_>, record: &KeyRecord, former: &KeyRecord) {
    let is_lost =
        |(number, version): &(&u64, &Version)| record.versions.get(number).is_none_or(|current| current.created_ms != version.created_ms);
    let lost = Vec::from_iter(earlier_versions(former, undo.time).filter(is_lost).map(|(number, _)| number.to_string()));
    if !lost.is_empty() {
        undo.note(format!("later writes have pushed out these versions, which only the history has: {}", lost.join(", ")));
    }
}

fn restore_settings(undo: &mut Undo<'_>, record: &mut KeyRecord, former: &KeyRecord) {
    let restored = KeyRecord {
        max_versions: former.max_versions,
        cas_required: former.cas_required,
        delete_version_after: former.delete_version_after,
        custom_metadata: former.custom_metadata.clone(),
        ..record.clone()
    };
    if restored != *record {
        undo.require(Update, &format!("metadata/{}", undo.name));
        *record = restored;
    }
}
