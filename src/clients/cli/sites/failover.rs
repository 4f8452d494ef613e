//! Sends one request to the sites in turn, as [`super::decisions`] says.

use std::ops::ControlFlow;
use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use tokio::time::{sleep, timeout};

use super::decisions::{Attempts, Outcome, PATIENCE, POLL_INTERVAL, SiteRequest, mentions};
use super::report::Health;
use super::site::Site;
use super::{ProbedSites, Sites};
use crate::{CallError, Client, Failure};

/// Paths that manage a set, and that only its primary serves. Those that demote or promote one site are not among them.
const PRIMARY_PATHS: [&str; 6] = [
    "sys/replication/performance/primary/compromised",
    "sys/replication/performance/primary/paths-filter/",
    "sys/replication/performance/primary/revoke-secondary",
    "sys/replication/performance/primary/secondary-token",
    "sys/replication/performance/switchover",
    "sys/storage/raft/snapshot-auto/set-config",
];

/// Paths that operate one node.
const NODE_PATHS: [&str; 4] = ["sys/init", "sys/seal", "sys/storage/raft/join", "sys/unseal"];

/// Paths that operate one cluster, which must not depend on its health.
const SITE_PATHS: [&str; 6] =
    ["sys/generate-root", "sys/rekey", "sys/replication/dr/", "sys/replication/performance/", "sys/step-down", "sys/storage/"];

impl Sites {
    /// Tries the other sites of the set if the first one has done nothing: it is a secondary, sealed or down.
    async fn send_to_primary(&self, client: &Client, request: &SiteRequest) -> Outcome {
        let outcome = client.at_first_cluster().await.send_to_address(request).await;
        let has_done_nothing = match &outcome {
            Ok(response) if response.status == 400 => mentions(response, "call its primary"),
            Ok(response) => response.status == 503 && mentions(response, "Vault is sealed"),
            Err(error) => error.is_unsent(),
        };
        if !has_done_nothing {
            return outcome;
        }
        match self.find_primary(client, &self.all()).await {
            Some(primary) => primary.send_to_address(request).await,
            None => outcome,
        }
    }

    async fn find_primary(&self, client: &Client, candidates: &[Arc<Site>]) -> Option<Client> {
        for site in candidates {
            if site.health(client).await < Health::CutOff || self.is_foreign(client, site).await {
                continue;
            }
            let probe = client.at_site(site).probe("sys/replication/performance/status", PATIENCE).await;
            let status = probe.and_then(|probe| serde_json::from_slice::<serde_json::Value>(&probe.body).ok());
            if status.is_some_and(|status| status["data"]["mode"] == "primary" && status["data"]["state"] == "running") {
                return Some(client.at_site(site));
            }
        }
        None
    }

    pub(crate) async fn send(&self, client: &Client, request: SiteRequest) -> Outcome {
        // Probes report the state of a site with error statuses.
        if request.is_at(&["sys/health", "sys/ready", "sys/seal-status"]) && !request.is_at(&["sys/health/report"]) {
            return self.at_preferred(client).await.send_to_address(&request).await;
        }
        if request.is_at(&PRIMARY_PATHS) {
            return self.send_to_primary(client, &request).await;
        }
        // All calls of a rekey need the primary. Key shares go only to nodes of the operator's list.
        if request.is_at(&["sys/rekey"])
            && !self.first_cluster.is_empty()
            && let Some(primary) = self.find_primary(client, &self.configured).await
        {
            return primary.send_to_address(&request).await;
        }
        if request.is_at(&NODE_PATHS) {
            return client.send_to_address(&request).await;
        }
        if request.is_at(&SITE_PATHS) {
            return client.at_default_site().await.send_to_address(&request).await;
        }
        let mut key = [0; 16];
        getrandom::fill(&mut key).map_err(|error| CallError::Local(Failure::local(format!("no randomness: {error}"))))?;
        let sites = self.probed_by(client);
        Failover { attempts: Attempts::new(&sites, request, key), sites, began: Instant::now() }.run().await
    }
}

struct Failover<'a> {
    sites: ProbedSites<'a>,
    attempts: Attempts,
    began: Instant,
}

impl Failover<'_> {
    async fn run(mut self) -> Outcome {
        loop {
            self.sites.prefetch(self.attempts.candidates()).await;
            let Some((site, request)) = self.attempts.next_attempt(&self.sites, self.began.elapsed()).await else { break };
            let outcome = self.attempt(site, request).await;
            if self.attempts.needs_probe(&outcome) {
                self.sites.all[site].suspect();
            }
            match self.attempts.record(&self.sites, site, outcome, self.began.elapsed()).await {
                ControlFlow::Break(outcome) => return outcome,
                ControlFlow::Continue(pause) => sleep(pause).await,
            }
        }
        match self.attempts.give_up() {
            Ok(outcome) => outcome,
            Err(request) => self.sites.client.send_to_address(&request).await,
        }
    }

    /// Abandons the request at a site that hangs.
    async fn attempt(&mut self, site: usize, request: SiteRequest) -> Outcome {
        let client = self.sites.client.at_site(&self.sites.all[site]);
        let mut sending = pin!(client.send_to_address(&request));
        loop {
            if let Ok(outcome) = timeout(POLL_INTERVAL, &mut sending).await {
                return outcome;
            }
            let is_worth_waiting = tokio::select! {
                biased;
                outcome = &mut sending => return outcome,
                is_worth_waiting = self.attempts.is_worth_waiting(&self.sites, site) => is_worth_waiting,
            };
            if !is_worth_waiting {
                return Err(CallError::Unreachable(format!(
                    "{} has failed, and the outcome of the request is not known",
                    client.address()
                )));
            }
        }
    }
}
