//! `sys/config/`: settings that are changed through the API (CORS, headers of the web interface, audited headers), and the sanitized
//! configuration file.

use serde_json::{Map, json};

use super::CoreOptions;
use crate::base::SystemHandler::SyncHandler;
use crate::base::{SystemApi, SystemEndpoint, SystemHandler, keys};
use crate::mounts::{Cors, DEFAULT_AUDITED_HEADERS, read_audited_headers};
use coffer_barrier::Txn;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::{Access, Call, EngineError, Field, FieldType, Fields, Operation, Reply, WriteScope};

/// `sys/config`.
pub struct ConfigApi(pub CoreOptions);

type Endpoint = SystemEndpoint<ConfigApi>;

const CORS: Fields = Fields::Typed(&[&[
    Field::new("enable", FieldType::Flag, "Whether to enable CORS. false deletes the configuration.").with_default("true"),
    Field::new("allowed_origins", FieldType::List, "Origins whose pages may call this server, or only * for all. Required."),
    Field::new("allowed_headers", FieldType::List, "Request headers that these pages may send, in addition to those of Vault clients."),
    Field::new("allow_credentials", FieldType::Flag, "Accepted for compatibility, without effect: the API uses no cookies."),
]]);
const UI_HEADER: Fields = Fields::Typed(&[&[
    Field::new("values", FieldType::List, "Values of the header. Required."),
    Field::new("multivalue", FieldType::Flag, "Whether a read returns all values. Otherwise it returns only the first one.")
        .with_default("false"),
]]);
const AUDITED_HEADER: Fields = Fields::Typed(&[&[Field::new(
    "hmac",
    FieldType::Flag,
    "Whether audit records contain the hash of the header's value instead of the value.",
)
.with_default("false")]]);

const GROUP_POLICIES: &str = "config/group-policy-application";
const GROUP_POLICY_MODE: Fields = Fields::Typed(&[&[Field::new(
    "group_policy_application_mode",
    FieldType::Text,
    "within_namespace_hierarchy for groups in the token's namespace and below it, or any for groups everywhere. Required.",
)]]);
/// Names of the default mode and of the other one.
const WITHIN: &str = "within_namespace_hierarchy";
const ANY: &str = "any";

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new("config/state/sanitized", &[Read], "Returns the server's configuration without secrets.", SyncHandler(sanitized))
        .id("read-sanitized-configuration-state"),
    sudo("config/cors", &[Read], "Returns the CORS configuration.", SyncHandler(|_, _, txn| cors(txn))).id("cors-read-configuration"),
    sudo(
        "config/cors",
        &[Update],
        "Configures CORS: which web pages may call this server.",
        SyncHandler(|_, call, txn| configure_cors(call, txn)),
    )
    .fields(CORS)
    .id("cors-configure"),
    sudo("config/cors", &[Delete], "Disables CORS and deletes the configuration.", SyncHandler(|_, _, txn| remove(txn, "cors")))
        .id("cors-delete-configuration"),
    sudo(
        GROUP_POLICIES,
        &[Read],
        "Returns which policies of groups in other namespaces apply to a token.",
        SyncHandler(|_, _, txn| group_policies(txn)),
    ),
    sudo(
        GROUP_POLICIES,
        &[Update],
        "Sets which policies of groups in other namespaces apply to a token.",
        SyncHandler(|_, call, txn| set_group_policies(call, txn)),
    )
    .fields(GROUP_POLICY_MODE),
    sudo(
        "config/ui/headers",
        &[List],
        "Lists the names of the response headers that were configured for the web interface.",
        SyncHandler(ui_headers),
    )
    .id("ui-headers-list"),
    sudo(
        "config/ui/headers/:header",
        &[Read],
        "Returns a response header of the web interface.",
        SyncHandler(|_, call, txn| ui_header(call, txn)),
    )
    .fields(UI_HEADER)
    .id("ui-headers-read-configuration"),
    sudo(
        "config/ui/headers/:header",
        &[Update],
        "Sets a response header of the web interface.",
        SyncHandler(|_, call, txn| set_ui_header(call, txn)),
    )
    .fields(UI_HEADER)
    .id("ui-headers-configure"),
    sudo(
        "config/ui/headers/:header",
        &[Delete],
        "Deletes a response header of the web interface.",
        SyncHandler(|_, call, txn| remove(txn, &format!("{UI_HEADERS}{}", header(call)))),
    )
    .id("ui-headers-delete-configuration"),
    sudo(
        "config/auditing/request-headers",
        &[Read],
        "Returns the request headers that audit records contain.",
        SyncHandler(|_, _, txn| audited_headers(txn)),
    )
    .id("auditing-list-request-headers"),
    sudo(
        "config/auditing/request-headers/:header",
        &[Read],
        "Returns how audit records contain a request header.",
        SyncHandler(|_, call, txn| audited(call, txn)),
    )
    .id("auditing-read-request-header-information"),
    sudo(
        "config/auditing/request-headers/:header",
        &[Update],
        "Adds a request header to audit records.",
        SyncHandler(|_, call, txn| audit(call, txn)),
    )
    .fields(AUDITED_HEADER)
    .id("auditing-enable-request-header"),
    sudo(
        "config/auditing/request-headers/:header",
        &[Delete],
        "Removes a request header from audit records.",
        SyncHandler(|_, call, txn| stop_auditing(call, txn)),
    )
    .id("auditing-disable-request-header"),
];

const fn sudo(pattern: &'static str, operations: &'static [Operation], help: &'static str, handler: SystemHandler<ConfigApi>) -> Endpoint {
    Endpoint::new(pattern, operations, help, handler).access(Access::Sudo).writes(WriteScope::Dynamic)
}

fn group_policies(txn: &mut Txn) -> Result<Reply, EngineError> {
    let mode = if txn.exists(&keys::group_policy_application())? { ANY } else { WITHIN };
    Ok(Reply::json(json!({ "group_policy_application_mode": mode })))
}

fn set_group_policies(call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let key = keys::group_policy_application();
    match call.data().required_text("group_policy_application_mode")?.as_str() {
        ANY => txn.put_json(key, &ANY),
        WITHIN if txn.exists(&key)? => txn.delete(key),
        WITHIN => {}
        other => return Err(EngineError::invalid(format!("group_policy_application_mode must be {WITHIN:?} or {ANY:?}, not {other:?}"))),
    }
    Ok(Reply::empty())
}

impl SystemApi for ConfigApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
    fn has_case_insensitive_names(&self) -> bool {
        true
    }
}

fn sanitized(api: &ConfigApi, _: &Call<'_>, _: &mut Txn) -> Result<Reply, EngineError> {
    Ok(Reply::data(api.0.sanitized.clone()))
}

fn remove(txn: &mut Txn, name: &str) -> Result<Reply, EngineError> {
    txn.delete(keys::config(name));
    Ok(Reply::empty())
}

/// Returns the name of the header in lower case.
fn header(call: &Call<'_>) -> String {
    call.captures.get("header").to_ascii_lowercase()
}

fn cors(txn: &mut Txn) -> Result<Reply, EngineError> {
    Ok(match txn.get_json::<Cors>(&keys::config("cors"))? {
        Some(cors) => Reply::json(json!({
            "enabled": cors.enabled,
            "allowed_origins": cors.allowed_origins,
            "allowed_headers": cors.all_headers(),
        })),
        None => Reply::json(json!({ "enabled": false })),
    })
}

fn configure_cors(call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let data = call.data();
    if data.flag("enable")? == Some(false) {
        return remove(txn, "cors");
    }
    let origins = data.texts("allowed_origins")?.unwrap_or_default();
    if origins.is_empty() {
        return Err(EngineError::invalid("at least one origin or the wildcard must be provided"));
    }
    if origins.len() > 1 && origins.iter().any(|origin| origin == "*") {
        return Err(EngineError::invalid("to allow all origins the '*' must be the only value for allowed_origins"));
    }
    let headers = data.texts("allowed_headers")?.unwrap_or_default();
    txn.put_json(keys::config("cors"), &Cors { enabled: true, allowed_origins: origins, allowed_headers: headers });
    Ok(Reply::empty())
}

const UI_HEADERS: &str = "ui-headers/";

fn ui_headers(_: &ConfigApi, _: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let names = txn.children(&keys::configs(UI_HEADERS), None, usize::MAX)?;
    Ok(Reply::keys(names.iter().map(|name| canonical_header(name)).collect()))
}

/// Returns the name of a header as Vault lists it: `X-Frame-Options` for `x-frame-options`.
fn canonical_header(name: &str) -> String {
    let previous = std::iter::once('-').chain(name.chars());
    name.chars().zip(previous).map(|(letter, previous)| if previous == '-' { letter.to_ascii_uppercase() } else { letter }).collect()
}

fn ui_header(call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let key = keys::config(&format!("{UI_HEADERS}{}", header(call)));
    let Some(values) = txn.get_json::<Vec<String>>(&key)? else { return Ok(Reply::not_found()) };
    if call.data().flag("multivalue")?.unwrap_or(false) {
        return Ok(Reply::json(json!({ "values": values })));
    }
    Ok(Reply::json(json!({ "value": values.first() })))
}

fn set_ui_header(call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let values = call.data().texts("values")?.unwrap_or_default();
    if values.is_empty() {
        return Err(EngineError::invalid("header and values must be specified"));
    }
    let name = header(call);
    if name.starts_with("x-vault-") {
        return Err(EngineError::invalid("X-Vault headers cannot be set"));
    }
    txn.put_json(keys::config(&format!("{UI_HEADERS}{name}")), &values);
    Ok(Reply::empty())
}

const AUDITED: &str = "audited-headers/";

fn audited_headers(txn: &mut Txn) -> Result<Reply, EngineError> {
    let headers: Map<_, _> = read_audited_headers(txn)?.into_iter().map(|(name, hmac)| (name, json!({ "hmac": hmac }))).collect();
    Ok(Reply::json(json!({ "headers": headers })))
}

fn audited(call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let hmac = read_audited_headers(txn)?.remove(&header(call));
    let hmac = hmac.ok_or_else(|| EngineError::invalid("Could not find header in config"))?;
    Ok(Reply::data(Map::from_iter([(call.captures.get("header").to_owned(), json!({ "hmac": hmac }))])))
}

fn stop_auditing(call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let name = header(call);
    if DEFAULT_AUDITED_HEADERS.contains(&name.as_str()) {
        txn.put_json(keys::unaudited_header(&name), &true);
    }
    remove(txn, &format!("{AUDITED}{name}"))
}

fn audit(call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    txn.put_json(keys::config(&format!("{AUDITED}{}", header(call))), &call.data().flag("hmac")?.unwrap_or(false));
    Ok(Reply::empty())
}
