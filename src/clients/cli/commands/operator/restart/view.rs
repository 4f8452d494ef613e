//! The set as the restart sees it: each node has its confirmed URL.

use std::collections::BTreeSet;
use std::fmt;

use coffer_health::{Clearance, Finding, Node, NodeState, Refusal, Set, Site};

use crate::client::Client;
use crate::failure::Failure;
use crate::survey::{NodeClient, NodeStatus, probe_all, read_report};

/// A node to restart.
pub struct Target {
    pub site: String,
    pub node: String,
    pub url: String,
    /// The numbers of the node's release.
    pub release: Vec<u64>,
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.node, self.site)
    }
}

pub(super) struct View {
    set: Set,
    pub problems: Vec<Finding>,
}

impl View {
    pub fn read(client: &Client, nodes: &[NodeClient]) -> Result<Self, Failure> {
        let statuses = probe_all(nodes);
        let report = read_report(&client.clone().without_retries()).map_err(|error| error.during("Error reading the health report"))?;
        // The last restart of an upgrade causes this finding.
        let problems = report.problems().filter(|finding| finding.name != coffer_health::Kind::UpgradeUnfinished.name());
        let mut view = Self { problems: problems.cloned().collect(), set: report.set };
        view.use_confirmed_urls(nodes, &statuses)?;
        Ok(view)
    }

    /// Matches the nodes of the set with the operator's list, which must have exactly these.
    fn use_confirmed_urls(&mut self, nodes: &[NodeClient], statuses: &[Result<NodeStatus, String>]) -> Result<(), Failure> {
        let mut unmatched: BTreeSet<&str> = nodes.iter().map(NodeClient::url).collect();
        for site in &mut self.set.sites {
            if site.nodes.iter().all(|node| node.state == NodeState::Unreachable) {
                return Err(Failure::remote(format!("No active node of {} responds.", site.id)));
            }
            for node in &mut site.nodes {
                let instance = node.process.as_ref().map(|process| &process.instance);
                let is_same = |status: &Result<NodeStatus, String>| {
                    status.as_ref().is_ok_and(|status| instance.is_some() && status.instance.as_ref() == instance)
                };
                let by_instance = nodes.iter().zip(statuses).find(|(_, status)| is_same(status)).map(|(listed, _)| listed.url());
                let Some(url) = unmatched.take(by_instance.unwrap_or(node.api_address.trim_end_matches('/'))) else {
                    let Node { name, api_address, .. } = node;
                    let reason = if nodes.iter().any(|listed| listed.url() == api_address) {
                        "shares its address with another node: list each node by its own, or for pods use `kubectl rollout restart`"
                    } else {
                        "is not in the list of nodes: add it"
                    };
                    return Err(Failure::remote(format!("{name} at {} ({api_address}) {reason}.", site.id)));
                };
                url.clone_into(&mut node.api_address);
            }
        }
        match unmatched.first() {
            Some(url) => Err(Failure::remote(format!("{url} is no node of this set: remove it from the list of nodes."))),
            None => Ok(()),
        }
    }

    pub fn if_all_healthy(self) -> Result<Self, String> {
        let unhealthy =
            self.set.nodes().find(|(_, node)| !node.is_healthy()).map(|(site, node)| format!("{} at {} has not", node.name, site.id));
        unhealthy.map_or(Ok(self), Err)
    }

    /// Returns the nodes besides `done`, in the order of their restarts: DR secondaries, secondaries, the primary; in each, standbys first.
    pub fn pending(&self, done: &BTreeSet<String>) -> Vec<Target> {
        let primary = self.set.primary().map(|primary| &primary.id);
        let mut nodes: Vec<_> = self.set.nodes().filter(|(_, node)| !done.contains(&node.api_address)).collect();
        nodes.sort_by_key(|(site, node)| (site.copy_of.is_none(), Some(&site.id) == primary, &site.id, node.state == NodeState::Active));
        let target = |(site, node): (&Site, &Node)| Target {
            site: site.id.clone(),
            node: node.name.clone(),
            url: node.api_address.clone(),
            release: release_of(node),
        };
        nodes.into_iter().map(target).collect()
    }

    pub fn node(&self, target: &Target) -> Option<(&Site, &Node)> {
        self.set.nodes().find(|(_, node)| node.api_address == target.url)
    }

    /// Reports whether the node runs a later release than when `target` was read.
    pub fn is_upgraded(&self, target: &Target) -> bool {
        self.node(target).is_some_and(|(_, node)| release_of(node) > target.release)
    }

    pub fn clearance(&self, target: &Target) -> Result<Clearance, Refusal> {
        let (site, node) = self.node(target).ok_or_else(|| Refusal::UnknownSite(target.site.clone()))?;
        self.set.may_stop(site, node)
    }
}

/// Returns the numbers of a node's release, without its build.
fn release_of(node: &Node) -> Vec<u64> {
    let release = node.process.as_ref().and_then(|process| process.release.split(['-', '+']).next());
    release.unwrap_or_default().split('.').map_while(|number| number.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use coffer_health::Process;

    use super::*;

    #[test]
    fn only_a_later_release_is_an_upgrade() {
        let view = |release: &str| {
            let node = Node { process: Some(Process { release: release.to_owned(), ..Process::default() }), ..Node::default() };
            View { set: Set { sites: vec![Site { nodes: vec![node], ..Site::default() }], ..Set::default() }, problems: Vec::new() }
        };
        let target = view("7.9.1+abc").pending(&BTreeSet::new()).remove(0);
        for (release, expected) in [("7.10.0-dev+def", true), ("8.0.0+def", true), ("7.9.1+def", false), ("7.8.2+def", false)] {
            assert_eq!(view(release).is_upgraded(&target), expected, "{release}");
        }
    }
}
