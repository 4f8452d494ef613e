//! Information about the server: versions, host, log levels, and Vault endpoints with constant responses.

use serde_json::json;

use super::monitor;
use crate::base::SystemHandler::{AsyncHandler, SyncHandler};
use crate::base::{SystemApi, SystemEndpoint};
use coffer_barrier::Txn;
use coffer_pool::run_blocking;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::{Call, EngineError, Field, FieldType, Fields, HandlerFuture, Reply, WriteScope};
use coffer_telemetry as telemetry;
use coffer_types::{API_VERSION, build_date};

/// `sys/version-history`, `sys/host-info`, `sys/loggers`.
pub struct ServerInfoApi;

type Endpoint = SystemEndpoint<ServerInfoApi>;

const LEVEL: Fields =
    Fields::Typed(&[&[Field::new("level", FieldType::Text, "Log level: trace, debug, info, warn, error or off. Required.")]]);

static ENDPOINTS: &[Endpoint] = &[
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
    .streams()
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

fn versions() -> Reply {
    let info = json!({ API_VERSION: { "previous_version": null, "timestamp_installed": null, "build_date": build_date() } });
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
