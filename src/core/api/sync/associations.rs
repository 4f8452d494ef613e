//! Associations: the secrets and folders of each destination.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};

use super::{SyncApi, check_not_deleted, find, require, wait_until};
use crate::base::sync_keys;
use crate::sync::{Association, AssociationStatus, Destination, SecretId, SyncStatus, is_syncable};
use coffer_barrier::Txn;
use coffer_sdk::{Body, Call, EngineError, Reply};
use coffer_types::{ApiPath, Timestamp, object};

/// Maximum number of associations of a destination. Each response lists them all; a folder counts as one.
const ASSOCIATIONS_MAX: usize = 10_000;

impl SyncApi {
    /// Returns the path of an association's mount in its namespace, with the final slash.
    pub(super) fn mount_path(&self, secret: &SecretId, association: &Association) -> Result<String, EngineError> {
        let router = self.mounts.router()?;
        Ok(router.by_id(secret.mount_id()).map_or(association.mount_path.as_str(), |mounted| mounted.mount.local_path()).to_owned())
    }

    /// Returns the reply with all associations of `destination`, and one that may be gone.
    fn associations_reply(&self, destination: &Destination, changed: Option<(SecretId, Association)>) -> Result<Reply, EngineError> {
        let mut secrets = Map::new();
        for (secret, association) in changed.into_iter().chain(destination.associations(&mut self.begin()?)?) {
            let mut entry = json!({
                "accessor": association.accessor,
                "mount": self.mount_path(&secret, &association)?.trim_end_matches('/'),
                "secret_name": secret.name(),
                "sub_key": "",
            });
            add_status(&mut entry, self.sync.association_status(destination, &secret)?);
            let (id, copies) =
                (format!("{}/{}", association.accessor, secret.path()), self.sync.copies(destination, &secret, &association)?);
            if copies.is_empty() {
                secrets.insert(id.clone(), entry.clone());
            }
            for (key, name) in copies {
                (entry["sub_key"], entry["external_name"]) = (key.as_deref().unwrap_or_default().into(), name.into());
                secrets.insert(key.map_or_else(|| id.clone(), |key| format!("{id}/{key}")), entry.clone());
            }
        }
        Ok(Reply::json(json!({ "store_name": destination.name, "store_type": destination.kind(), "associated_secrets": secrets })))
    }

    async fn wait_for(&self, destination: &Destination, secret: SecretId, association: Association) -> Result<Reply, EngineError> {
        wait_until(|| Ok(self.sync.association_status(destination, &secret)?.status != SyncStatus::Pending)).await?;
        self.associations_reply(destination, Some((secret, association)))
    }
}

fn add_status(entry: &mut Value, AssociationStatus { status, updated, error }: AssociationStatus) {
    entry["sync_status"] = json!(status);
    entry["updated_at"] = updated.map(Timestamp::rfc3339).into();
    entry["last_error"] = error.into();
}

/// Returns the path of the mount with its final slash, and the path of the secret or folder.
fn named(call: &Call<'_>) -> Result<(String, String), EngineError> {
    let (mount, name) = (call.data().required_text("mount")?, call.data().required_text("secret_name")?);
    let path = name.trim_start_matches('/');
    if !path.is_empty() && !ApiPath::parse(path).is_ok_and(|parsed| parsed.as_str() == path) {
        return Err(EngineError::invalid("secret_name must be the path of a secret, or of a folder with its final slash"));
    }
    Ok((format!("{}/", mount.trim_matches('/')), path.to_owned()))
}

pub(super) fn read(api: &SyncApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    // Terraform's provider crashes on a 404 without data.
    let missing = || Ok(Body::Missing(Some(object(json!({ "associated_secrets": {} })))).into());
    find(call, txn)?.map_or_else(missing, |destination| api.associations_reply(&destination, None))
}

pub(super) async fn set(api: &SyncApi, call: &Call<'_>) -> Result<Reply, EngineError> {
    let (mount_path, path) = named(call)?;
    let mounted = api.mounts.router()?.at(&call.mount.namespace.id, &mount_path).cloned();
    let secret = SecretId::new(mounted.as_ref().map_or("", |mounted| mounted.mount.id.as_str()), &path);
    api.check_readable(call, &mount_path, &secret)?;
    let Some(mounted) = mounted.filter(|mounted| is_syncable(mounted)) else {
        return Err(EngineError::Invalid(format!("{mount_path:?} is no KV mount of version 2, or is local")));
    };
    let written = api.context.write(|txn| {
        let destination = require(call, txn)?;
        check_not_deleted(&destination)?;
        let association = Association {
            accessor: mounted.mount.accessor.clone(),
            mount_path: mount_path.clone(),
            naming: destination.settings.naming(),
            updated_ms: call.now.0,
            is_removing: false,
        };
        if !secret.is_folder() {
            api.sync.check_names(&destination, &secret, &association)?;
        }
        let key = sync_keys::association(&destination.id, secret.as_str());
        if !txn.exists(&key)? {
            if !secret.is_folder() && !api.sync.exists(&destination, &secret)? {
                return Err(EngineError::Invalid(format!("there is no secret {path:?}. A folder needs its final slash")));
            }
            if txn.stored_paths(&sync_keys::associations(&destination.id), None, ASSOCIATIONS_MAX)?.len() == ASSOCIATIONS_MAX {
                return Err(EngineError::Invalid(format!("a destination can have {ASSOCIATIONS_MAX} associations: use folders")));
            }
        }
        txn.put_json(key, &association);
        txn.put_json(sync_keys::epoch(&destination.id), &true);
        txn.mark_critical();
        Ok((destination, association))
    });
    let (destination, association) = written.await?;
    api.wait_for(&destination, secret, association).await
}

pub(super) async fn remove(api: &SyncApi, call: &Call<'_>) -> Result<Reply, EngineError> {
    let (mount_path, path) = named(call)?;
    let written = api.context.write(|txn| {
        let (destination, mut removed) = (require(call, txn)?, None);
        // A disabled mount may have had the same path.
        for (secret, association) in destination.associations(&mut txn.fork())? {
            if secret.path() == path && api.mount_path(&secret, &association)? == mount_path {
                let key = sync_keys::association(&destination.id, secret.as_str());
                let association = Association { is_removing: true, updated_ms: call.now.0, ..association };
                if txn.exists(&key)? {
                    txn.put_json(key, &association);
                    txn.mark_critical();
                    removed = Some((secret, association));
                }
            }
        }
        Ok((destination, removed))
    });
    match written.await? {
        (destination, Some((secret, association))) => api.wait_for(&destination, secret, association).await,
        (destination, None) => api.associations_reply(&destination, None),
    }
}

pub(super) fn list(api: &SyncApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let mut destinations = BTreeMap::<_, BTreeSet<_>>::new();
    for destination in Destination::all_in(txn, &sync_keys::destinations_in(&call.mount.namespace.id))? {
        for (secret, association) in destination.associations(txn)? {
            let path = api.mount_path(&secret, &association)? + secret.path();
            destinations.entry(path).or_default().insert(format!("{}/{}", destination.kind(), destination.name));
        }
    }
    if destinations.is_empty() {
        return Ok(Reply::not_found());
    }
    Ok(Reply::json(json!({
        "keys": Vec::from_iter(destinations.keys()),
        "key_info": Map::from_iter(destinations.iter().map(|(path, names)| (path.clone(), json!({ "destinations": names })))),
        "total_associations": destinations.values().map(BTreeSet::len).sum::<usize>(),
        "total_secrets": destinations.len(),
    })))
}

pub(super) fn of_fields(api: &SyncApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let (mount_path, path) = named(call)?;
    destinations_of(api, call, txn, &(mount_path + &path))
}

pub(super) fn of_path(api: &SyncApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    destinations_of(api, call, txn, call.captures.get("path"))
}

/// A secret in an associated folder has the status of that folder.
fn destinations_of(api: &SyncApi, call: &Call<'_>, txn: &mut Txn, path: &str) -> Result<Reply, EngineError> {
    let (namespace, router) = (&call.mount.namespace.id, api.mounts.router()?);
    let Some((mounted, path)) = router.find(namespace, path) else { return Ok(Reply::not_found()) };
    let associations = api.sync.associations_of(&SecretId::new(mounted.mount.id.as_str(), path))?;
    let mut entries = Map::new();
    for destination in Destination::all_in(txn, &sync_keys::destinations_in(namespace))? {
        let Some((_, secret)) = associations.iter().rfind(|(id, _)| *id == destination.id) else { continue };
        let mut entry = json!({ "type": destination.kind(), "name": destination.name });
        add_status(&mut entry, api.sync.association_status(&destination, secret)?);
        entries.insert(format!("{}/{}", destination.kind(), destination.name), entry);
    }
    Ok(Reply::json(json!({ "associated_destinations": entries })))
}
