//! The nodes of this cluster, as its active node sees them.

use std::collections::BTreeMap;
use std::time::Duration;

use coffer_health::{Node, NodeState, Process};
use coffer_raft::{Member, Peer};
use futures::future::join_all;

use super::HealthReporter;
use crate::set::{ForwardError, RawRequest, clock_skew_ms};

/// The request for a node's [`Process`], on the cluster port. No listener of the API serves it.
pub const NODE_REPORT_URI: &str = "/node/report";
/// Shorter than the time that other sites wait for this one.
pub(super) const RESPONSE_TIME: Duration = Duration::from_secs(2);

impl HealthReporter {
    pub(super) async fn nodes(&self, peers: Vec<(Peer, bool)>) -> Vec<Node> {
        let mut nodes = join_all(peers.into_iter().map(|(peer, is_caught_up)| self.node(peer, is_caught_up))).await;
        nodes.sort_by(|a, b| a.name.cmp(&b.name));
        nodes
    }

    /// Returns the release of each node by its name, except for those that don't respond.
    pub(crate) async fn releases(&self, peers: Vec<Peer>) -> BTreeMap<String, String> {
        let nodes = join_all(peers.into_iter().map(|peer| self.node(peer, true))).await;
        nodes.into_iter().filter_map(|node| Some((node.name, node.process?.release))).collect()
    }

    pub(super) async fn node(&self, Peer { member, is_voter, .. }: Peer, is_caught_up: bool) -> Node {
        let ctx = &self.deps.ctx;
        let node = Node { name: member.name.clone(), api_address: member.api_addr.clone(), is_voter, is_caught_up, ..Node::default() };
        if member.name == ctx.own_name() {
            return Node { state: NodeState::Active, process: Some(self.process()), ..node };
        }
        let sent = ctx.now();
        let response = tokio::time::timeout(RESPONSE_TIME, self.query(&member)).await;
        match response.unwrap_or_else(|_| Err("no response in time".to_owned())) {
            Ok(process) => {
                let clock_skew_ms = clock_skew_ms(process.now_ms, sent, ctx.now());
                let state = if process.is_sealed { NodeState::Sealed } else { NodeState::Standby };
                Node { state, clock_skew_ms, process: Some(process), ..node }
            }
            Err(error) => Node { state: NodeState::Unreachable, is_caught_up: false, error: Some(error), ..node },
        }
    }

    async fn query(&self, member: &Member) -> Result<Process, String> {
        let request = RawRequest { method: "GET".to_owned(), uri: NODE_REPORT_URI.to_owned(), ..RawRequest::default() };
        match self.deps.upstream.to_node(member, request).await {
            Ok(response) => serde_json::from_slice(&response.body).map_err(|_| "its response is invalid".to_owned()),
            Err(ForwardError::Unreachable(reason) | ForwardError::Unknown(reason)) => Err(reason),
            Err(error) => Err(error.to_string()),
        }
    }
}
