//! Removal of expired entries from the identity access list and the deny list of role tags: periodically, and on request.

use serde::{Deserialize, Serialize};

use super::{access_list, deny_list};
use crate::expiry_index::IsExpired;
use coffer_sdk::toolkit::with_fields;
use coffer_sdk::{AlarmClock, BarrierError, Body, Call, EngineError, Field, FieldType, Reply, Storage};
use coffer_types::Ttl;

const SAFETY_BUFFER: Field = Field::new("safety_buffer", FieldType::Duration, "Time for which an entry is retained after its expiration.");
const DISABLE: Field = Field::new("disable_periodic_tidy", FieldType::Flag, "Deletes expired entries only on request.");

pub(super) const OF_INSTANCES: &[Field] = &[SAFETY_BUFFER.with_default("72h"), DISABLE];
pub(super) const OF_TAGS: &[Field] = &[SAFETY_BUFFER.with_default("4320h"), DISABLE];
pub(super) const OF_REQUESTS: &[Field] = &[SAFETY_BUFFER.with_default("72h")];

/// Default of `safety_buffer`, except in the periodic removal of role tags.
const USUAL_BUFFER: Ttl = Ttl(72 * 3600);

/// List whose entries expire.
pub(super) struct ExpiringList {
    /// Row of the configuration.
    pub(super) row: &'static str,
    default_buffer: Ttl,
    delete_expired: fn(&mut Storage<'_>, IsExpired<'_>) -> Result<bool, BarrierError>,
}

pub(super) const INSTANCES: ExpiringList =
    ExpiringList { row: "config/tidy/identity-accesslist", default_buffer: USUAL_BUFFER, delete_expired: access_list::delete_expired };
pub(super) const TAGS: ExpiringList =
    ExpiringList { row: "config/tidy/roletag-denylist", default_buffer: Ttl(4320 * 3600), delete_expired: deny_list::delete_expired };

/// Stored configuration. The fields are those of the API.
#[derive(Serialize, Deserialize)]
struct TidyConfig {
    safety_buffer: Ttl,
    disable_periodic_tidy: bool,
}

/// Returns the list that the path of a request names.
fn list_in_path(call: &Call<'_>) -> ExpiringList {
    if call.path.contains("tidy/roletag-") { TAGS } else { INSTANCES }
}

impl ExpiringList {
    fn config(&self, storage: &mut Storage<'_>) -> Result<TidyConfig, BarrierError> {
        Ok(storage.get_json(self.row)?.unwrap_or(TidyConfig { safety_buffer: self.default_buffer, disable_periodic_tidy: false }))
    }

    fn delete_batch(&self, storage: &mut Storage<'_>, clock: &AlarmClock, safety_buffer: Ttl) -> Result<bool, BarrierError> {
        (self.delete_expired)(storage, &|expiration| clock.is_after_second(expiration.plus(safety_buffer).secs()))
    }

    /// Deletes one batch, unless that is disabled. Reports whether there may be more.
    pub(super) fn periodic(&self, storage: &mut Storage<'_>, clock: &AlarmClock) -> Result<bool, BarrierError> {
        let config = self.config(storage)?;
        Ok(!config.disable_periodic_tidy && self.delete_batch(storage, clock, config.safety_buffer)?)
    }
}

/// Deletes one batch now.
pub(super) fn run(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let safety_buffer = call.data().ttl(SAFETY_BUFFER.name)?.unwrap_or(USUAL_BUFFER);
    Ok(match list_in_path(call).delete_batch(storage, &AlarmClock::new(call.now), safety_buffer)? {
        true => Reply::from(Body::Accepted).warn("more entries may have expired: repeat the request"),
        false => Body::Accepted.into(),
    })
}

pub(super) fn read(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    Ok(storage.get_json::<TidyConfig>(list_in_path(call).row)?.map_or_else(Reply::not_found, |config| Reply::fields(&config)))
}

pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let list = list_in_path(call);
    let config = with_fields(&list.config(storage)?, &[SAFETY_BUFFER, DISABLE], call.data())?;
    storage.put_json(list.row, &config);
    Ok(Reply::empty())
}

pub(super) fn delete(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    storage.delete(list_in_path(call).row);
    Ok(Reply::empty())
}
