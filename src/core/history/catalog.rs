//! Maps rows to objects of the API, and decides what the caller may do with them. Paths and permissions are those of today.

use std::collections::HashMap;
use std::sync::Arc;

use serde_json::Value;

use super::objects::CoreObject;
use super::objects::kinds::{core_row_kind, engine_row_kind};
use super::reader::Coverage;
use super::{History, HistoryReader};
use crate::access::mfa::rows::MfaMethod;
use crate::access::policy::Acl;
use crate::base::history_keys::Stamp;
use crate::base::{NamespaceRow, Namespaces, keys};
use crate::mounts::{MountPath, MountTombstone, MountedEngine, Router, full_path, mount_api_path, split_class};
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::undo::{Phase, RowKind, UndoFn};
use coffer_sdk::{Call, EngineError, MountClass, Operation, root_rotation};
use coffer_types::sudo::requires_sudo;
use coffer_types::{Namespace, NamespaceId, RowKey, Scope, Timestamp};

pub(super) enum Handler {
    Core(Phase, CoreObject),
    Engine(Phase, UndoFn, Arc<MountedEngine>),
    /// The row is a part of the object.
    None,
}

/// The object that a row belongs to.
pub(super) struct Object {
    pub namespace: Arc<Namespace>,
    /// Complete API path.
    pub path: String,
    /// The path that people use too: that of a mount or namespace itself, or of a secret without `data/`.
    pub short_path: Option<String>,
    /// The complete path of an entity or a group by its name.
    pub name_path: Option<String>,
    pub handler: Handler,
    pub is_in_disabled_mount: bool,
    has_case_insensitive_name: bool,
}

impl Object {
    pub fn is_tombstone(&self) -> bool {
        matches!(self.handler, Handler::Core(_, CoreObject::MountTombstone | CoreObject::NamespaceTombstone))
    }

    pub fn phase(&self) -> Option<Phase> {
        match self.handler {
            Handler::Core(phase, _) | Handler::Engine(phase, ..) => Some(phase),
            Handler::None => None,
        }
    }

    /// Reports whether the object is at `prefix`, or in that folder.
    pub fn is_below(&self, prefix: &str) -> bool {
        [&self.path].into_iter().chain(&self.short_path).chain(&self.name_path).any(|path| is_below(path, prefix))
    }
}

pub(super) fn is_below(path: &str, prefix: &str) -> bool {
    let folder = prefix.trim_end_matches('/');
    folder.is_empty() || path.strip_prefix(folder).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// The effect of the byte limit on a mount, or on a namespace's `sys/`.
pub(crate) struct Shortening {
    pub path: String,
    /// The time from which it has all changes.
    pub start: Timestamp,
    /// The time from which it lacks only the creation of objects.
    pub values_start: Timestamp,
}

/// The history as one request sees it.
pub(crate) struct Catalog<'a> {
    pub(super) history: &'a History,
    pub(super) call: &'a Call<'a>,
    pub reader: HistoryReader,
    acl: Arc<Acl>,
    has_sudo: bool,
    router: Arc<Router>,
    namespaces: Arc<Namespaces>,
    disabled_mounts: HashMap<String, Option<Arc<MountedEngine>>>,
}

impl<'a> Catalog<'a> {
    pub fn new(history: &'a History, call: &'a Call<'a>, acl: Arc<Acl>, txn: &Txn) -> Result<Self, EngineError> {
        Ok(Self {
            history,
            call,
            reader: history.reader(txn)?,
            acl,
            has_sudo: call.has_sudo(),
            router: history.mounts.router()?,
            namespaces: history.ctx.namespaces()?,
            disabled_mounts: HashMap::new(),
        })
    }

    /// Returns the object of `row`, if it is in the namespace of the request or below it.
    pub(super) fn object(&mut self, row: &RowKey) -> Result<Option<Object>, BarrierError> {
        let object = if row.path.starts_with(keys::OWN) { self.core_object(row)? } else { self.engine_object(row)? };
        let Some(object) = object else { return Ok(None) };
        Ok(self.contains(&object.namespace)?.then_some(object))
    }

    /// An earlier namespace at the path of the request's belongs to another tenant, and so do its children.
    fn contains(&self, namespace: &Namespace) -> Result<bool, BarrierError> {
        let own = &self.call.mount.namespace;
        if namespace.id == own.id || own.id.is_root() {
            return Ok(true);
        }
        let is_below = namespace.path.len() > own.path.len() && namespace.path.starts_with(&own.path);
        if !is_below || self.namespaces.by_id(&namespace.id).is_some() {
            return Ok(is_below);
        }
        let Some(deleted) = self.reader.stamps(&keys::namespace_tombstone(&namespace.id), Stamp(0))?.pop() else { return Ok(false) };
        let own_row = keys::namespace(own.path.trim_end_matches('/'));
        let Some(changed) = self.reader.first_stamp(&own_row, deleted)? else { return Ok(true) };
        Ok(self.reader.former_json::<NamespaceRow>(&own_row, changed)?.is_some_and(|row| row.id == own.id))
    }

    /// Returns the paths whose history the byte limit has shortened.
    pub fn shortened(&mut self, scopes: &[Scope]) -> Result<Vec<Shortening>, BarrierError> {
        let mut shortened = Vec::new();
        for &scope in scopes {
            for (partition, horizon) in self.reader.horizons(scope)? {
                let Some(path) = self.partition_path(&partition)? else { continue };
                shortened.push(Shortening {
                    path: self.call.mount.namespace.relative(&path).to_owned(),
                    start: horizon.time(),
                    values_start: self.reader.start_of(scope, &partition, Coverage::Values)?.time(),
                });
            }
        }
        Ok(shortened)
    }

    /// Returns the complete path of a partition that the caller has any access to.
    fn partition_path(&mut self, partition: &str) -> Result<Option<String>, BarrierError> {
        let located = match keys::split_namespace(partition) {
            Some((id, _)) => self.namespace(&id)?.map(|namespace| (format!("{}sys/", namespace.path), namespace)),
            None => {
                self.mount(partition.trim_end_matches('/'))?.map(|mounted| (mounted.mount.path.clone(), mounted.mount.namespace.clone()))
            }
        };
        let Some((path, namespace)) = located else { return Ok(None) };
        Ok((self.contains(&namespace)? && self.acl.reaches(&path)).then_some(path))
    }

    /// Reports whether the complete `path` is within the namespace of the request, and the caller has any access to it.
    pub fn reaches(&self, path: &str) -> bool {
        path.starts_with(&self.call.mount.namespace.path) && self.acl.reaches(path)
    }

    pub(super) fn is_in_deleted_namespace(&self, object: &Object) -> bool {
        self.namespaces.by_id(&object.namespace.id).is_none()
    }

    pub(super) fn is_visible(&self, object: &Object) -> bool {
        let needs_sudo = object.is_tombstone() || object.is_in_disabled_mount || self.is_in_deleted_namespace(object);
        let is_locked = self.namespaces.along(&object.path).any(|entry| entry.row.unlock_key_hash.is_some());
        (self.has_sudo || !needs_sudo) && !is_locked && self.allows(object, Operation::Read, &object.path)
    }

    /// Reports whether the caller may run `operation` on a complete `path` of the object, with any values and without approval.
    pub(super) fn allows(&self, object: &Object, operation: Operation, path: &str) -> bool {
        let needs_sudo = requires_sudo(object.namespace.relative(path));
        let allows_lower_case = || self.acl.ignoring_case().allows_any_fields(operation, &path.to_lowercase(), needs_sudo);
        self.acl.allows_any_fields(operation, path, needs_sudo) && (!object.has_case_insensitive_name || allows_lower_case())
    }

    pub(super) fn controls_recovery(&self, object: &Object) -> bool {
        self.acl.controls_recovery(&object.path)
    }

    fn namespace(&self, id: &NamespaceId) -> Result<Option<Arc<Namespace>>, BarrierError> {
        if let Some(namespace) = self.namespaces.by_id(id) {
            return Ok(Some(namespace.clone()));
        }
        Ok(self.reader.get_json(&keys::namespace_tombstone(id))?.map(|path| Arc::new(Namespace { id: id.clone(), path })))
    }

    fn mount(&mut self, id: &str) -> Result<Option<Arc<MountedEngine>>, BarrierError> {
        if let Some(mounted) = self.router.by_id(id) {
            return Ok(Some(mounted.clone()));
        }
        if !self.disabled_mounts.contains_key(id) {
            self.disabled_mounts.insert(id.to_owned(), self.open_disabled(id)?.map(Arc::new));
        }
        Ok(self.disabled_mounts[id].clone())
    }

    fn open_disabled(&self, id: &str) -> Result<Option<MountedEngine>, BarrierError> {
        for scope in [Scope::Shared, Scope::Local] {
            if let Some(tombstone) = self.reader.get_json::<MountTombstone>(&keys::mount_tombstone(scope, id))?
                && let Some(namespace) = self.namespace(&tombstone.namespace)?
            {
                return Ok(self.history.mounts.open_disabled(scope, &namespace, tombstone));
            }
        }
        Ok(None)
    }

    fn engine_object(&mut self, row: &RowKey) -> Result<Option<Object>, BarrierError> {
        let Some((mount_id, name)) = row.path.split_once('/') else { return Ok(None) };
        let Some(mounted) = self.mount(mount_id)? else { return Ok(None) };
        let Some((kind, backend)) = mounted.engine() else { return Ok(None) };
        let mount = &mounted.mount;
        let path = root_rotation::api_path(backend.engine(), name).unwrap_or_else(|| (kind.api_path)(mount, name));
        let is_versioned = mount.options.get("version").is_some_and(|version| version == "2");
        Ok(Some(Object {
            namespace: mount.namespace.clone(),
            short_path: path.strip_prefix("data/").filter(|_| is_versioned).map(|secret| [&mount.path, secret].concat()),
            path: [mount.path.as_str(), &path].concat(),
            name_path: None,
            handler: match engine_row_kind(kind.history, &row.path) {
                Some((RowKind::Object(phase, undo), _)) => Handler::Engine(phase, undo, mounted.clone()),
                _ => Handler::None,
            },
            is_in_disabled_mount: self.router.by_id(mount_id).is_none(),
            has_case_insensitive_name: backend.has_case_insensitive_names(),
        }))
    }

    fn core_object(&self, row: &RowKey) -> Result<Option<Object>, BarrierError> {
        let Some(((kind, name), (namespace_id, rest))) = core_row_kind(row.scope, &row.path).zip(keys::split_namespace(&row.path)) else {
            return Ok(None);
        };
        let RowKind::Object(phase, kind) = kind else {
            // Of all parts, only these are secret.
            let Some((entity, _)) = name.split_once('/').filter(|_| rest.starts_with("identity/mfa-key/")) else { return Ok(None) };
            return self.locate(&namespace_id, &format!("identity/entity/id/{entity}"), None);
        };
        let object = match kind {
            CoreObject::Plain(folder) | CoreObject::Final(folder) | CoreObject::Quota(folder) => {
                self.locate(&namespace_id, &[folder, name].concat(), None)?
            }
            CoreObject::SnapshotSchedule => self.locate(&namespace_id, &format!("sys/storage/raft/snapshot-auto/config/{name}"), None)?,
            CoreObject::OidcKey => self.locate(&namespace_id, &format!("identity/oidc/key/{name}"), None)?,
            CoreObject::OidcClient => self.locate(&namespace_id, &format!("identity/oidc/client/{name}"), None)?,
            CoreObject::MfaMethod => {
                let kind = self.reader.last_json::<MfaMethod>(row)?.map_or("totp", |method| method.kind());
                self.locate(&namespace_id, &format!("identity/mfa/method/{kind}/{name}"), None)?
            }
            CoreObject::ManagedKey => {
                let kind = self.last_text(row, "kind")?.unwrap_or_else(|| "pkcs11".to_owned());
                self.locate(&namespace_id, &format!("sys/managed-keys/{kind}/{name}"), None)?
            }
            CoreObject::Plugin => {
                let without_version = name.rsplit_once('/').map_or(name, |(plugin, _)| plugin);
                self.locate(&namespace_id, &format!("sys/plugins/catalog/{without_version}"), None)?
            }
            CoreObject::Entity => self.locate_identity(&namespace_id, "entity", name, row)?,
            CoreObject::Group => self.locate_identity(&namespace_id, "group", name, row)?,
            CoreObject::Alias => {
                let id = name.rsplit('/').next().unwrap_or(name);
                self.locate(&namespace_id, &format!("identity/entity-alias/id/{id}"), None)?
            }
            CoreObject::Mount => {
                let Some((namespace_id, class, path)) = keys::split_mount(&row.path) else { return Ok(None) };
                self.locate_mount(&namespace_id, class, path)?
            }
            CoreObject::MountTombstone => {
                let Some(tombstone) = self.reader.get_json::<MountTombstone>(row)? else { return Ok(None) };
                let Some(namespace) = self.namespace(&tombstone.namespace)? else { return Ok(None) };
                let (class, path) = split_class(namespace.relative(&tombstone.path));
                self.locate_mount(&namespace.id, class, path)?
            }
            CoreObject::Namespace => {
                let Some(NamespaceRow { id, .. }) = self.reader.last_json(row)? else { return Ok(None) };
                self.locate_namespace(&Namespace { id, path: format!("{name}/") })?
            }
            CoreObject::NamespaceTombstone => {
                let Some(path) = self.reader.get_json::<String>(row)? else { return Ok(None) };
                self.locate_namespace(&Namespace { id: NamespaceId::new(name), path })?
            }
        };
        Ok(object.map(|object| Object { handler: Handler::Core(phase, kind), ..object }))
    }

    fn last_text(&self, row: &RowKey, field: &str) -> Result<Option<String>, BarrierError> {
        Ok(self.reader.last_json::<Value>(row)?.and_then(|value| Some(value.get(field)?.as_str()?.to_owned())))
    }

    fn locate_identity(&self, namespace: &NamespaceId, kind: &str, id: &str, row: &RowKey) -> Result<Option<Object>, BarrierError> {
        let Some(object) = self.locate(namespace, &format!("identity/{kind}/id/{id}"), None)? else { return Ok(None) };
        let name_path = self.last_text(row, "name")?.map(|name| format!("{}identity/{kind}/name/{name}", object.namespace.path));
        Ok(Some(Object { name_path, ..object }))
    }

    /// Reports whether this site has a local mount besides cubbyholes, also a disabled one.
    pub fn has_local_mounts(&self) -> Result<bool, BarrierError> {
        let is_local =
            |mounted: &Arc<MountedEngine>| mounted.mount.scope == Scope::Local && mounted.engine().is_some_and(|(kind, _)| kind.mountable);
        Ok(self.router.all().any(is_local) || !self.reader.view.list(&keys::mount_tombstones(Scope::Local), None, 1)?.is_empty())
    }

    fn locate_mount(&self, namespace: &NamespaceId, class: MountClass, path: &str) -> Result<Option<Object>, BarrierError> {
        self.locate(namespace, &mount_api_path(class, path), Some(&full_path(class, path)))
    }

    pub(super) fn has_restored_mount_at(&self, path: &str) -> bool {
        let path = MountPath::parse(&self.namespaces, path);
        self.router.at(&path.namespace.id, &path.full()).is_some_and(|mounted| mounted.row.config.restored_ms.is_some())
    }

    /// A namespace is an object of the nearest existing one above it.
    fn locate_namespace(&self, namespace: &Namespace) -> Result<Option<Object>, BarrierError> {
        if !self.contains(namespace)? {
            return Ok(None);
        }
        let path = namespace.path.trim_end_matches('/');
        let (parent_path, name) = path.split_at(path.rfind('/').map_or(0, |slash| slash + 1));
        let above = self.namespaces.of_path(parent_path);
        self.locate(&above.id, &format!("{}sys/namespaces/{name}", above.relative(parent_path)), Some(above.relative(path)))
    }

    fn locate(&self, namespace: &NamespaceId, path: &str, short_path: Option<&str>) -> Result<Option<Object>, BarrierError> {
        Ok(self.namespace(namespace)?.map(|namespace| Object {
            path: [&namespace.path, path].concat(),
            short_path: short_path.map(|path| [&namespace.path, path].concat()),
            name_path: None,
            handler: Handler::None,
            is_in_disabled_mount: false,
            has_case_insensitive_name: short_path.is_none(),
            namespace,
        }))
    }
}
