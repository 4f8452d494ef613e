//! Decides what a transfer does to a copy. Pure.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Value, json};

use crate::sync::error::TransferError;
use crate::sync::marker::{Hop, MARKER, has_other_owner};
use crate::sync::transfer::CopyState;
use coffer_sdk::CurrentSecret;
use coffer_types::Timestamp;

/// The destination computes the expiry of a copy from a duration, with its own clock.
const EXPIRY_TOLERANCE_SECS: u64 = 60;

/// The mount that receives the copies.
#[derive(Clone, Copy)]
pub struct Target<'t> {
    pub accessor: &'t str,
    /// Whether secrets of other owners are taken over.
    pub overwrites: bool,
}

/// The metadata of a copy, as the destination returns it.
#[derive(Deserialize)]
pub struct CopyMetadata {
    current_version: u64,
    custom_metadata: Option<BTreeMap<String, String>>,
    max_versions: u64,
    cas_required: bool,
    delete_version_after: String,
    versions: BTreeMap<u64, CopyVersion>,
}

#[derive(Deserialize)]
struct CopyVersion {
    deletion_time: String,
    destroyed: bool,
}

/// The calls of a transfer. `metadata` is written first, if it differs.
pub enum Change<'s> {
    Write { metadata: Option<Value>, secret: &'s CurrentSecret, cas: u64 },
    Destroy { metadata: Option<Value>, versions: Vec<u64> },
    Remove,
}

impl CopyMetadata {
    fn marker(&self) -> Option<&String> {
        self.custom_metadata.as_ref()?.get(MARKER)
    }

    fn has_expiry(&self, expires: Option<Timestamp>) -> bool {
        let Some(expires) = expires else { return self.delete_version_after == "0s" };
        let deleted = self.versions.get(&self.current_version).and_then(|version| Timestamp::parse_rfc3339(&version.deletion_time));
        deleted.is_some_and(|deleted| deleted.secs().abs_diff(expires.secs()) <= EXPIRY_TOLERANCE_SECS)
    }
}

/// Returns `None` if the copy is as it should be.
pub fn plan<'s>(
    target: Target<'_>,
    hop: &Hop<'_>,
    copy: Option<&CopyMetadata>,
    wanted: &'s CopyState,
    now: Timestamp,
) -> Result<Option<Change<'s>>, TransferError> {
    let generation = hop.generation_in(copy.and_then(CopyMetadata::marker).map(String::as_str))?;
    let own_copy = copy.filter(|_| generation.is_some());
    // A secret doesn't return to a mount that it has passed.
    let is_from_target = |secret: &CurrentSecret| {
        secret.custom_metadata.get(MARKER).is_some_and(|marker| marker.split(',').any(|hop| hop.split('/').next() == Some(target.accessor)))
    };
    match wanted {
        CopyState::Removed => Ok(own_copy.map(|_| Change::Remove)),
        CopyState::Secret(_) if target.accessor == hop.accessor => {
            Err(TransferError::Refused("the target is the mount of the secret".to_owned()))
        }
        CopyState::Secret(secret) if !is_from_target(secret) => {
            if copy.is_some() && own_copy.is_none() && !target.overwrites {
                return Err(has_other_owner());
            }
            Ok(Some(write(hop, copy, secret, now)))
        }
        CopyState::Secret(_) | CopyState::Deleted => Ok(own_copy.and_then(|copy| destroy(hop, copy, generation == Some(hop.generation)))),
    }
}

fn write<'s>(hop: &Hop<'_>, copy: Option<&CopyMetadata>, secret: &'s CurrentSecret, now: Timestamp) -> Change<'s> {
    let mut custom_metadata = secret.custom_metadata.clone();
    custom_metadata.insert(MARKER.to_owned(), hop.appended_to(secret.custom_metadata.get(MARKER)));
    let is_settled = copy.is_some_and(|copy| {
        copy.custom_metadata.as_ref() == Some(&custom_metadata)
            && copy.max_versions == 1
            && copy.cas_required
            && copy.has_expiry(secret.expires)
    });
    Change::Write {
        metadata: (!is_settled).then(|| metadata_of(&custom_metadata, secret, now)),
        secret,
        cas: copy.map_or(0, |copy| copy.current_version),
    }
}

fn metadata_of(custom_metadata: &BTreeMap<String, String>, secret: &CurrentSecret, now: Timestamp) -> Value {
    let lifetime = secret.expires.map_or(0, |expires| expires.since(now).as_secs() + 1);
    json!({ "custom_metadata": custom_metadata, "max_versions": 1, "cas_required": true, "delete_version_after": format!("{lifetime}s") })
}

fn destroy<'s>(hop: &Hop<'_>, copy: &CopyMetadata, has_generation: bool) -> Option<Change<'s>> {
    let versions = Vec::from_iter(copy.versions.iter().filter(|(_, version)| !version.destroyed).map(|(number, _)| *number));
    let metadata = (!has_generation).then(|| json!({ "custom_metadata": { MARKER: hop.appended_to(None) } }));
    (metadata.is_some() || !versions.is_empty()).then_some(Change::Destroy { metadata, versions })
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_types::Secret;

    fn secret(marker: &str) -> CopyState {
        let custom_metadata = BTreeMap::from_iter((!marker.is_empty()).then(|| (MARKER.to_owned(), marker.to_owned())));
        CopyState::Secret(CurrentSecret { version: 1, json: Secret::new(b"{}".to_vec()), custom_metadata, expires: None })
    }

    /// `marker` is that of the copy, if there is one.
    #[track_caller]
    fn check(marker: Option<&str>, wanted: &CopyState, overwrites: bool, expected: &str) {
        let copy = marker.map(|marker| {
            let metadata = json!({
                "current_version": 7, "custom_metadata": { MARKER: marker }, "max_versions": 1, "cas_required": true,
                "delete_version_after": "0s",
                "versions": { "6": { "deletion_time": "", "destroyed": true }, "7": { "deletion_time": "", "destroyed": false } },
            });
            serde_json::from_value::<CopyMetadata>(metadata).unwrap()
        });
        let hop = Hop { accessor: "kv_hq", destination: "shop", generation: 2 };
        let marker = |metadata: Option<Value>| metadata.map_or("-".into(), |metadata| metadata["custom_metadata"][MARKER].clone());
        let described = match plan(Target { accessor: "kv_shop", overwrites }, &hop, copy.as_ref(), wanted, Timestamp(0)) {
            Ok(None) => "nothing".to_owned(),
            Ok(Some(Change::Write { metadata, cas, .. })) => format!("write {cas} {}", marker(metadata)),
            Ok(Some(Change::Destroy { metadata, versions })) => format!("destroy {versions:?} {}", marker(metadata)),
            Ok(Some(Change::Remove)) => "remove".to_owned(),
            Err(error) => error.to_string(),
        };
        assert!(described.replace('"', "").starts_with(expected), "{described}");
    }

    #[test]
    fn an_own_copy_follows_its_secret() {
        check(None, &secret(""), false, "write 0 kv_hq/shop/2");
        check(Some("kv_hq/shop/2"), &secret(""), false, "write 7 -");
        check(Some("kv_hq/shop/1"), &secret(""), false, "write 7 kv_hq/shop/2");
        check(Some("kv_hq/shop/2"), &CopyState::Deleted, false, "destroy [7] -");
        check(Some("kv_hq/shop/1"), &CopyState::Deleted, false, "destroy [7] kv_hq/shop/2");
        check(Some("kv_hq/shop/2"), &CopyState::Removed, false, "remove");
        check(None, &CopyState::Deleted, false, "nothing");
    }

    #[test]
    fn a_secret_of_another_owner_is_only_overwritten_on_request_and_never_deleted() {
        for marker in ["", "kv_hq/ship/2", "kv_other/shop/2", "kv_hq/shop/2,kv_other/shop/2"] {
            check(Some(marker), &secret(""), false, "the name has another owner");
            check(Some(marker), &secret(""), true, "write 7 kv_hq/shop/2");
            check(Some(marker), &CopyState::Deleted, true, "nothing");
            check(Some(marker), &CopyState::Removed, true, "nothing");
        }
    }

    #[test]
    fn a_replaced_primary_changes_nothing() {
        for wanted in [secret(""), CopyState::Deleted, CopyState::Removed] {
            check(Some("kv_hq/shop/3"), &wanted, true, "a later primary");
        }
    }

    #[test]
    fn a_copy_is_passed_on_but_never_back() {
        check(None, &secret("kv_top/hq/1"), false, "write 0 kv_top/hq/1,kv_hq/shop/2");
        check(Some(""), &secret("kv_shop/top/1,kv_top/hq/1"), true, "nothing");
    }
}
