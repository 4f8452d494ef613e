//! Information about the server: plugin catalog, versions, host, log levels, and Vault endpoints with constant responses.

use std::sync::Arc;

use serde_json::{Value, json};

use super::monitor;
use super::mount_view::builtin_version;
use crate::base::SystemHandler::{AsyncHandler, SyncHandler};
use crate::base::{SystemApi, SystemEndpoint};
use crate::mounts::MountTable;
use coffer_audit as audit;
use coffer_barrier::Txn;
use coffer_pool::run_blocking;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::{Access, Call, EngineError, Field, FieldType, Fields, HandlerFuture, MountClass, Reply, WriteScope};
use coffer_telemetry as telemetry;
use coffer_types::{API_VERSION, BUILD_DATE};

/// `sys/plugins/catalog`, `sys/version-history`, `sys/host-info`, `sys/loggers`.
pub struct ServerInfoApi {
    /// Kinds of engines.
    pub mounts: Arc<MountTable>,
    /// Kinds of audit devices.
    pub audit_kinds: &'static [&'static audit::AuditDeviceKind],
}

type Endpoint = SystemEndpoint<ServerInfoApi>;

const LEVEL: Fields =
    Fields::Typed(&[&[Field::new("level", FieldType::Text, "Log level: trace, debug, info, warn, error or off. Required.")]]);

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new("plugins/catalog", &[Read], "Returns the names of all plugins, by type.", SyncHandler(|api, _, _| Ok(api.catalog())))
        .fields(Fields::Any)
        .id("plugins-catalog-list-plugins"),
    Endpoint::new("plugins/catalog/:type", &[List], "Lists the plugins of a type.", SyncHandler(list))
        .fields(Fields::Any)
        .id("plugins-catalog-list-plugins-with-type"),
    Endpoint::new("plugins/catalog/:type/:name", &[Read], "Returns the properties of a plugin.", SyncHandler(plugin))
        .fields(Fields::Any)
        .access(Access::Sudo)
        .id("plugins-catalog-read-plugin-configuration-with-type"),
    Endpoint::new(
        "plugins/catalog/:type/:name",
        &[Update, Delete],
        "Returns an error, because all engines are built in.",
        SyncHandler(|_, _, _| Err(no_plugins())),
    )
    .fields(Fields::Any)
    .access(Access::Sudo)
    .writes(WriteScope::Nothing),
    Endpoint::new("version-history", &[List], "Returns the version of this server.", SyncHandler(|_, _, _| Ok(versions())))
        .id("version-history"),
    Endpoint::new(
        "host-info",
        &[Read],
        "Returns processors, disks, memory and operating system of the active node's host.",
        AsyncHandler(host),
    )
    .id("collect-host-information"),
    Endpoint::new(
        "monitor",
        &[Read],
        "Returns the log of the node that receives the request, until the client disconnects.",
        SyncHandler(|_, call, _| monitor::follow(call)),
    )
    .fields(monitor::FIELDS)
    .id("monitor"),
    Endpoint::new("loggers", &[Read], "Returns the log levels of the active node.", SyncHandler(loggers))
        .id("loggers-read-verbosity-level"),
    Endpoint::new("loggers", &[Update], "Sets the log level of all loggers of the active node.", SyncHandler(set_loggers))
        .fields(LEVEL)
        .writes(WriteScope::Nothing)
        .id("loggers-update-verbosity-level"),
    Endpoint::new("loggers", &[Delete], "Resets all loggers of the active node to the configured level.", SyncHandler(reset_loggers))
        .writes(WriteScope::Nothing)
        .id("loggers-revert-verbosity-level"),
    Endpoint::new("loggers/:name", &[Read], "Returns the level of one logger of the active node.", SyncHandler(loggers))
        .id("loggers-read-verbosity-level-for"),
    Endpoint::new("loggers/:name", &[Update], "Sets the level of one logger of the active node.", SyncHandler(set_loggers))
        .fields(LEVEL)
        .writes(WriteScope::Nothing)
        .id("loggers-update-verbosity-level-for"),
    Endpoint::new("loggers/:name", &[Delete], "Resets one logger of the active node to the configured level.", SyncHandler(reset_loggers))
        .writes(WriteScope::Nothing)
        .id("loggers-revert-verbosity-level-for"),
    Endpoint::new(
        "internal/counters/requests",
        &[Read],
        "Returns an error, because Vault has removed this endpoint.",
        SyncHandler(|_, _, _| Err(removed())),
    )
    .fields(Fields::Any)
    .id("internal-count-requests"),
    Endpoint::new(
        "experiments",
        &[Read],
        "Returns the available experiments, of which there are none.",
        SyncHandler(|_, _, _| Ok(Reply::json(json!({ "available": [], "enabled": [] })))),
    )
    .fields(Fields::Any),
];

impl SystemApi for ServerInfoApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

fn list(api: &ServerInfoApi, call: &Call<'_>, _: &mut Txn) -> Result<Reply, EngineError> {
    Ok(Reply::keys(api.names(class_of(call.captures.get("type"))?)))
}

fn plugin(api: &ServerInfoApi, call: &Call<'_>, _: &mut Txn) -> Result<Reply, EngineError> {
    api.plugin(call.captures.get("type"), call.captures.get("name"))
}

fn no_plugins() -> EngineError {
    EngineError::invalid("external plugins are not supported: all engines are built in")
}

fn versions() -> Reply {
    let info = json!({ API_VERSION: { "previous_version": null, "timestamp_installed": null, "build_date": BUILD_DATE } });
    Reply::json(json!({ "keys": [API_VERSION], "key_info": info }))
}

fn host<'a>(_: &'a ServerInfoApi, call: &'a Call<'a>, _: &'a mut Txn) -> HandlerFuture<'a> {
    let now = call.now;
    Box::pin(async move {
        let info = run_blocking(move || telemetry::host_info(now)).await;
        info.map(Reply::json).map_err(|error| EngineError::Internal(error.to_string()))
    })
}

fn loggers(_: &ServerInfoApi, call: &Call<'_>, _: &mut Txn) -> Result<Reply, EngineError> {
    let name = logger(call);
    let levels = telemetry::log_levels().into_iter().filter(|(logger, _)| name.is_none_or(|name| name == *logger));
    Ok(Reply::data(levels.map(|(logger, level)| (logger.to_owned(), level.to_string().into())).collect()))
}

fn set_loggers(_: &ServerInfoApi, call: &Call<'_>, _: &mut Txn) -> Result<Reply, EngineError> {
    let text = call.data().text("level")?.filter(|level| !level.is_empty()).ok_or_else(|| EngineError::invalid("level is required"))?;
    let level = telemetry::Level::parse(&text)
        .ok_or_else(|| EngineError::invalid("invalid level: it must be trace, debug, info, warn, error or off"))?;
    telemetry::override_log_level(logger(call), level).map_err(|error| EngineError::invalid(error.to_string()))?;
    Ok(Reply::empty())
}

fn reset_loggers(_: &ServerInfoApi, call: &Call<'_>, _: &mut Txn) -> Result<Reply, EngineError> {
    telemetry::reset_log_level(logger(call)).map_err(|error| EngineError::invalid(error.to_string()))?;
    Ok(Reply::empty())
}

/// Returns the logger in the path; `None` for all.
fn logger<'a>(call: &Call<'a>) -> Option<&'a str> {
    Some(call.captures.get("name")).filter(|name| !name.is_empty())
}

fn removed() -> EngineError {
    EngineError::NotFound("The functionality has been removed on this path".to_owned())
}

fn class_of(text: &str) -> Result<Option<MountClass>, EngineError> {
    match text {
        "secret" => Ok(Some(MountClass::Secret)),
        "auth" => Ok(Some(MountClass::Auth)),
        "database" => Ok(None),
        other => Err(EngineError::invalid(format!("\"{other}\" is not a supported plugin type"))),
    }
}

impl ServerInfoApi {
    /// Returns the plugins of a type; `None` for databases.
    fn names(&self, class: Option<MountClass>) -> Vec<String> {
        let kinds = self.mounts.kinds().iter();
        let mut names: Vec<String> = match class {
            None => kinds.flat_map(|kind| (kind.plugins)()).map(str::to_owned).collect(),
            Some(class) => kinds.filter(|kind| kind.class == class && kind.mountable).map(|kind| kind.name.to_owned()).collect(),
        };
        names.sort();
        names
    }

    fn catalog(&self) -> Reply {
        let types = [("auth", Some(MountClass::Auth)), ("database", None), ("secret", Some(MountClass::Secret))];
        let mut catalog = json!({ "audit": self.audit_kinds.iter().map(|kind| kind.name).collect::<Vec<_>>() });
        let mut detailed: Vec<Value> = Vec::new();
        for (plugin_type, class) in types {
            let names = self.names(class);
            detailed.extend(names.iter().map(|name| {
                json!({ "type": plugin_type, "name": name, "version": builtin_version(), "builtin": true, "deprecation_status": "supported" })
            }));
            catalog[plugin_type] = names.into();
        }
        catalog["detailed"] = detailed.into();
        Reply::json(catalog)
    }

    fn plugin(&self, class: &str, name: &str) -> Result<Reply, EngineError> {
        if !self.names(class_of(class)?).iter().any(|existing| existing == name) {
            return Ok(Reply::not_found());
        }
        Ok(Reply::json(json!({
            "name": name, "command": "", "args": null, "sha256": "", "builtin": true,
            "version": builtin_version(), "deprecation_status": "supported",
        })))
    }
}
