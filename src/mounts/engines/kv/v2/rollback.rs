//! Returns a secret to a former value, from its own versions (`restore`), or from the history or a snapshot (`undo`).

use super::super::secret_data::SecretData;
use super::attribution::Attribution;
use super::data::add;
use super::record::KeyRecord;
use super::{load_config, save, value_name};
use coffer_sdk::{Call, EngineError, Storage};
use coffer_types::{Secret, Timestamp};

pub(super) enum Rollback {
    /// The former value becomes a new version, so that a stale compare-and-set still fails.
    Write(Secret<Vec<u8>>),
    /// The newest version is soft-deleted.
    Delete,
}

impl Rollback {
    /// Returns `None` if the values are equal. The order of fields doesn't count.
    pub(super) fn between(former: Option<Secret<Vec<u8>>>, current: Option<&Secret<Vec<u8>>>) -> Result<Option<Self>, EngineError> {
        Ok(match (former, current) {
            (None, None) => None,
            (None, Some(_)) => Some(Self::Delete),
            (Some(former), Some(current)) if SecretData::parse(&former)? == SecretData::parse(current)? => None,
            (Some(former), _) => Some(Self::Write(former)),
        })
    }

    pub(super) fn apply(self, call: &Call<'_>, storage: &mut Storage<'_>, path: &str, mut record: KeyRecord) -> Result<(), EngineError> {
        match self {
            Self::Write(value) => {
                let config = load_config(storage)?;
                add(call, storage, path, record, &config, value);
            }
            Self::Delete => {
                record.delete(&[record.current], call.now, Some(Attribution::new(call, "delete")));
                save(storage, path, &record);
            }
        }
        Ok(())
    }
}

/// Returns `None` unless the newest version is readable at `time`.
pub(super) fn newest_value(
    storage: &mut Storage<'_>,
    path: &str,
    record: &KeyRecord,
    time: Timestamp,
) -> Result<Option<Secret<Vec<u8>>>, EngineError> {
    let Some((number, _)) = record.version(0).filter(|(_, version)| version.is_readable(time)) else { return Ok(None) };
    let value = storage.get(&value_name(path, record, number))?;
    value.map(Some).ok_or_else(|| EngineError::Invalid(format!("version {number} is no longer in the history")))
}
