//! Serves other nodes of the cluster on the active node: forwarded client requests, and new certificates.
//!
//! A node that is not active rejects a request before it does anything. Forwarded requests are marked, so they are never forwarded again.
//! Not here: serving a request (`http`), issuing certificates (`core`).

use std::sync::Arc;

use tokio::sync::watch;
use tonic::{Request, Response, Status, Streaming};

use super::listener::PeerInfo;
use super::wire::cluster::forward_server::{Forward, ForwardServer};
use super::wire::cluster::renewal_server::{Renewal, RenewalServer};
use super::wire::cluster::{
    CheckPluginsReply, CheckPluginsRequest, Header, RawRequest, RawResponse, RenewReply, RenewRequest, TestManagedKeyReply,
    TestManagedKeyRequest, TryAuditReply, TryAuditRequest, UploadPart,
};
use super::{Services, upload};
use coffer_core::mounts::managed_keys::KeyTest;
use coffer_core::{self as core, AuditTrialResult, FORWARDED_HEADER, PeerNodeService, RequestServer};
use coffer_crypto::cert::PeerId;
use coffer_raft::RaftStatus;
use coffer_sdk::ByteStream;
use coffer_types::limits::BODY_BYTES_MAX;

/// Maximum size of a forwarded request, in bytes: a body of maximum size with its headers.
pub(super) const FORWARD_MESSAGE_BYTES_MAX: usize = BODY_BYTES_MAX + 1024 * 1024;

/// Maximum size of a response to a standby, in bytes. A list of all tokens may be long.
pub(super) const RESPONSE_BYTES_MAX: usize = 512 * 1024 * 1024;

/// The service for requests of standbys.
pub(super) fn forward_service(services: &Services) -> ForwardServer<ForwardService> {
    ForwardServer::new(ForwardService { requests: services.requests.clone(), node: services.node.clone() })
        .max_decoding_message_size(FORWARD_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(RESPONSE_BYTES_MAX)
}

/// The service for certificates of nodes.
pub(super) fn renewal_service(services: &Services, status: watch::Receiver<RaftStatus>) -> RenewalServer<RenewalService> {
    RenewalServer::new(RenewalService { node: services.node.clone(), status })
}

/// The status of a node that is not active. It has done nothing.
pub(super) fn not_active() -> Status {
    Status::failed_precondition("this node is not active")
}

pub(super) struct ForwardService {
    requests: Arc<dyn RequestServer>,
    node: Arc<dyn PeerNodeService>,
}

/// Requests that any node may send to any other, because each node responds for itself. All others go to the active node.
const NODE_ENDPOINTS: [&str; 2] = ["/v1/sys/seal-status", "/v1/sys/unseal"];

impl ForwardService {
    async fn serve(&self, request: RawRequest, upload: Option<ByteStream>) -> Result<Response<RawResponse>, Status> {
        let mut headers: Vec<(String, Vec<u8>)> = request.headers.into_iter().map(|header| (header.name, header.value.to_vec())).collect();
        headers.push((FORWARDED_HEADER.to_owned(), b"1".to_vec()));
        let request = core::RawRequest {
            method: request.method,
            uri: request.uri,
            headers,
            body: request.body,
            remote: request.remote,
            // Only nodes of this cluster can call this service: see `listener`.
            certificates: request.certificates.into(),
            upload,
        };
        let response = self.requests.serve(request).await.ok_or_else(not_active)?;
        Ok(Response::new(RawResponse {
            status: response.status.into(),
            headers: response.headers.into_iter().map(|(name, value)| Header { name, value: value.into() }).collect(),
            body: response.body,
        }))
    }
}

#[async_trait::async_trait]
impl Forward for ForwardService {
    async fn to_active(&self, request: Request<RawRequest>) -> Result<Response<RawResponse>, Status> {
        if !self.node.is_active() {
            return Err(not_active());
        }
        self.serve(request.into_inner(), None).await
    }

    async fn upload(&self, request: Request<Streaming<UploadPart>>) -> Result<Response<RawResponse>, Status> {
        if !self.node.is_active() {
            return Err(not_active());
        }
        let (head, body) = upload::decode(request.into_inner()).await?;
        self.serve(head, Some(body)).await
    }

    async fn to_node(&self, request: Request<RawRequest>) -> Result<Response<RawResponse>, Status> {
        let request = request.into_inner();
        if request.uri == core::health::NODE_REPORT_URI {
            return Ok(Response::new(RawResponse { status: 200, headers: Vec::new(), body: self.node.report().into() }));
        }
        if request.uri == core::node::seal::NEXT_ROOT_KEY_URI {
            self.node.receive_next_root_key(&request.body).map_err(Status::failed_precondition)?;
            return Ok(Response::new(RawResponse { status: 204, ..RawResponse::default() }));
        }
        if !NODE_ENDPOINTS.contains(&request.uri.as_str()) {
            return Err(Status::permission_denied("only the active node accepts this request"));
        }
        self.serve(request, None).await
    }

    async fn check_plugins(&self, request: Request<CheckPluginsRequest>) -> Result<Response<CheckPluginsReply>, Status> {
        let files = request.into_inner().files.into_iter().map(|file| core::PluginFile { command: file.command, sha256: file.sha256 });
        Ok(Response::new(CheckPluginsReply { problems: self.node.check_plugins(files.collect()).await }))
    }

    async fn test_managed_key(&self, request: Request<TestManagedKeyRequest>) -> Result<Response<TestManagedKeyReply>, Status> {
        let TestManagedKeyRequest { namespace, name, hash_algorithm, use_pss } = request.into_inner();
        let fingerprint =
            self.node.test_managed_key(KeyTest { namespace, name, hash_algorithm, use_pss }).await.map_err(Status::failed_precondition)?;
        Ok(Response::new(TestManagedKeyReply { fingerprint }))
    }

    async fn try_audit(&self, request: Request<TryAuditRequest>) -> Result<Response<TryAuditReply>, Status> {
        let TryAuditRequest { kind, options } = request.into_inner();
        match self.node.try_audit(kind, options.into_iter().collect()).await {
            AuditTrialResult::Works => Ok(Response::new(TryAuditReply { problem: None })),
            AuditTrialResult::Fails(why) => Ok(Response::new(TryAuditReply { problem: Some(why) })),
            AuditTrialResult::Unknown(why) => Err(Status::unavailable(why)),
        }
    }
}

pub(super) struct RenewalService {
    node: Arc<dyn PeerNodeService>,
    status: watch::Receiver<RaftStatus>,
}

#[async_trait::async_trait]
impl Renewal for RenewalService {
    async fn renew(&self, request: Request<RenewRequest>) -> Result<Response<RenewReply>, Status> {
        let Some(PeerInfo(described)) = request.extensions().get::<PeerInfo>() else {
            return Err(Status::permission_denied("not a node"));
        };
        let PeerId::Node(name) = &described.peer else {
            return Err(Status::permission_denied("not a node"));
        };
        if !self.node.is_active() {
            return Err(not_active());
        }
        // A removed node keeps its certificate until that expires, and gets no new one.
        if !self.status.borrow().peers.iter().any(|peer| peer.member.name == *name) {
            return Err(Status::permission_denied("no longer a node of this cluster"));
        }
        let identity = self.node.issue(name).await.map_err(Status::unavailable)?;
        tracing::info!(node = name, "issued a new certificate");
        Ok(Response::new(RenewReply { ca_pem: identity.ca_pem, cert_pem: identity.cert_pem, key_pem: identity.key_pem.expose().clone() }))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::forward::outcome_of;
    use coffer_core::ForwardError;
    use coffer_crypto::cert::PeerCredentials;

    /// A node that steps down between the check and the request.
    struct SteppedDownServer;

    #[async_trait::async_trait]
    impl RequestServer for SteppedDownServer {
        async fn serve(&self, _: core::RawRequest) -> Option<core::RawResponse> {
            None
        }
    }

    #[async_trait::async_trait]
    impl PeerNodeService for SteppedDownServer {
        fn is_active(&self) -> bool {
            true
        }
        async fn issue(&self, _: &str) -> Result<PeerCredentials, String> {
            Err(String::new())
        }
        async fn try_audit(&self, _: String, _: BTreeMap<String, String>) -> AuditTrialResult {
            AuditTrialResult::Works
        }
        async fn keep(&self, _: PeerCredentials) -> Result<(), String> {
            Err(String::new())
        }
    }

    #[tokio::test]
    async fn a_request_that_was_not_executed_may_be_retried() {
        let service = ForwardService { requests: Arc::new(SteppedDownServer), node: Arc::new(SteppedDownServer) };
        let refused = service.to_active(Request::new(RawRequest::default())).await.unwrap_err();
        assert!(matches!(outcome_of(&refused), ForwardError::Unreachable(_)), "{refused}");
    }
}
