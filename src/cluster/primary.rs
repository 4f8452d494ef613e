//! Connects a secondary to its primary's active node, and forwards shared writes to it.
//!
//! Each node of the primary returns the address of the active one, and addresses of all nodes. So one reachable node is enough. Not here:
//! the link for records (`replication_link`).

use std::collections::{HashSet, VecDeque};
use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::watch;
use tonic::codec::CompressionEncoding;
use tonic::{Code, Status};

use super::connection::{BRISK, Connection, Failure, KeepAlive, origin};
use super::forward::outcome_of;
use super::forward_service::FORWARD_MESSAGE_BYTES_MAX;
use super::link_wire;
use super::wire::replication::WhoIsActiveRequest;
use super::wire::replication::replication_client::ReplicationClient;
use coffer_core::{ForwardError, PrimaryContact, PrimaryWriteRequest, PrimaryWriteResponse};
use coffer_crypto::cert::PeerCredentials;
use coffer_replication::link::LinkError;
use coffer_types::host_and_port;

/// Time limit for a node to return the address of the active node.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of addresses to try. Responses of the primary's nodes add to them.
const ADDRS_TRIED_MAX: usize = 32;

/// A client for any node of the primary.
pub(super) fn client(connection: Connection) -> ReplicationClient<Connection> {
    uncompressed_client(connection).send_compressed(CompressionEncoding::Zstd).accept_compressed(CompressionEncoding::Zstd)
}

/// A client for any node of the primary, without compression in both directions.
pub(super) fn uncompressed_client(connection: Connection) -> ReplicationClient<Connection> {
    ReplicationClient::with_origin(connection, origin())
        .max_decoding_message_size(FORWARD_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(FORWARD_MESSAGE_BYTES_MAX)
}

/// Opens a connection to the primary's active node.
///
/// # Errors
/// `Unreachable` if no address leads to an active node, with the reason for the last one.
pub(super) async fn find_active(addrs: &[String], identity: &PeerCredentials, keep_alive: KeepAlive) -> Result<Connection, LinkError> {
    let mut why = "no address is known".to_owned();
    let mut queue: VecDeque<String> = addrs.iter().cloned().collect();
    let mut tried = HashSet::new();
    while let Some(addr) = queue.pop_front() {
        // All addresses pass here: those of operators, tokens and heartbeats, and those that the primary's nodes return.
        let addr = host_and_port(&addr).to_owned();
        if tried.len() >= ADDRS_TRIED_MAX || !tried.insert(addr.clone()) {
            continue;
        }
        let connection = match Connection::dial(&addr, identity, None, keep_alive).await {
            Ok(connection) => connection,
            Err(error) => {
                why = error.to_string();
                continue;
            }
        };
        let response = tokio::time::timeout(RESPONSE_TIMEOUT, client(connection.clone()).who_is_active(WhoIsActiveRequest {})).await;
        match response {
            Ok(Ok(response)) => {
                let response = response.into_inner();
                if response.is_active {
                    return Ok(connection);
                }
                why = format!("{addr}: not active");
                queue.extend(response.cluster_addrs);
                response.active.into_iter().for_each(|active| queue.push_front(active));
            }
            Ok(Err(status)) => why = format!("{addr}: {}", Failure::of(&status)),
            Err(_) => why = format!("{addr}: no response in time"),
        }
    }
    Err(LinkError::Unreachable(why))
}

/// The known primary, with a connection to its active node. The connection is reused until the node or the contact changes.
#[derive(Debug)]
pub(super) struct Primary {
    contact: watch::Receiver<Option<PrimaryContact>>,
    kept: Mutex<Option<(PrimaryContact, Connection)>>,
}

impl Primary {
    pub fn new(contact: watch::Receiver<Option<PrimaryContact>>) -> Self {
        Self { contact, kept: Mutex::new(None) }
    }

    fn kept(&self, contact: &PrimaryContact) -> Option<Connection> {
        let kept = self.kept.lock().expect("no holder of this lock panics");
        let (of, connection) = kept.as_ref()?;
        (of == contact && !connection.is_closed()).then(|| connection.clone())
    }

    fn keep(&self, now: Option<(PrimaryContact, Connection)>) {
        *self.kept.lock().expect("no holder of this lock panics") = now;
    }

    /// Finds the primary's active node, and keeps the connection.
    pub async fn find(&self) -> Result<(), ForwardError> {
        self.connect(true).await.map(|_| ())
    }

    async fn connect(&self, fresh: bool) -> Result<Connection, ForwardError> {
        let mut changes = self.contact.clone();
        let contact = changes.borrow_and_update().clone().ok_or(ForwardError::NoActive)?;
        if !fresh && let Some(kept) = self.kept(&contact) {
            return Ok(kept);
        }
        let connected = tokio::select! {
            connected = find_active(&contact.cluster_addrs, &contact.identity, BRISK) => connected,
            // Stop waiting once this cluster follows another primary.
            Ok(()) = changes.changed() => return Err(ForwardError::Unreachable("the secondary has switched to another primary".to_owned())),
        };
        let connection = connected.map_err(|error| ForwardError::Unreachable(error.to_string()))?;
        self.keep(Some((contact, connection.clone())));
        Ok(connection)
    }
}

/// Runs `call` on the primary's active node. If the pooled connection turns out to be stale before the write has run, finds the active node
/// again and retries once.
pub(super) async fn call(primary: &Primary, call: PrimaryWriteRequest) -> Result<PrimaryWriteResponse, ForwardError> {
    let call = link_wire::primary_call(call);
    let mut fresh = false;
    loop {
        let connection = primary.connect(fresh).await?;
        let status = match client(connection).call(call.clone()).await {
            Ok(reply) => {
                // The write has run. With an invalid response, its outcome is unknown.
                return link_wire::read_primary_reply(reply.into_inner()).map_err(|error| ForwardError::Unknown(error.to_string()));
            }
            Err(status) => status,
        };
        if fresh || !did_nothing(&status) {
            return Err(outcome_of(&status));
        }
        fresh = true;
    }
}

/// Runs `request` on the active node of the primary at `addrs`, on a connection of its own.
///
/// # Errors
/// See [`ForwardError`].
pub async fn call_primary(
    addrs: &[String],
    identity: &PeerCredentials,
    request: PrimaryWriteRequest,
) -> Result<PrimaryWriteResponse, ForwardError> {
    let (_sender, contact) = watch::channel(Some(PrimaryContact { cluster_addrs: addrs.to_vec(), identity: identity.clone() }));
    call(&Primary::new(contact), request).await
}

/// Reports whether the write has not run, so that another node may be tried. A cluster that its DR secondary has replaced denies it.
fn did_nothing(status: &Status) -> bool {
    matches!(Failure::of(status), Failure::NotSent(_) | Failure::Answered(Code::FailedPrecondition | Code::PermissionDenied, _))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_is_no_longer_active_has_not_run_the_write() {
        assert!(did_nothing(&Status::failed_precondition("not active")));
        assert!(!did_nothing(&Status::internal("may have")));
    }
}
