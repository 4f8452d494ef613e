//! Removal of expired entries from the identity access list: periodically, and on request.

use serde::{Deserialize, Serialize};

use super::access_list;
use coffer_sdk::toolkit::with_fields;
use coffer_sdk::{Body, Call, EngineError, Field, FieldType, Reply, Storage};
use coffer_types::{Timestamp, Ttl};

/// Row of the configuration.
pub(super) const ROW: &str = "config/tidy/identity-accesslist";

pub(super) const SAFETY_BUFFER: Field =
    Field::new("safety_buffer", FieldType::Duration, "Time for which an entry is retained after its expiration.").with_default("72h");
pub(super) const FIELDS: &[Field] =
    &[SAFETY_BUFFER, Field::new("disable_periodic_tidy", FieldType::Flag, "Deletes expired entries only on request.")];

/// Stored configuration. The fields are those of the API.
#[derive(Serialize, Deserialize)]
struct TidyConfig {
    safety_buffer: Ttl,
    disable_periodic_tidy: bool,
}

impl Default for TidyConfig {
    fn default() -> Self {
        Self { safety_buffer: Ttl(72 * 3600), disable_periodic_tidy: false }
    }
}

fn delete_batch(storage: &mut Storage<'_>, now: Timestamp, safety_buffer: Ttl) -> Result<bool, EngineError> {
    Ok(access_list::delete_expired(storage, Timestamp::from_secs(now.secs().saturating_sub(safety_buffer.0)))?)
}

/// Deletes one batch, unless that is disabled. Reports whether there may be more.
pub(super) fn periodic(storage: &mut Storage<'_>, now: Timestamp) -> Result<bool, EngineError> {
    let config: TidyConfig = storage.get_json(ROW)?.unwrap_or_default();
    Ok(!config.disable_periodic_tidy && delete_batch(storage, now, config.safety_buffer)?)
}

/// Deletes one batch now.
pub(super) fn run(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let safety_buffer = call.data().ttl(SAFETY_BUFFER.name)?.unwrap_or(TidyConfig::default().safety_buffer);
    Ok(match delete_batch(storage, call.now, safety_buffer)? {
        true => Reply::from(Body::Accepted).warn("more entries may have expired: repeat the request"),
        false => Body::Accepted.into(),
    })
}

pub(super) fn read(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    Ok(storage.get_json::<TidyConfig>(ROW)?.map_or_else(Reply::not_found, |config| Reply::fields(&config)))
}

pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let config: TidyConfig = with_fields(&storage.get_json(ROW)?.unwrap_or_default(), FIELDS, call.data())?;
    storage.put_json(ROW, &config);
    Ok(Reply::empty())
}

pub(super) fn delete(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    storage.delete(ROW);
    Ok(Reply::empty())
}
