//! Finds a responding node of each site, from the client's addresses and those that the sites report.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;

use super::items;
use crate::call::ApiCall;
use crate::call_error::CallError;
use crate::client::Client;
use crate::failure::Failure;

/// Needs no token, and works on every unsealed node.
pub const REPLICATION_STATUS: &str = "sys/replication/performance/status";
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// A site that responds.
pub struct LiveSite {
    /// Client of one node, with the user's token.
    pub client: Client,
    /// The site's replication status.
    pub status: Value,
}

/// The sites that respond, by id.
pub struct LiveSites(pub BTreeMap<String, LiveSite>);

impl LiveSites {
    /// Queries all addresses. The first node that belongs to a set selects the set.
    pub fn find(client: &Client) -> Result<Self, Failure> {
        Self::find_without(client, &[])
    }

    /// As [`Self::find`], but never calls the `untrusted` addresses.
    pub fn find_without(client: &Client, untrusted: &[String]) -> Result<Self, Failure> {
        if client.explains() {
            return Err(Failure::local("This command makes several calls, so it cannot print one"));
        }
        let is_trusted = |address: &str| !untrusted.iter().any(|url| url == address);
        let mut configured = Vec::from_iter(client.connection().sites.configured().iter().map(|site| client.at_site(site)));
        configured.retain(|node| is_trusted(node.address()));
        let mut sites = Self(BTreeMap::new());
        let errors = sites.query(&configured);
        if sites.0.is_empty() {
            let disabled = || Failure::remote("Replication is disabled: write to sys/replication/performance/primary/enable first");
            return Err(errors.into_iter().next().map_or_else(disabled, |error| error.during("Error reading the replication status")));
        }
        let mut others = BTreeMap::new();
        for member in sites.0.values().flat_map(|site| items(&site.status["members"])) {
            let Some((id, address)) = member["id"].as_str().zip(member["api_address"].as_str()) else { continue };
            // The token must not leave TLS.
            let is_safe = address.starts_with("https://") || client.address().starts_with("http://");
            if is_safe && is_trusted(address) && !sites.0.contains_key(id) && configured.iter().all(|queried| queried.address() != address)
            {
                others.extend(client.at_address("api_address", address).ok().map(|client| (address.to_owned(), client)));
            }
        }
        sites.query(&Vec::from_iter(others.into_values()));
        Ok(sites)
    }

    /// Queries `nodes` concurrently. Returns the errors.
    fn query(&mut self, nodes: &[Client]) -> Vec<CallError> {
        let probe = |node: &Client| {
            node.clone().with_token(None).without_retries().with_call_timeout(PROBE_TIMEOUT).data(ApiCall::get(REPLICATION_STATUS))
        };
        let responses = std::thread::scope(|scope| {
            let threads = Vec::from_iter(nodes.iter().map(|node| (node, scope.spawn(move || probe(node)))));
            Vec::from_iter(threads.into_iter().filter_map(|(node, thread)| Some((node, thread.join().ok()?))))
        });
        let mut errors = Vec::new();
        for (node, response) in responses {
            match response {
                Err(error) => errors.push(error),
                Ok(status) => {
                    let is_of_set = self.0.values().all(|site| site.status["cluster_id"] == status["cluster_id"]);
                    if let Some(id) = status["site_id"].as_str().filter(|_| is_of_set).map(str::to_owned) {
                        self.0.entry(id).or_insert_with(|| LiveSite { client: node.clone(), status });
                    }
                }
            }
        }
        errors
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
        primary.ok_or_else(|| Failure::remote("The primary does not respond: wait for the failover, or promote a secondary first"))
    }
}

impl LiveSite {
    /// Makes a call. `operation` is the prefix of an error.
    pub fn call(&self, operation: &str, call: ApiCall) -> Result<Value, Failure> {
        self.client.data(call).map_err(|error| match error.during(operation) {
            failure if failure.status == Some(403) => {
                let advice = "A root token, and any token from before `site protect`, is valid only at the site that has issued it.";
                Failure { text: format!("{}\n\n{advice}", failure.text), ..failure }
            }
            failure => failure,
        })
    }

    /// Returns the entry of another site in this site's list of members.
    pub fn member(&self, id: &str) -> Option<&Value> {
        items(&self.status["members"]).iter().find(|member| member["id"] == id)
    }
}
