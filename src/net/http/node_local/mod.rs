//! Node-local endpoints: each node serves them itself, sealed or not. They return bare JSON instead of the envelope.
//!
//! None of them needs a token. Not here: endpoints that policies protect (`core`).

mod health;
mod metrics;
mod probes;

pub use metrics::replace_response;

use LocalHandler::{AsyncHandler, SyncHandler};
use futures::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::body_budget::anonymous_too_large;
use super::parse::RequestHead;
use super::response::HttpResponse;
use super::serve::RequestSource;
use coffer_core::node::seal::SealError;
use coffer_core::{Core, RawRequest};
use coffer_sdk::Operation::{self, Read, Update};
use coffer_sdk::openapi::RouteBase;
use coffer_sdk::{self as engine, Access, EndpointOf, Field, FieldType, Fields, Route, RouteError, WriteScope, find_endpoint};
use coffer_types::json_object;
use coffer_types::limits::BODY_BYTES_FREE;

/// Context of a handler.
struct LocalRequest<'a> {
    core: &'a Core,
    head: &'a RequestHead,
    raw: &'a RawRequest,
    /// Whether requests have not reached the active node for longer than a failover takes.
    has_lost_active: bool,
}

#[derive(Clone, Copy)]
enum LocalHandler {
    SyncHandler(fn(LocalRequest<'_>) -> HttpResponse),
    AsyncHandler(for<'a> fn(LocalRequest<'a>) -> BoxFuture<'a, HttpResponse>),
}

type Endpoint = EndpointOf<LocalHandler>;

const fn endpoint(pattern: &'static str, operations: &'static [Operation], help: &'static str, handler: LocalHandler) -> Endpoint {
    Endpoint::new(pattern, operations, help, handler).access(Access::Unauthenticated).writes(WriteScope::Nothing)
}

const INIT: Fields = Fields::Open(&[&[
    Field::new("secret_shares", FieldType::Integer, "Number of unseal shares to create. Required."),
    Field::new("secret_threshold", FieldType::Integer, "Number of unseal shares that are required to unseal. Required."),
    Field::new("pgp_keys", FieldType::List, "PGP keys in base64 that encrypt the unseal shares, one for each."),
    Field::new("recovery_shares", FieldType::Integer, "With auto-unseal: number of recovery shares, instead of secret_shares."),
    Field::new("recovery_threshold", FieldType::Integer, "With auto-unseal: number of recovery shares that are required."),
    Field::new("recovery_pgp_keys", FieldType::List, "PGP keys in base64 that encrypt the recovery shares, one for each."),
    Field::new("root_token_pgp_key", FieldType::Text, "PGP key in base64 that encrypts the root token."),
    Field::new("stored_shares", FieldType::Integer, "Without effect, as in Vault."),
]]);
const UNSEAL: Fields = Fields::Open(&[&[
    Field::new("key", FieldType::Text, "One unseal share. Required unless reset is true."),
    Field::new("reset", FieldType::Flag, "Whether to discard the shares that were entered before.").with_default("false"),
    Field::new("migrate", FieldType::Flag, "Whether the share is for a migration of the seal.").with_default("false"),
]]);
const JOIN: Fields = Fields::Open(&[&[
    Field::new("leader_api_addr", FieldType::Text, "URL of the API of any unsealed node of the cluster. Required without auto_join."),
    Field::new("auto_join", FieldType::Text, "Expression that discovers the nodes, such as `provider=k8s namespace=vault`."),
    Field::new("auto_join_scheme", FieldType::Text, "Scheme of discovered nodes: http or https.").with_default("https"),
    Field::new("auto_join_port", FieldType::Integer, "API port of discovered nodes.").with_default("8200"),
    Field::new(
        "leader_ca_cert",
        FieldType::Text,
        "CA certificate that verifies the node's certificate, as PEM. Default: the system's CAs.",
    ),
    Field::new("leader_client_cert", FieldType::Text, "Client certificate for the node's API, as PEM."),
    Field::new("leader_client_key", FieldType::Text, "Private key of the client certificate, as PEM."),
    Field::new("leader_tls_servername", FieldType::Text, "Name in the node's certificate. Default: the host of leader_api_addr."),
    Field::new("retry", FieldType::Flag, "Whether to respond immediately and retry in the background until the node has joined.")
        .with_default("false"),
    Field::new("non_voter", FieldType::Flag, "Whether the node joins as a learner, which replicates data but doesn't vote.")
        .with_default("false"),
]]);

/// Endpoints below `sys/`, without placeholders.
static ENDPOINTS: &[Endpoint] = &[
    endpoint(
        "health",
        &[Read],
        "Returns the state of this node, also as the HTTP status.",
        SyncHandler(|request| health::response(&request.core.health(), request.core.has_standby_reads(), request.head)),
    )
    .id("read-health-status"),
    endpoint("live", &[Read], "Reports that the process runs (liveness probe).", SyncHandler(|call| probes::live(call.core))),
    endpoint(
        "ready",
        &[Read],
        "Reports whether requests to this node are served (readiness probe), or with rollout=true whether a rolling update may continue. \
         Status 503 comes with the reason.",
        AsyncHandler(|request| Box::pin(ready(request))),
    ),
    endpoint(
        "ready/portable",
        &[Read],
        "Reports whether this node is ready, and its site can issue and renew portable tokens and leases.",
        SyncHandler(|request| {
            probes::portable(probes::ready(request.core.health_kind(), request.has_lost_active), request.core.can_commit_portable())
                .respond(request.core, request.head.query("replication_set"))
        }),
    ),
    endpoint(
        "ready/primary",
        &[Read],
        "Reports whether this is the active node of the primary, and accepts shared writes.",
        SyncHandler(|request| {
            probes::primary(request.core.health_kind(), request.core.is_primary())
                .respond(request.core, request.head.query("replication_set"))
        }),
    ),
    endpoint(
        "seal-status",
        &[Read],
        "Returns whether this node is sealed, and how many unseal shares were entered.",
        SyncHandler(|request| result(request.core.seal().status())),
    )
    .id("seal-status"),
    endpoint(
        "seal-backend-status",
        &[Read],
        "Returns for each seal whether this node's last call to it has succeeded.",
        SyncHandler(|request| result(request.core.seal().backend_status())),
    )
    .id("seal-backend-status"),
    endpoint(
        "sites/removals",
        &[Read],
        "Returns the signed notes that void the certificates of stolen sites.",
        SyncHandler(|request| removal_notes(request.core)),
    ),
    endpoint("leader", &[Read], "Returns the address of the active node.", SyncHandler(|request| leader(request.core))).id("leader-status"),
    endpoint("init", &[Read], "Returns whether the cluster is initialized.", SyncHandler(|request| is_initialized(request.core)))
        .id("read-initialization-status"),
    endpoint("init", &[Update], "Initializes a new cluster.", AsyncHandler(|request| Box::pin(init(request))))
        .fields(INIT)
        .id("initialize-system"),
    endpoint("unseal", &[Update], "Enters one unseal share.", AsyncHandler(|request| Box::pin(unseal(request))))
        .fields(UNSEAL)
        .id("unseal"),
    endpoint("storage/raft/join", &[Update], "Joins this node to a cluster.", AsyncHandler(|request| Box::pin(join(request)))).fields(JOIN),
    endpoint(
        "internal/ui/feature-flags",
        &[Read],
        "Returns the enabled feature flags, of which there are none.",
        SyncHandler(|_| HttpResponse::json(200, &json!({ "feature_flags": null }))),
    )
    .id("internal-ui-list-enabled-feature-flags"),
];

/// Returns the routes for the API description.
pub fn routes() -> Vec<&'static Route> {
    engine::routes(ENDPOINTS)
}

fn leader(core: &Core) -> HttpResponse {
    match core.leader() {
        Ok(status) => HttpResponse::json(200, &status),
        Err(sealed) => HttpResponse::error(503, sealed.to_string()),
    }
}

fn removal_notes(core: &Core) -> HttpResponse {
    match core.replication().removal_notes() {
        Ok(notes) => HttpResponse::json(200, &json!({ "notes": notes })),
        Err(error) => HttpResponse::error(503, error.to_string()),
    }
}

fn is_initialized(core: &Core) -> HttpResponse {
    HttpResponse::json(200, &json!({ "initialized": core.seal().is_initialized() }))
}

async fn ready(LocalRequest { core, head, has_lost_active, .. }: LocalRequest<'_>) -> HttpResponse {
    let readiness = match head.query("rollout").map_or(Some(false), coffer_types::parse_bool) {
        Some(false) => probes::ready(core.health_kind(), has_lost_active),
        Some(true) => probes::rollout(core, has_lost_active).await,
        None => return HttpResponse::json(400, &serde_json::json!({ "errors": ["rollout must be true or false"] })),
    };
    readiness.respond(core, head.query("replication_set"))
}

async fn init(request: LocalRequest<'_>) -> HttpResponse {
    match fields(request.raw) {
        Ok(fields) => result(request.core.seal().init(fields).await),
        Err(response) => response,
    }
}

async fn unseal(request: LocalRequest<'_>) -> HttpResponse {
    match fields(request.raw) {
        Ok(fields) => result(request.core.seal().unseal(fields).await),
        Err(response) => response,
    }
}

async fn join(request: LocalRequest<'_>) -> HttpResponse {
    match fields(request.raw) {
        Ok(fields) => result(request.core.seal().join(fields).await),
        Err(response) => response,
    }
}

/// Serves node-local endpoints; `None` for all other paths. `has_lost_active`: see [`LocalRequest`].
pub async fn local(
    core: &Core,
    head: &RequestHead,
    raw: &RawRequest,
    origin: RequestSource,
    has_lost_active: bool,
) -> Option<HttpResponse> {
    let path = head.path.as_str().strip_prefix("sys/")?;
    if path == "metrics" && head.operation == Read && origin == (RequestSource::Client { unauthenticated_metrics: true }) {
        return Some(metrics::response(head, raw));
    }
    match find_endpoint(ENDPOINTS, head.operation, path) {
        Ok((endpoint, _)) => {
            let request = LocalRequest { core, head, raw, has_lost_active };
            Some(match endpoint.handler {
                SyncHandler(handler) => handler(request),
                AsyncHandler(handler) => handler(request).await,
            })
        }
        Err(RouteError::Operation) if head.operation == Operation::Help => Some(help(path)),
        Err(RouteError::Operation) => Some(HttpResponse::errors(405, Vec::new())),
        Err(RouteError::Path) => None,
    }
}

fn help(path: &str) -> HttpResponse {
    let routes: Vec<&'static Route> = routes().into_iter().filter(|route| route.pattern == path).collect();
    HttpResponse::json(200, &engine::help::answer(path, &RouteBase::system(), &routes))
}

/// Returns the response to all other requests while the node is sealed.
pub fn while_sealed(head: &RequestHead) -> HttpResponse {
    match head.path.as_str() {
        // Nothing to do.
        "sys/seal" | "sys/step-down" if head.operation == Update => HttpResponse::empty(204),
        _ => HttpResponse::error(503, "Vault is sealed"),
    }
}

/// Requests that a standby rejects instead of forwarding.
pub fn on_standby(head: &RequestHead) -> Option<HttpResponse> {
    let is_seal = head.path.as_str() == "sys/seal" && head.operation == Update;
    is_seal.then(|| HttpResponse::error(500, "vault cannot seal when in standby mode; please restart instead"))
}

/// The fields of a body; `null` means absent.
fn fields<T: DeserializeOwned>(raw: &RawRequest) -> Result<T, HttpResponse> {
    if raw.body.len() > BODY_BYTES_FREE {
        return Err(anonymous_too_large());
    }
    let mut map = json_object::parse(&raw.body).map_err(|error| HttpResponse::error(400, error.to_string()))?;
    map.retain(|_, value| !value.is_null());
    serde_json::from_value(Value::Object(map))
        .map_err(|_| HttpResponse::error(400, "failed to parse JSON input: a field has the wrong type"))
}

fn result<T: Serialize>(result: Result<T, SealError>) -> HttpResponse {
    match result {
        Ok(value) => HttpResponse::json(200, &value),
        Err(error) => error_response(&error),
    }
}

fn error_response(error: &SealError) -> HttpResponse {
    let status = match error {
        SealError::Invalid(_) => 400,
        SealError::Sealed | SealError::Standby | SealError::Unavailable(_) => 503,
        SealError::Unknown(_) | SealError::Failed(_) => 500,
    };
    HttpResponse::error(status, error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_have_no_placeholders_and_a_help_text() {
        for route in routes() {
            assert!(!route.pattern.contains([':', '*']) && route.help.ends_with('.'), "{route:?}");
            let text = String::from_utf8_lossy(help(route.pattern).body()).into_owned();
            assert!(text.contains(route.help) && text.contains(&format!("/sys/{}", route.pattern)), "{text}");
        }
        let find = |operation, path| find_endpoint(ENDPOINTS, operation, path).map(|(endpoint, _)| endpoint.route.id);
        assert_eq!(find(Update, "init"), Ok("initialize-system"));
        assert_eq!(find(Update, "health"), Err(RouteError::Operation));
        assert_eq!(find(Read, "health/x"), Err(RouteError::Path));
    }
}
