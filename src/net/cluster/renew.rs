//! Renews this node's certificate: the active node issues a new one at half of its lifetime.
//!
//! A node whose certificate has expired or is lost cannot connect to others. It issues its own once it is unsealed and can read the
//! authority's key. So a node, or a whole cluster, that was stopped for longer than a certificate's lifetime recovers when it is unsealed.
//! Not here: issuing and storing certificates (`core`).

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::connection::{Failure, origin};
use super::dialer::{ConnectionLane, Dialer};
use super::metrics;
use super::wire::cluster::RenewRequest;
use super::wire::cluster::renewal_client::RenewalClient;
use coffer_core::{NodeState, PeerNodeService};
use coffer_crypto::cert::{PeerCertificate, PeerCredentials, PeerId};
use coffer_raft::RaftStatus;
use coffer_types::{Clock, Secret, Timestamp, Ttl};

/// Longest timer: the wall clock may jump, which timers do not notice.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(600);
/// Interval of checks for another certificate authority. The next node to join would present its certificate.
const AUTHORITY_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Retry delay after a failed renewal.
const RETRY_AFTER: Duration = Duration::from_secs(30);
/// Time limit for a response of the active node.
const RENEW_TIMEOUT: Duration = Duration::from_secs(20);

/// The renewal task.
pub(super) struct Renewal {
    pub name: String,
    pub life: Ttl,
    pub node_state: watch::Receiver<NodeState>,
    pub identity: watch::Receiver<Option<Arc<PeerCredentials>>>,
    pub status: watch::Receiver<RaftStatus>,
    pub dialer: Dialer,
    pub node: Arc<dyn PeerNodeService>,
    pub clock: Arc<dyn Clock>,
}

impl Renewal {
    pub async fn run(self) {
        let node = self.node.clone();
        let learns = async {
            loop {
                node.learn().await;
                tokio::time::sleep(AUTHORITY_CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            () = learns => {}
            () = self.renew_in_time() => {}
        }
    }

    async fn renew_in_time(mut self) {
        loop {
            let wait = match self.left() {
                None => CHECK_INTERVAL_MAX,
                Some(left) if left.is_zero() => {
                    match self.renew().await {
                        Ok(()) => {
                            tracing::info!("renewed this node's certificate");
                            ::metrics::counter!(metrics::RENEWALS, "outcome" => "renewed").increment(1);
                        }
                        Err(error) => {
                            tracing::warn!(error, "failed to renew this node's certificate, retrying");
                            ::metrics::counter!(metrics::RENEWALS, "outcome" => "failed").increment(1);
                        }
                    }
                    // Storing the certificate also publishes it. Wait in case that takes longer.
                    RETRY_AFTER
                }
                Some(left) => left.min(CHECK_INTERVAL_MAX),
            };
            tokio::select! {
                () = tokio::time::sleep(wait) => {}
                changed = self.identity.changed() => if changed.is_err() { return },
                changed = self.node_state.changed() => if changed.is_err() { return },
            }
        }
    }

    /// This node's certificate, if there is a valid one.
    fn described(&self) -> Option<PeerCertificate> {
        self.identity.borrow().as_ref()?.describe().ok()
    }

    /// Reports whether no other node would accept this node's certificate.
    fn is_cut_off(&self, described: Option<&PeerCertificate>) -> bool {
        described.is_none_or(|described| described.not_after <= self.clock.now())
    }

    /// Time until the renewal; `None` while it is impossible.
    fn left(&self) -> Option<Duration> {
        let described = self.described();
        if self.is_cut_off(described.as_ref()) {
            let is_unsealed = matches!(*self.node_state.borrow(), NodeState::Active | NodeState::Standby { .. });
            return is_unsealed.then_some(Duration::ZERO);
        }
        described.map(|described| due_at(&described, self.life).since(self.clock.now()))
    }

    async fn renew(&self) -> Result<(), String> {
        let described = self.described();
        let peer = described.as_ref().map_or_else(|| PeerId::Node(self.name.clone()), |described| described.peer.clone());
        let PeerId::Node(name) = &peer else { return Err("this node's certificate does not belong to a node".to_owned()) };
        let is_asked_of_nobody = self.is_cut_off(described.as_ref()) || self.node.is_active();
        let identity = if is_asked_of_nobody { self.node.issue(name).await? } else { self.ask_active().await? };
        let description = identity.describe().map_err(|error| error.to_string())?;
        if description.peer != peer || described.is_some_and(|described| description.not_after <= described.not_after) {
            return Err("the new certificate belongs to another node or is not newer".to_owned());
        }
        self.node.keep(identity).await
    }

    async fn ask_active(&self) -> Result<PeerCredentials, String> {
        let leader = self.status.borrow().leader_peer().cloned();
        let member = leader.ok_or("there is no active node")?.member;
        let connection = self.dialer.connect(&member.cluster_addr, Some(&member.name), ConnectionLane::Forward).await;
        let mut client = RenewalClient::with_origin(connection.map_err(|error| error.to_string())?, origin());
        let response = tokio::time::timeout(RENEW_TIMEOUT, client.renew(RenewRequest {})).await;
        let response = response.map_err(|_| "no response in time")?.map_err(|status| Failure::of(&status).to_string())?;
        let response = response.into_inner();
        Ok(PeerCredentials { ca_pem: response.ca_pem, cert_pem: response.cert_pem, key_pem: Secret::new(response.key_pem) })
    }
}

/// The time when half of the lifetime is left. The validity period begins earlier than the certificate was issued, so half of that would be
/// wrong.
fn due_at(described: &PeerCertificate, life: Ttl) -> Timestamp {
    Timestamp(described.not_after.0.saturating_sub(life.0 * 500))
}
