//! Addresses at which other clusters reach this one.

use std::collections::HashSet;

use super::LocalSite;
use super::errors::cannot;
use crate::set::record::{ADDRS_MAX, RoleRecord};
use coffer_sdk::{Call, EngineError, Reply};
use coffer_state_machine::WalLog;
use coffer_types::{host_and_port, url_of};

const SINGLE_ADDRESS: &str = "Secondaries get only this address. It must lead to the active node, as a load balancer does. \
                              If it leads to one node, list the addresses of all nodes, separated by commas.";

impl LocalSite {
    /// The addresses at which other sites reach this cluster, if the operator has configured some: `primary_cluster_addr`, or else
    /// `site_addr`. If one of them is a node's own address, the other nodes' addresses are added, or secondaries could not find the next
    /// active node. A sealed node can't read `primary_cluster_addr`, so it returns none of the nodes' addresses.
    pub fn outer_addrs(&self) -> Option<Vec<String>> {
        let Ok(record) = self.role_record() else { return Some(Vec::from_iter(self.site_addr.clone())) };
        let mut named: Vec<String> = record.primary_cluster_addr.split(',').filter(|addr| !addr.is_empty()).map(str::to_owned).collect();
        if named.is_empty() {
            named.extend(self.site_addr.clone());
        }
        if self.is_any_a_nodes_own(&named) {
            named.extend(self.node_addrs());
            let mut seen = HashSet::new();
            named.retain(|addr| seen.insert(host_and_port(addr).to_owned()));
        }
        (!named.is_empty()).then_some(named)
    }

    /// The addresses for secondaries, unless they are just those of the nodes. They include the clusters that may replace this one.
    pub fn configured_cluster_addrs(&self) -> Option<Vec<String>> {
        if let Some(successor) = self.dr_successor_addrs() {
            return Some(successor);
        }
        let dr_secondaries = self.dr_secondary_addrs();
        if dr_secondaries.is_empty() {
            return self.outer_addrs();
        }
        Some([self.outer_addrs().unwrap_or_else(|| self.node_addrs()), dr_secondaries].concat())
    }

    fn is_any_a_nodes_own(&self, addrs: &[String]) -> bool {
        let own = self.node_addrs();
        addrs.iter().any(|addr| own.iter().any(|own| host_and_port(own) == host_and_port(addr)))
    }

    /// Adds a warning if secondaries would get a single address that may not lead to the next active node.
    pub fn warn_of_single_address(&self, reply: Reply, configured: &str) -> Reply {
        let is_fine = configured.is_empty()
            || configured.contains(',')
            || self.node_addrs().len() < 2
            || self.is_any_a_nodes_own(&[configured.to_owned()]);
        if is_fine { reply } else { reply.warn(SINGLE_ADDRESS) }
    }

    /// The addresses for secondaries: the configured ones, or those of the nodes.
    pub fn cluster_addrs(&self) -> Vec<String> {
        self.configured_cluster_addrs().unwrap_or_else(|| self.node_addrs())
    }

    /// `https://host:port` of each node of this cluster, the active one first.
    fn node_addrs(&self) -> Vec<String> {
        let raft = self.ctx.raft.status().borrow().clone();
        let mut peers = raft.peers.clone();
        // A node that has moved may connect to another cluster before Raft's membership has its new address.
        if let Some(own) = peers.iter_mut().find(|peer| peer.id == raft.id) {
            own.member.cluster_addr.clone_from(&self.own_cluster_addr);
        }
        peers.sort_by_key(|peer| Some(peer.id) != raft.leader);
        peers.iter().filter(|peer| !peer.member.cluster_addr.is_empty()).map(|peer| url_of(&peer.member.cluster_addr)).collect()
    }

    /// Of a cluster that is not in service: addresses of the one that performance secondaries must follow instead.
    fn dr_successor_addrs(&self) -> Option<Vec<String>> {
        if self.is_in_service() {
            return None;
        }
        let record = self.ctx.begin().ok().and_then(|mut txn| RoleRecord::read(&mut txn, WalLog::Dr).ok())?;
        let successor = || record.successor.map(|successor| successor.cluster_addrs);
        Some(record.primary.map(|primary| primary.cluster_addrs).or_else(successor).unwrap_or_default())
    }

    /// Of a performance primary: addresses of its DR secondaries, which its performance secondaries must know before one is promoted.
    fn dr_secondary_addrs(&self) -> Vec<String> {
        if self.is_dr() || !self.ctx.store.dr_role().is_primary() {
            return Vec::new();
        }
        self.dr_streams.secondaries().into_iter().flat_map(|secondary| secondary.cluster_addrs).filter(|addr| !addr.is_empty()).collect()
    }
}

/// The configured addresses for secondaries in their stored form: URLs separated by commas, or an empty text.
pub fn configured_addrs(call: &Call<'_>) -> Result<String, EngineError> {
    parse_addrs(call.data().texts("primary_cluster_addr")?.unwrap_or_default().iter().map(String::as_str))
}

/// Converts addresses for secondaries to their stored form.
pub fn parse_addrs<'a>(addrs: impl Iterator<Item = &'a str>) -> Result<String, EngineError> {
    let addrs = addrs.take(ADDRS_MAX + 1).map(cluster_addr).collect::<Result<Vec<String>, _>>()?;
    if addrs.len() > ADDRS_MAX {
        return Err(cannot(&format!("primary_cluster_addr names more than {ADDRS_MAX} addresses")));
    }
    Ok(addrs.join(","))
}

/// Converts `host:port` or a URL to the stored URL.
pub fn cluster_addr(text: &str) -> Result<String, EngineError> {
    let bare = host_and_port(text);
    let is_addr = bare.parse::<http::uri::Authority>().is_ok_and(|addr| !addr.host().is_empty() && addr.port_u16().is_some());
    if is_addr { Ok(url_of(bare)) } else { Err(cannot(&format!("{text:?} is no host:port of a cluster listener"))) }
}

/// Returns the `preferred` addresses, followed by those of `fallback` that they lack: only these may be reachable from here.
pub fn merge_addrs(preferred: &[String], fallback: &[String]) -> Vec<String> {
    preferred.iter().chain(fallback.iter().filter(|addr| !preferred.contains(addr))).take(ADDRS_MAX).cloned().collect()
}
