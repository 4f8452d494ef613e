//! State version: the part of the state in memory, which has trees, positions, role and the range of records. Immutable once published.

use super::families::{self, Family, Shared, decode_path};
use super::pages::Trees;
use super::records::RetainedRecords;
use super::row_cache::CommitNumber;
use crate::StorageError;
use coffer_state_machine::{KeyUses, ReplicationRole, WalLog, WalPositions, decode_role};
use coffer_types::{HistoryHash, Position, Timestamp, WalIndex};

/// The state in memory after a commit.
#[derive(Clone)]
pub(super) struct StateVersion {
    pub(super) database: Shared,
    pub(super) commit: CommitNumber,
    pub(super) trees: Trees,
    pub(super) positions: WalPositions,
    pub(super) key_uses: KeyUses,
    pub(super) role: ReplicationRole,
    pub(super) dr_role: ReplicationRole,
    /// Records of the shared log.
    pub(super) shared_records: RetainedRecords,
    /// Records of the DR log.
    pub(super) dr_records: RetainedRecords,
}

/// Names of our rows in the family `meta`.
pub(super) const POSITIONS: &[u8] = b"s/positions";
pub(super) const KEY_USES: &[u8] = b"s/key-uses";
pub(super) const ROLE: &[u8] = b"s/role";
pub(super) const DR_ROLE: &[u8] = b"s/dr-role";

impl StateVersion {
    /// Loads the version of an opened database.
    pub(super) fn load(database: Shared) -> Result<Self, StorageError> {
        let positions = match database.get(Family::Meta, POSITIONS)? {
            Some(bytes) => positions_in(&bytes)?,
            None => WalPositions::default(),
        };
        let key_uses = match database.get(Family::Meta, KEY_USES)? {
            Some(bytes) => KeyUses::decode(&bytes).ok_or(StorageError::Corrupt("decode the usage counts of keys"))?,
            None => KeyUses::default(),
        };
        let role = |name: &[u8]| match database.get(Family::Meta, name)? {
            Some(bytes) => decode_role(&bytes).map_err(|_| StorageError::Corrupt("the role")),
            None => Ok(ReplicationRole::Alone),
        };
        let (role, dr_role) = (role(ROLE)?, role(DR_ROLE)?);
        let shared_records = RetainedRecords::load(&database, WalLog::Performance)?;
        let dr_records = RetainedRecords::load(&database, WalLog::Dr)?;
        let trees = Trees::load(&database)?;
        Ok(Self { database, commit: 0, trees, positions, key_uses, role, dr_role, shared_records, dr_records })
    }

    /// Returns the retained records of `log`.
    pub(super) fn records(&self, log: WalLog) -> &RetainedRecords {
        match log {
            WalLog::Performance => &self.shared_records,
            WalLog::Dr => &self.dr_records,
        }
    }

    /// Returns the retained records of `log`, to change them.
    pub(super) fn records_mut(&mut self, log: WalLog) -> &mut RetainedRecords {
        match log {
            WalLog::Performance => &mut self.shared_records,
            WalLog::Dr => &mut self.dr_records,
        }
    }
}

/// Length of the encoded positions without DR replication.
const PLAIN_BYTES: usize = 56;

/// Encodes positions: 56 bytes, and 40 more once there was a DR log.
pub(super) fn positions_out(positions: &WalPositions) -> Vec<u8> {
    let WalPositions { performance, performance_at, dr, dr_at } = positions;
    let mut out = Vec::with_capacity(PLAIN_BYTES + 40);
    out.extend_from_slice(&families::encode_position(*performance));
    out.extend_from_slice(&dr.wal.0.to_be_bytes());
    out.extend_from_slice(&performance_at.0.to_be_bytes());
    if dr.history != HistoryHash::default() {
        out.extend_from_slice(&dr.history.0);
        out.extend_from_slice(&dr_at.0.to_be_bytes());
    }
    out
}

fn positions_in(bytes: &[u8]) -> Result<WalPositions, StorageError> {
    let broken = || StorageError::Corrupt("the positions");
    let (plain, dr) = bytes.split_at_checked(PLAIN_BYTES).ok_or_else(broken)?;
    let number = |bytes: &[u8]| families::decode_number(bytes);
    let (history, dr_at) = match dr.split_first_chunk::<32>() {
        Some((history, at)) => (HistoryHash(*history), Timestamp(number(at)?)),
        None if dr.is_empty() => Default::default(),
        None => return Err(broken()),
    };
    Ok(WalPositions {
        performance: families::decode_position(&plain[..40])?,
        performance_at: Timestamp(number(&plain[48..])?),
        dr: Position { wal: WalIndex(number(&plain[40..48])?), history },
        dr_at,
    })
}

/// Returns the path after a prefix of a key.
pub(super) fn path_after(key: &[u8], prefix: usize) -> Result<&str, StorageError> {
    decode_path(key.get(prefix..).unwrap_or_default())
}
