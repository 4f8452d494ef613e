//! Events about key-value secrets, databases and control groups, under Vault's names: see `api::events`.

use std::collections::HashSet;
use std::sync::Arc;

use serde_json::{Map, Value, json};

use crate::api::{Event, EventsApi};
use crate::base::{NodeContext, Response};
use crate::mounts::{MountBackend, MountTable, MountedEngine};
use crate::pipeline::prepare::AuthorizedRequest;
use coffer_barrier::{Txn, decrypt_value};
use coffer_sdk::Operation::{self, Create, Delete, Patch, Read, Update};
use coffer_sdk::{Caller, Mount, VersionChange};
use coffer_state_machine::{AppliedEntry, RowWrite};
use coffer_types::{Namespace, RowKey, Scope};

/// Sends events to the subscribed clients.
pub struct EventPublisher {
    pub context: Arc<NodeContext>,
    pub mounts: Arc<MountTable>,
    pub events: EventsApi,
}

/// Returns the event of a completed request, if it has one.
fn event_of(request: &AuthorizedRequest<'_>, response: &Response, change: Option<&VersionChange>) -> Option<Event> {
    if matches!(request.target.mounted.opened, MountBackend::System) {
        return verdict_event(request, response);
    }
    if request.target.mounted.row.kind == "database" {
        return database_event(&request.target.mounted, request.target.path, request.operation);
    }
    if let Some((change, (_, secret))) = change.zip(operation_of_v2(request.target.path, request.operation)) {
        return version_event(&request.target.mounted, secret, change);
    }
    let version = response.data.as_ref().and_then(|data| data.get("version")).and_then(Value::as_u64);
    event(&request.target.mounted, request.target.path, request.operation, version)
}

fn verdict_event(request: &AuthorizedRequest<'_>, response: &Response) -> Option<Event> {
    let field = |name| request.ctx.request.data.text(name).ok().flatten().unwrap_or_default();
    let (operation, details) = match request.target.route.pattern {
        "control-group/authorize" => {
            ("approved", json!({ "approved": response.data.as_ref().and_then(|data| data.get("approved")).map(Value::to_string) }))
        }
        "control-group/deny" => ("denied", json!({ "reason": field("reason") })),
        _ => return None,
    };
    Some(control_group_event(operation, &request.target.mounted.mount.namespace, &request.identity.caller, &field("accessor"), details))
}

pub fn control_group_event(operation: &str, namespace: &Namespace, caller: &Caller, accessor: &str, details: Value) -> Event {
    const PATH: &str = "sys/control-group/requests";
    let entity_name = caller.entity.as_ref().map_or("", |entity| &entity.name);
    let mut metadata = coffer_types::object(details);
    let fields =
        [("operation", operation), ("path", PATH), ("accessor", accessor), ("entity_id", &caller.entity_id), ("entity_name", entity_name)];
    metadata.extend(fields.map(|(name, value)| (name.to_owned(), value.into())));
    Event {
        kind: format!("control-group/{operation}"),
        path: format!("{}{PATH}", namespace.path),
        namespace: namespace.path.clone(),
        metadata,
        plugin: json!({ "mount_class": "system", "mount_path": "sys/", "plugin": "system" }),
    }
}

impl EventPublisher {
    /// Sends the events of a completed request.
    pub fn publish_request(&self, request: &AuthorizedRequest<'_>, response: &Response, change: Option<&VersionChange>) {
        self.events.publish(|| event_of(request, response, change));
        if request.operation == Delete {
            self.events.publish(|| erased_data_event(&request.target.mounted, request.target.path));
        }
        if self.events.has_clients() && response.written.is_some() && request.target.route.is_undo {
            let objects = response.data.as_ref().and_then(|data| data.get("objects")?.as_array());
            for object in objects.into_iter().flatten() {
                self.events.publish(|| self.undo_event(request, object));
            }
        }
    }

    fn undo_event(&self, request: &AuthorizedRequest<'_>, object: &Value) -> Option<Event> {
        let operation = match object["action"].as_str()? {
            "restored" => Update,
            "deleted" => Delete,
            _ => return None,
        };
        let path = [&request.target.mounted.mount.namespace.path, object["path"].as_str()?].concat();
        let namespace = self.context.namespaces().ok()?.of_path(&path).clone();
        let router = self.mounts.router().ok()?;
        let (mounted, below) = router.find(&namespace.id, namespace.relative(&path))?;
        event(mounted, below, operation, None)
    }

    /// Returns the change of versions that `txn` writes, if a client may receive its event.
    pub fn version_change(&self, request: &AuthorizedRequest<'_>, txn: &mut Txn) -> Option<Box<VersionChange>> {
        let mounted = &request.target.mounted;
        if !self.events.has_clients() || mounted.row.kind != "kv" {
            return None;
        }
        let (_, secret) = operation_of_v2(request.target.path, request.operation)?;
        let key = RowKey::new(mounted.mount.scope, format!("{}/metadata/{secret}", mounted.mount.id));
        txn.written_rows().find(|(written, _)| **written == key)?;
        VersionChange::in_row(txn.get(&key).ok()??.expose()).map(Box::new)
    }

    fn replicated_change(&self, row: &RowWrite) -> Option<VersionChange> {
        VersionChange::in_row(decrypt_value(&self.context.keys().ok()?.keyring, &row.key, row.value.as_ref()?).ok()?.expose())
    }

    /// Sends events about the key-value secrets that a secondary has received from its primary.
    pub fn publish_replicated_secrets(&self, applied: &AppliedEntry) {
        if !self.events.has_clients() || !self.context.store.role().is_secondary() {
            return;
        }
        let Ok(router) = self.mounts.router() else { return };
        let rows = applied.rows.iter().filter(|row| row.key.scope == Scope::Shared);
        let rows = rows.filter_map(|row| Some((row.key.path.split_once('/')?, row)));
        let written: HashSet<(&str, &str)> =
            rows.clone().filter(|(_, row)| row.value.is_some()).filter_map(|((id, name), _)| Some((id, version_row(name)?.0))).collect();
        for ((id, name), row) in rows {
            let exists = row.value.is_some();
            self.events.publish(|| {
                let mounted = router.by_id(id).filter(|mounted| mounted.plugin.is_none())?;
                if let Some(secret) = name.strip_prefix("metadata/")
                    && let Some(change) = self.replicated_change(row)
                {
                    return version_event(mounted, secret, &change);
                }
                let (path, version) = request_of_row(is_version_2(&mounted.mount), name, exists, |secret| written.contains(&(id, secret)))?;
                event(mounted, &path, if exists { Update } else { Delete }, version)
            });
            if !exists {
                self.events.publish(|| erased_data_event(router.by_id(id)?, name));
            }
        }
    }
}

/// Returns the path of a request that changes this row of a key-value store, and the version that it writes.
fn request_of_row(is_version_2: bool, name: &str, exists: bool, has_new_version: impl Fn(&str) -> bool) -> Option<(String, Option<u64>)> {
    if !is_version_2 {
        return Some((name.strip_prefix("plain/")?.to_owned(), None));
    }
    if let Some((secret, version)) = version_row(name) {
        return exists.then(|| (format!("data/{secret}"), Some(version)));
    }
    let is_reported = name == "config" || name.strip_prefix("metadata/").is_some_and(|secret| !exists || !has_new_version(secret));
    is_reported.then(|| (name.to_owned(), None))
}

/// Returns the secret and the version whose value is in this row.
fn version_row(name: &str) -> Option<(&str, u64)> {
    let (secret, version) = name.strip_prefix("version/")?.rsplit_once('/')?;
    Some((secret, version.parse().ok()?))
}

fn is_version_2(mount: &Mount) -> bool {
    mount.options.get("version").is_some_and(|version| version == "2")
}

fn event(mounted: &MountedEngine, path: &str, operation: Operation, current_version: Option<u64>) -> Option<Event> {
    if mounted.row.kind != "kv" || !operation.is_write() {
        return None;
    }
    let mount = &mounted.mount;
    let (version, operation, secret) = if is_version_2(mount) {
        let (operation, secret) = operation_of_v2(path, operation)?;
        ("v2", operation, format!("data/{secret}"))
    } else {
        ("v1", if operation == Delete { "delete" } else { "write" }, path.to_owned())
    };
    let data_path = format!("{}{secret}", mount.local_path());
    let mut metadata = Map::from_iter([
        ("operation".to_owned(), operation.into()),
        ("path".to_owned(), format!("{}{path}", mount.local_path()).into()),
        ("data_path".to_owned(), data_path.as_str().into()),
        ("modified".to_owned(), "true".into()),
    ]);
    if let Some(current) = current_version {
        metadata.insert("current_version".to_owned(), current.to_string().into());
    }
    Some(of_mount(mounted, format!("kv-{version}/{operation}"), &data_path, metadata))
}

/// Follows a `metadata-delete`, on which Vault's proxy evicts no data.
fn erased_data_event(mounted: &MountedEngine, path: &str) -> Option<Event> {
    if !is_version_2(&mounted.mount) {
        return None;
    }
    let secret = path.strip_prefix("metadata/")?;
    event(mounted, &format!("data/{secret}"), Delete, None)
}

/// Vault's proxy evicts only the versions that the event names.
fn version_event(mounted: &MountedEngine, secret: &str, change: &VersionChange) -> Option<Event> {
    let (endpoint, field, versions) = match change {
        VersionChange::DeleteNewest(version) => return event(mounted, &format!("data/{secret}"), Delete, Some(*version)),
        VersionChange::Delete(versions) => ("delete", "deleted_versions", versions),
        VersionChange::Undelete(versions) => ("undelete", "undeleted_versions", versions),
        VersionChange::Destroy(versions) => ("destroy", "destroyed_versions", versions),
    };
    let mut event = event(mounted, &format!("{endpoint}/{secret}"), Update, None)?;
    event.metadata.insert(field.to_owned(), json!(versions).to_string().into());
    Some(event)
}

fn database_event(mounted: &MountedEngine, path: &str, operation: Operation) -> Option<Event> {
    let (endpoint, name) = path.split_once('/')?;
    let operation = match (endpoint, operation) {
        ("config", Create | Update) => "config-write",
        ("config", Delete) => "config-delete",
        ("creds", Read) => "creds-create",
        ("roles", Create) => "role-create",
        ("roles", Update) => "role-update",
        ("roles", Delete) => "role-delete",
        ("static-roles", Create) => "static-role-create",
        ("static-roles", Update) => "static-role-update",
        ("static-roles", Delete) => "static-role-delete",
        ("rotate-role", Update) => "rotate",
        ("reload" | "reset" | "rotate-root", Update) => endpoint,
        _ => return None,
    };
    let path = format!("{}{path}", mounted.mount.local_path());
    let metadata = coffer_types::object(json!({ "operation": operation, "path": path, "name": name, "modified": "true" }));
    Some(of_mount(mounted, format!("database/{operation}"), &path, metadata))
}

/// `path` is relative to the namespace.
fn of_mount(mounted: &MountedEngine, kind: String, path: &str, metadata: Map<String, Value>) -> Event {
    let MountedEngine { mount, row, .. } = mounted;
    Event {
        kind,
        path: format!("{}{path}", mount.namespace.path),
        namespace: mount.namespace.path.clone(),
        metadata,
        plugin: json!({ "mount_class": "secret", "mount_accessor": mount.accessor, "mount_path": mount.local_path(), "plugin": row.kind }),
    }
}

/// Returns Vault's name of a change, and the path of the secret.
fn operation_of_v2(path: &str, operation: Operation) -> Option<(&'static str, &str)> {
    let (endpoint, secret) = path.split_once('/').unwrap_or((path, ""));
    let name = match (endpoint, operation) {
        ("data", Create | Update) => "data-write",
        ("data", Patch) => "data-patch",
        ("data", Delete) => "data-delete",
        ("metadata", Create | Update) => "metadata-write",
        ("metadata", Patch) => "metadata-patch",
        ("metadata", Delete) => "metadata-delete",
        ("delete", _) => "delete",
        ("undelete", _) => "undelete",
        ("destroy", _) => "destroy",
        ("config", Create | Update) => "config-write",
        _ => return None,
    };
    Some((name, secret))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_of_version_2_have_the_names_of_vault() {
        for (path, operation, expected) in [
            ("data/a/b", Create, Some(("data-write", "a/b"))),
            ("data/a", Delete, Some(("data-delete", "a"))),
            ("metadata/a", Patch, Some(("metadata-patch", "a"))),
            ("undelete/a", Update, Some(("undelete", "a"))),
            ("config", Update, Some(("config-write", ""))),
            ("search", Update, None),
        ] {
            assert_eq!(operation_of_v2(path, operation), expected, "{path}");
        }
    }
}
