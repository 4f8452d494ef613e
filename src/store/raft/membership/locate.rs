//! Finds members that have moved at the same time as this node, on the hosts of `retry_join`.
//!
//! The transport authenticates a member by its certificate, so only that member can respond at a candidate address. The result is a hint
//! for this node's connections: the membership changes when the member itself announces its address (`announce`).

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use tokio::time::timeout;

use crate::network::addresses::Addresses;
use crate::network::transport::{RaftRpc, Transport};
use crate::{Member, Peer, RaftStatus};

/// How long a candidate may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Looks for each member that doesn't respond at its address in the membership.
pub async fn locate_peers(transport: &dyn Transport, addresses: &Addresses, status: &RaftStatus, api_hosts: &[(String, u16)]) {
    if api_hosts.is_empty() {
        return;
    }
    let peers = status.peers.iter().filter(|peer| peer.id != status.id);
    join_all(peers.map(|peer| locate(transport, addresses, peer, api_hosts)).collect::<Vec<_>>()).await;
}

async fn locate(transport: &dyn Transport, addresses: &Addresses, peer: &Peer, api_hosts: &[(String, u16)]) {
    let former = &peer.member.cluster_addr;
    if probe(transport, peer, former.clone()).await.is_some() {
        return;
    }
    let probes: Vec<_> = candidates(former, api_hosts).into_iter().map(|address| probe(transport, peer, address)).collect();
    if let Some(address) = join_all(probes).await.into_iter().flatten().next() {
        tracing::info!(node = peer.member.name, address, "found a member at another address");
        addresses.set_hint(peer.id.0, former.clone(), address);
    }
}

/// Returns `cluster_addr` if `peer` responds there.
async fn probe(transport: &dyn Transport, peer: &Peer, cluster_addr: String) -> Option<String> {
    let member = Member { cluster_addr, ..peer.member.clone() };
    let response = timeout(RESPONSE_TIMEOUT, transport.call(peer.id, &member, RaftRpc::Ping, Bytes::new())).await;
    matches!(response, Ok(Ok(_))).then_some(member.cluster_addr)
}

/// Returns the possible cluster addresses of a member: each host with the member's former port, and with the port after that of its API,
/// which is the default.
fn candidates(former: &str, api_hosts: &[(String, u16)]) -> BTreeSet<String> {
    let former_port = former.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
    let addresses = api_hosts.iter().flat_map(|(host, api_port)| {
        [former_port, api_port.checked_add(1)].into_iter().flatten().map(move |port| format!("{host}:{port}"))
    });
    addresses.filter(|address| address != former).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn candidates_have_the_former_port_or_the_default_one() {
        let hosts = [("a".to_owned(), 8200), ("[::1]".to_owned(), 65535)];
        assert_eq!(Vec::from_iter(candidates("old:9000", &hosts)), ["[::1]:9000", "a:8201", "a:9000"]);
        assert_eq!(Vec::from_iter(candidates("a:8201", &hosts)), ["[::1]:8201"]);
    }
}
