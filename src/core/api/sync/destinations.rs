//! `sys/sync/destinations`.

use std::collections::BTreeMap;

use serde_json::json;

use super::{SyncApi, check_not_deleted, find, kind_of, require, settings_of, wait_until};
use crate::base::{keys, sync_keys};
use crate::sync::{Connection, Destination, Ending};
use coffer_barrier::Txn;
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::{Call, EngineError, Operation, Reply};
use coffer_types::text::is_name;
use coffer_types::{Scope, Ttl, object};

/// Maximum number of destinations in a namespace.
const DESTINATIONS_MAX: usize = 1000;
const NAME_BYTES_MAX: usize = 64;
const CHECK_INTERVAL_MIN: Ttl = Ttl(10);

const TOKEN_WARNING: &str =
    "A token expires if the destination is away for longer than its TTL. A login with AppRole or a certificate doesn't.";

pub(super) fn list(_: &SyncApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let kind = call.path.trim_end_matches('/').ne("sync/destinations").then(|| kind_of(call)).transpose()?;
    let mut names = BTreeMap::<_, Vec<_>>::new();
    for destination in Destination::all_in(txn, &sync_keys::destinations_in(&call.mount.namespace.id))? {
        if kind.is_none_or(|kind| kind == destination.kind()) {
            names.entry(destination.kind()).or_default().push(destination.name);
        }
    }
    if names.is_empty() {
        return Ok(Reply::not_found());
    }
    let total: usize = names.values().map(Vec::len).sum();
    Ok(Reply::json(json!({ "keys": Vec::from_iter(names.keys()), "key_info": names, "total_destinations": total })))
}

pub(super) fn read(api: &SyncApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    find(call, txn)?.map_or_else(|| Ok(Reply::not_found()), |destination| reply_of(api, &destination))
}

fn reply_of(api: &SyncApi, destination: &Destination) -> Result<Reply, EngineError> {
    let mut options = destination.settings.options();
    options.extend(object(
        json!({ "check_interval": destination.check_interval.unwrap_or_default().0, "max_delay": destination.max_delay.0 }),
    ));
    Ok(Reply::json(json!({
        "name": destination.name,
        "type": destination.kind(),
        "connection_details": destination.settings.to_response_data(),
        "options": options,
        "status": api.sync.destination_status(destination)?,
    })))
}

pub(super) async fn write(api: &SyncApi, call: &Call<'_>) -> Result<Reply, EngineError> {
    let (proposed, _) = updated(api, call, &mut api.begin()?)?;
    if call.data().flag("verify_connection")?.unwrap_or(false) {
        api.context.permit_external_change(Scope::Shared).await?;
        Connection::new(&api.context, &proposed).open(call.now).await.map_err(|failure| EngineError::Invalid(failure.text))?;
    }
    api.context.require_upgraded().await?;
    let written = api.context.write(|txn| {
        let (destination, warnings) = updated(api, call, txn)?;
        txn.put_json(destination.key(), &destination);
        txn.mark_critical();
        Ok((destination, warnings))
    });
    let (destination, warnings) = written.await?;
    Ok(warnings.into_iter().fold(reply_of(api, &destination)?, Reply::warn))
}

/// Returns the destination after a write, and the warnings for its client.
fn updated(api: &SyncApi, call: &Call<'_>, txn: &mut Txn) -> Result<(Destination, Vec<&'static str>), EngineError> {
    let existing = match find(call, txn)? {
        None if call.operation != Operation::Patch => create(call, txn)?,
        _ => require(call, txn)?,
    };
    let (data, mut warnings) = (call.data(), Vec::new());
    let mut destination = Destination {
        settings: existing.settings.updated(data)?,
        check_interval: data.ttl("check_interval")?.or(existing.check_interval).filter(|interval| *interval != Ttl::ZERO),
        max_delay: data.ttl("max_delay")?.unwrap_or(existing.max_delay),
        ..existing.clone()
    };
    if destination.check_interval.is_some_and(|interval| interval < CHECK_INTERVAL_MIN) || destination.max_delay == Ttl::ZERO {
        return Err(EngineError::Invalid(format!("check_interval must be at least {}s, and max_delay 1s", CHECK_INTERVAL_MIN.0)));
    }
    if let Some(naming) = destination.settings.naming() {
        naming.check(&api.context, &destination).map_err(EngineError::Invalid)?;
    }
    if !destination.settings.has_place_of(&existing.settings) {
        check_not_deleted(&existing)?;
    }
    if destination.settings != existing.settings {
        txn.exists(&sync_keys::epoch(&existing.id))?;
        let associations = existing.associations(txn)?;
        for (secret, association) in &associations {
            api.check_readable(call, &api.mount_path(secret, association)?, secret)?;
        }
        if !associations.is_empty() && !destination.settings.has_place_of(&existing.settings) {
            warnings.push("The copies in the former place stay, and are no longer updated.");
        }
        if associations.iter().any(|(_, association)| association.naming != destination.settings.naming()) {
            warnings.push("The copies of an association keep their names until it is set again.");
        }
    }
    // A destination without a credential has lost none, and any write confirms it.
    if destination.settings.credential().is_none_or(|credential| Some(credential) != existing.settings.credential()) {
        // The thief can read all rows until the rekey.
        if txn.exists(&keys::exposed_keys())? {
            return Err(EngineError::invalid("a stolen site has the root key: write credentials after the rekey"));
        }
        destination.exposure = txn.get_json(&sync_keys::exposure())?;
        warnings.extend(destination.settings.has_token().then_some(TOKEN_WARNING));
    } else if destination.is_exposed(txn)? {
        warnings.push("The destination stays paused until it has new credentials, because a site was stolen.");
    }
    Ok((destination, warnings))
}

fn create(call: &Call<'_>, txn: &Txn) -> Result<Destination, EngineError> {
    let (namespace, name) = (&call.mount.namespace, call.captures.get("name"));
    if !is_name(name, "-.") || name.len() > NAME_BYTES_MAX {
        return Err(EngineError::Invalid(format!("the name may have {NAME_BYTES_MAX} letters, digits, hyphens, underscores and periods")));
    }
    if txn.stored_paths(&sync_keys::destinations_in(&namespace.id), None, DESTINATIONS_MAX)?.len() == DESTINATIONS_MAX {
        return Err(EngineError::Invalid(format!("a namespace can have {DESTINATIONS_MAX} destinations")));
    }
    let settings = settings_of(call)?;
    Ok(Destination {
        id: random_uuid(call.mount.entropy.as_ref()),
        namespace_id: namespace.id.clone(),
        namespace_path: namespace.path.clone(),
        name: name.to_owned(),
        check_interval: settings.can_read_copies().then_some(Ttl(24 * 3600)),
        settings,
        max_delay: Ttl(15 * 60),
        exposure: None,
        ending: None,
    })
}

pub(super) fn check(_: &SyncApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let destination = require(call, txn)?;
    txn.put_json(destination.key(), &destination);
    Ok(Reply::empty())
}

pub(super) async fn delete(api: &SyncApi, call: &Call<'_>) -> Result<Reply, EngineError> {
    let [purges, leaves] = ["purge", "force_delete"].map(|field| call.data().flag(field).map(Option::unwrap_or_default));
    let (purges, leaves) = (purges?, leaves?);
    let written = api.context.write(|txn| {
        let Some(destination) = find(call, txn)? else { return Ok(None) };
        txn.exists(&sync_keys::epoch(&destination.id))?;
        let is_used =
            destination.ending.is_none() && destination.associations(txn)?.iter().any(|(_, association)| !association.is_removing);
        if is_used && !purges && !leaves {
            return Err(EngineError::invalid(
                "the destination has associations: purge=true removes their copies, force_delete=true leaves them",
            ));
        }
        let ending = if leaves { Ending::Leave } else { destination.ending.unwrap_or(Ending::Purge) };
        txn.put_json(destination.key(), &Destination { ending: Some(ending), ..destination.clone() });
        txn.mark_critical();
        Ok(Some(destination.id))
    });
    let Some(id) = written.await? else { return Ok(Reply::empty()) };
    if wait_until(|| Ok(find(call, &mut api.begin()?)?.is_none_or(|destination| destination.id != id))).await? {
        return Ok(Reply::empty());
    }
    let warning = "Copies are left, and are removed in the background. The destination is listed until then.";
    Ok(read(api, call, &mut api.begin()?)?.warn(warning).with_status(202))
}
