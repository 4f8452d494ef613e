//! Communication between nodes and clusters: one port, mutual TLS 1.3, gRPC.
//!
//! # Overview
//!
//! A cluster has one certificate authority. A peer's certificate identifies it as a node of this cluster, or as a secondary that this
//! cluster admitted. Other members of a replication set are identified by the fingerprints of their certificates. [`start`] serves the port. The certificate alone determines which services a connection can reach:
//!
//! | class | services |
//! | --- | --- |
//! | node | `Raft`, `Forward`, `Renewal` |
//! | performance or DR secondary | `Replication`, for its type, and `Failover` |
//! | witness | `Failover` |
//! | others | none: the connection is closed |
//!
//! For outgoing calls, this folder implements the interfaces of lower layers: [`RaftTransport`] for `raft::transport::Transport`,
//! and [`Forwarder`] for `core::Upstream`. Within the cluster, they use a [`Dialer`], which follows this node's identity when it is renewed.
//! All traffic to other sites uses the [`SiteTransport`].
//!
//! Order of construction: identity → [`Dialer`] → [`RaftTransport`] → `raft` → [`Forwarder`] → `core` → [`start`].
//!
//! Invariants: without an identity, a node neither serves nor connects. A request that may have been handled is never sent twice. Not here:
//! the meaning of messages (`raft`, `shipping`, `core`), storing identities (`core`).

pub mod tls;

mod call_stream;
mod congestion;
mod connection;
mod dialer;
mod forward;
mod forward_service;
mod handshake_limit;
mod link_encoder;
mod link_service;
mod link_wire;
mod listener;
mod member_verifier;
mod metered;
mod metrics;
mod probe;
#[cfg(any(test, fuzzing))]
pub mod properties;
mod raft_service;
mod raft_transport;
mod renew;
mod sites;
mod snapshot;
mod upload;
mod voter;
mod wire;

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::service::Routes;

pub use congestion::lacks_bbr;
pub use dialer::Dialer;
pub use forward::Forwarder;
pub use raft_transport::RaftTransport;
pub use sites::{GrpcDialer, Lane, NodeReport, PrimaryApi, PrimaryLink, SiteClient, SiteConnection, SiteDialer, SiteError, SiteTransport};
pub use voter::start_witness;

use coffer_core::{NodeState, PeerNodeService, RequestServer, SecondaryService};
use coffer_crypto::cert::PeerCredentials;
use coffer_failover::VoterService;
use coffer_raft::RaftStatus;
use coffer_shipping::link::StreamAcceptor;
use coffer_types::{Clock, Ttl};

/// Settings and state of this node for the cluster port.
pub struct Options {
    /// The configured name of this node.
    pub name: String,
    /// The bound cluster port.
    pub listener: TcpListener,
    /// This node's certificate and key, once there is one. Changes with each renewal.
    pub identity: watch::Receiver<Option<Arc<PeerCredentials>>>,
    /// Connects to the active node for a new certificate.
    pub dialer: Dialer,
    /// The leader and the members.
    pub status: watch::Receiver<RaftStatus>,
    /// Whether this node is unsealed, so that it can issue certificates.
    pub node_state: watch::Receiver<NodeState>,
    /// Lifetime of nodes' certificates.
    pub life: Ttl,
    /// The clock for certificates' lifetimes.
    pub clock: Arc<dyn Clock>,
    /// Interrupts the connections of other sites during a drill.
    pub silence: coffer_core::node::drill::Silence,
}

/// The services that this node offers.
#[derive(Clone)]
pub struct Services {
    /// Raft messages.
    pub raft: Arc<dyn coffer_raft::transport::Receiver>,
    /// Serves requests that standbys forward.
    pub requests: Arc<dyn RequestServer>,
    /// Issues certificates, and reports whether this node is active.
    pub node: Arc<dyn PeerNodeService>,
    /// Serves performance secondaries on a primary.
    pub performance: ReplicationServices,
    /// Serves DR secondaries on a DR primary.
    pub dr: ReplicationServices,
    /// Serves the other voters of the failover group.
    pub voter: Arc<dyn VoterService>,
}

/// The services of a primary for its secondaries of one type.
#[derive(Clone)]
pub struct ReplicationServices {
    /// Serves their calls.
    pub secondaries: Arc<dyn SecondaryService>,
    /// Serves their replication links.
    pub links: Arc<dyn StreamAcceptor>,
}

/// Handle of the running port.
#[derive(Debug)]
pub struct Handle {
    addr: SocketAddr,
    stop: CancellationToken,
    tasks: TaskTracker,
}

/// Serves the cluster port and renews this node's certificate, until [`Handle::shutdown`].
///
/// # Errors
/// If the listener is not bound.
pub fn start(options: Options, services: Services) -> std::io::Result<Handle> {
    let addr = options.listener.local_addr()?;
    let (stop, tasks) = (CancellationToken::new(), TaskTracker::new());
    let renewal = renew::Renewal {
        name: options.name,
        life: options.life,
        node_state: options.node_state,
        identity: options.identity.clone(),
        status: options.status.clone(),
        dialer: options.dialer,
        node: services.node.clone(),
        clock: options.clock.clone(),
    };
    let port = listener::ClusterListener {
        listener: options.listener,
        identity: options.identity,
        clock: options.clock,
        node_routes: Routes::new(raft_service::raft_service(&services))
            .add_service(forward_service::forward_service(&services))
            .add_service(forward_service::renewal_service(&services, options.status.clone())),
        secondary_routes: Routes::new(link_service::replication_service(&services, options.status, stop.clone(), tasks.clone()))
            .add_service(voter::voter_service(services.voter.clone())),
        pins: services.pins(),
        silence: options.silence,
        stop: stop.clone(),
        tasks: tasks.clone(),
    };
    tasks.spawn(stop.clone().run_until_cancelled_owned(renewal.run()));
    tasks.spawn(port.run());
    Ok(Handle { addr, stop, tasks })
}

impl Handle {
    /// The address that the port is bound to.
    pub fn local_addr(&self) -> SocketAddr {
        self.addr
    }

    /// Accepts no more connections, waits briefly for running requests, and closes the remaining connections.
    pub async fn shutdown(self) {
        self.stop.cancel();
        self.tasks.close();
        if tokio::time::timeout(listener::GRACE + Duration::from_secs(1), self.tasks.wait()).await.is_err() {
            tracing::warn!(left = self.tasks.len(), "cluster tasks did not stop in time");
        }
    }
}
