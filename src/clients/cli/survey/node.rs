//! Calls to one node that the operator has named.

use std::net::{TcpStream, ToSocketAddrs};
use std::thread;
use std::time::Duration;

use coffer_health::ApiProbe;
use coffer_types::Secret;
use serde_json::{Value, json};

use crate::args::Flag;
use crate::call::ApiCall;
use crate::call_error::CallError;
use crate::client::Client;
use crate::config::Connection;
use crate::failure::Failure;
use crate::fields::number;
use crate::invocation::Invocation;
use crate::route;
use crate::set_folder::{self, SetFolder};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
const UNSEAL_TIMEOUT: Duration = Duration::from_secs(60);

pub const NODE_FLAG: Flag = Flag::list("node", "API URL of a node of the set. Repeatable. Default: the lines of $COFFER_SET/nodes.");

/// A client that calls exactly one address, without a token and without redirects.
pub struct NodeClient {
    connection: Connection,
    client: Client,
}

/// The responses of a node that need no token.
pub struct NodeStatus {
    pub seal: Value,
    /// `Null` while the node is sealed.
    pub leader: Value,
    /// `None` for Vault and OpenBao.
    pub instance: Option<String>,
}

impl NodeStatus {
    pub fn is_sealed(&self) -> bool {
        self.seal["sealed"] != false
    }

    pub fn is_active(&self) -> bool {
        self.leader["is_self"] == true
    }

    /// Reports whether the node's configuration has another seal than its data.
    pub fn awaits_migration(&self) -> bool {
        self.seal["migration"] == true
    }

    /// Returns the threshold of the unseal keys, or of the recovery keys.
    pub fn key_count(&self) -> u8 {
        u8::try_from(number(&self.seal, "t")).unwrap_or(u8::MAX)
    }

    /// Returns the number of keys that unseal the node; `None` with auto-unseal.
    pub fn threshold(&self) -> Option<u8> {
        (self.seal["recovery_seal"] != true).then(|| self.key_count())
    }
}

/// Returns the nodes that may receive unseal keys. They come from the operator alone: the certificate of a stolen node is still valid.
pub fn confirmed_nodes(run: &Invocation, client: &Client, site: Option<&str>) -> Result<Vec<NodeClient>, Failure> {
    if client.explains() {
        return Err(Failure::local("-output-curl-string and -output-policy can't be used for all nodes"));
    }
    if client.connection().skip_verify {
        return Err(Failure::local("unseal keys go only to verified nodes: use -ca-cert instead of -tls-skip-verify or VAULT_SKIP_VERIFY"));
    }
    if run.parsed.has("node") && run.parsed.has("site") {
        return Err(Failure::local("-node and -site exclude each other"));
    }
    let urls = if run.parsed.has("node") { run.parsed.list("node").to_vec() } else { listed_nodes(site)? };
    let mut nodes: Vec<NodeClient> = Vec::new();
    for url in urls {
        let node = NodeClient::new(client, &url)?;
        if nodes.iter().all(|earlier| earlier.url() != node.url()) {
            nodes.push(node);
        }
    }
    Ok(nodes)
}

/// Returns the URLs in the set's folder. A set that has TLS must have it at all of them.
fn listed_nodes(site: Option<&str>) -> Result<Vec<String>, Failure> {
    let urls = set_folder::nodes(site)?;
    let has_tls = SetFolder::locate()?.ca_cert().is_some() || urls.iter().any(|url| url.starts_with("https://"));
    match urls.iter().find(|url| has_tls && !url.starts_with("https://")) {
        Some(url) => Err(Failure::local(format!(
            "unseal keys go only to verified nodes, but the list has {url}: correct that line, or name all nodes with -node"
        ))),
        None => Ok(urls),
    }
}

/// Probes all nodes at the same time.
pub fn probe_all(nodes: &[NodeClient]) -> Vec<Result<NodeStatus, String>> {
    at_each(nodes, NodeClient::probe)
}

/// Runs `probe` for all nodes at the same time.
pub fn at_each<T: Send>(nodes: &[NodeClient], probe: fn(&NodeClient) -> T) -> Vec<T> {
    thread::scope(|threads| {
        let probes: Vec<_> = nodes.iter().map(|node| threads.spawn(move || probe(node))).collect();
        probes.into_iter().map(|probe| probe.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))).collect()
    })
}

/// Reports whether any process listens at the host and port of `url`.
pub fn accepts_connections(url: &str) -> bool {
    let sockets = route::host_and_port(url).to_socket_addrs();
    sockets.is_ok_and(|mut sockets| sockets.any(|socket| TcpStream::connect_timeout(&socket, CONNECT_TIMEOUT).is_ok()))
}

impl NodeClient {
    /// Creates a client for `url` with the TLS settings of `client`.
    pub fn new(client: &Client, url: &str) -> Result<Self, Failure> {
        let connection = client.connection().clone().with_address("-node", url)?;
        let connection =
            Connection { timeout: PROBE_TIMEOUT, retries: 0, ignores_redirects: true, closes_idle: true, namespace: None, ..connection };
        Ok(Self { client: Client::at(connection.clone())?, connection })
    }

    pub fn url(&self) -> &str {
        &self.connection.address
    }

    pub fn probe(&self) -> Result<NodeStatus, String> {
        let seal = self.get("sys/seal-status")?;
        if !seal["sealed"].is_boolean() {
            return Err("its response is no seal status".to_owned());
        }
        let leader = if seal["sealed"] == true { Value::Null } else { self.get("sys/leader")? };
        Ok(NodeStatus { seal, leader, instance: self.instance().ok() })
    }

    /// Calls the API as a client would, and tells the causes of a failure apart.
    pub fn probe_api(&self) -> ApiProbe {
        let Err(error) = self.client.envelope(&ApiCall::get("sys/live").unwrapped()) else { return ApiProbe::Responds };
        let CallError::Unreachable(text) = error else { return ApiProbe::Responds };
        if text.contains("connection refused") {
            ApiProbe::Refused
        } else if text.contains("certificate expired") {
            ApiProbe::CertificateExpired
        } else if !accepts_connections(self.url()) {
            ApiProbe::Blocked
        } else if text.contains("deadline exceeded") {
            ApiProbe::Silent
        } else {
            ApiProbe::Failed(text.lines().next().unwrap_or_default().to_owned())
        }
    }

    /// Returns the generation of the node's cluster, if the node accepts shared writes.
    pub fn generation_as_primary(&self) -> Option<u64> {
        self.get("sys/ready/primary").ok()?;
        self.get("sys/replication/performance/status").ok()?["data"]["generation"].as_u64()
    }

    /// Returns the random id of the node's process.
    pub fn instance(&self) -> Result<String, String> {
        self.get("sys/live")?["instance"].as_str().map(str::to_owned).ok_or_else(|| "its response names no instance".to_owned())
    }

    pub fn get(&self, path: &str) -> Result<Value, String> {
        let envelope = self.client.envelope(&ApiCall::get(path).unwrapped()).map_err(|error| error.to_string())?;
        Ok(Value::Object(envelope.unwrap_or_default()))
    }

    /// Discards the keys that the node has received so far, and provides `keys`.
    pub fn unseal(&self, keys: &[Secret<String>]) -> Result<(), Failure> {
        self.provide(keys, false)
    }

    /// Like [`Self::unseal`], for a node that waits for a migration of its seal.
    pub fn migrate(&self, keys: &[Secret<String>]) -> Result<(), Failure> {
        self.provide(keys, true)
    }

    fn provide(&self, keys: &[Secret<String>], migrates: bool) -> Result<(), Failure> {
        let client = Client::at(Connection { timeout: UNSEAL_TIMEOUT, ..self.connection.clone() })?;
        let operation = format!("Error unsealing {}", self.url());
        let send = |body| client.envelope(&ApiCall::put("sys/unseal", body).unwrapped()).map_err(|error| error.during(&operation));
        send(json!({ "reset": true }))?;
        keys.iter().try_for_each(|key| send(json!({ "key": key.expose(), "migrate": migrates })).map(drop))
    }

    /// Returns whether the node has accepted the call.
    pub fn step_down(&self, token: Option<&Secret<String>>) -> bool {
        self.client.clone().with_token(token.cloned()).send(&ApiCall::put("sys/step-down", json!({})).unwrapped()).is_ok()
    }
}
