//! `transit`: cryptography as a service. Named keys encrypt, sign and generate HMACs for data of clients, which is not stored.
//!
//! Rows of a mount: `key/NAME`, the settings of a key; `version/NAME/N`, its versions; `due/TIME/NAME`, its next automatic rotation;
//! `managed/NAME`, if it is a managed key; `wrapping-key`, for imports; `config/…`. All are shared. Using a key writes nothing, so each
//! cluster does it alone.
//!
//! The cryptography is that of libraries: see `cipher`, `ecdsa`, `ed25519` and `rsa`.

mod backup;
mod backup_form;
mod batch;
mod big_number;
mod certificates;
mod cipher;
mod describe;
mod ecdsa;
mod ed25519;
mod encrypt;
mod endpoints;
mod export;
mod fields;
mod hmac;
mod import;
mod key_type;
mod manage;
mod managed;
mod material;
mod merge;
mod migrate;
mod open_keys;
mod page;
mod payload_format;
mod rsa;
mod settings;
mod sign;
#[cfg(test)]
mod tests;
mod transit_key;
mod undo;

use std::time::Duration;

use open_keys::OpenKeys;

use coffer_pool::run_blocking_in_place;
use coffer_sdk::{Call, Engine, EngineError, EngineKind, MountClass, Page, PeriodicContext, Storage, open};
use coffer_types::text::is_name;
use coffer_types::{RowKey, Timestamp};

/// Interval of checks for scheduled rotations.
const INTERVAL: Duration = Duration::from_secs(60);

/// The kind `transit`.
pub static KIND: EngineKind = EngineKind {
    history: undo::HISTORY,
    on_restore: &[(undo::VERSIONS, coffer_sdk::OnRestore::Key)],
    after_hand_over: undo::after_hand_over,
    managed_keys: managed::all,
    page: Some(&page::PAGE),
    migrate: Some(migrate::migrate),
    api_path: |_, row| transit_key::api_path(row),
    merge: merge::merge,
    interval: Some(INTERVAL),
    is_self_contained: true,
    ..EngineKind::new("transit", MountClass::Secret, |_| open(Transit { keys: OpenKeys::new() }, endpoints::ENDPOINTS))
};

struct Transit {
    keys: OpenKeys,
}

impl Engine for Transit {
    /// Rotates the key whose rotation is overdue the longest.
    fn periodic(&self, due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<bool, EngineError> {
        let first = Page { after: None, limit: 1 };
        let Some(time) = storage.list(transit_key::DUE, &first)?.pop() else { return Ok(false) };
        if due.is_copy || time.trim_end_matches('/').parse::<u64>().is_ok_and(|time| !due.clock.has_reached(Timestamp::from_secs(time))) {
            return Ok(false);
        }
        let folder = [transit_key::DUE, &time].concat();
        let Some(name) = storage.list(&folder, &first)?.pop() else { return Ok(false) };
        let row = [&folder, name.as_str()].concat();
        // A merged key has the rows of two schedules.
        let Some(before) = transit_key::load(storage, &name)?.filter(|key| key.due_row(&name).as_ref() == Some(&row)) else {
            storage.delete(&row);
            return Ok(true);
        };
        let created = run_blocking_in_place(|| material::generate(before.key_type, before.key_size, due.mount.entropy.as_ref()))?;
        manage::rotated(storage, &name, &before, created, due.clock.now());
        Ok(true)
    }

    fn invalidate(&self, changed: &[RowKey]) {
        let names = changed.iter().filter_map(|key| key.path.split_once('/')?.1.strip_prefix(transit_key::KEYS));
        names.for_each(|name| self.keys.forget(name));
    }
}

/// Checks the name of a key, which becomes a path segment.
fn is_key_name(name: &str) -> bool {
    is_name(name, "-.")
}

/// Returns the name of the key in a path.
fn key_name<'c>(call: &Call<'c>) -> Result<&'c str, EngineError> {
    let name = call.captures.get("name");
    if is_key_name(name) { Ok(name) } else { Err(EngineError::NotFound("unsupported path".to_owned())) }
}
