//! Encoding of a checkpoint of the state in memory. Read by the same build only.

use bytes::{Buf, BufMut, Bytes, TryGetError};

use super::version::StateVersion;
use crate::StorageError;
use coffer_state_machine::{KeyUses, PageId, PageSum, StoredRow, WalPositions, decode_role, encode_role};
use coffer_types::{HistoryHash, Position, Revision, RowKey, Scope, Timestamp, WalIndex};

/// Encodes a version.
pub(super) fn encode(moment: &StateVersion) -> Vec<u8> {
    let mut out = Vec::new();
    put_len(&mut out, moment.rows.len());
    for (key, stored) in &moment.rows {
        out.put_u8(key.scope as u8);
        put(&mut out, key.path.as_bytes());
        out.put_u64(stored.revision.0);
        put(&mut out, &stored.value);
    }
    put_len(&mut out, moment.pages.len());
    for ((scope, page), sum) in &moment.pages {
        out.put_u8(*scope as u8);
        out.put_u16(page.0);
        out.put_slice(&sum.0);
    }
    for log in [&moment.shared_records, &moment.dr_records] {
        put_position(&mut out, log.after);
        put_len(&mut out, log.records.len());
        for (record, position) in log.records.values() {
            put_position(&mut out, *position);
            put(&mut out, record);
        }
    }
    let WalPositions { performance, performance_at, dr, dr_at } = moment.positions;
    for (position, at) in [(performance, performance_at), (dr, dr_at)] {
        put_position(&mut out, position);
        out.put_u64(at.0);
    }
    put(&mut out, &moment.key_uses.encode());
    put(&mut out, &encode_role(&moment.role));
    put(&mut out, &encode_role(&moment.dr_role));
    put_len(&mut out, moment.meta.len());
    for (name, bytes) in &moment.meta {
        put(&mut out, name.as_bytes());
        put(&mut out, bytes);
    }
    out
}

/// Decodes a version of [`encode`].
pub(super) fn decode(bytes: Bytes) -> Result<StateVersion, StorageError> {
    read(bytes).map_err(|_| StorageError::Corrupt("a checkpoint"))?.ok_or(StorageError::Corrupt("a checkpoint"))
}

fn put_len(out: &mut Vec<u8>, len: usize) {
    out.put_u64(len as u64);
}

fn put(out: &mut Vec<u8>, bytes: &[u8]) {
    put_len(out, bytes.len());
    out.put_slice(bytes);
}

fn put_position(out: &mut Vec<u8>, position: Position) {
    out.put_u64(position.wal.0);
    out.put_slice(&position.history.0);
}

/// Returns `Ok(None)` for complete but invalid bytes.
fn read(mut from: Bytes) -> Result<Option<StateVersion>, TryGetError> {
    let from = &mut from;
    let mut moment = StateVersion::new();
    for _ in 0..from.try_get_u64()? {
        let (scope, path) = (Scope::from_u8(from.try_get_u8()?), take_text(from)?);
        let (revision, value) = (Revision(from.try_get_u64()?), take(from)?);
        let (Some(scope), Some(path)) = (scope, path) else { return Ok(None) };
        moment.rows.insert(RowKey::new(scope, path), StoredRow { revision, value });
    }
    for _ in 0..from.try_get_u64()? {
        let (scope, page) = (Scope::from_u8(from.try_get_u8()?), PageId(from.try_get_u16()?));
        let Some(scope) = scope else { return Ok(None) };
        moment.pages.insert((scope, page), PageSum(take_hash(from)?));
    }
    for log in [&mut moment.shared_records, &mut moment.dr_records] {
        log.after = take_position(from)?;
        for _ in 0..from.try_get_u64()? {
            let position = take_position(from)?;
            log.records.insert(position.wal, (take(from)?, position));
        }
    }
    let (performance, performance_at) = (take_position(from)?, Timestamp(from.try_get_u64()?));
    let (dr, dr_at) = (take_position(from)?, Timestamp(from.try_get_u64()?));
    moment.positions = WalPositions { performance, performance_at, dr, dr_at };
    let Some(key_uses) = KeyUses::decode(&take(from)?) else { return Ok(None) };
    let (Ok(role), Ok(dr_role)) = (decode_role(&take(from)?), decode_role(&take(from)?)) else { return Ok(None) };
    (moment.key_uses, moment.role, moment.dr_role) = (key_uses, role, dr_role);
    for _ in 0..from.try_get_u64()? {
        let (name, bytes) = (take_text(from)?, take(from)?);
        let Some(name) = name else { return Ok(None) };
        moment.meta.insert(name, bytes.to_vec());
    }
    Ok(from.is_empty().then_some(moment))
}

fn take(from: &mut Bytes) -> Result<Bytes, TryGetError> {
    let len = usize::try_from(from.try_get_u64()?).unwrap_or(usize::MAX);
    if len > from.len() {
        return Err(TryGetError { requested: len, available: from.len() });
    }
    Ok(from.split_to(len))
}

fn take_text(from: &mut Bytes) -> Result<Option<String>, TryGetError> {
    Ok(String::from_utf8(take(from)?.to_vec()).ok())
}

fn take_hash(from: &mut Bytes) -> Result<[u8; 32], TryGetError> {
    let mut hash = [0; 32];
    from.try_copy_to_slice(&mut hash)?;
    Ok(hash)
}

fn take_position(from: &mut Bytes) -> Result<Position, TryGetError> {
    Ok(Position { wal: WalIndex(from.try_get_u64()?), history: HistoryHash(take_hash(from)?) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_state_machine::{KeyTerm, KeyUse, PrimaryState, ReplicationRole, SyncState};
    use coffer_types::{Generation, SetId};

    #[test]
    fn a_version_survives_encoding() {
        let mut moment = StateVersion::new();
        for scope in Scope::ALL {
            moment.rows.insert(RowKey::new(scope, "a/b"), StoredRow { revision: Revision(7), value: vec![1, 2, 3].into() });
        }
        moment.pages.insert((Scope::Shared, PageId(9)), PageSum([5; 32]));
        for log in [&mut moment.shared_records, &mut moment.dr_records] {
            log.after = Position { wal: WalIndex(3), history: HistoryHash([8; 32]) };
            log.keep(WalIndex(4), Bytes::from_static(b"record"));
        }
        moment.positions.performance = moment.shared_records.records[&WalIndex(4)].1;
        moment.positions.dr.wal = WalIndex(11);
        moment.positions.performance_at = Timestamp(12);
        moment.key_uses = KeyUses::default().and(KeyUse { term: KeyTerm(1), values: 5 });
        moment.role = ReplicationRole::Secondary { set: SetId::new("s"), generation: Generation(2), sync: SyncState::Initial };
        moment.dr_role = ReplicationRole::Primary { set: SetId::new("d"), generation: Generation(3), state: PrimaryState::Active };
        moment.meta.insert("raft.applied".to_owned(), vec![1]);
        let bytes = Bytes::from(encode(&moment));
        assert_eq!(decode(bytes.clone()).unwrap(), moment);
        for cut in 0..bytes.len() {
            assert!(decode(bytes.slice(..cut)).is_err(), "cut at {cut}");
        }
    }
}
