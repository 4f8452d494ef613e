//! Replay cache: an authenticator logs in once. It is a row, so it commits together with the token and survives restarts and failovers.

use super::ticket::{CLOCK_SKEW_MAX, KerberosClient};
use crate::expiry_index::{self, BATCH_MAX};
use coffer_sdk::{AlarmClock, BarrierError, Storage};

/// Prefix of the rows.
pub(super) const FOLDER: &str = "replay/";

/// Records the authenticator of a client. Reports whether it is new.
pub(super) fn record(storage: &mut Storage<'_>, client: &KerberosClient) -> Result<bool, BarrierError> {
    // Twice the skew, because the next active node's clock may be behind.
    let expiration = client.sent.plus(CLOCK_SKEW_MAX).plus(CLOCK_SKEW_MAX);
    let row = expiry_index::row(FOLDER, expiration, &hex::encode(client.authenticator_hash));
    let is_new = !storage.exists(&row)?;
    if is_new {
        storage.put_json(&row, &true);
    }
    Ok(is_new)
}

/// Deletes one batch of authenticators that are too old to be accepted. Reports whether there may be more.
pub(super) fn delete_expired(storage: &mut Storage<'_>, clock: &AlarmClock) -> Result<bool, BarrierError> {
    let deleted = expiry_index::delete_expired(storage, FOLDER, &|expiration| clock.is_after_second(expiration.secs()))?;
    Ok(deleted.len() == BATCH_MAX)
}
