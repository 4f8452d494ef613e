//! Clients with the addresses of several sites: each request goes to the first healthy one, and moves on if that fails.
//!
//! Reading order: `site` (health), `failover` (one request), `session` (no read goes back in time), this file (the list).

mod failover;
mod session;
mod site;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde_json::Value;

pub(crate) use failover::SiteRequest;
pub(crate) use site::Site;

use crate::config::server_url;
use crate::{ApiCall, Client};
use session::Session;

pub(crate) const SITES_MAX: usize = 16;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The sites of one replication set, in the order of preference. All clients of a process share them.
#[derive(Debug, Default)]
pub struct Sites {
    configured: Vec<Arc<Site>>,
    learned: Mutex<Vec<Arc<Site>>>,
    session: Session,
}

impl Sites {
    pub(crate) fn new(configured: Vec<Arc<Site>>) -> Self {
        Self { configured, ..Self::default() }
    }

    fn all(&self) -> Vec<Arc<Site>> {
        self.configured.iter().chain(lock(&self.learned).iter()).cloned().collect()
    }

    pub(crate) fn has_choice(&self) -> bool {
        self.configured.len() > 1 || !lock(&self.learned).is_empty()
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
        *lock(&self.learned) = learned;
    }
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

    /// Returns a client for the site that a request would go to now.
    #[must_use]
    pub fn at_preferred_site(&self) -> Self {
        let sites = &self.connection().sites;
        let preferred = sites.has_choice().then(|| site::best_of(self, &sites.all())).flatten();
        preferred.map_or_else(|| self.clone(), |site| self.at_site(&site))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
