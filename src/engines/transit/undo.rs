//! Undo of keys. It removes no version, because clients may have its ciphertexts, and a key that was exportable stays so.

use super::key_type::KeyType;
use super::merge::{has_material, merge_versions};
use super::transit_key::{self, KEYS, TransitKey, put_version, version};
use coffer_sdk::Operation::Update;
use coffer_sdk::undo::{HistoryRows, Phase, RowKind, Undo, UndoOutcome, purge_if_deleted};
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
    let key = match (find_successor(undo, &former)?, &current) {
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
        (None, Some(current)) => add_as_siblings(undo, current, &former)?,
        (None, None) => {
            copy_versions(&mut undo.former, &mut undo.current, name, &former)?;
            former
        }
    };
    key.check()?;
    undo.require(Update, &format!("keys/{name}/config"));
    transit_key::save(&mut undo.current, name, current.as_ref(), &key);
    Ok(UndoOutcome::Restored)
}

/// Returns the latest state of the `former` key; `None` if another key has replaced it.
fn find_successor(undo: &mut Undo<'_>, former: &TransitKey) -> Result<Option<TransitKey>, EngineError> {
    let number = former.latest;
    let Some(latest) = transit_key::load(&mut undo.latest, undo.name)?.filter(|latest| latest.latest >= number) else { return Ok(None) };
    if latest.first() > number {
        return Ok(Some(latest));
    }
    let material = version(&mut undo.former, undo.name, number)?.material;
    Ok(has_material(&version(&mut undo.latest, undo.name, number)?, &material).then_some(latest))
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

/// An encryption creates a deleted key again. The merged key decrypts the ciphertexts of both.
fn add_as_siblings(undo: &mut Undo<'_>, current: &TransitKey, former: &TransitKey) -> Result<TransitKey, EngineError> {
    let properties = |key: &TransitKey| (key.key_type, key.derived, key.kdf, key.convergent, key.first(), key.min_decryption);
    let exports = |key: &TransitKey| (key.exportable, key.allow_plaintext_backup);
    let has_siblings = current.key_type.encrypts() && current.key_type != KeyType::Managed;
    if properties(current) != properties(former) || exports(current) != exports(former) || !has_siblings {
        return Err(EngineError::invalid(NAME_TAKEN));
    }
    for number in former.first()..=former.latest {
        let mut merged = version(&mut undo.former, undo.name, number)?;
        if number <= current.latest {
            merged =
                merge_versions(merged, version(&mut undo.current, undo.name, number)?).ok_or_else(|| EngineError::invalid(NAME_TAKEN))?;
        }
        put_version(&mut undo.current, undo.name, number, &merged);
    }
    undo.note("it also decrypts the ciphertexts of the key that had replaced it");
    Ok(TransitKey { latest: current.latest.max(former.latest), ..former.clone() })
}
