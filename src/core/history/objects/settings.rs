//! Undo of quotas and snapshot schedules, and of the core's keys and clients.

use serde_json::{Map, Value};

use super::{CoreUndo, restore_row};
use crate::access::oidc::key_store;
use crate::access::oidc::keys::NamedKey;
use crate::access::oidc::rows::Client;
use crate::access::quota::rules::QuotaTarget;
use crate::access::quota::{self, StoredQuota};
use crate::base::identity_keys;
use crate::mounts::MountPath;
use coffer_sdk::EngineError;
use coffer_sdk::undo::UndoOutcome;
use coffer_types::fields_of;

const BUCKET_CREDENTIALS: [&str; 3] = ["aws_access_key_id", "aws_secret_access_key", "aws_session_token"];

pub(super) fn report_final(undo: &mut CoreUndo<'_>) -> Result<UndoOutcome, EngineError> {
    Ok(match restore_row(undo)? {
        UndoOutcome::Unchanged => UndoOutcome::Unchanged,
        _ => UndoOutcome::Kept("an undo changes neither audit devices nor the history: write the former settings yourself".to_owned()),
    })
}

/// As [`coffer_sdk::undo::restore_key`].
pub(super) fn restore_key(undo: &mut CoreUndo<'_>) -> Result<UndoOutcome, EngineError> {
    let exists = undo.current.exists(undo.row)?;
    Ok(restore_row(undo)?.of_key(exists && !undo.includes_credentials))
}

pub(super) fn restore_quota(undo: &mut CoreUndo<'_>) -> Result<UndoOutcome, EngineError> {
    let (Some(mut former), current) = undo.load::<StoredQuota>()? else { return restore_row(undo) };
    if let Some(path) = undo.options.mount_paths.get(&former.place.mount) {
        former.place.mount.clone_from(path);
    }
    if current.as_ref() == Some(&former) {
        return Ok(UndoOutcome::Unchanged);
    }
    if !has_target(undo, &former.place)? {
        return Ok(UndoOutcome::Blocked(format!("{} does not exist", former.place.mount)));
    }
    if let Some(rival) = quota::put_unless_taken(undo.current, undo.row, &former)? {
        return Ok(UndoOutcome::Blocked(format!("the quota {rival:?} has its path")));
    }
    Ok(UndoOutcome::Restored)
}

fn has_target(undo: &mut CoreUndo<'_>, target: &QuotaTarget) -> Result<bool, EngineError> {
    let namespaces = undo.mounts.namespaces()?;
    let path = MountPath::parse(&namespaces, &target.mount);
    Ok(path.namespace.path == target.mount || undo.mounts.router()?.at(&path.namespace.id, &path.full()).is_some())
}

/// The key keeps its newest key pairs: a rotation may have retired one that was exposed.
pub(super) fn restore_oidc_key(undo: &mut CoreUndo<'_>) -> Result<UndoOutcome, EngineError> {
    let (former, current) = match undo.load::<NamedKey>()? {
        (None, None) => return Ok(UndoOutcome::Unchanged),
        (None, Some(_)) => return Ok(UndoOutcome::Deleted.of_key(true)),
        (Some(former), current) => (former, current),
    };
    let mut key: NamedKey = undo.latest.get_json(undo.row)?.unwrap_or_else(|| former.clone());
    key.restore_settings(&former, undo.call.mount.entropy.as_ref(), undo.call.now)?;
    if current.is_some_and(|current| fields_of(&current) == fields_of(&key)) {
        return Ok(UndoOutcome::Unchanged);
    }
    key_store::put(undo.current, &undo.namespace.id, undo.name, &key)?;
    Ok(UndoOutcome::Restored)
}

/// A client that was deleted and created again has a new id and secret, which applications may use by now.
pub(super) fn restore_oidc_client(undo: &mut CoreUndo<'_>) -> Result<UndoOutcome, EngineError> {
    let (former, current) = undo.load::<Client>()?;
    let index_row = |client: &Client| identity_keys::oidc(&undo.namespace.id, "client-id", &client.client_id);
    if former.as_ref().zip(current.as_ref()).is_some_and(|(former, current)| former.client_id != current.client_id)
        && !undo.includes_credentials
    {
        return Ok(UndoOutcome::Restored.of_key(true));
    }
    if let Some(current) = &current {
        undo.current.delete(index_row(current));
    }
    if let Some(former) = &former {
        undo.current.put_json(index_row(former), &undo.name);
    }
    restore_row(undo)
}

/// The access key of a bucket stays, because the former one may be revoked by now.
pub(super) fn restore_snapshot_schedule(undo: &mut CoreUndo<'_>) -> Result<UndoOutcome, EngineError> {
    let (Some(mut former), Some(current)) = undo.load::<Map<String, Value>>()? else { return restore_row(undo) };
    let is_same_bucket = ["aws_s3_endpoint", "aws_s3_bucket"].iter().all(|field| former.get(*field) == current.get(*field));
    let is_same_key = BUCKET_CREDENTIALS.iter().all(|field| former.get(*field) == current.get(*field));
    if !is_same_bucket || is_same_key || undo.includes_credentials {
        return restore_row(undo);
    }
    former.retain(|field, _| !BUCKET_CREDENTIALS.contains(&field.as_str()));
    former.extend(current.clone().into_iter().filter(|(field, _)| BUCKET_CREDENTIALS.contains(&field.as_str())));
    undo.note("its access key stays: name it in include_credentials for the former one");
    if former == current {
        return Ok(UndoOutcome::Unchanged);
    }
    undo.current.put_json(undo.row.clone(), &former);
    Ok(UndoOutcome::Restored)
}
