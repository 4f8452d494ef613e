//! Finds a responding node of each site that may receive the operator's token.
//!
//! Besides the client's own addresses, these are the nodes of the operator's list, over verified TLS. Only without a list are they the
//! addresses that the sites report. The token never goes from TLS to plain HTTP, and follows no redirect of such a node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::Value;

use super::items;
use crate::call::ApiCall;
use crate::client::Client;
use crate::config::Connection;
use crate::failure::Failure;
use crate::fields::text;
use crate::set_folder::{ListedNode, SetFolder};

/// Needs no token, and works on every unsealed node.
pub const REPLICATION_STATUS: &str = "sys/replication/performance/status";
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
const NO_PRIMARY: &str =
    "The primary does not respond: wait for the failover, or promote a secondary first. A list of nodes must have it, with its site's id.";

/// A site that responds.
pub struct LiveSite {
    /// Client of one node, with the user's token.
    pub client: Client,
    /// The site's replication status.
    pub status: Value,
}

/// The sites that respond, by id.
pub struct LiveSites(pub BTreeMap<String, LiveSite>);

/// A node to query.
struct Candidate {
    client: Client,
    /// The site that the node must report; empty for any.
    site: String,
}

impl LiveSites {
    /// Queries the client's addresses, and then the nodes of the other sites. The first node that belongs to a set selects the set.
    pub fn find(client: &Client) -> Result<Self, Failure> {
        Self::find_without(client, None)
    }

    /// As [`Self::find`], without the `stolen` site. With a list, calls only the listed nodes of the other sites: any further address,
    /// such as that of a load balancer, may lead to the stolen one.
    pub fn find_without(client: &Client, stolen: Option<&str>) -> Result<Self, Failure> {
        if client.explains() {
            return Err(Failure::local("This command makes several calls, so it cannot print one"));
        }
        let folder = SetFolder::locate().ok();
        let listed = folder.as_ref().map_or(Ok(Vec::new()), SetFolder::nodes)?;
        let folder = folder.filter(|_| !listed.is_empty());
        let candidates = |nodes: &[ListedNode]| {
            let survivors = nodes.iter().filter(|node| Some(node.site.as_str()) != stolen);
            Vec::from_iter(survivors.filter_map(|node| Candidate::at(client, node, folder.as_ref())))
        };
        let first = if stolen.is_some() && !listed.is_empty() { candidates(&listed) } else { Candidate::own(client, stolen.is_some()) };
        let mut responses = query(&first);
        if let Some(stolen) = stolen {
            // A list overrules these addresses, because the stolen site may advertise that of a survivor.
            let members = responses.iter().flatten().flat_map(LiveSite::member_nodes).filter(|_| listed.is_empty());
            let urls = Vec::from_iter(members.filter(|node| node.site == stolen).map(|node| node.url));
            let is_stolen = |site: &LiveSite| site.status["site_id"] == stolen || urls.iter().any(|url| url == site.client.address());
            responses.retain(|response| !response.as_ref().is_ok_and(is_stolen));
        }
        let error = responses.iter().find_map(|response| response.as_ref().err()).cloned();
        let mut sites = Self(BTreeMap::new());
        sites.extend(responses);
        if sites.0.is_empty() {
            return Err(error.unwrap_or_else(|| match stolen {
                Some(id) => Failure::remote(format!("No address leads to another site than {id:?}: add its nodes to the list of nodes")),
                None => Failure::remote("Replication is disabled: write to sys/replication/performance/primary/enable first"),
            }));
        }
        let reported = Vec::from_iter(sites.0.values().flat_map(LiveSite::member_nodes));
        let mut others = candidates(if listed.is_empty() { &reported } else { &listed });
        let mut queried = BTreeSet::from_iter(first.iter().map(|node| node.client.address().to_owned()));
        others.retain(|node| !sites.0.contains_key(&node.site) && queried.insert(node.client.address().to_owned()));
        sites.extend(query(&others));
        Ok(sites)
    }

    /// Adds the first node of each further site of the set.
    fn extend(&mut self, responses: Vec<Result<LiveSite, Failure>>) {
        for node in responses.into_iter().flatten() {
            let is_of_set = self.0.values().all(|site| site.status["cluster_id"] == node.status["cluster_id"]);
            if let Some(id) = node.status["site_id"].as_str().filter(|_| is_of_set).map(str::to_owned) {
                self.0.entry(id).or_insert(node);
            }
        }
    }

    /// Reports whether `id` has been activated, and doesn't respond.
    pub fn is_silent(&self, id: &str) -> bool {
        !self.0.contains_key(id) && self.0.values().any(|site| site.member(id).is_some())
    }

    /// Returns the primary and its id.
    pub fn primary(&self) -> Result<(&str, &LiveSite), Failure> {
        let generation = |site: &LiveSite| site.status["generation"].as_u64();
        let latest = self.0.values().map(generation).max().flatten();
        let is_primary = |site: &LiveSite| {
            site.status["mode"] == "primary" && site.status["fenced_by_generation"].is_null() && generation(site) == latest
        };
        let primary = self.0.iter().find(|(_, site)| is_primary(site)).map(|(id, site)| (id.as_str(), site));
        primary.ok_or_else(|| Failure::remote(NO_PRIMARY))
    }
}

impl LiveSite {
    /// Makes a call. `operation` is the prefix of an error.
    pub fn call(&self, operation: &str, call: ApiCall) -> Result<Value, Failure> {
        self.client.data(call).map_err(|error| match error.during(operation) {
            failure if failure.status == Some(403) => {
                failure.with_advice("A root token, and any token from before `site protect`, is valid only at the site that has issued it.")
            }
            failure => failure,
        })
    }

    /// Returns the entry of another site in this site's list of members.
    pub fn member(&self, id: &str) -> Option<&Value> {
        items(&self.status["members"]).iter().find(|member| member["id"] == id)
    }

    /// Returns the addresses that the members have advertised.
    fn member_nodes(&self) -> impl Iterator<Item = ListedNode> {
        let node = |member: &Value| ListedNode {
            url: text(member, "api_address").trim_end_matches('/').to_owned(),
            site: text(member, "id").to_owned(),
        };
        items(&self.status["members"]).iter().map(node)
    }
}

impl Candidate {
    /// Returns the addresses that the operator has given.
    fn own(client: &Client, ignores_redirects: bool) -> Vec<Self> {
        let candidate = |client: Client| {
            let mut connection = client.connection().clone();
            connection.ignores_redirects |= ignores_redirects;
            Self { client: client.with_connection(connection), site: String::new() }
        };
        client.connection().sites.configured().iter().map(|site| candidate(client.at_site(site))).collect()
    }

    /// Returns `None` if the token would leave TLS. A node that the `folder` lists is verified, by default with the folder's authority.
    fn at(client: &Client, node: &ListedNode, folder: Option<&SetFolder>) -> Option<Self> {
        if !node.url.starts_with("https://") && !client.address().starts_with("http://") {
            return None;
        }
        let mut connection = Connection { ignores_redirects: true, ..client.connection().clone().with_address("", &node.url).ok()? };
        if let Some(folder) = folder {
            connection.skip_verify = false;
            connection.trust_by_default(folder);
        }
        Some(Self { client: client.clone().with_connection(connection), site: node.site.clone() })
    }

    /// Reads the node's status, without the token.
    fn probe(&self) -> Result<LiveSite, Failure> {
        let client = self.client.clone().with_token(None).without_retries().with_call_timeout(PROBE_TIMEOUT);
        let status = client.data(ApiCall::get(REPLICATION_STATUS)).map_err(|error| error.during("Error reading the replication status"))?;
        match status["site_id"].as_str() {
            Some(id) if !self.site.is_empty() && id != self.site => {
                Err(Failure::remote(format!("{} is listed for the site {:?}, but reports {id:?}", client.address(), self.site)))
            }
            _ => Ok(LiveSite { client: self.client.clone(), status }),
        }
    }
}

/// Probes `nodes` concurrently.
fn query(nodes: &[Candidate]) -> Vec<Result<LiveSite, Failure>> {
    std::thread::scope(|scope| {
        let threads = Vec::from_iter(nodes.iter().map(|node| scope.spawn(|| node.probe())));
        threads.into_iter().filter_map(|thread| thread.join().ok()).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_stays_in_tls_and_listed_nodes_are_verified() {
        let candidate = |own: &str, url: &str, folder| {
            let client = Client::new(Connection { skip_verify: true, ..Connection::pinned(own, None) }, None, None, "coffer");
            let node = ListedNode { url: url.to_owned(), site: "us".to_owned() };
            Candidate::at(&client, &node, folder).map(|candidate| candidate.client.connection().skip_verify)
        };
        let folder = SetFolder::locate().unwrap();
        assert_eq!(candidate("https://a", "http://b", None), None);
        assert_eq!(candidate("https://a", "http://b", Some(&folder)), None);
        assert_eq!(candidate("https://a", "https://b", None), Some(true));
        assert_eq!(candidate("https://a", "https://b", Some(&folder)), Some(false));
    }
}
