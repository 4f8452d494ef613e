//! Backup and restore of a key with all its versions.

use serde_json::json;

use super::transit_key::{self, Restored, TransitKey, VERSIONS_MAX};
use super::{backup_form, is_key_name, key_name};
use coffer_sdk::toolkit::run_cpu_bound;
use coffer_sdk::{Call, EngineError, Reply, Storage};

/// `GET backup/:name`.
pub(super) fn backup(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = key_name(call)?;
    let ring = transit_key::load(storage, name)?.ok_or_else(|| EngineError::invalid_as_failure(format!("key \"{name}\" not found")))?;
    if !ring.exportable {
        return Err(EngineError::invalid_as_failure("exporting is disallowed on the policy"));
    }
    if !ring.allow_plaintext_backup {
        return Err(EngineError::invalid_as_failure("plaintext backup is disallowed on the policy"));
    }
    if !ring.fits() {
        return Err(EngineError::invalid(format!("a backup holds at most {VERSIONS_MAX} versions: trim the key first")));
    }
    let versions = (ring.first()..=ring.latest).map(|number| transit_key::version(storage, name, number)).collect::<Result<Vec<_>, _>>()?;
    Ok(Reply::json(json!({ "backup": backup_form::write(name, &ring, &versions)? })))
}

/// `POST restore` and `POST restore/:name`.
pub(super) async fn restore(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let data = call.data();
    let given = data.text("backup")?.filter(|backup| !backup.is_empty());
    let given = given.ok_or_else(|| EngineError::invalid("'backup' must be supplied"))?;
    let entropy = call.mount.entropy.clone();
    let (named, ring, versions) = run_cpu_bound(true, move || backup_form::read(&given, entropy.as_ref())).await??;
    let in_body = data.text("name")?.unwrap_or_default();
    let name = [call.captures.get("name"), &in_body, &named].into_iter().find(|name| !name.is_empty()).unwrap_or_default();
    if name.contains('/') {
        return Err(EngineError::invalid_as_failure("key names cannot be paths"));
    }
    if !is_key_name(name) {
        return Err(EngineError::invalid(
            "the name of the key must begin and end with a letter, a digit or _, and have only these, - and . inside",
        ));
    }
    if let Some(before) = transit_key::load(storage, name)? {
        if !data.flag("force")?.unwrap_or(false) {
            return Err(EngineError::invalid_as_failure(format!("key \"{name}\" already exists")));
        }
        transit_key::remove(storage, name, &before)?;
    }
    let ring = TransitKey { restored: Some(Restored { at: call.now.0, version: ring.latest }), ..ring };
    for (number, version) in (ring.first()..).zip(&versions) {
        transit_key::put_version(storage, name, number, version);
    }
    transit_key::save(storage, name, None, &ring);
    Ok(Reply::empty())
}
