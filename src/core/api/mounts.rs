//! `sys/mounts` and `sys/auth`: lists, enables, disables and tunes mounts.
//!
//! Local mounts are written by this cluster, shared ones by the primary, so these endpoints have [`WriteScope::Dynamic`]. Every change writes
//! the table's epoch, so that concurrent changes conflict and a path can't be used twice.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value;

use super::{deletion_protection, mount_config, mount_plugin, mount_view, tune};
use crate::access::lease::LeaseManager;
use crate::base::SystemHandler::{AsyncHandler, SyncHandler};
use crate::base::{NodeContext, SystemApi, SystemEndpoint, enterprise, keys};
use crate::jobs::{JobKind, JobSpec, JobStore};
use crate::mounts;
use crate::mounts::{MountEntry, MountPath, MountTable, MountedEngine, change_epoch};
use coffer_barrier::Txn;
use coffer_plugin::PluginEntry;
use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_sdk::{Access, Call, EngineError, Fields, MountClass, ReadScope, Reply, WriteScope};
use coffer_types::Scope;

/// `sys/mounts`, or `sys/auth`.
#[derive(Clone)]
pub struct MountsApi {
    pub(super) class: MountClass,
    pub(super) context: Arc<NodeContext>,
    pub(super) mounts: Arc<MountTable>,
    pub(super) leases: Arc<LeaseManager>,
    jobs: Arc<JobStore>,
}

type Endpoint = SystemEndpoint<MountsApi>;

static SECRET_ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        "mounts",
        &[Read],
        "Returns the mounted secrets engines, by path.",
        AsyncHandler(|api, call, _| Box::pin(api.list(call))),
    )
    .reads(ReadScope::StoredRows)
    .reads_mount_table()
    .id("mounts-list-secrets-engines"),
    Endpoint::new("mounts/*path/tune", &[Read], "Returns the settings of a secrets engine.", SyncHandler(tune::read))
        .reads(ReadScope::StoredRows)
        .reads_mount_table()
        .fields(Fields::Any)
        .id("mounts-read-tuning-information"),
    Endpoint::new("mounts/*path/tune", &[Update], "Changes settings of a secrets engine.", SyncHandler(tune::write))
        .reads_mount_table()
        .fields(mount_config::TUNE)
        .writes(WriteScope::Dynamic)
        .id("mounts-tune-configuration-parameters"),
    Endpoint::new(
        "mounts/*path",
        &[Read],
        "Returns the properties of a secrets engine.",
        AsyncHandler(|api, call, _| Box::pin(api.read(call))),
    )
    .reads(ReadScope::StoredRows)
    .reads_mount_table()
    .fields(Fields::Any)
    .id("mounts-read-configuration"),
    Endpoint::new(
        "mounts/*path",
        &[Update],
        "Mounts a secrets engine at a path.",
        AsyncHandler(|api, call, txn| Box::pin(api.enable(call, txn))),
    )
    .reads_mount_table()
    .fields(mount_config::ENABLE)
    .writes(WriteScope::Dynamic)
    .id("mounts-enable-secrets-engine"),
    Endpoint::new(
        "mounts/*path",
        &[Delete],
        "Unmounts a secrets engine, revokes its leases and deletes its data.",
        AsyncHandler(|api, call, txn| Box::pin(api.disable(call, txn))),
    )
    .reads_mount_table()
    .fields(Fields::Any)
    .writes(WriteScope::Dynamic)
    .id("mounts-disable-secrets-engine"),
];

static AUTH_ENDPOINTS: &[Endpoint] = &[
    Endpoint::new("auth", &[Read], "Returns the enabled auth methods, by path.", AsyncHandler(|api, call, _| Box::pin(api.list(call))))
        .reads(ReadScope::StoredRows)
        .reads_mount_table()
        .id("auth-list-enabled-methods"),
    Endpoint::new("auth/*path/tune", &[Read], "Returns the settings of an auth method.", SyncHandler(tune::read))
        .reads(ReadScope::StoredRows)
        .reads_mount_table()
        .fields(Fields::Any)
        .access(Access::Sudo)
        .id("auth-read-tuning-information"),
    Endpoint::new("auth/*path/tune", &[Update], "Changes settings of an auth method.", SyncHandler(tune::write))
        .reads_mount_table()
        .fields(mount_config::TUNE)
        .access(Access::Sudo)
        .writes(WriteScope::Dynamic)
        .id("auth-tune-configuration-parameters"),
    Endpoint::new(
        "auth/*path",
        &[Read],
        "Returns the properties of an auth method.",
        AsyncHandler(|api, call, _| Box::pin(api.read(call))),
    )
    .reads(ReadScope::StoredRows)
    .reads_mount_table()
    .fields(Fields::Any)
    .access(Access::Sudo)
    .id("auth-read-configuration"),
    Endpoint::new(
        "auth/*path",
        &[Update],
        "Enables an auth method at a path.",
        AsyncHandler(|api, call, txn| Box::pin(api.enable(call, txn))),
    )
    .reads_mount_table()
    .fields(mount_config::ENABLE)
    .access(Access::Sudo)
    .writes(WriteScope::Dynamic)
    .id("auth-enable-method"),
    Endpoint::new(
        "auth/*path",
        &[Delete],
        "Disables an auth method, revokes its tokens and deletes its data.",
        AsyncHandler(|api, call, txn| Box::pin(api.disable(call, txn))),
    )
    .reads_mount_table()
    .critical()
    .fields(Fields::Any)
    .access(Access::Sudo)
    .writes(WriteScope::Dynamic)
    .id("auth-disable-method"),
];

/// Returns the requested mount path.
fn path_of<'a>(call: &Call<'a>) -> Result<&'a str, EngineError> {
    let path = call.captures.get("path").trim_end_matches('/');
    // These are the settings of a mount.
    if path.is_empty() || path.ends_with("/tune") { Err(EngineError::Unsupported) } else { Ok(path) }
}

impl MountsApi {
    /// Creates the API for mounts of `class`.
    pub fn new(
        class: MountClass,
        context: Arc<NodeContext>,
        mounts: Arc<MountTable>,
        leases: Arc<LeaseManager>,
        jobs: Arc<JobStore>,
    ) -> Self {
        Self { class, context, mounts, leases, jobs }
    }
}

impl SystemApi for MountsApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        match self.class {
            MountClass::Secret => SECRET_ENDPOINTS,
            MountClass::Auth => AUTH_ENDPOINTS,
        }
    }
}

impl MountsApi {
    pub(super) fn router(&self) -> Result<Arc<crate::mounts::router::Router>, EngineError> {
        self.mounts.router().map_err(|error| EngineError::Internal(error.to_string()))
    }

    async fn list(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let namespace = &call.mount.namespace;
        let mut mounts = BTreeMap::new();
        let router = self.router()?;
        let stored: Vec<_> = router.in_namespace(&namespace.id).filter(|mounted| mounted.class == self.class).collect();
        self.await_plugins(&stored).await?;
        for mounted in stored {
            mounts.insert(shown_path(mounted).to_owned(), Value::Object(mount_view::info(mounted)));
        }
        for mounted in self.mounts.built_ins_of(namespace).filter(|mounted| mounted.class == self.class) {
            mounts.insert(shown_path(&mounted).to_owned(), Value::Object(mount_view::info(&mounted)));
        }
        Ok(Reply::data(mounts.into_iter().collect()))
    }

    async fn read(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let path = path_of(call)?;
        let router = self.router()?;
        let (namespace, full) = (&call.mount.namespace, mounts::full_path(self.class, path));
        let built_in = self.mounts.built_in_at(namespace, &full).map(|(mounted, _)| mounted);
        let mounted = router.at(&namespace.id, &full).cloned().or(built_in).ok_or_else(|| {
            EngineError::invalid(match self.class {
                MountClass::Secret => format!("No secret engine mount at {path}/"),
                MountClass::Auth => format!("No auth engine at {path}/"),
            })
        })?;
        self.await_plugins(&[&mounted]).await?;
        Ok(Reply::data(mount_view::info(&mounted)))
    }

    async fn enable(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let (path, data) = (path_of(call)?, call.data());
        check_path(path)?;
        if self.class == MountClass::Secret && is_reserved(path) {
            return Err(EngineError::invalid(format!("cannot mount \"{path}/\"")));
        }
        let (mut row, plugin) = self.requested_row(call, txn)?;
        let is_lockable = plugin.is_none() && self.mounts.is_lockable(self.class, &row);
        let config = &mount_config::section(data, "config")?;
        mount_config::change(&mut row, self.class, is_lockable, config)?;
        [data, config].into_iter().try_for_each(|sent| mount_config::change_identity_key(txn, &call.mount.namespace.id, &mut row, sent))?;
        mount_config::check_new_ttls(&row.config, self.mounts.system_ttls())?;
        let scope = if data.flag("local")?.unwrap_or(false) { Scope::Local } else { Scope::Shared };
        let (namespace, router) = (&call.mount.namespace, self.router()?);
        change_epoch(txn, scope, &namespace.id)?;
        let full = mounts::full_path(self.class, path);
        if let Some(child) = self.mounts.namespaces()?.along(&[namespace.path.as_str(), &full].concat()).last()
            && child.namespace.path.len() > namespace.path.len()
        {
            return Err(EngineError::invalid(format!("existing namespace at {}", namespace.relative(&child.namespace.path))));
        }
        router.check_free(&namespace.id, &full).map_err(|error| EngineError::invalid(error.to_string()))?;
        for scope in [Scope::Local, Scope::Shared] {
            if txn.exists(&keys::mount(scope, &namespace.id, self.class, path))? {
                return Err(EngineError::invalid(format!("path is already in use at {path}/")));
            }
        }
        deletion_protection::update_mount(call, scope, &mut row)?;
        // Aliases of users are found by the accessor, so two mounts must never share one.
        while row.accessor.is_empty() || router.by_accessor(&row.accessor).is_some() {
            mounts::identify(&mut row, self.class, self.context.entropy.as_ref());
        }
        if row.seal_wrap || row.external_entropy_access {
            // Not in the response: a warning would change its status, which clients check.
            tracing::warn!(namespace = %namespace.path, path = full, "seal_wrap and external_entropy_access have no effect on this mount");
        }
        // The primary tries the plugin of a shared mount.
        if let Some(entry) = plugin.filter(|_| scope == Scope::Local || !txn.reader().role().is_secondary()) {
            row.plugin = Some(self.try_plugin(entry, &row).await?);
        }
        txn.put_json(keys::mount(scope, &namespace.id, self.class, path), &row);
        Ok(Reply::empty())
    }

    /// Returns the row of the mount to enable, without identity and configuration, and its external plugin.
    fn requested_row(&self, call: &Call<'_>, txn: &mut Txn) -> Result<(MountEntry, Option<PluginEntry>), EngineError> {
        let data = call.data();
        let mut kind = data.text("type")?.unwrap_or_default();
        let mut options = data.text_map("options")?.filter(|options| !options.is_empty());
        if kind == "plugin" {
            let name = data.text("plugin_name")?.or(mount_config::section(data, "config")?.text("plugin_name")?);
            kind = name
                .filter(|name| !name.is_empty())
                .ok_or_else(|| EngineError::invalid("plugin_name must be provided for plugin backend"))?;
        }
        if kind.is_empty() {
            return Err(EngineError::invalid("backend type must be specified as a string"));
        }
        if self.class == MountClass::Secret
            && let Some(version) = kind.strip_prefix("kv-v").filter(|version| ["1", "2"].contains(version))
        {
            options.get_or_insert_default().insert("version".to_owned(), version.to_owned());
            kind = "kv".to_owned();
        }
        if kind == "token" && self.class == MountClass::Auth {
            return Err(EngineError::invalid("token credential backend cannot be instantiated"));
        }
        let engine = self.mounts.kind(self.class, &kind);
        if ["system", "identity", "cubbyhole", "token"].contains(&kind.as_str())
            || kind.starts_with("ns_")
            || engine.is_some_and(|engine| !engine.mountable)
        {
            return Err(EngineError::invalid(format!("mount type of \"{kind}\" is not mountable")));
        }
        let plugin = mount_plugin::select(txn, self.class, &kind, data)?;
        if engine.is_none() && plugin.is_none() {
            let explanation = enterprise::explain_missing_mount_type(&kind).map(|text| format!(". {text}")).unwrap_or_default();
            return Err(EngineError::invalid(format!("plugin not found in the catalog: {kind}{explanation}")));
        }
        if let Some(version) = options.as_ref().and_then(|options| options.get("version")).filter(|_| plugin.is_none()) {
            match (self.class, kind.as_str()) {
                (MountClass::Secret, "kv") if ["1", "2"].contains(&version.as_str()) => {}
                (MountClass::Secret, "kv") => return Err(EngineError::invalid(format!("invalid version provided: {version}"))),
                (MountClass::Secret, _) => {
                    return Err(EngineError::invalid(format!("secrets engine \"{kind}\" does not allow setting a version")));
                }
                (MountClass::Auth, _) => {
                    return Err(EngineError::invalid(format!("auth method \"{kind}\" does not allow setting a version")));
                }
            }
        }
        let mut row = mounts::default_row(&kind);
        row.description = data.text("description")?.unwrap_or_default();
        row.options = options;
        row.seal_wrap = data.flag("seal_wrap")?.unwrap_or(false);
        row.external_entropy_access = data.flag("external_entropy_access")?.unwrap_or(false);
        Ok((row, plugin))
    }

    async fn disable(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let path = path_of(call)?;
        if self.class == MountClass::Auth && path == "token" {
            return Err(EngineError::invalid("token credential backend cannot be disabled"));
        }
        if self.class == MountClass::Secret && is_reserved(path) {
            return Err(EngineError::invalid(format!("cannot unmount \"{path}/\"")));
        }
        let at = MountPath { namespace: &call.mount.namespace, class: self.class, path };
        let Some((scope, row)) = at.find_row(txn)? else { return Ok(Reply::empty()) };
        at.check_unprotected(&row)?;
        // Revoking the caller's token now would interrupt the request. The cleanup then revokes all tokens of the mount.
        if !self.leases.is_revoked_with_mount(txn, call.caller, &row.uuid)? {
            self.revoke_leases(call, &at, scope, JobKind::DisableMount { mount_id: row.uuid.clone() }).await?;
        }
        at.disable(txn, scope, row)?;
        Ok(Reply::empty())
    }

    /// Revokes the leases of the mount `at` in a job. A secondary revokes those of a shared mount when the change is replicated.
    pub(super) async fn revoke_leases(&self, call: &Call<'_>, at: &MountPath<'_>, scope: Scope, kind: JobKind) -> Result<(), EngineError> {
        if !self.context.store.capabilities().may_write(scope) {
            return Ok(());
        }
        self.leases.run_job(&self.jobs, &JobSpec::new(kind, at.namespace.id.clone(), at.complete()).started_by(call.caller)).await
    }
}

/// Returns the path in responses of `sys/mounts` and `sys/auth`.
pub(super) fn shown_path(mounted: &MountedEngine) -> &str {
    match mounted.class {
        MountClass::Secret => mounted.mount.local_path(),
        MountClass::Auth => mounted.mount.local_path().trim_start_matches("auth/"),
    }
}

/// Reports whether `path` is reserved for the core.
pub(super) fn is_reserved(path: &str) -> bool {
    let first = path.split('/').next().unwrap_or(path);
    ["sys", "auth", "cubbyhole", "identity", "audit"].contains(&first)
}

/// Rejects paths that policies can't refer to: `*` and `+` would match other mounts too. Spaces within names are valid.
pub(super) fn check_path(path: &str) -> Result<(), EngineError> {
    match path.trim() == path && !path.contains(|c: char| c == '*' || c == '+' || c.is_whitespace() && c != ' ') {
        true => Ok(()),
        false => Err(EngineError::invalid("path cannot contain '*' or '+', nor begin or end with whitespace")),
    }
}
