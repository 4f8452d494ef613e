//! Implements the product's network interfaces on the simulated network: Raft, request forwarding and API calls. Not here: connections
//! between sites (`site_connection`).
//!
//! Errors are mapped as in `cluster`: either the request was certainly not sent, or its outcome is unknown.

use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use coffer::cluster::{PrimaryApi, PrimaryLink};
use coffer::core::node::seal::join::{JoinClient, JoinTarget};
use coffer::core::{FORWARDED_HEADER, ForwardError, PrimaryWriteRequest, PrimaryWriteResponse, RawRequest, RawResponse, Upstream};
use coffer::raft::transport::{RaftRpc, Transport, TransportError};
use coffer::raft::{Member, RaftStatus};
use coffer::types::{NodeId, Secret};
use futures::StreamExt;
use futures::stream::BoxStream;
use serde_json::Value;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use crate::net::{CallError, HostId, MessageFate, Net};
use crate::pipe::{Connection, pipe};
use crate::talk::{Reply, Request};

/// Time limit of a forwarded request.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(90);
/// Time limit of an API call.
const API_TIMEOUT: Duration = Duration::from_secs(15);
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
        let sending = AbortOnDropHandle::new(tokio::spawn(up.send_all(messages.map(Ok::<_, Infallible>).boxed())));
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

#[async_trait]
impl PrimaryApi for Wire {
    async fn request(&self, target: &JoinTarget, path: &str, token: Option<&Secret<String>>, body: Option<Value>) -> Result<Value, String> {
        let method = if body.is_some() { "POST" } else { "GET" };
        self.api(&target.leader_api_addr, method, path, token.map(|token| token.expose().as_str()), &body.unwrap_or_default()).await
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
impl JoinClient for Wire {
    async fn post(&self, target: &JoinTarget, path: &str, body: Value) -> Result<Value, String> {
        self.api(&target.leader_api_addr, "POST", path, None, &body).await
    }
}

/// Forwards requests to the active node and to the primary.
pub struct Forwarder {
    pub wire: Wire,
    pub primary: PrimaryLink,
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
        let wire = &self.wire;
        let to = wire.host_of(&active).ok_or_else(|| ForwardError::Unreachable("no such host".to_owned()))?;
        request.headers.push((FORWARDED_HEADER.to_owned(), b"1".to_vec()));
        match wire.call(to, Request::Forward(request), FORWARD_TIMEOUT).await {
            Ok(Reply::Response(response)) => Ok(response),
            Ok(_) => Err(ForwardError::Unreachable("this node is not active".to_owned())),
            Err(error) => Err(forward_error(&error)),
        }
    }

    async fn to_primary(&self, call: PrimaryWriteRequest) -> Result<PrimaryWriteResponse, ForwardError> {
        self.primary.write(&call).await
    }

    async fn find_primary(&self) -> Result<(), ForwardError> {
        self.primary.find().await
    }
}

fn forward_error(error: &CallError) -> ForwardError {
    match error {
        CallError::NotSent(reason) => ForwardError::Unreachable((*reason).to_owned()),
        CallError::Unknown(reason) => ForwardError::Unknown((*reason).to_owned()),
    }
}
