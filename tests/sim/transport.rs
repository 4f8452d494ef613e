//! Implements the product's network interfaces on the simulated network: Raft, replication streams, request forwarding and API calls.
//!
//! Errors are mapped as in `cluster`: either the request was certainly not sent, or its outcome is unknown.

use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use coffer::core::node::seal::join::{JoinClient, JoinTarget};
use coffer::core::replication::{FenceError, HistoryResponse, PortCheckError, PrimaryClient, PromotionAck, PromotionNotice, SiteState};
use coffer::core::{
    BootstrapPackage, FORWARDED_HEADER, ForwardError, PrimaryContact, PrimaryWriteRequest, PrimaryWriteResponse, RawRequest, RawResponse,
    Upstream,
};
use coffer::crypto::cert::{PeerCredentials, PeerId};
use coffer::failover::{Envelope, Response, VoterClient};
use coffer::raft::transport::{RaftRpc, Transport, TransportError};
use coffer::raft::{Member, RaftStatus};
use coffer::replication::link::{Duplex, FromPrimary, FromSecondary, Link, LinkError};
use coffer::types::{Generation, NodeId, Secret, WalIndex};
use futures::StreamExt;
use futures::stream::BoxStream;
use serde_json::Value;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;

use crate::net::{CallError, HostId, MessageFate, Net};
use crate::pipe::{Connection, pipe};
use crate::talk::{Reply, Request, SecondaryIdentity};

/// Time limit of a forwarded request.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(90);
/// Time limit of an API call.
const API_TIMEOUT: Duration = Duration::from_secs(15);
/// Time limit for a node to report which node of the primary is active.
const FIND_ACTIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// Time limit of a replication call to the primary.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(20);
/// Delay until a silent connection is detected as broken.
const BROKEN_LINK_DETECTION: Duration = Duration::from_secs(4);
/// Delay until a silent Raft stream is detected as broken. Raft calls have timeouts of their own.
const BROKEN_RAFT_LINK_DETECTION: Duration = Duration::from_secs(2);

/// The network as one host sees it.
#[derive(Clone)]
pub struct Wire {
    pub net: Net,
    pub me: HostId,
    /// Names of the hosts, by `HostId`.
    pub names: Arc<Vec<String>>,
}

impl Wire {
    /// Returns the host in `http://a1:8200`, `a1:8201` or similar.
    pub fn host_of(&self, addr: &str) -> Option<HostId> {
        let bare = addr.split_once("://").map_or(addr, |(_, rest)| rest);
        let name = bare.split([':', '/']).next()?;
        self.names.iter().position(|known| known == name).map(HostId)
    }

    async fn call(&self, to: HostId, request: Request, timeout: Duration) -> Result<Reply, CallError> {
        self.net.call(self.me, to, request, timeout).await
    }
}

/// Aborts a task when dropped.
struct AbortOnDrop(JoinHandle<()>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

fn transport_error(error: &CallError) -> TransportError {
    match error {
        CallError::NotSent(reason) => TransportError::Unreachable((*reason).to_owned()),
        CallError::Unknown(reason) => TransportError::Broken((*reason).to_owned()),
    }
}

#[async_trait]
impl Transport for Wire {
    async fn call(&self, _: NodeId, member: &Member, call: RaftRpc, message: Bytes) -> Result<Bytes, TransportError> {
        let to = self.host_of(&member.cluster_addr).ok_or_else(|| TransportError::Unreachable("no such host".to_owned()))?;
        // openraft's own timeout is shorter.
        match self.call(to, Request::Raft(call, message), Duration::from_secs(30)).await {
            Ok(Reply::Raft(response)) => response.map_err(TransportError::Broken),
            Ok(_) => Err(TransportError::Broken("unexpected reply".to_owned())),
            Err(error) => Err(transport_error(&error)),
        }
    }

    async fn append(
        &self,
        _: NodeId,
        member: &Member,
        messages: BoxStream<'static, Bytes>,
    ) -> Result<BoxStream<'static, Result<Bytes, TransportError>>, TransportError> {
        let to = self.host_of(&member.cluster_addr).ok_or_else(|| TransportError::Unreachable("no such host".to_owned()))?;
        let connection = Connection::new();
        let (up, remote_rx) = pipe(&self.net, (self.me, to), "append", &connection, BROKEN_RAFT_LINK_DETECTION);
        let (remote_tx, down) = pipe(&self.net, (to, self.me), "appended", &connection, BROKEN_RAFT_LINK_DETECTION);
        let at = match self.net.fate(self.me, to, "appends") {
            MessageFate::Arrives(at) => at,
            MessageFate::Refused(at) => {
                crate::net::until(at).await;
                return Err(TransportError::Unreachable("connection refused".to_owned()));
            }
            // The caller has a timeout.
            MessageFate::Lost => return std::future::pending().await,
        };
        if !self.net.open(self.me, to, at, Request::Appends(remote_rx, remote_tx)) {
            return Err(TransportError::Unreachable("connection refused".to_owned()));
        }
        let sending = AbortOnDrop(tokio::spawn(up.send_all(messages.map(Ok::<_, Infallible>).boxed())));
        let responses = down.stream().map(move |response| {
            let _ = &sending;
            response.map_err(|reason| TransportError::Broken(reason.to_owned()))
        });
        Ok(responses.boxed())
    }

    async fn snapshot(&self, _: NodeId, member: &Member, head: Bytes, folder: PathBuf) -> Result<Bytes, TransportError> {
        let to = self.host_of(&member.cluster_addr).ok_or_else(|| TransportError::Unreachable("no such host".to_owned()))?;
        let mut files = Vec::new();
        for file in std::fs::read_dir(&folder).map_err(|error| TransportError::Unreachable(error.to_string()))? {
            let path = file.map_err(|error| TransportError::Unreachable(error.to_string()))?.path();
            let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
            files.push((name, std::fs::read(&path).map_err(|error| TransportError::Unreachable(error.to_string()))?));
        }
        match self.call(to, Request::Snapshot(head, files), Duration::from_secs(30)).await {
            Ok(Reply::Raft(response)) => response.map_err(TransportError::Unreachable),
            Ok(_) => Err(TransportError::Broken("unexpected reply".to_owned())),
            Err(error) => Err(transport_error(&error)),
        }
    }
}

/// Connects to the primary that `contact` names.
#[derive(Clone)]
pub struct ToPrimary {
    pub wire: Wire,
    pub contact: watch::Receiver<Option<PrimaryContact>>,
}

fn proof(identity: &PeerCredentials) -> SecondaryIdentity {
    let described = identity.describe().expect("a generated certificate can be parsed");
    let (id, is_dr) = match described.peer {
        PeerId::DrSecondary(id) => (id, true),
        PeerId::Secondary(id) | PeerId::Node(id) | PeerId::Witness(id) => (id, false),
    };
    SecondaryIdentity { id, certificate: described.fingerprint, is_dr }
}

impl Wire {
    /// Finds the primary's active node through any of its nodes.
    async fn find_active(&self, addrs: &[String], identity: &PeerCredentials) -> Result<HostId, String> {
        let log = proof(identity).log();
        let mut reason = "no address is known".to_owned();
        let mut queue: std::collections::VecDeque<HostId> = addrs.iter().filter_map(|addr| self.host_of(addr)).collect();
        let mut tried = std::collections::BTreeSet::new();
        while let Some(host) = queue.pop_front() {
            if !tried.insert(host) {
                continue;
            }
            match self.call(host, Request::WhoIsActive(log), FIND_ACTIVE_TIMEOUT).await {
                Ok(Reply::Active(true, ..)) => return Ok(host),
                Ok(Reply::Active(false, active, all)) => {
                    reason = "not active".to_owned();
                    queue.extend(all.iter().filter_map(|addr| self.host_of(addr)));
                    active.and_then(|addr| self.host_of(&addr)).into_iter().for_each(|host| queue.push_front(host));
                }
                Ok(_) => reason = "unexpected reply".to_owned(),
                Err(error) => reason = format!("{error:?}"),
            }
        }
        Err(reason)
    }
}

#[async_trait]
impl Link for ToPrimary {
    async fn connect(&self, addrs: &[String]) -> Result<Duplex<FromSecondary, FromPrimary>, LinkError> {
        let contact = self.contact.borrow().clone();
        let contact = contact.ok_or_else(|| LinkError::Unreachable("this cluster is not a secondary".to_owned()))?;
        let mut candidates = addrs.to_vec();
        candidates.extend(contact.cluster_addrs);
        let Wire { net, me, .. } = &self.wire;
        let to = self.wire.find_active(&candidates, &contact.identity).await.map_err(LinkError::Unreachable)?;
        let connection = Connection::new();
        let (up, remote_rx) = pipe(net, (*me, to), "link up", &connection, BROKEN_LINK_DETECTION);
        let (remote_tx, down) = pipe(net, (to, *me), "link down", &connection, BROKEN_LINK_DETECTION);
        let opened = self.wire.call(to, Request::Link(proof(&contact.identity), remote_rx, remote_tx), REPLICATION_TIMEOUT).await;
        match opened {
            Ok(Reply::Accepted) => {}
            Ok(Reply::Denied(reason)) => return Err(LinkError::Refused(reason)),
            Ok(Reply::NotActive) => return Err(LinkError::Unreachable("this node is not active".to_owned())),
            Ok(_) => return Err(LinkError::Broken("unexpected reply".to_owned())),
            Err(CallError::NotSent(reason)) => return Err(LinkError::Unreachable(reason.to_owned())),
            Err(CallError::Unknown(reason)) => return Err(LinkError::Broken(reason.to_owned())),
        }
        let (out, said) = mpsc::channel(8);
        let sending = AbortOnDrop(tokio::spawn(up.send_all(ReceiverStream::new(said).map(Ok::<_, Infallible>).boxed())));
        let incoming = down.stream().map(move |item| {
            let _ = &sending;
            item.map_err(|reason| LinkError::Broken(reason.to_owned()))
        });
        Ok(Duplex { out, incoming: incoming.boxed() })
    }
}

#[async_trait]
impl PrimaryClient for ToPrimary {
    async fn unwrap(&self, target: &JoinTarget, token: &Secret<String>, claim: &Secret<String>) -> Result<Value, String> {
        let body = serde_json::json!({ (coffer::core::replication::claim::CLAIM): claim.expose() });
        self.wire.post(&target.leader_api_addr, "sys/wrapping/unwrap", Some(token.expose()), &body).await
    }

    async fn bootstrap(&self, addrs: &[String], identity: &PeerCredentials) -> Result<BootstrapPackage, String> {
        let to = self.wire.find_active(addrs, identity).await?;
        match self.wire.call(to, Request::Bootstrap(proof(identity)), REPLICATION_TIMEOUT).await {
            Ok(Reply::Package(package)) => *package,
            Ok(Reply::Denied(reason)) => Err(reason),
            Ok(_) => Err("this node is not active".to_owned()),
            Err(error) => Err(format!("{error:?}")),
        }
    }

    async fn look(&self, target: &JoinTarget, path: &str, token: Option<&Secret<String>>) -> Result<Value, String> {
        self.wire.api(&target.leader_api_addr, "GET", path, token.map(|token| token.expose().as_str()), &Value::Null).await
    }

    async fn probe(&self, addr: &str) -> Result<(), PortCheckError> {
        self.wire.host_of(addr).map(|_| ()).ok_or_else(|| PortCheckError::Unreachable("no such host".to_owned()))
    }

    async fn fence(&self, addrs: &[String], identity: &PeerCredentials, said: &PromotionNotice) -> Result<PromotionAck, FenceError> {
        let to = self.wire.find_active(addrs, identity).await.map_err(FenceError::Unreachable)?;
        match self.wire.call(to, Request::Fence(proof(identity), said.clone()), REPLICATION_TIMEOUT).await {
            Ok(Reply::Heard(heard)) => heard,
            Ok(_) => Err(FenceError::Unreachable("this node is not active".to_owned())),
            Err(error) => Err(FenceError::Unreachable(format!("{error:?}"))),
        }
    }

    async fn history(&self, addrs: &[String], identity: &PeerCredentials, wals: &[WalIndex]) -> Result<HistoryResponse, FenceError> {
        let to = self.wire.find_active(addrs, identity).await.map_err(FenceError::Unreachable)?;
        match self.wire.call(to, Request::History(proof(identity), wals.to_vec()), REPLICATION_TIMEOUT).await {
            Ok(Reply::History(response)) => response.map_err(FenceError::Unreachable),
            Ok(Reply::Denied(reason)) => Err(FenceError::Unreachable(reason)),
            Ok(_) => Err(FenceError::Unreachable("this node is not active".to_owned())),
            Err(error) => Err(FenceError::Unreachable(format!("{error:?}"))),
        }
    }

    async fn discover(&self, addrs: &[String], identity: &PeerCredentials, state: &SiteState) -> Result<SiteState, FenceError> {
        let to = self.wire.find_active(addrs, identity).await.map_err(FenceError::Unreachable)?;
        match self.wire.call(to, Request::Discover(proof(identity), state.clone()), REPLICATION_TIMEOUT).await {
            Ok(Reply::Discovered(state)) => state,
            Ok(_) => Err(FenceError::Unreachable("this node is not active".to_owned())),
            Err(error) => Err(FenceError::Unreachable(format!("{error:?}"))),
        }
    }
    async fn call(
        &self,
        addrs: &[String],
        identity: &PeerCredentials,
        request: PrimaryWriteRequest,
    ) -> Result<PrimaryWriteResponse, ForwardError> {
        let wire = &self.wire;
        let to = wire.find_active(addrs, identity).await.map_err(ForwardError::Unreachable)?;
        match wire.call(to, Request::ForPrimary(proof(identity), Box::new(request)), FORWARD_TIMEOUT).await {
            Ok(Reply::Primary(reply)) => Ok(reply),
            Ok(Reply::Denied(reason)) => Err(ForwardError::Refused(reason)),
            Ok(_) => Err(ForwardError::Unreachable("this node is not active".to_owned())),
            Err(error) => Err(forward_error(&error)),
        }
    }
    async fn greet(&self, _: &[String], _: &PeerCredentials, _: Generation) -> Result<(), String> {
        Err("the simulation has only one version".to_owned())
    }
}

/// Builds a client's request. An empty token is omitted.
pub fn raw(method: &str, path: &str, token: Option<&str>, body: &Value) -> RawRequest {
    let kind = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
    let mut headers = vec![("content-type".to_owned(), kind.as_bytes().to_vec())];
    headers.extend(token.filter(|token| !token.is_empty()).map(|token| ("x-vault-token".to_owned(), token.as_bytes().to_vec())));
    let body = if body.is_null() { Bytes::new() } else { Bytes::from(body.to_string()) };
    RawRequest {
        method: method.to_owned(),
        uri: format!("/v1/{path}"),
        headers,
        body,
        remote: "198.18.0.1:50000".to_owned(),
        ..RawRequest::default()
    }
}

impl Wire {
    async fn post(&self, addr: &str, path: &str, token: Option<&str>, body: &Value) -> Result<Value, String> {
        self.api(addr, "POST", path, token, body).await
    }

    async fn api(&self, addr: &str, method: &str, path: &str, token: Option<&str>, body: &Value) -> Result<Value, String> {
        let to = self.host_of(addr).ok_or_else(|| format!("{addr}: no such host"))?;
        match self.call(to, Request::Client(raw(method, path, token, body)), API_TIMEOUT).await {
            Ok(Reply::Response(response)) => {
                let json: Value = serde_json::from_slice(&response.body).unwrap_or_default();
                if (200..300).contains(&response.status) {
                    return Ok(json);
                }
                Err(format!("{addr} returned {}: {}", response.status, json["errors"]))
            }
            Ok(_) => Err("unexpected reply".to_owned()),
            Err(error) => Err(format!("{addr}: {error:?}")),
        }
    }
}

#[async_trait]
impl VoterClient for Wire {
    async fn send(&self, addr: &str, identity: &PeerCredentials, envelope: &Envelope) -> Result<Response, String> {
        match self.call(self.host_of(addr).ok_or("no such host")?, Request::Voter(proof(identity), envelope.clone()), API_TIMEOUT).await {
            Ok(Reply::Voter(response)) => response,
            Ok(_) => Err("unexpected reply".to_owned()),
            Err(error) => Err(format!("{error:?}")),
        }
    }
}

#[async_trait]
impl JoinClient for Wire {
    async fn post(&self, target: &JoinTarget, path: &str, body: Value) -> Result<Value, String> {
        Wire::post(self, &target.leader_api_addr, path, None, &body).await
    }
}

/// Forwards requests to the active node and to the primary.
pub struct Forwarder {
    pub primary: ToPrimary,
    pub status: watch::Receiver<RaftStatus>,
}

#[async_trait]
impl Upstream for Forwarder {
    async fn to_active(&self, mut request: RawRequest) -> Result<RawResponse, ForwardError> {
        if request.headers.iter().any(|(name, _)| name == FORWARDED_HEADER) {
            return Err(ForwardError::NoActive);
        }
        let active = {
            let status = self.status.borrow();
            match status.leader_peer() {
                Some(leader) if !status.is_leader && leader.id != status.id => leader.member.cluster_addr.clone(),
                _ => return Err(ForwardError::NoActive),
            }
        };
        let wire = &self.primary.wire;
        let to = wire.host_of(&active).ok_or_else(|| ForwardError::Unreachable("no such host".to_owned()))?;
        request.headers.push((FORWARDED_HEADER.to_owned(), b"1".to_vec()));
        match wire.call(to, Request::Forward(request), FORWARD_TIMEOUT).await {
            Ok(Reply::Response(response)) => Ok(response),
            Ok(_) => Err(ForwardError::Unreachable("this node is not active".to_owned())),
            Err(error) => Err(forward_error(&error)),
        }
    }

    async fn to_primary(&self, call: PrimaryWriteRequest) -> Result<PrimaryWriteResponse, ForwardError> {
        let contact = self.primary.contact.borrow().clone().ok_or(ForwardError::NoActive)?;
        self.primary.call(&contact.cluster_addrs, &contact.identity, call).await
    }

    async fn find_primary(&self) -> Result<(), ForwardError> {
        let contact = self.primary.contact.borrow().clone().ok_or(ForwardError::NoActive)?;
        self.primary.wire.find_active(&contact.cluster_addrs, &contact.identity).await.map(|_| ()).map_err(ForwardError::Unreachable)
    }
}

fn forward_error(error: &CallError) -> ForwardError {
    match error {
        CallError::NotSent(reason) => ForwardError::Unreachable((*reason).to_owned()),
        CallError::Unknown(reason) => ForwardError::Unknown((*reason).to_owned()),
    }
}
