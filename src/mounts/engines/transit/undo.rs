//! Undo of keys. It removes no version, because clients may have its ciphertexts, and a key that was exportable stays so.

use std::collections::BTreeMap;

use super::import::WRAPPING_KEY;
use super::key_type::KeyType;
use super::managed;
use super::merge::{has_material, merge_versions};
use super::transit_key::{self, KEYS, TransitKey, Version, put_version, version, version_row};
use coffer_sdk::Operation::{Create, Update};
use coffer_sdk::undo::{Exception, HistoryRows, Phase, RowKind, SETTINGS, Undo, UndoOutcome, if_retained, purge_if_deleted};
use coffer_sdk::{EngineError, Storage};
use coffer_types::Timestamp;

type KeyVersions = BTreeMap<u32, Version>;

pub(super) const VERSIONS: &str = "version/";

pub(super) const HISTORY: HistoryRows = &[
    (KEYS, RowKind::Object(Phase::Keys, restore_key)),
    (VERSIONS, RowKind::Part),
    ("config/", SETTINGS),
    (transit_key::DUE, RowKind::Exempt(Exception::Derived)),
    (managed::INDEX, RowKind::Exempt(Exception::Derived)),
    (WRAPPING_KEY, RowKind::Exempt(Exception::InternalKey)),
];

pub(super) fn after_hand_over(row: &str, storage: &mut Storage<'_>, _: Timestamp) {
    if row.starts_with(VERSIONS) {
        purge_if_deleted(row, storage);
    }
}

fn restore_key(undo: &mut Undo<'_>) -> Result<UndoOutcome, EngineError> {
    let name = undo.name;
    let (former, current) = match undo.load::<TransitKey>()? {
        (None, None) => return Ok(UndoOutcome::Unchanged),
        (None, Some(_)) => return Ok(UndoOutcome::Kept("an undo removes no key".to_owned())),
        (Some(former), current) => (former, current),
    };
    let key = match (find_successor(&mut undo.former, &mut undo.latest, name, &former)?, &current) {
        (Some(latest), Some(current)) => {
            let key = restore_settings(undo, latest, &former);
            if key == *current {
                return Ok(UndoOutcome::Unchanged);
            }
            key
        }
        (Some(latest), None) => {
            store_versions(&mut undo.current, name, &load_versions(&mut undo.latest, name, &latest)?);
            restore_settings(undo, latest, &former)
        }
        (None, current) => match restore_replaced(undo, &former, current.is_some())? {
            Replacement::Merged(key) => key,
            Replacement::Aside(outcome) => return Ok(outcome),
        },
    };
    key.check()?;
    undo.require(Update, &format!("keys/{name}/config"));
    transit_key::save(&mut undo.current, name, current.as_ref(), &key);
    Ok(UndoOutcome::Restored)
}

/// Returns the `later` state of the `former` key; `None` if another key has replaced it.
fn find_successor(
    earlier: &mut Storage<'_>,
    later: &mut Storage<'_>,
    name: &str,
    former: &TransitKey,
) -> Result<Option<TransitKey>, EngineError> {
    let number = former.latest;
    let Some(key) = transit_key::load(later, name)?.filter(|key| key.latest >= number) else { return Ok(None) };
    if key.first() > number {
        return Ok(Some(key));
    }
    let material = version(earlier, name, number)?.material;
    Ok(has_material(&version(later, name, number)?, &material).then_some(key))
}

fn load_versions(storage: &mut Storage<'_>, name: &str, key: &TransitKey) -> Result<KeyVersions, EngineError> {
    (key.first()..=key.latest).map(|number| Ok((number, version(storage, name, number)?))).collect()
}

fn store_versions(storage: &mut Storage<'_>, name: &str, versions: &KeyVersions) {
    versions.iter().for_each(|(number, version)| put_version(storage, name, *number, version));
}

fn restore_settings(undo: &mut Undo<'_>, latest: TransitKey, former: &TransitKey) -> TransitKey {
    if latest.first() > former.first() {
        undo.note("trimmed versions don't return");
    }
    let lowest = former.min_decryption.max(latest.first());
    let min_decryption = undo.credential("min_decryption_version", lowest, lowest.max(latest.min_decryption));
    let min_encryption = if former.min_encryption == 0 { 0 } else { former.min_encryption.max(min_decryption) };
    TransitKey {
        min_decryption,
        min_encryption,
        deletion_allowed: former.deletion_allowed,
        auto_rotate_period: former.auto_rotate_period,
        ..latest
    }
}

/// The result for a key whose name another key has taken.
enum Replacement {
    Merged(TransitKey),
    /// Both keys don't fit under one name.
    Aside(UndoOutcome),
}

/// An encryption creates a deleted key again, after each deletion. The restored key decrypts the ciphertexts of all of them.
fn restore_replaced(undo: &mut Undo<'_>, former: &TransitKey, exists: bool) -> Result<Replacement, EngineError> {
    let name = undo.name;
    let mut deleted = std::mem::take(&mut undo.deleted).into_iter().peekable();
    let mut successor = None;
    if let Some(first) = deleted.peek_mut()
        && if_retained(transit_key::load(first, name))?.is_some()
    {
        successor = find_successor(&mut undo.former, first, name, former)?;
    }
    let (mut key, mut versions) = if let Some(successor) = successor
        && let Some(mut first) = deleted.next()
    {
        let versions = load_versions(&mut first, name, &successor)?;
        (restore_settings(undo, successor, former), versions)
    } else {
        (former.clone(), load_versions(&mut undo.former, name, former)?)
    };

    if exists {
        if !add_siblings(&mut undo.latest, name, &mut key, &mut versions)? {
            return restore_aside(undo, &key, &versions).map(Replacement::Aside);
        }
        undo.note("it also decrypts the ciphertexts of the key that had replaced it");
    }
    let mut unmerged = 0;
    for mut state in deleted {
        unmerged += usize::from(!add_siblings(&mut state, name, &mut key, &mut versions)?);
    }
    if unmerged > 0 {
        undo.report.omit(format!("of the later keys with this name, {unmerged} can't be merged into it, and stay deleted"));
    }
    store_versions(&mut undo.current, name, &versions);
    Ok(Replacement::Merged(key))
}

/// Restores `key` under another name, because clients use the key that has its name.
fn restore_aside(undo: &mut Undo<'_>, key: &TransitKey, versions: &KeyVersions) -> Result<UndoOutcome, EngineError> {
    let name = format!("{}-restored", undo.name);
    if let Some(existing) = transit_key::load(&mut undo.current, &name)? {
        let has_version = (existing.first()..=existing.latest).contains(&key.latest);
        let newest = if has_version { Some(version(&mut undo.current, &name, key.latest)?) } else { None };
        if !newest.zip(versions.get(&key.latest)).is_some_and(|(newest, ours)| has_material(&newest, &ours.material)) {
            return Err(EngineError::Invalid(format!("other keys have this name and the name {name}, and can't hold the former key")));
        }
        return Ok(UndoOutcome::Kept(format!("a key that can't be merged has this name, and the former key is {name}")));
    }
    undo.require(Create, &format!("keys/{name}"));
    undo.require(Update, &format!("keys/{}/config", undo.name));
    store_versions(&mut undo.current, &name, versions);
    transit_key::save(&mut undo.current, &name, None, key);
    undo.report.omit(format!("as {name}, because a key that can't be merged has its name"));
    Ok(UndoOutcome::Restored)
}

fn can_merge(ours: &TransitKey, theirs: &TransitKey) -> bool {
    let properties = |key: &TransitKey| (key.key_type, key.derived, key.kdf, key.convergent, key.first(), key.min_decryption);
    let exports = |key: &TransitKey| (key.exportable, key.allow_plaintext_backup);
    let has_siblings = ours.key_type.encrypts() && ours.key_type != KeyType::Managed;
    has_siblings && properties(ours) == properties(theirs) && exports(ours) == exports(theirs)
}

/// Adds all versions of the key in `from` to `key` and its `versions`, or none. Reports whether it has.
fn add_siblings(from: &mut Storage<'_>, name: &str, key: &mut TransitKey, versions: &mut KeyVersions) -> Result<bool, EngineError> {
    let Some(other) = if_retained(transit_key::load(from, name))?.filter(|other| can_merge(key, other)) else { return Ok(false) };
    let mut merged = KeyVersions::new();
    for number in other.first()..=other.latest {
        let Some(theirs) = if_retained(from.get_json(&version_row(name, number)))? else { return Ok(false) };
        let version = match versions.get(&number) {
            Some(ours) => merge_versions(ours.clone(), theirs),
            None => Some(theirs),
        };
        let Some(version) = version else { return Ok(false) };
        merged.insert(number, version);
    }
    versions.extend(merged);
    key.latest = key.latest.max(other.latest);
    Ok(true)
}
