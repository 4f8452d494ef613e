//! `sys/locked-users`: lists and unlocks locked users.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::json;

use crate::access::lockout::{FailedLogins, unlock};
use crate::base::SystemHandler::SyncHandler;
use crate::base::{SystemApi, SystemEndpoint, keys};
use crate::mounts::MountTable;
use coffer_barrier::Txn;
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::{Call, EngineError, Field, FieldType, Fields, Reply, WriteScope};
use coffer_types::limits::PAGE_NAMES_MAX;
use coffer_types::{Namespace, RowKey, Scope};

type Endpoint = SystemEndpoint<LockedUsersApi>;

const OF_MOUNT: Fields =
    Fields::Typed(&[&[Field::new("mount_accessor", FieldType::Text, "Accessor of an auth method, to list only its users. Default: all.")]]);

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        "locked-users",
        &[Read],
        "Returns the locked users of this namespace and those below it, by auth method.",
        SyncHandler(LockedUsersApi::list),
    )
    .fields(OF_MOUNT)
    .id("locked-users-list"),
    Endpoint::new(
        "locked-users/:mount_accessor/unlock/:alias_identifier",
        &[Update],
        "Unlocks a user.",
        SyncHandler(LockedUsersApi::unlock),
    )
    .writes(WriteScope::Local)
    .id("locked-users-unlock"),
];

/// `sys/locked-users`.
pub struct LockedUsersApi(pub Arc<MountTable>);

/// Names of locked users by the accessor of their auth method.
type UsersByMount = BTreeMap<String, Vec<String>>;

impl SystemApi for LockedUsersApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
    fn has_case_insensitive_names(&self) -> bool {
        true
    }
}

impl LockedUsersApi {
    /// Returns the namespace of an auth method; `None` if the caller's namespace doesn't contain it. Deleted methods belong to root.
    fn namespace_of(&self, call: &Call<'_>, accessor: &str) -> Result<Option<Arc<Namespace>>, EngineError> {
        let router = self.0.router().map_err(|error| EngineError::Unavailable(error.to_string()))?;
        let namespace = router.by_accessor(accessor).map(|mounted| mounted.mount.namespace.clone()).unwrap_or_default();
        Ok(Some(namespace).filter(|namespace| namespace.path.starts_with(&call.mount.namespace.path)))
    }

    /// Returns the locked users by the path of their namespace. Names of unknown users are left out, because they would hide the relevant
    /// ones. Reads at most one page of failures.
    fn locked(&self, call: &Call<'_>, txn: &mut Txn) -> Result<BTreeMap<String, (Arc<Namespace>, UsersByMount)>, EngineError> {
        let rows = keys::lockouts_known();
        let requested = call.data().text("mount_accessor")?.unwrap_or_default();
        let mut found: BTreeMap<String, (Arc<Namespace>, UsersByMount)> = BTreeMap::new();
        for path in txn.stored_paths(&rows, None, PAGE_NAMES_MAX)? {
            let Some((mount, alias)) = path[rows.path.len()..].split_once('/') else { continue };
            let failures: Option<FailedLogins> = txn.get_json(&RowKey::new(Scope::Local, path.clone()))?;
            if !failures.is_some_and(|failures| failures.is_locked(call.now)) || !requested.is_empty() && requested != mount {
                continue;
            }
            let Some(namespace) = self.namespace_of(call, mount)? else { continue };
            let (_, by_mount) = found.entry(namespace.path.clone()).or_insert_with(|| (namespace, UsersByMount::new()));
            by_mount.entry(mount.to_owned()).or_default().push(alias.to_owned());
        }
        Ok(found)
    }

    fn unlock(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let accessor = call.captures.get("mount_accessor");
        if self.namespace_of(call, accessor)?.is_some() {
            unlock(txn, accessor, call.captures.get("alias_identifier"))?;
        }
        Ok(Reply::empty())
    }

    fn list(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let (mut total, mut namespaces) = (0, Vec::new());
        for (path, (namespace, by_mount)) in self.locked(call, txn)? {
            let count: usize = by_mount.values().map(Vec::len).sum();
            total += count;
            let mounts: Vec<_> = by_mount
                .into_iter()
                .map(|(mount, aliases)| json!({ "mount_accessor": mount, "counts": aliases.len(), "alias_identifiers": aliases }))
                .collect();
            let id = if namespace.is_root() { "root" } else { namespace.id.as_str() };
            namespaces.push(json!({ "namespace_id": id, "namespace_path": path, "counts": count, "mount_accessors": mounts }));
        }
        Ok(Reply::json(json!({ "by_namespace": namespaces, "total": total })))
    }
}
