//! Undo of keys. It removes no version, because clients may have its ciphertexts, and a key that was exportable stays so.

use super::key_type::KeyType;
use super::merge::{has_material, merge_versions};
use super::transit_key::{self, KEYS, TransitKey, put_version, version, version_row};
use coffer_sdk::Operation::Update;
use coffer_sdk::undo::{HistoryRows, Phase, RowKind, Undo, UndoOutcome, if_retained, purge_if_deleted};
use coffer_sdk::{EngineError, Storage};
use coffer_types::Timestamp;

const VERSIONS: &str = "version/";
const NAME_TAKEN: &str = "another key has this name, and can't hold the former one: delete it, then repeat the undo with force";

pub(super) const HISTORY: HistoryRows = &[(KEYS, RowKind::Object(Phase::Keys, restore_key)), (VERSIONS, RowKind::Part)];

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
            copy_versions(&mut undo.latest, &mut undo.current, name, &latest)?;
            restore_settings(undo, latest, &former)
        }
        (None, current) => restore_replaced(undo, &former, current.is_some())?,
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

fn copy_versions(from: &mut Storage<'_>, to: &mut Storage<'_>, name: &str, key: &TransitKey) -> Result<(), EngineError> {
    for number in key.first()..=key.latest {
        put_version(to, name, number, &version(from, name, number)?);
    }
    Ok(())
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

/// An encryption creates a deleted key again, after each deletion. The restored key decrypts the ciphertexts of all of them.
fn restore_replaced(undo: &mut Undo<'_>, former: &TransitKey, exists: bool) -> Result<TransitKey, EngineError> {
    let name = undo.name;
    let mut deleted = std::mem::take(&mut undo.deleted).into_iter().peekable();
    let mut successor = None;
    if let Some(first) = deleted.peek_mut()
        && if_retained(transit_key::load(first, name))?.is_some()
    {
        successor = find_successor(&mut undo.former, first, name, former)?;
    }
    let mut key = if let Some(successor) = successor
        && let Some(mut first) = deleted.next()
    {
        copy_versions(&mut first, &mut undo.current, name, &successor)?;
        restore_settings(undo, successor, former)
    } else {
        copy_versions(&mut undo.former, &mut undo.current, name, former)?;
        former.clone()
    };

    if exists {
        if !add_siblings(&mut undo.latest, &mut undo.current, name, &mut key)? {
            return Err(EngineError::invalid(NAME_TAKEN));
        }
        undo.note("it also decrypts the ciphertexts of the key that had replaced it");
    }
    let mut unmerged = 0;
    for mut state in deleted {
        unmerged += usize::from(!add_siblings(&mut state, &mut undo.current, name, &mut key)?);
    }
    if unmerged > 0 {
        undo.note(format!("of the later keys with this name, {unmerged} can't be merged into it, and stay deleted"));
    }
    Ok(key)
}

fn can_merge(ours: &TransitKey, theirs: &TransitKey) -> bool {
    let properties = |key: &TransitKey| (key.key_type, key.derived, key.kdf, key.convergent, key.first(), key.min_decryption);
    let exports = |key: &TransitKey| (key.exportable, key.allow_plaintext_backup);
    let has_siblings = ours.key_type.encrypts() && ours.key_type != KeyType::Managed;
    has_siblings && properties(ours) == properties(theirs) && exports(ours) == exports(theirs)
}

/// Adds all versions of the key in `from` to `key`, or none. Reports whether it has.
fn add_siblings(from: &mut Storage<'_>, to: &mut Storage<'_>, name: &str, key: &mut TransitKey) -> Result<bool, EngineError> {
    let Some(other) = if_retained(transit_key::load(from, name))?.filter(|other| can_merge(key, other)) else { return Ok(false) };
    let mut versions = Vec::new();
    for number in other.first()..=other.latest {
        let Some(theirs) = if_retained(from.get_json(&version_row(name, number)))? else { return Ok(false) };
        let merged = if number <= key.latest { merge_versions(version(to, name, number)?, theirs) } else { Some(theirs) };
        let Some(merged) = merged else { return Ok(false) };
        versions.push((number, merged));
    }
    for (number, merged) in &versions {
        put_version(to, name, *number, merged);
    }
    key.latest = key.latest.max(other.latest);
    Ok(true)
}
