//! A secondary's calls to its primary: the replication link, the bootstrap package, positions of the history, and notices of promotions.
//!
//! Not here: messages on the link (`replication`), finding the active node (`primary`).

use std::time::Duration;

use async_trait::async_trait;
use futures::{StreamExt, stream};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::codec::CompressionEncoding;
use tonic::{Code, Status};

use super::connection::{Failure, PATIENT};
use super::wire::replication::{BootstrapRequest, HistoryRequest};
use super::{link_wire, primary};
use coffer_core::replication::{FenceError, HistoryResponse, PromotionAck, PromotionNotice, SiteState};
use coffer_core::{BootstrapPackage, PrimaryContact};
use coffer_crypto::cert::PeerCredentials;
use coffer_raft::FEATURES;
use coffer_replication::link::{Duplex, FromPrimary, FromSecondary, Link, LinkError};
use coffer_state_machine::WalLog;
use coffer_types::{Generation, Position, WalIndex};

/// Number of messages that may wait for the network in each direction. Then sending waits.
pub(super) const MESSAGES_AHEAD: usize = 8;
/// Time limit for opening the link, and for a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// Opens links as the secondary in the contact's certificate.
#[derive(Debug)]
pub struct ReplicationLink {
    contact: watch::Receiver<Option<PrimaryContact>>,
    log: WalLog,
}

impl ReplicationLink {
    /// Links to `log` of the primary that `contact` contains at that time.
    pub fn new(log: WalLog, contact: watch::Receiver<Option<PrimaryContact>>) -> Self {
        Self { contact, log }
    }
}

#[async_trait]
impl Link for ReplicationLink {
    async fn connect(&self, addrs: &[String]) -> Result<Duplex<FromSecondary, FromPrimary>, LinkError> {
        let contact = self.contact.borrow().clone();
        let contact = contact.ok_or_else(|| LinkError::Unreachable("this cluster is not a secondary".to_owned()))?;
        let mut all = addrs.to_vec();
        all.extend(contact.cluster_addrs);
        let connection = primary::find_active(&all, &contact.identity, PATIENT).await?;
        let (out, rx) = mpsc::channel(MESSAGES_AHEAD);
        let outgoing = ReceiverStream::new(rx).map(link_wire::from_secondary);
        let mut client = match self.log {
            // Only the paths of rows compress. Small sites on slow lines need those bytes; a DR primary needs the CPU time.
            WalLog::Performance => primary::uncompressed_client(connection).accept_compressed(CompressionEncoding::Zstd),
            WalLog::Dr => primary::uncompressed_client(connection),
        };
        let response = tokio::time::timeout(RESPONSE_TIMEOUT, client.link(outgoing)).await;
        let response = response.map_err(|_| LinkError::Unreachable("no response in time".to_owned()))?;
        let incoming = response.map_err(|status| link_error(&status))?.into_inner().map(|message| match message {
            Ok(message) => link_wire::read_from_primary(message).map_err(|error| LinkError::Broken(error.to_string())),
            Err(status) => Err(link_error(&status)),
        });
        Ok(Duplex { out, incoming: incoming.boxed() })
    }
}

/// Requests what a new secondary needs to open the primary's data.
///
/// # Errors
/// `Refused` if the primary does not admit this secondary. Other errors may be retried.
pub async fn bootstrap(addrs: &[String], identity: &PeerCredentials) -> Result<BootstrapPackage, LinkError> {
    let connection = primary::find_active(addrs, identity, PATIENT).await?;
    let request = BootstrapRequest { features: FEATURES.iter().copied().map(str::to_owned).collect() };
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, primary::client(connection).bootstrap(request)).await;
    let response = response.map_err(|_| LinkError::Unreachable("no response in time".to_owned()))?;
    Ok(link_wire::read_package(response.map_err(|status| link_error(&status))?.into_inner()))
}

/// Notifies the cluster at `addrs` that a generation has begun. `identity` names this cluster as its secondary.
///
/// # Errors
/// See [`FenceError`].
pub async fn send_promotion_notice(
    addrs: &[String],
    identity: &PeerCredentials,
    notice: &PromotionNotice,
) -> Result<PromotionAck, FenceError> {
    let unreachable = |error: LinkError| FenceError::Unreachable(error.to_string());
    let connection = primary::find_active(addrs, identity, PATIENT).await.map_err(unreachable)?;
    let response =
        tokio::time::timeout(RESPONSE_TIMEOUT, primary::client(connection).fence(link_wire::encode_promotion_notice(notice))).await;
    let response = response.map_err(|_| FenceError::Unreachable("no response in time".to_owned()))?;
    let response = response.map_err(|status| fence_error(&status))?;
    link_wire::read_heard(response.into_inner()).map_err(|error| FenceError::Unreachable(error.to_string()))
}

/// Requests positions of the history of the cluster at `addrs`, whose secondary `identity` names.
///
/// # Errors
/// See [`FenceError`].
pub async fn request_history(addrs: &[String], identity: &PeerCredentials, wals: &[WalIndex]) -> Result<HistoryResponse, FenceError> {
    let connection = primary::find_active(addrs, identity, PATIENT).await.map_err(|error| FenceError::Unreachable(error.to_string()))?;
    let request = HistoryRequest { wals: wals.iter().map(|wal| wal.0).collect() };
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, primary::client(connection).history(request)).await;
    let response =
        response.map_err(|_| FenceError::Unreachable("no response in time".to_owned()))?.map_err(|status| fence_error(&status))?;
    link_wire::read_history_response(response.into_inner()).map_err(|error| FenceError::Unreachable(error.to_string()))
}

/// Exchanges states with the member at `addrs`.
///
/// # Errors
/// See [`FenceError`].
pub async fn discover(addrs: &[String], identity: &PeerCredentials, state: &SiteState) -> Result<SiteState, FenceError> {
    let connection = primary::find_active(addrs, identity, PATIENT).await.map_err(|error| FenceError::Unreachable(error.to_string()))?;
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, primary::client(connection).discover(link_wire::site_state(state))).await;
    let response =
        response.map_err(|_| FenceError::Unreachable("no response in time".to_owned()))?.map_err(|status| fence_error(&status))?;
    serde_json::from_slice(&response.into_inner().json).map_err(|error| FenceError::Unreachable(error.to_string()))
}

fn fence_error(status: &Status) -> FenceError {
    match Failure::of(status) {
        Failure::Answered(Code::Unimplemented, _) => FenceError::Older,
        Failure::Answered(Code::PermissionDenied, why) => FenceError::Refused(why),
        failure => FenceError::Unreachable(failure.to_string()),
    }
}

/// Notifies a version that does not know [`send_promotion_notice`]: a greeting with a later generation fences the primary.
///
/// # Errors
/// If the primary cannot be reached, or does not admit the secondary.
pub async fn announce_generation(addrs: &[String], identity: &PeerCredentials, generation: Generation) -> Result<(), LinkError> {
    let connection = primary::find_active(addrs, identity, PATIENT).await?;
    let (api_addr, cluster_addr) = (String::new(), String::new());
    let hello = FromSecondary::Hello {
        have: Position::default(),
        generation,
        filling: false,
        api_addr,
        cluster_addr,
        has_filters: true,
        site: bytes::Bytes::new(),
    };
    let outgoing = stream::iter([link_wire::from_secondary(hello)]).chain(stream::pending());
    let exchange = async {
        let response = primary::client(connection).link(outgoing).await.map_err(|status| link_error(&status))?;
        // The primary closes the stream once it has handled the greeting.
        response.into_inner().for_each(|_| async {}).await;
        Ok(())
    };
    tokio::time::timeout(RESPONSE_TIMEOUT, exchange).await.map_err(|_| LinkError::Unreachable("no response in time".to_owned()))?
}

fn link_error(status: &Status) -> LinkError {
    match Failure::of(status) {
        Failure::Answered(Code::PermissionDenied, why) => LinkError::Refused(why),
        Failure::Answered(Code::FailedPrecondition, why) | Failure::NotSent(why) => LinkError::Unreachable(why),
        failure => LinkError::Broken(failure.to_string()),
    }
}
