//! Announces a changed address: a node that restarts under another address reports it, the leader changes the membership, and the other
//! members find the node again.
//!
//! The node still knows the addresses of the others, unless they have moved too: then it searches for them (`locate`).
//! Not here: how the change reaches connections (`addresses`).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::locate::locate_peers;
use crate::apply::adapter::StateMachine;
use crate::log::LogControl;
use crate::network::addresses::Addresses;
use crate::network::transport::{RaftRpc, Transport};
use crate::network::wire::{decode, encode};
use crate::types::{Types, Vote};
use crate::{Member, MembershipError, RaftStatus, membership};
use coffer_telemetry::LogRateLimit;
use coffer_types::NodeId;

/// How long one node may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay between attempts.
const PAUSE: Duration = Duration::from_secs(1);
/// Failures are logged as warnings after this time: an election takes less.
const WARN_AFTER: Duration = Duration::from_secs(10);

/// Request of a node that has moved.
#[derive(Serialize, Deserialize)]
pub struct Announcement {
    /// The node and its epoch.
    pub vote: Vote,
    /// The new addresses.
    pub member: Member,
}

/// Response to an announcement.
#[derive(Serialize, Deserialize)]
enum AnnounceResponse {
    /// The membership has the new address.
    Changed,
    /// Only the leader can change the membership: this one, if it is known.
    Ask(Option<Member>),
}

/// Handles an announcement.
///
/// # Errors
/// If the membership can't be changed like that, or not now.
pub async fn handle_address_change(
    raft: &openraft::Raft<Types, StateMachine>,
    addresses: &Addresses,
    announced: Announcement,
) -> Result<Bytes, String> {
    match membership::relocate(raft, addresses, NodeId(announced.vote.leader_id.voted_for), announced.member).await {
        Ok(()) => Ok(encode(&AnnounceResponse::Changed)),
        Err(MembershipError::NotLeader) => {
            let metrics = raft.metrics();
            let now = metrics.borrow_watched();
            let leader = now.current_leader.and_then(|leader| now.membership_config.membership().get_node(&leader).cloned());
            Ok(encode(&AnnounceResponse::Ask(leader.map(|leader| leader.member))))
        }
        Err(error) => Err(error.to_string()),
    }
}

/// Compares the configured addresses of this node with those in the membership.
pub struct Announcer {
    pub raft: openraft::Raft<Types, StateMachine>,
    pub log: LogControl,
    pub transport: Arc<dyn Transport>,
    pub status: watch::Receiver<RaftStatus>,
    /// This node, as it is configured now.
    pub me: Member,
    pub addresses: Addresses,
    /// See [`crate::RaftConfig::api_hosts`].
    pub api_hosts: Vec<(String, u16)>,
}

impl Announcer {
    pub async fn run(self) {
        let mut status = self.status.clone();
        let (mut since, log_limit) = (None, LogRateLimit::default());
        loop {
            let Ok(now) = status.wait_for(|now| self.has_moved(now)).await.map(|now| now.clone()) else { return };
            let announced = self.announce(&now).await;
            if announced.is_err() {
                locate_peers(&*self.transport, &self.addresses, &now, &self.api_hosts).await;
            }
            match announced {
                Ok(()) => {
                    since = None;
                    tracing::info!(
                        cluster = self.me.cluster_addr,
                        api = self.me.api_addr,
                        "announced this node's new address to its cluster"
                    );
                }
                Err(why) if since.get_or_insert_with(Instant::now).elapsed() < WARN_AFTER => {
                    tracing::info!(why, "failed to announce this node's new address, retrying");
                }
                Err(why) => {
                    if log_limit.check(std::time::Instant::now()).is_some() {
                        tracing::warn!(
                            why,
                            address = self.me.cluster_addr,
                            "cannot announce this node's new address to its cluster. If a majority of the nodes moved at once, name them in \
                             retry_join, or stop all of them and put raft/peers.json with the new addresses into each data folder"
                        );
                    }
                }
            }
            sleep(PAUSE).await;
        }
    }

    fn has_moved(&self, now: &RaftStatus) -> bool {
        !now.is_removed && now.peers.iter().any(|peer| peer.id == now.id && peer.member != self.me)
    }

    /// Calls one member after the other, the leader first, then the leaders that they name.
    async fn announce(&self, now: &RaftStatus) -> Result<(), String> {
        if now.is_leader {
            return membership::relocate(&self.raft, &self.addresses, now.id, self.me.clone()).await.map_err(|error| error.to_string());
        }
        let term = self.log.vote().map_or(0, |vote| vote.leader_id.term);
        let announcement = encode(&Announcement { vote: Vote::new(term, now.id.0), member: self.me.clone() });
        let mut candidates: Vec<Member> = now.leader_peer().map(|leader| leader.member.clone()).into_iter().collect();
        candidates.extend(now.peers.iter().filter(|peer| peer.id != now.id && Some(peer.id) != now.leader).map(|peer| peer.member.clone()));
        let (mut next, mut refusals) = (0, Vec::new());
        while let Some(member) = candidates.get(next).cloned() {
            next += 1;
            let id = NodeId::of_name(&member.name);
            let member = self.addresses.with_hint(id.0, member);
            let call = self.transport.call(id, &member, RaftRpc::Announce, announcement.clone());
            let response = match timeout(RESPONSE_TIMEOUT, call).await {
                Ok(Ok(response)) => decode(&response),
                Ok(Err(error)) => Err(error.to_string()),
                Err(_) => Err("no response in time".to_owned()),
            };
            match response {
                Ok(AnnounceResponse::Changed) => return Ok(()),
                Ok(AnnounceResponse::Ask(Some(leader))) if !candidates.contains(&leader) => candidates.push(leader),
                Ok(AnnounceResponse::Ask(_)) => refusals.push(format!("{} is not the leader", member.name)),
                Err(why) => refusals.push(format!("{} at {}: {why}", member.name, member.cluster_addr)),
            }
        }
        Err(refusals.join("; "))
    }
}
