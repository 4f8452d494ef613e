//! Request forwarding: from a standby to its active node, and shared writes from a secondary to its primary.
//!
//! A request that was not sent, or that the other side did not handle, fails with `Unreachable` and may be retried. A request without a
//! response fails with `Unknown`; it is never sent twice. Not here: which requests are forwarded (`core`, `http`), the receiving side
//! (`forward_service`, `link_service`).

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use tokio::sync::watch;
use tonic::{Code, Status};

use super::connection::{Failure, origin};
use super::dialer::{ConnectionLane, Dialer};
use super::forward_service::{FORWARD_MESSAGE_BYTES_MAX, RESPONSE_BYTES_MAX};
use super::sites::PrimaryLink;
use super::wire::cluster as wire;
use super::wire::cluster::forward_client::ForwardClient;
use super::{metrics, upload};
use coffer_core::mounts::managed_keys::KeyTest;
use coffer_core::{
    AuditTrialResult, FORWARDED_HEADER, FileReport, ForwardError, PluginFile, PrimaryWriteRequest, PrimaryWriteResponse, RawRequest,
    RawResponse, Upstream,
};
use coffer_raft::{Member, Peer, RaftStatus};
use coffer_sdk::ByteStream;

/// Time limit for a response. Vault has the same limit for requests.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(90);

/// Finds the target node and sends requests to it.
#[derive(Debug)]
pub struct Forwarder {
    dialer: Dialer,
    status: watch::Receiver<RaftStatus>,
    primary: PrimaryLink,
}

impl Forwarder {
    /// Forwards to the active node in `status`, and to `primary` if this cluster is a secondary.
    pub fn new(dialer: Dialer, status: watch::Receiver<RaftStatus>, primary: PrimaryLink) -> Self {
        Self { dialer, status, primary }
    }

    fn active(&self) -> Result<Peer, ForwardError> {
        let status = self.status.borrow();
        match status.leader_peer() {
            Some(leader) if !status.is_leader && leader.id != status.id => Ok(leader.clone()),
            _ => Err(ForwardError::NoActive),
        }
    }

    async fn send_to_active(&self, request: RawRequest) -> Result<RawResponse, ForwardError> {
        if request.headers.iter().any(|(name, _)| name == FORWARDED_HEADER) {
            return Err(ForwardError::NoActive);
        }
        let active = self.active()?;
        let member = &active.member;
        let mut status = self.status.clone();
        let connection = tokio::select! {
            connection = self.dialer.connect(&member.cluster_addr, Some(&member.name), ConnectionLane::Forward) => connection,
            // Stop waiting once another node leads.
            Ok(_) = status.wait_for(|status| status.leader != Some(active.id)) => {
                return Err(ForwardError::Unreachable(format!("{} is no longer active", member.name)));
            }
        };
        let connection = connection.map_err(|error| ForwardError::Unreachable(error.to_string()))?;
        let mut client = ForwardClient::with_origin(connection, origin())
            .max_decoding_message_size(RESPONSE_BYTES_MAX)
            .max_encoding_message_size(FORWARD_MESSAGE_BYTES_MAX);
        let response = if let Some(body) = request.upload.as_ref().and_then(ByteStream::take) {
            // The time limit is that of the client's request.
            Box::pin(client.upload(upload::encode(raw_request(request), body))).await
        } else {
            let sent = tokio::time::timeout(FORWARD_TIMEOUT, client.to_active(raw_request(request))).await;
            sent.map_err(|_| ForwardError::Unknown("no response in time".to_owned()))?
        };
        response.map(|response| raw_response(response.into_inner())).map_err(|status| outcome_of(&status))
    }
}

#[async_trait]
impl Upstream for Forwarder {
    async fn to_active(&self, request: RawRequest) -> Result<RawResponse, ForwardError> {
        let began = Instant::now();
        let result = self.send_to_active(request).await;
        ::metrics::histogram!(metrics::FORWARD).record(coffer_telemetry::millis(began.elapsed()));
        if result.is_err() {
            ::metrics::counter!(metrics::FORWARD_ERRORS).increment(1);
        }
        count("active", &result);
        result
    }

    async fn to_primary(&self, call: PrimaryWriteRequest) -> Result<PrimaryWriteResponse, ForwardError> {
        let began = Instant::now();
        let result = self.primary.write(&call).await;
        ::metrics::histogram!(metrics::FORWARD_SHARED).record(coffer_telemetry::millis(began.elapsed()));
        count("primary", &result);
        result
    }

    async fn find_primary(&self) -> Result<(), ForwardError> {
        self.primary.find().await
    }

    async fn to_node(&self, node: &Member, request: RawRequest) -> Result<RawResponse, ForwardError> {
        let connection = self.dialer.connect(&node.cluster_addr, Some(&node.name), ConnectionLane::Forward).await;
        let connection = connection.map_err(|error| ForwardError::Unreachable(error.to_string()))?;
        let response = ForwardClient::with_origin(connection, origin()).to_node(raw_request(request)).await;
        response.map(|response| raw_response(response.into_inner())).map_err(|status| outcome_of(&status))
    }

    async fn check_plugins(&self, node: &Member, files: &[PluginFile]) -> FileReport {
        let files = files.iter().cloned().map(|PluginFile { command, sha256 }| wire::PluginFile { command, sha256 }).collect();
        let connection = match self.dialer.connect(&node.cluster_addr, Some(&node.name), ConnectionLane::Forward).await {
            Ok(connection) => connection,
            Err(error) => return FileReport::Unknown(error.to_string()),
        };
        match ForwardClient::with_origin(connection, origin()).check_plugins(wire::CheckPluginsRequest { files }).await {
            Ok(response) => FileReport::Problems(response.into_inner().problems),
            Err(status) => FileReport::Unknown(Failure::of(&status).to_string()),
        }
    }

    async fn test_managed_key(&self, node: &Member, test: KeyTest) -> Result<String, String> {
        let KeyTest { namespace, name, hash_algorithm, use_pss } = test;
        let connection = self.dialer.connect(&node.cluster_addr, Some(&node.name), ConnectionLane::Forward).await;
        let mut client = ForwardClient::with_origin(connection.map_err(|error| error.to_string())?, origin());
        match client.test_managed_key(wire::TestManagedKeyRequest { namespace, name, hash_algorithm, use_pss }).await {
            Ok(response) => Ok(response.into_inner().fingerprint),
            Err(status) => Err(status.message().to_owned()),
        }
    }

    async fn try_audit(&self, node: &Member, kind: &str, options: &BTreeMap<String, String>) -> AuditTrialResult {
        let request = wire::TryAuditRequest { kind: kind.to_owned(), options: options.clone().into_iter().collect() };
        let connection = match self.dialer.connect(&node.cluster_addr, Some(&node.name), ConnectionLane::Forward).await {
            Ok(connection) => connection,
            Err(error) => return AuditTrialResult::Unknown(error.to_string()),
        };
        match ForwardClient::with_origin(connection, origin()).try_audit(request).await {
            Ok(response) => response.into_inner().problem.map_or(AuditTrialResult::Works, AuditTrialResult::Fails),
            Err(status) => AuditTrialResult::Unknown(Failure::of(&status).to_string()),
        }
    }
}

/// Maps a failed call to its effect on the request. The services return these codes only if they have done nothing.
pub(super) fn outcome_of(status: &Status) -> ForwardError {
    match Failure::of(status) {
        Failure::NotSent(why) => ForwardError::Unreachable(why),
        Failure::Answered(Code::PermissionDenied, why) => ForwardError::Refused(why),
        Failure::Answered(Code::FailedPrecondition | Code::InvalidArgument, why) => ForwardError::Unreachable(why),
        failure => ForwardError::Unknown(failure.to_string()),
    }
}

fn count<T>(to: &'static str, result: &Result<T, ForwardError>) {
    let outcome = match result {
        Ok(_) => "answered",
        Err(ForwardError::NoActive | ForwardError::Unreachable(_)) => "unreachable",
        Err(ForwardError::Refused(_)) => "refused",
        Err(ForwardError::Unknown(_)) => "unknown",
    };
    ::metrics::counter!(metrics::FORWARDED, "to" => to, "outcome" => outcome).increment(1);
}

fn raw_request(request: RawRequest) -> wire::RawRequest {
    wire::RawRequest {
        method: request.method,
        uri: request.uri,
        headers: request.headers.into_iter().map(|(name, value)| wire::Header { name, value: value.into() }).collect(),
        body: request.body,
        remote: request.remote,
        certificates: request.certificates.to_vec(),
    }
}

fn raw_response(response: wire::RawResponse) -> RawResponse {
    RawResponse {
        status: u16::try_from(response.status).unwrap_or(500),
        headers: response.headers.into_iter().map(|header| (header.name, header.value.to_vec())).collect(),
        body: response.body,
        streamed: None,
    }
}
