//! `sys/namespaces`: creates, changes, locks and deletes the namespaces below that of the request.
//!
//! Deleting removes the name in one entry: tokens and logins of the namespace are invalid from then on. Its leases and rows are cleaned up by
//! a job.

mod lock;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Map, Value, json};

use super::deletion_protection;
use crate::access::quota;
use crate::base::SystemHandler::SyncHandler;
use crate::base::{NamespaceRow, NodeContext, SystemApi, SystemEndpoint, keys};
use crate::mounts::{MountTable, change_epoch};
use coffer_barrier::Txn;
use coffer_crypto::entropy::random_base62;
use coffer_sdk::Operation::{Delete, List, Patch, Read, Update};
use coffer_sdk::{Call, EngineError, Field, FieldType, Fields, Reply};
use coffer_types::{Namespace, NamespaceId, Scope};

type Endpoint = SystemEndpoint<NamespacesApi>;

const SETTINGS: &[Field] =
    &[deletion_protection::FIELD, Field::new("custom_metadata", FieldType::Json, "Custom metadata as key-value pairs.")];
const KEY: &[Field] = &[Field::new("unlock_key", FieldType::Text, "Key that the lock has returned. Not needed with sudo.")];
const DELETE: &[Field] = &[
    Field::new("recursive", FieldType::Flag, "Whether to delete all namespaces below it too. Requires sudo.").with_default("false"),
    Field::new("dry_run", FieldType::Flag, "Whether to only count the namespaces and mounts that would be deleted.").with_default("false"),
];

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        "namespaces",
        &[List],
        "Lists the namespaces directly below the current one.",
        SyncHandler(|api, call, _| api.list(call)),
    )
    .reads_mount_table()
    .id("namespaces-list-namespaces"),
    Endpoint::new(
        "namespaces/api-lock/lock/*path",
        &[Update],
        "Locks the API of a namespace and of all below it. Returns the key that unlocks it.",
        SyncHandler(|api, call, txn| api.lock(call, txn)),
    )
    .reads_mount_table()
    .id("namespaces-lock-namespace"),
    Endpoint::new(
        "namespaces/api-lock/unlock/*path",
        &[Update],
        "Unlocks the API of a namespace.",
        SyncHandler(|api, call, txn| api.unlock(call, txn)),
    )
    .reads_mount_table()
    .fields(Fields::Typed(&[KEY]))
    .id("namespaces-unlock-namespace"),
    Endpoint::new("namespaces/*path", &[Read], "Returns a namespace.", SyncHandler(NamespacesApi::read))
        .reads_mount_table()
        .id("namespaces-read-namespace"),
    Endpoint::new("namespaces/*path", &[Update], "Creates a namespace.", SyncHandler(NamespacesApi::create))
        .reads_mount_table()
        .fields(Fields::Typed(&[SETTINGS]))
        .id("namespaces-write-namespace"),
    Endpoint::new(
        "namespaces/*path",
        &[Patch],
        "Changes the custom metadata or the protection of a namespace. A null value removes a key.",
        SyncHandler(|api, call, txn| api.patch(call, txn)),
    )
    .reads_mount_table()
    .fields(Fields::Typed(&[SETTINGS]))
    .id("namespaces-patch-namespace"),
    Endpoint::new(
        "namespaces/*path",
        &[Delete],
        "Deletes a namespace with everything in it.",
        SyncHandler(|api, call, txn| api.delete(call, txn)),
    )
    .reads_mount_table()
    .critical()
    .fields(Fields::Typed(&[DELETE]))
    .id("namespaces-delete-namespace"),
];

/// Names that are the beginning of other paths.
const RESERVED: [&str; 7] = ["root", "sys", "audit", "auth", "cubbyhole", "identity", "api-lock"];

/// Length of an id: never used again, whatever is created and deleted.
const ID_CHARS: usize = 6;
/// Maximum size of the custom metadata, which every node has in memory, in bytes.
const METADATA_BYTES_MAX: usize = 16 * 1024;

const QUEUED: &str = "Namespace deletion has been queued. Progress will be reported in debug-level logs in Vault's server log.";

/// `sys/namespaces`.
pub struct NamespacesApi {
    /// Table of all namespaces.
    pub context: Arc<NodeContext>,
    /// Mounts, whose paths a namespace must not hide.
    pub mounts: Arc<MountTable>,
}

impl SystemApi for NamespacesApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

fn info(namespace: &Namespace, row: &NamespaceRow) -> Map<String, Value> {
    let mut info = coffer_types::object(json!({
        "id": namespace.id,
        "path": namespace.path,
        "custom_metadata": row.custom_metadata,
        "locked": row.unlock_key_hash.is_some(),
    }));
    if row.deletion_protection {
        info.insert(deletion_protection::FIELD.name.to_owned(), true.into());
    }
    info
}

/// Returns the requested name.
fn name<'c>(call: &Call<'c>) -> Result<&'c str, EngineError> {
    match call.captures.get("path").trim_matches('/') {
        "" => Err(EngineError::Unsupported),
        name if name.contains('/') => Err(EngineError::invalid("\"/\" is not allowed in namespace names")),
        name => Ok(name),
    }
}

fn check_name(name: &str) -> Result<(), EngineError> {
    if RESERVED.contains(&name) {
        return Err(EngineError::Invalid(format!("{name:?} is a reserved path and cannot be used as a namespace name")));
    }
    match name.chars().any(|c| c.is_whitespace() || c.is_control() || matches!(c, '+' | '*')) {
        true => Err(EngineError::invalid("namespace names cannot contain spaces, control characters, '+' or '*'")),
        false => Ok(()),
    }
}

/// Returns the complete path, with the final slash.
fn complete(call: &Call<'_>, path: &str) -> String {
    format!("{}{path}/", call.mount.namespace.path)
}

/// Returns the row of the namespace at the complete path `path`.
fn stored(txn: &mut Txn, path: &str) -> Result<Option<NamespaceRow>, EngineError> {
    Ok(txn.get_json(&keys::namespace(path.trim_end_matches('/')))?)
}

/// Replaces the row of a namespace by a tombstone.
fn bury(txn: &mut Txn, namespace: &Namespace) {
    txn.delete(keys::namespace(namespace.path.trim_end_matches('/')));
    txn.put_json(keys::namespace_tombstone(&namespace.id), &namespace.path);
}

impl NamespacesApi {
    fn list(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let (own, namespaces) = (&call.mount.namespace, self.context.namespaces()?);
        let children = namespaces.below(&own.path).filter(|entry| own.is_parent_of(&entry.namespace));
        let key_info: BTreeMap<&str, _> =
            children.map(|entry| (own.relative(&entry.namespace.path), info(&entry.namespace, &entry.row))).collect();
        if key_info.is_empty() {
            return Ok(Reply::not_found());
        }
        Ok(Reply::json(json!({ "keys": key_info.keys().collect::<Vec<_>>(), "key_info": key_info })))
    }

    fn read(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        // The row is the object of a conditional write.
        stored(txn, &complete(call, name(call)?))?;
        let namespaces = self.context.namespaces()?;
        let entry = namespaces.at(&complete(call, name(call)?));
        Ok(entry.map_or_else(Reply::not_found, |entry| Reply::data(info(&entry.namespace, &entry.row))))
    }

    fn create(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let (name, parent) = (name(call)?, &call.mount.namespace);
        check_name(name)?;
        let path = complete(call, name);
        if stored(txn, &path)?.is_some() {
            return Err(EngineError::Invalid(format!("namespace {:?} already exists", format!("{name}/"))));
        }
        let router = self.mounts.router().map_err(|error| EngineError::Unavailable(error.to_string()))?;
        if let Some(mounted) = router.first_below(&parent.id, parent.relative(&path)) {
            return Err(EngineError::Invalid(format!("new namespace conflicts with existing mount: {}", mounted.mount.local_path())));
        }
        let id = NamespaceId::new(&random_base62(call.mount.entropy.as_ref(), ID_CHARS));
        if self.context.namespaces()?.by_id(&id).is_some() || txn.exists(&keys::namespace_tombstone(&id))? {
            return Err(EngineError::Unavailable("the generated id is in use: try again".to_owned()));
        }
        let row = NamespaceRow {
            id: id.clone(),
            custom_metadata: metadata(call, BTreeMap::new())?,
            deletion_protection: deletion_protection::updated(call, false)?,
            ..NamespaceRow::default()
        };
        change_epoch(txn, Scope::Shared, &parent.id)?;
        txn.put_json(keys::namespace(path.trim_end_matches('/')), &row);
        Ok(Reply::data(info(&Namespace { id, path }, &row)))
    }

    fn patch(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let path = complete(call, name(call)?);
        let Some(row) = stored(txn, &path)? else { return Ok(Reply::not_found()) };
        let row = NamespaceRow {
            custom_metadata: metadata(call, row.custom_metadata.clone())?,
            deletion_protection: deletion_protection::updated(call, row.deletion_protection)?,
            ..row
        };
        txn.put_json(keys::namespace(path.trim_end_matches('/')), &row);
        Ok(Reply::data(info(&Namespace { id: row.id.clone(), path }, &row)))
    }

    fn delete(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let (name, namespaces) = (name(call)?, self.context.namespaces()?);
        let path = complete(call, name);
        let Some(row) = stored(txn, &path)? else {
            return Ok(Reply::empty().warn(format!("there is no namespace {:?}", format!("{name}/"))));
        };
        let is_recursive = call.data().flag("recursive")?.unwrap_or(false);
        let mut children = namespaces.below(&path).peekable();
        if children.peek().is_some() && !is_recursive {
            return Err(EngineError::Invalid(format!("child namespaces exist under path {path:?}, cannot remove")));
        }
        if is_recursive && !call.has_sudo() {
            return Err(EngineError::Denied);
        }
        self.check_unprotected(call, txn, &path)?;
        for child in namespaces.below(&path) {
            self.check_unprotected(call, txn, &child.namespace.path)?;
        }
        if call.data().flag("dry_run")?.unwrap_or(false) {
            let ids: Vec<&NamespaceId> = children.map(|child| &child.row.id).chain([&row.id]).collect();
            let router = self.mounts.cached_router();
            let mounts: usize = ids.iter().map(|id| router.in_namespace(id).count()).sum();
            return Ok(Reply::json(json!({ "namespaces": ids.len(), "mounts": mounts })));
        }
        for child in children {
            if txn.is_half_full() {
                return Err(EngineError::invalid("there are too many namespaces below this one to delete them at once: begin with those"));
            }
            bury(txn, &child.namespace);
        }
        // A namespace that is created below this one at the same time causes a conflict.
        change_epoch(txn, Scope::Shared, &row.id)?;
        quota::namespace_deleted(txn, &path)?;
        bury(txn, &Namespace { id: row.id, path });
        Ok(Reply::json(json!({ "status": "in-progress" })).warn(QUEUED))
    }

    fn check_unprotected(&self, call: &Call<'_>, txn: &mut Txn, path: &str) -> Result<(), EngineError> {
        let Some(row) = stored(txn, path)? else { return Ok(()) };
        // A mount that is protected concurrently causes a conflict.
        txn.exists(&keys::mount_epoch(Scope::Shared, &row.id))?;
        let router = self.mounts.router()?;
        let protected_path = match router.in_namespace(&row.id).find(|mounted| mounted.row.config.is_protected()) {
            _ if row.deletion_protection => path,
            Some(mounted) => &mounted.mount.path,
            None => return Ok(()),
        };
        let protected_path = call.mount.namespace.relative(protected_path);
        Err(EngineError::Invalid(format!("{protected_path:?} has deletion protection: set its deletion_protection=false first")))
    }
}

/// Applies the field `custom_metadata` to `metadata`.
fn metadata(call: &Call<'_>, mut metadata: BTreeMap<String, String>) -> Result<BTreeMap<String, String>, EngineError> {
    let changes = match call.data().get("custom_metadata") {
        None => return Ok(metadata),
        Some(Value::Object(changes)) => changes,
        Some(_) => return Err(EngineError::invalid("custom_metadata must be an object with strings")),
    };
    for (key, value) in changes {
        match value {
            Value::Null => drop(metadata.remove(key)),
            Value::String(text) => drop(metadata.insert(key.clone(), text.clone())),
            _ => return Err(EngineError::Invalid(format!("custom_metadata can only have strings, and {key:?} is none"))),
        }
    }
    if metadata.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>() > METADATA_BYTES_MAX {
        return Err(EngineError::Invalid(format!("custom_metadata can have at most {METADATA_BYTES_MAX} bytes")));
    }
    Ok(metadata)
}
