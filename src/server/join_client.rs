//! HTTP client for the API of another node or cluster, with the certificate authorities and certificates of the request. Used to join a
//! cluster and to activate a secondary.

use std::time::Duration;

use async_trait::async_trait;
use http::{HeaderName, Method, Request, Uri, header};
use http_body_util::Full;
use rustls::ClientConfig;
use serde_json::Value;

use super::connector::{CONNECT_MAX, trusted_by_system};
use super::http_client::exchange;
use super::kubernetes_api::KubernetesApi;
use coffer_core::node::seal::join::{JoinClient, JoinTarget};
use coffer_outbound::{ClientSettings, DialError, SendError, host_and_port, is_https};
use coffer_sdk::external::json_api::secret_header;
use coffer_tls::{self as tls, ClientIdentity, TrustedServers};
use coffer_types::{Secret, pem, without_credentials};

/// Timeout of a call.
const CALL_MAX: Duration = Duration::from_secs(15);
/// Maximum size of a response, in bytes: a list of peers and a certificate.
const RESPONSE_BYTES_MAX: usize = 1024 * 1024;

/// Names of the settings, for error messages.
struct SettingNames {
    address: &'static str,
    authorities: &'static str,
}

const JOINING: SettingNames =
    SettingNames { address: "leader_api_addr", authorities: "leader_ca_cert_file (or leader_ca_cert) and leader_tls_servername" };
/// Calls with a token belong to `secondary/enable` or `secondary/update-primary`.
const ACTIVATING: SettingNames = SettingNames { address: "primary_api_addr", authorities: "ca_file and ca_path" };

/// Calls leaders. Keeps no connections, because a node joins once.
#[derive(Clone, Debug, Default)]
pub struct HttpJoinClient {
    /// API that discovers nodes for `auto_join`, if this node runs in a pod.
    pub kubernetes: Option<KubernetesApi>,
}

#[async_trait]
impl JoinClient for HttpJoinClient {
    /// Posts to the target, or to the discovered nodes until one succeeds.
    async fn post(&self, target: &JoinTarget, path: &str, body: Value) -> Result<Value, String> {
        let Some(discovery) = target.discovery()? else { return post(target, path, None, &body).await };
        let kubernetes =
            self.kubernetes.as_ref().ok_or("auto_join works in a pod: KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are not set")?;
        let mut errors = Vec::new();
        for leader_api_addr in kubernetes.discover(&discovery).await? {
            match post(&JoinTarget { leader_api_addr, ..target.clone() }, path, None, &body).await {
                Ok(response) => return Ok(response),
                Err(error) => errors.push(error),
            }
        }
        Err(errors.join("; "))
    }
}

/// Posts to another cluster's or node's API, with a token if there is one.
///
/// # Errors
/// With a text for the operator.
pub(super) async fn post(target: &JoinTarget, path: &str, token: Option<&Secret<String>>, body: &Value) -> Result<Value, String> {
    let words = if token.is_none() { &JOINING } else { &ACTIVATING };
    call(target, path, token, Some(body), words).await
}

/// Reads from a primary's API, with a token if it should be looked up.
///
/// # Errors
/// With a text for the operator.
pub(super) async fn get(target: &JoinTarget, path: &str, token: Option<&Secret<String>>) -> Result<Value, String> {
    call(target, path, token, None, &ACTIVATING).await
}

/// Reads `sys/seal-status` of a node to join.
///
/// # Errors
/// With a text for the operator.
pub(super) async fn seal_status(target: &JoinTarget) -> Result<Value, String> {
    call(target, "sys/seal-status", None, None, &JOINING).await
}

/// Sends `body` with POST, or reads without a body.
async fn call(
    target: &JoinTarget,
    path: &str,
    token: Option<&Secret<String>>,
    body: Option<&Value>,
    words: &SettingNames,
) -> Result<Value, String> {
    let (base, name) = (without_credentials(target.leader_api_addr.trim_end_matches('/')), words.address);
    let address: Uri = base.parse().map_err(|error| format!("{name} {base:?} is not a valid URL: {error}"))?;
    if !matches!(address.scheme_str(), Some("http" | "https")) {
        return Err(format!("{name} {base:?} must start with http:// or https://"));
    }
    let (scheme, host) = address.scheme_str().zip(address.host()).ok_or_else(|| format!("{name} {base:?} has no host"))?;
    let (port, server_name) = (host_and_port(&address).1, &target.leader_tls_servername);
    let tls = is_https(&address).then(|| client_config(target)).transpose()?;
    let settings = ClientSettings { server_name: server_name.clone(), ..ClientSettings::direct(tls, CONNECT_MAX) };

    let mut request = Request::builder().uri(format!("{scheme}://{host}:{port}/v1/{path}"));
    if !server_name.is_empty() {
        request = request.header(header::HOST, format!("{server_name}:{port}"));
    }
    if let Some(token) = token {
        let (name, value) =
            secret_header(HeaderName::from_static("x-vault-token"), "the token", token.expose()).map_err(|error| error.0)?;
        request = request.header(name, value);
    }
    if body.is_some() {
        request = request.method(Method::POST).header(header::CONTENT_TYPE, "application/json");
    }
    // Vault's proxies may require this header.
    let request = request.header("x-vault-request", "true").body(Full::from(body.map(Value::to_string).unwrap_or_default()));
    let request = request.map_err(|error| format!("{base}: {error}"))?;
    let response = exchange(settings, request, RESPONSE_BYTES_MAX, CALL_MAX).await;
    let response = response.map_err(|error| format!("{base}: {}", describe(&error, words)))?;
    let (status, json) = (response.status().as_u16(), serde_json::from_slice::<Value>(response.body()).unwrap_or_default());
    if (200..300).contains(&status) {
        return Ok(json);
    }
    let errors = json["errors"].as_array().map(|texts| texts.iter().filter_map(Value::as_str).collect::<Vec<_>>().join("; "));
    let errors = errors.unwrap_or_default();
    let advice = match errors.as_str() {
        "Vault is sealed" | "Vault is not initialized" => ": unseal that node, or initialize one node if the cluster is new",
        _ => "",
    };
    Err(format!("{base} returned status {status}: {errors}{}", if token.is_none() && body.is_some() { advice } else { "" }))
}

/// Returns host and port of a target that is a single node.
pub(super) fn api_host(target: &JoinTarget) -> Option<(String, u16)> {
    let address: Uri = without_credentials(&target.leader_api_addr).parse().ok()?;
    Some((address.scheme().and(address.host())?.to_owned(), host_and_port(&address).1))
}

/// Describes an error, and the fix of common mistakes.
fn describe(error: &SendError, words: &SettingNames) -> String {
    // A server rejects the client's certificate only after the handshake, so any error may be one of TLS.
    let (SendError::Dial(DialError::Connect { reason, .. } | DialError::Tls { reason, .. }) | SendError::Broken(reason)) = error else {
        return format!("{error}: check {}", words.address);
    };
    if reason.contains("received corrupt message") {
        "the server responds with plain HTTP: if that is intended, use http://".to_owned()
    } else if let Some((_, why)) = reason.split_once("invalid peer certificate: ") {
        format!("the server's certificate is not trusted ({why}): see {}", words.authorities)
    } else if reason.contains("received fatal alert") {
        format!("the server rejects the TLS connection ({reason}): see leader_client_cert")
    } else {
        format!("{reason}: check {}, and that the server is running and reachable", words.address)
    }
}

fn client_config(target: &JoinTarget) -> Result<ClientConfig, String> {
    let certificates = |name: &str, text: &str| pem::certificates(text.as_bytes()).map_err(|error| format!("{name}: {error}"));
    let servers = match target.leader_ca_cert.as_str() {
        "" => trusted_by_system()?,
        text => TrustedServers::Certificates(certificates("leader_ca_cert", text)?),
    };
    let identity = match (target.leader_client_cert.as_str(), target.leader_client_key.as_str()) {
        ("", "") => None,
        ("", _) | (_, "") => return Err("leader_client_cert and leader_client_key must be set together".to_owned()),
        (cert, key) => Some(ClientIdentity {
            chain: certificates("leader_client_cert", cert)?,
            key: pem::private_key(key.as_bytes()).map_err(|error| format!("leader_client_key: {error}"))?,
        }),
    };
    tls::client_config(servers, identity, rustls::DEFAULT_VERSIONS)
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;

    use serde_json::json;

    use super::*;
    use crate::server::kubernetes_api::tests::api_server;

    fn answering(response: &'static str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let mut request = [0; 4096];
            let _ = stream.read(&mut request).unwrap();
            stream.write_all(response.as_bytes()).unwrap();
        });
        url
    }

    async fn call(leader_api_addr: String) -> Result<Value, String> {
        HttpJoinClient::default().post(&JoinTarget { leader_api_addr, ..JoinTarget::default() }, "sys/x", json!({ "server_id": "a" })).await
    }

    #[tokio::test]
    async fn responses_and_errors_of_the_leader_are_returned_unchanged() {
        let url = answering("HTTP/1.1 200 OK\r\ncontent-length: 16\r\nconnection: close\r\n\r\n{\"data\":{\"a\":1}}");
        assert_eq!(call(url).await.unwrap(), json!({ "data": { "a": 1 } }));
        let url = answering("HTTP/1.1 400 Bad Request\r\ncontent-length: 17\r\nconnection: close\r\n\r\n{\"errors\":[\"no\"]}");
        assert_eq!(call(url.clone()).await.unwrap_err(), format!("{url} returned status 400: no"));
        assert!(call("leader:8200".into()).await.unwrap_err().contains("must start with http:// or https://"));
    }

    #[tokio::test]
    async fn discovered_nodes_are_called_until_one_responds() {
        let account = tempfile::tempdir().unwrap();
        let url = answering("HTTP/1.1 200 OK\r\ncontent-length: 2\r\nconnection: close\r\n\r\n{}");
        let port = url.rsplit(':').next().unwrap().parse().unwrap();
        let target =
            JoinTarget { auto_join: "provider=k8s".into(), auto_join_scheme: "http".into(), auto_join_port: port, ..JoinTarget::default() };
        // Only 127.0.0.1 accepts connections on this port.
        let pods = ["127.0.0.2", "127.0.0.1"].map(|ip| json!({ "status": { "phase": "Running", "podIP": ip } }));
        let (api, _serving) = api_server(account.path(), "200 OK", json!({ "items": pods }).to_string());
        let client = HttpJoinClient { kubernetes: Some(api) };
        assert_eq!(client.post(&target, "sys/x", json!({})).await, Ok(json!({})));
        let error = HttpJoinClient::default().post(&target, "sys/x", json!({})).await.unwrap_err();
        assert!(error.starts_with("auto_join works in a pod"), "{error}");
    }

    #[tokio::test]
    async fn errors_use_the_names_of_the_callers_settings() {
        let (account, token) = (tempfile::tempdir().unwrap(), Secret::new("t".to_owned()));
        let leader_ca_cert = rcgen::generate_simple_self_signed(["other".to_owned()]).unwrap().cert.pem();
        let refused = async |leader_api_addr: &str, token| {
            let target =
                JoinTarget { leader_api_addr: leader_api_addr.into(), leader_ca_cert: leader_ca_cert.clone(), ..JoinTarget::default() };
            post(&target, "sys/x", token, &json!({})).await.unwrap_err()
        };
        let untrusted = || api_server(account.path(), "200 OK", String::new()).0.server;
        assert!(refused(&untrusted(), None).await.ends_with("see leader_ca_cert_file (or leader_ca_cert) and leader_tls_servername"));
        assert!(refused(&untrusted(), Some(&token)).await.ends_with("see ca_file and ca_path"));
        let plain = answering("HTTP/1.1 400 Bad Request\r\n\r\n").replace("http:", "https:");
        assert!(refused(&plain, None).await.ends_with("use http://"));
        assert!(refused("http://127.0.0.1:0", None).await.ends_with("check leader_api_addr, and that the server is running and reachable"));
        assert!(refused("ann:secret@p:8200", None).await.starts_with("leader_api_addr \"p:8200\" must start with"));
        assert!(refused("ann:secret@p:8200", Some(&token)).await.starts_with("primary_api_addr \"p:8200\" must start with"));
    }

    #[test]
    fn errors_name_the_invalid_certificate() {
        let target = JoinTarget { leader_ca_cert: "x".into(), ..JoinTarget::default() };
        assert!(client_config(&target).unwrap_err().starts_with("leader_ca_cert"));
    }
}
