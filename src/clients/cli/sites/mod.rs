//! Clients with the addresses of several sites: each request goes to the first healthy one, and moves on if that fails.
//!
//! Reading order: `report` and `site` (health), `decisions` and `failover` (one request), `session` (no read goes back in time), this
//! file (the list).

pub mod decisions;
mod failover;
mod report;
mod session;
mod site;

use std::sync::Arc;

use futures::future::join_all;
use parking_lot::Mutex;
use serde_json::Value;

pub(crate) use decisions::SiteRequest;
pub(crate) use site::Site;

use crate::config::server_url;
use crate::runtime::block_on;
use crate::{ApiCall, Client};
use decisions::SiteView;
use report::{Health, Membership, SiteReport};
use session::Session;

pub(crate) const SITES_MAX: usize = 16;

/// The sites of one replication set, in the order of preference. All clients of a process share them.
#[derive(Debug, Default)]
pub struct Sites {
    configured: Vec<Arc<Site>>,
    /// The configured addresses that are known to be nodes of one cluster with the first.
    first_cluster: Vec<Arc<Site>>,
    /// The id of that cluster, if the user has several and has chosen none.
    default_site: Option<String>,
    learned: Mutex<Vec<Arc<Site>>>,
    session: Session,
    /// The replication set of the first site that has reported one.
    set: Mutex<Option<String>>,
}

impl Sites {
    pub(crate) fn new(configured: Vec<Arc<Site>>) -> Self {
        Self { configured, ..Self::default() }
    }

    /// Returns the same sites, of which those at `addresses` are the nodes of the first one's cluster.
    pub(crate) fn with_first_cluster(&self, addresses: &[&str], default_site: Option<String>) -> Self {
        let first_cluster = self.configured.iter().filter(|site| addresses.contains(&site.address.as_str())).cloned().collect();
        Self { first_cluster, default_site, ..Self::new(self.configured.clone()) }
    }

    pub(crate) fn all(&self) -> Vec<Arc<Site>> {
        self.configured.iter().chain(self.learned.lock().iter()).cloned().collect()
    }

    pub(crate) fn configured(&self) -> &[Arc<Site>] {
        &self.configured
    }

    pub(crate) fn has_choice(&self) -> bool {
        self.configured.len() > 1 || !self.learned.lock().is_empty()
    }

    fn probed_by<'a>(&'a self, client: &'a Client) -> ProbedSites<'a> {
        ProbedSites { sites: self, client, all: self.all() }
    }

    async fn at_preferred(&self, client: &Client) -> Client {
        self.probed_by(client).preferred().await.map_or_else(|| client.clone(), |site| client.at_site(site))
    }

    async fn is_foreign(&self, client: &Client, site: &Site) -> bool {
        let own_set = match site.report().membership {
            Membership::Unknown => return false,
            Membership::None => None,
            Membership::Set(set) if *self.set.lock().get_or_insert_with(|| set.clone()) == set => return false,
            Membership::Set(set) => Some(set),
        };
        let all = self.all();
        join_all(all.iter().map(|site| site.health(client))).await;
        let memberships = Vec::from_iter(all.iter().map(|site| site.report().membership));
        let mut set = self.set.lock();
        *set = current_set(set.take(), &memberships);
        set.is_some() && *set != own_set
    }

    /// Replaces the learned sites. Tokens are sent there, so only addresses with TLS count.
    fn learn<'a>(&self, addresses: impl Iterator<Item = &'a str>) {
        let previous = self.all();
        let mut learned = Vec::new();
        for (address, _) in addresses.filter(|address| address.starts_with("https://")).filter_map(|address| server_url("", address).ok()) {
            if learned.len() < SITES_MAX && !self.configured.iter().chain(&learned).any(|site| site.address == address) {
                let existing = previous.iter().find(|site| site.address == address).cloned();
                learned.push(existing.unwrap_or_else(|| Site::new(address, None)));
            }
        }
        *self.learned.lock() = learned;
    }
}

/// The sites at the start of a request, and the client that probes them.
struct ProbedSites<'a> {
    sites: &'a Sites,
    client: &'a Client,
    all: Vec<Arc<Site>>,
}

impl ProbedSites<'_> {
    /// Unless the first of `candidates` is ready, probes all in parallel, so that silent machines cost one probe's timeout together.
    async fn prefetch(&self, candidates: &[usize]) {
        if let Some(first) = candidates.first()
            && !self.all[*first].is_ready_soon(self.client).await
        {
            candidates.iter().for_each(|site| self.all[*site].prefetch(self.client));
        }
    }

    async fn preferred(&self) -> Option<&Arc<Site>> {
        let candidates = Vec::from_iter(0..self.all.len());
        self.prefetch(&candidates).await;
        decisions::best_of(self, &candidates).await.map(|site| &self.all[site])
    }
}

impl SiteView for ProbedSites<'_> {
    fn count(&self) -> usize {
        self.all.len()
    }

    fn address(&self, site: usize) -> &str {
        &self.all[site].address
    }

    async fn health(&self, site: usize) -> Health {
        self.all[site].health(self.client).await
    }

    fn report(&self, site: usize) -> SiteReport {
        self.all[site].report()
    }

    async fn is_foreign(&self, site: usize) -> bool {
        self.sites.is_foreign(self.client, &self.all[site]).await
    }

    fn session(&self) -> &Session {
        &self.sites.session
    }
}

/// A client stays with its `known` set while any site may belong to it.
fn current_set(known: Option<String>, memberships: &[Membership]) -> Option<String> {
    let sets = || memberships.iter().filter_map(|membership| if let Membership::Set(set) = membership { Some(set) } else { None });
    let may_exist = |known: &String| memberships.contains(&Membership::Unknown) || sets().any(|set| set == known);
    known.filter(may_exist).or_else(|| sets().next().cloned())
}

impl Client {
    /// Learns the other sites of a set with portable tokens, from a site whose certificate is verified. Returns false if none responded.
    pub fn discover_sites(&self) -> bool {
        let sites = &self.connection().sites;
        let client = self.clone().with_token(None).in_namespace("").at_preferred_site();
        if self.connection().skip_verify || !client.address().starts_with("https://") {
            return true;
        }
        let status = match client.envelope(&ApiCall::get("sys/replication/performance/status").unwrapped()) {
            Ok(status) => Value::from(status.unwrap_or_default()),
            Err(error) => return error.is_rejection(),
        };
        if let Some(others) = status["data"]["portable_sites"].as_array() {
            sites.learn([client.address()].into_iter().chain(others.iter().filter_map(Value::as_str)));
        }
        true
    }

    /// Returns a client for the cluster of the first address: at another of its nodes, if that one is down or sealed.
    async fn at_first_cluster(&self) -> Self {
        for node in &self.connection().sites.first_cluster {
            if node.health(self).await >= Health::CutOff {
                return self.at_site(node);
            }
        }
        self.clone()
    }

    /// As [`Self::at_first_cluster`], for a call that only this cluster gets. The command names a site that the user hasn't chosen.
    pub(crate) async fn at_default_site(&self) -> Self {
        if let Some(id) = &self.connection().sites.default_site {
            self.notices().default_site.get_or_init(|| id.clone());
        }
        self.at_first_cluster().await
    }

    /// Returns a client for the site that a request would go to now.
    #[must_use]
    pub fn at_preferred_site(&self) -> Self {
        if self.fails_over() { block_on(self.connection().sites.at_preferred(self)) } else { self.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_changes_its_set_only_when_all_sites_have_left_it() {
        let set = |name: &str| Membership::Set(name.to_owned());
        let after = |known: Option<&str>, sites: &[Membership]| current_set(known.map(str::to_owned), sites);
        assert_eq!(after(None, &[Membership::None, Membership::Unknown]), None);
        assert_eq!(after(None, &[Membership::None, set("a")]).unwrap(), "a");
        assert_eq!(after(Some("a"), &[set("b"), set("a")]).unwrap(), "a");
        assert_eq!(after(Some("a"), &[set("b"), Membership::Unknown]).unwrap(), "a");
        assert_eq!(after(Some("a"), &[set("b"), Membership::None]).unwrap(), "b");
    }

    #[test]
    fn only_new_addresses_with_tls_are_learned_and_a_removed_site_is_dropped() {
        let sites = Sites::new(vec![Site::new("https://a".to_owned(), None)]);
        let addresses = || Vec::from_iter(sites.all().iter().map(|site| site.address.clone()));
        sites.learn(["https://a/", "http://b", "", "c", "https://user:password@d", "https://d"].into_iter());
        assert_eq!(addresses(), ["https://a", "https://d"]);
        sites.learn(["https://a"].into_iter());
        assert!(!sites.has_choice());
    }
}
