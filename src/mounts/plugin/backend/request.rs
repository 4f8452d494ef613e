//! Requests to a plugin. Pure.

use prost::Message;
use serde_json::{Map, Value};

use super::nanos;
use crate::wire::pb;
use coffer_sdk::{Access, Call, ClientConnection, EngineError, Mount, base64};

/// A request to a plugin. It contains no token.
#[derive(Clone)]
pub struct PluginRequest(pub(super) pb::Request);

impl PluginRequest {
    /// Creates a request of the server itself, to a mount of the plugin `name`.
    pub fn new(operation: &str, path: &str, mount: &Mount, name: &str) -> Self {
        Self(pb::Request {
            operation: operation.to_owned(),
            path: path.to_owned(),
            data: json_text(&Map::new()),
            mount_point: mount.path.clone(),
            mount_type: name.to_owned(),
            mount_accessor: mount.accessor.clone(),
            ..pb::Request::default()
        })
    }

    /// Creates the request of a client, with the headers that `passthrough` names.
    pub fn of_call(call: &Call<'_>, name: &str, passthrough: &[String]) -> Self {
        let Call { request, caller, mount, .. } = call;
        let accessor = caller.accessor.as_ref().map(|accessor| accessor.as_str());
        let token_hash = caller.token_key.as_deref().or(accessor).map(|key| blake3::hash([mount.id.as_str(), key].concat().as_bytes()));
        let headers = request.headers.iter().filter(|(name, _)| is_listed(passthrough, name));
        Self(pb::Request {
            id: request.id.to_string(),
            data: json_text(&request.data.0),
            headers: headers.map(|(name, values)| (canonical_header(name), pb::Texts { values: values.clone() })).collect(),
            client_token: token_hash.map(|hash| hash.to_string()).unwrap_or_default(),
            client_token_accessor: accessor.unwrap_or_default().to_owned(),
            display_name: caller.display_name.clone(),
            wrap_info: request.wrap_ttl.map(|ttl| pb::RequestWrapping { ttl: nanos(ttl) }),
            entity_id: caller.entity_id.clone(),
            unauthenticated: call.route.access == Access::Unauthenticated,
            connection: Some(connection(&request.connection)),
            ..Self::new(call.operation.name(), call.path, mount, name).0
        })
    }

    /// Creates a request for the description of all paths. Go's SDK begins the ids of operations and schemas with the prefix.
    pub fn describe(mount: &Mount, name: &str) -> Self {
        let data = serde_json::json!({ "requestResponsePrefix": name }).to_string();
        Self(pb::Request { data, ..Self::new("help", "", mount, name).0 })
    }

    /// Replaces the operation.
    #[must_use]
    pub fn with_operation(self, operation: &str) -> Self {
        Self(pb::Request { operation: operation.to_owned(), ..self.0 })
    }

    /// Encodes the request for the primary.
    pub fn encode(&self) -> String {
        base64::encode(&self.0.encode_to_vec())
    }

    /// Decodes a renewal or a revocation of a secondary.
    ///
    /// # Errors
    /// For other operations, which need authorization.
    pub fn decode_lease_operation(text: &str) -> Result<Self, EngineError> {
        let request = base64::decode(text).ok().and_then(|bytes| pb::Request::decode(bytes.as_slice()).ok());
        request.filter(|request| matches!(request.operation.as_str(), "renew" | "revoke")).map(Self).ok_or(EngineError::Denied)
    }
}

pub(super) fn connection(client: &ClientConnection) -> pb::Connection {
    let certificates: Vec<_> = client.certificates.iter().map(|der| pb::Certificate { der: der.to_vec() }).collect();
    pb::Connection {
        remote_addr: client.remote.map(|remote| remote.ip().to_canonical().to_string()).unwrap_or_default(),
        remote_port: client.remote.map_or(0, |remote| remote.port().into()),
        tls: (!certificates.is_empty())
            .then_some(pb::TlsState { handshake_complete: true, peer_certificates: Some(pb::CertificateChain { certificates }) }),
    }
}

pub(super) fn is_listed(names: &[String], header: &str) -> bool {
    names.iter().any(|name| name.eq_ignore_ascii_case(header))
}

fn json_text(fields: &Map<String, Value>) -> String {
    serde_json::to_string(&Some(fields).filter(|fields| !fields.is_empty())).expect("JSON values are JSON")
}

/// Go looks headers up as `X-Request-Id`.
fn canonical_header(name: &str) -> String {
    let before = std::iter::once('-').chain(name.chars());
    name.chars().zip(before).map(|(letter, before)| if before == '-' { letter.to_ascii_uppercase() } else { letter }).collect()
}
