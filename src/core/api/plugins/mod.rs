//! `sys/plugins/`: the catalog of built-in engines and external plugins, pinned versions, reloads and status.

mod entries;
mod pins;
mod reload;
mod status;

use std::sync::Arc;

use serde_json::json;

use crate::base::SystemHandler::{AsyncHandler, SyncHandler};
use crate::base::{NodeContext, SystemApi, SystemEndpoint, SystemHandler};
use crate::mounts::{MountTable, Router};
use crate::set::Replication;
use coffer_audit as audit;
use coffer_plugin::PluginType;
use coffer_sdk::Operation::{self, Delete, List, Read, Update};
use coffer_sdk::{Access, Call, EngineError, Field, FieldType, Fields, Reply, WriteScope};

/// `sys/plugins/`.
pub struct PluginsApi {
    /// Reports what the nodes support.
    pub context: Arc<NodeContext>,
    /// Built-in engines, and running plugins.
    pub mounts: Arc<MountTable>,
    /// Performance replication.
    pub replication: Arc<Replication>,
    /// Kinds of audit devices.
    pub audit_kinds: &'static [&'static audit::AuditDeviceKind],
}

type Endpoint = SystemEndpoint<PluginsApi>;

const NO_CONTAINERS: &str = "Not supported: plugins are files in plugin_directory, not containers or downloads.";
const VERSION: &[Field] = &[Field::new("version", FieldType::Text, "Semantic version of the plugin, such as v1.2.0.")];
const REGISTRATION: &[Field] = &[
    Field::new("command", FieldType::Text, "Name of the binary in plugin_directory. Required."),
    Field::new("sha256", FieldType::Text, "SHA-256 of the binary, in hexadecimal. Required."),
    Field::new("sha_256", FieldType::Text, "Former name of sha256."),
    Field::new("args", FieldType::List, "Arguments of the process."),
    Field::new("env", FieldType::List, "Variables of the process, as NAME=value. Never returned."),
    Field::refused("oci_image", FieldType::Text, NO_CONTAINERS),
    Field::refused("runtime", FieldType::Text, NO_CONTAINERS),
    Field::refused("download", FieldType::Flag, NO_CONTAINERS),
];
const SCOPE: &[Field] =
    &[Field::new("scope", FieldType::Text, "global, to reload on all nodes and secondaries. Default: the active node.")];
const TARGET: &[Field] = &[
    Field::new("plugin", FieldType::Text, "Plugin whose mounts to reload. Required without mounts."),
    Field::new("mounts", FieldType::List, "Paths of the mounts to reload. Required without plugin."),
];
const RELOAD: &str = "Restarts external plugins, and drops the caches and connections of built-in engines.";
const ENTRY: &str = "plugins/catalog/:type/:name";
const PIN: &str = "plugins/pins/:type/:name";
const RUNTIME: &str = "plugins/runtimes/catalog/:type/:name";

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new("plugins/catalog", &[Read], "Returns the names of all plugins, by type.", SyncHandler(entries::all))
        .fields(Fields::Any)
        .id("plugins-catalog-list-plugins"),
    Endpoint::new("plugins/catalog/:type", &[List], "Lists the plugins of a type.", SyncHandler(entries::list))
        .fields(Fields::Any)
        .id("plugins-catalog-list-plugins-with-type"),
    sudo(ENTRY, &[Read], "Returns the properties of a plugin.", SyncHandler(entries::read))
        .fields(Fields::Open(&[VERSION]))
        .id("plugins-catalog-read-plugin-configuration-with-type"),
    sudo(
        ENTRY,
        &[Update],
        "Registers an external plugin, after running it once.",
        AsyncHandler(|api, call, txn| Box::pin(entries::register(api, call, txn))),
    )
    .fields(Fields::Open(&[REGISTRATION, VERSION]))
    .id("plugins-catalog-register-plugin-with-type"),
    sudo(ENTRY, &[Delete], "Removes an external plugin from the catalog.", SyncHandler(entries::deregister))
        .fields(Fields::Open(&[VERSION]))
        .id("plugins-catalog-remove-plugin-with-type"),
    sudo("plugins/pins", &[Read], "Lists the pinned versions of plugins.", SyncHandler(pins::list)),
    sudo(PIN, &[Read], "Returns the pinned version of a plugin.", SyncHandler(pins::read)),
    sudo(PIN, &[Update], "Pins the version that all mounts of a plugin run after their next reload.", SyncHandler(pins::write))
        .fields(Fields::Open(&[VERSION])),
    sudo(PIN, &[Delete], "Removes the pin of a plugin.", SyncHandler(pins::delete)),
    Endpoint::new("plugins/reload/backend", &[Update], RELOAD, AsyncHandler(|api, call, txn| Box::pin(reload::mounts(api, call, txn))))
        .fields(Fields::Typed(&[TARGET, SCOPE]))
        .writes(WriteScope::Dynamic)
        .id("plugins-reload-backends"),
    Endpoint::new("plugins/reload/:type/:name", &[Update], RELOAD, AsyncHandler(|api, call, txn| Box::pin(reload::plugin(api, call, txn))))
        .fields(Fields::Typed(&[SCOPE]))
        .writes(WriteScope::Dynamic)
        .id("plugins-reload"),
    Endpoint::new(
        "plugins/status",
        &[Read],
        "Returns the state of each mount of an external plugin, and which nodes and sites have the binaries.",
        AsyncHandler(|api, _, txn| Box::pin(status::read(api, txn))),
    ),
    sudo(
        "plugins/runtimes/catalog",
        &[Read, List],
        "Lists the runtimes of plugins, of which there are none.",
        SyncHandler(|_, _, _| Ok(Reply::json(json!({ "runtimes": [] })))),
    ),
    sudo(RUNTIME, &[Read], "Reports that the runtime doesn't exist.", SyncHandler(|_, _, _| Ok(Reply::not_found()))),
    sudo(
        RUNTIME,
        &[Update, Delete],
        "Returns an error, because no plugin runs in a container.",
        SyncHandler(|_, _, _| Err(EngineError::invalid(NO_CONTAINERS))),
    )
    .writes(WriteScope::Nothing),
];

const fn sudo(pattern: &'static str, operations: &'static [Operation], help: &'static str, handler: SystemHandler<PluginsApi>) -> Endpoint {
    Endpoint::new(pattern, operations, help, handler).fields(Fields::Any).access(Access::Sudo)
}

impl SystemApi for PluginsApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

impl PluginsApi {
    fn router(&self) -> Result<Arc<Router>, EngineError> {
        self.mounts.router().map_err(|error| EngineError::Unavailable(error.to_string()))
    }
}

fn type_and_name<'c>(call: &Call<'c>) -> Result<(PluginType, &'c str), EngineError> {
    Ok((call.captures.get("type").parse()?, call.captures.get("name")))
}

fn requested_version(call: &Call<'_>) -> Result<String, EngineError> {
    crate::mounts::catalog::canonical(&call.data().text("version")?.unwrap_or_default())
}
