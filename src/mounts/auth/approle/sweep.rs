//! Deletes expired secret IDs, and those of deleted roles, in batches. Finds them in index rows, without a full scan.
//!
//! The secret IDs of a deleted role stay while the history has the deletion, so that an undo can return them.

use super::role::Role;
use super::secret_id::{LOCAL, SecretIds};
use crate::expiry_index::split_row;
use coffer_sdk::{AlarmClock, BarrierError, Body, Call, EngineError, Page, Reply, Storage};
use coffer_types::Timestamp;

/// Maximum number of secret IDs per batch, so that one log entry holds the batch.
const PART: usize = 500;

/// Retention in milliseconds of deleted roles with local secret IDs, which each cluster deletes by itself. A cluster that is unreachable for longer
/// keeps these rows, but they allow no logins.
const REMEMBERED_MS: u64 = 90 * 24 * 3600 * 1000;

const STARTED: &str = "Tidy operation successfully started. Any information from the operation will be printed to Vault's server logs.";

/// Index of deleted roles: prefix of the index, prefix of the secret IDs, and retention after these are deleted.
const GONE: [(&str, &str, u64); 2] = [("gone/shared/", "", 0), ("gone/local/", LOCAL, REMEMBERED_MS)];

/// Adds a deleted role to the index.
pub(super) fn mark_role_deleted(storage: &mut Storage<'_>, role: &Role, now: Timestamp) {
    let (folder, ..) = GONE[usize::from(role.local_secret_ids)];
    storage.put_json(&format!("{folder}{:016x}.{}", now.0, role.uid), &true);
}

/// Returns the index row of the deleted `role`, unless its secret IDs may have been deleted.
pub(super) fn retained_deletion(storage: &mut Storage<'_>, role: &Role) -> Result<Option<String>, BarrierError> {
    let (folder, ..) = GONE[usize::from(role.local_secret_ids)];
    let name = storage.list_all(folder)?.into_iter().find(|name| split_row(name).is_some_and(|(_, uid)| uid == role.uid));
    let Some(row) = name.map(|name| format!("{folder}{name}")) else { return Ok(None) };
    Ok(storage.is_in_history(&row)?.then_some(row))
}

/// Deletes the first batch now. The periodic function deletes the rest.
pub(super) fn tidy(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    sweep(storage, &AlarmClock::new(call.now), true)?;
    Ok(Reply::from(Body::Accepted).warn(STARTED))
}

/// Deletes one batch. Replicated rows are deleted only if this cluster may write them. Reports whether there may be more.
pub(super) fn sweep(storage: &mut Storage<'_>, clock: &AlarmClock, writes_shared: bool) -> Result<bool, EngineError> {
    let mut left = PART;
    for (noted, root, remembered) in GONE {
        if !root.is_empty() || writes_shared {
            expired(storage, root, clock, &mut left)?;
            let may_forget = |at: Timestamp| writes_shared && clock.has_reached(Timestamp(at.0.saturating_add(remembered)));
            of_gone_roles(storage, (noted, root), &mut left, may_forget)?;
        }
    }
    Ok(left == 0)
}

fn expired(storage: &mut Storage<'_>, root: &'static str, clock: &AlarmClock, left: &mut usize) -> Result<(), BarrierError> {
    let folder = format!("{root}due/");
    for name in storage.list(&folder, &Page { after: None, limit: *left })? {
        let Some((at, (role_uid, accessor))) = split_row(&name).and_then(|(at, rest)| Some((at, rest.split_once('.')?))) else { continue };
        if !clock.has_reached(at) {
            break;
        }
        let now = clock.now();
        let secret_ids = SecretIds::new(root, role_uid);
        // A client can have created the same ID again with a later expiration.
        if let Some(secret_id) = secret_ids.stored(storage, accessor)?.filter(|result| result.expires_ms.is_some_and(|end| end <= now.0)) {
            secret_ids.remove(storage, accessor, &secret_id);
        }
        storage.delete(&(folder.clone() + &name));
        *left -= 1;
    }
    Ok(())
}

fn of_gone_roles(
    storage: &mut Storage<'_>,
    (noted, root): (&str, &'static str),
    left: &mut usize,
    may_forget: impl Fn(Timestamp) -> bool,
) -> Result<(), BarrierError> {
    for name in storage.list_all(noted)? {
        if *left == 0 {
            break;
        }
        let Some((at, role_uid)) = split_row(&name) else { continue };
        if storage.is_in_history(&format!("{noted}{name}"))? {
            continue;
        }
        *left -= SecretIds::new(root, role_uid).clear(storage, *left)?;
        if *left > 0 && may_forget(at) {
            storage.delete(&format!("{noted}{name}"));
            *left -= 1;
        }
    }
    Ok(())
}
