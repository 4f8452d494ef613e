//! Sends one request to the sites in turn. After an unknown outcome it is marked as repeated, and the server refuses it if it writes.

use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::site::{Health, Site};
use super::{Sites, threads};
use crate::{CallError, Client, Failure, ProxiedResponse};
use coffer_types::site_headers::{FINAL, IDEMPOTENCY_KEY, INDEX, REPEATED, WANTS_INDEX};

/// Time that a failover may take, unless a site reports a longer one. Then a request accepts older data than an earlier response had,
/// because no reachable site has more.
const FAILOVER_TIME_MIN: Duration = Duration::from_secs(12);
/// Time for which a request is retried after that.
const RETRY_TIME: Duration = Duration::from_secs(8);
/// Time for which a request stays at a site that is less healthy than another. Sites recover from a failover one after the other.
const PATIENCE: Duration = Duration::from_millis(1500);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Limit of the attempts that no failover explains: at a healthy site, or while all sites are down.
const REFUSALS_MAX: u32 = 12;

/// Precedes each `kv` command. Its response doesn't distinguish an unknown token from one without permissions.
const PREFLIGHT: &str = "sys/internal/ui/mounts/";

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

type Outcome = Result<ProxiedResponse, CallError>;

/// A request for any site.
#[derive(Clone)]
pub(crate) struct SiteRequest {
    pub method: String,
    /// Begins with `/v1/`, and has the query.
    pub path: String,
    pub headers: Vec<(String, String)>,
    pub body: Bytes,
}

impl SiteRequest {
    fn is_at(&self, prefixes: &[&str]) -> bool {
        self.path.strip_prefix("/v1/").is_some_and(|path| prefixes.iter().any(|prefix| path.starts_with(prefix)))
    }

    fn add_header(&mut self, name: &str, value: String) {
        if name == INDEX || !self.headers.iter().any(|(existing, _)| existing.eq_ignore_ascii_case(name)) {
            self.headers.push((name.to_owned(), value));
        }
    }
}

fn mentions(response: &ProxiedResponse, text: &str) -> bool {
    String::from_utf8_lossy(&response.body).contains(text)
}

/// Reports whether a change of the active node or of the primary has caused a response with status 500.
fn is_failover_error(response: &ProxiedResponse) -> bool {
    let texts = ["local node not active", "may or may not"];
    texts.iter().any(|text| mentions(response, text))
}

impl Sites {
    /// Tries the other sites of the set if the first one has done nothing: it is a secondary, sealed or down.
    fn send_to_primary(&self, client: &Client, request: &SiteRequest) -> Outcome {
        let outcome = client.at_first_cluster().send_to_address(request);
        let has_done_nothing = match &outcome {
            Ok(response) if response.status == 400 => mentions(response, "call its primary"),
            Ok(response) => response.status == 503 && mentions(response, "Vault is sealed"),
            Err(error) => error.is_unsent(),
        };
        if !has_done_nothing {
            return outcome;
        }
        self.find_primary(client, self.all()).map_or(outcome, |primary| primary.send_to_address(request))
    }

    fn find_primary(&self, client: &Client, candidates: Vec<Arc<Site>>) -> Option<Client> {
        let is_primary = |site: &Arc<Site>| {
            let probe = client.at_site(site).probe("sys/replication/performance/status", PATIENCE);
            let status = probe.and_then(|probe| serde_json::from_slice::<serde_json::Value>(&probe.body).ok());
            status.is_some_and(|status| status["data"]["mode"] == "primary" && status["data"]["state"] == "running")
        };
        let is_member = |site: &Arc<Site>| site.health(client) >= Health::CutOff && !self.is_foreign(client, site);
        candidates.into_iter().filter(is_member).find(is_primary).map(|primary| client.at_site(&primary))
    }

    pub(crate) fn send(&self, client: &Client, mut request: SiteRequest) -> Outcome {
        // Probes report the state of a site with error statuses.
        if request.is_at(&["sys/health", "sys/ready", "sys/seal-status"]) && !request.is_at(&["sys/health/report"]) {
            return client.at_preferred_site().send_to_address(&request);
        }
        if request.is_at(&PRIMARY_PATHS) {
            return self.send_to_primary(client, &request);
        }
        // All calls of a rekey need the primary. Key shares go only to nodes of the operator's list.
        if request.is_at(&["sys/rekey"])
            && !self.first_cluster.is_empty()
            && let Some(primary) = self.find_primary(client, self.configured.clone())
        {
            return primary.send_to_address(&request);
        }
        if request.is_at(&NODE_PATHS) {
            return client.send_to_address(&request);
        }
        if request.is_at(&SITE_PATHS) {
            return client.at_first_cluster().send_to_address(&request);
        }
        let mut key = [0; 16];
        getrandom::fill(&mut key).map_err(|error| CallError::Local(Failure::local(format!("no randomness: {error}"))))?;
        request.add_header(IDEMPOTENCY_KEY, hex::encode(key));
        request.add_header(WANTS_INDEX, "true".to_owned());
        Failover { sites: self, client, request, candidates: self.all(), began: Instant::now(), is_repeated: false, refusals: 0 }.run()
    }
}

/// The attempts of one request.
struct Failover<'a> {
    sites: &'a Sites,
    client: &'a Client,
    request: SiteRequest,
    /// A site that has failed moves to the end.
    candidates: Vec<Arc<Site>>,
    began: Instant,
    /// Whether an earlier attempt may have run.
    is_repeated: bool,
    refusals: u32,
}

impl Failover<'_> {
    fn run(mut self) -> Outcome {
        let mut earlier: Option<Outcome> = None;
        while let Some(site) = self.next_site() {
            let was_repeated = self.is_repeated;
            let outcome = self.attempt(&site);
            if !self.should_retry(&site, &outcome) {
                let is_unrepeatable = was_repeated && outcome.as_ref().is_ok_and(|response| response.status == 500);
                return earlier.filter(|earlier| is_unrepeatable && earlier.is_ok()).unwrap_or(outcome);
            }
            // A later refusal must not hide that the outcome is unknown.
            if !was_repeated || outcome.as_ref().is_ok_and(|response| response.status == 403) {
                earlier = Some(outcome);
            }
        }
        earlier.unwrap_or_else(|| self.client.send_to_address(&self.request))
    }

    fn failover_time(&self) -> Duration {
        self.sites.all().iter().map(|site| site.failover_time()).fold(FAILOVER_TIME_MIN, Duration::max)
    }

    fn next_site(&mut self) -> Option<Arc<Site>> {
        while self.began.elapsed() < self.failover_time() + RETRY_TIME && self.refusals < REFUSALS_MAX {
            let site = self.sites.best_of(self.client, &self.candidates).or_else(|| self.last_resort())?;
            self.candidates.retain(|other| !Arc::ptr_eq(other, &site));
            if !self.is_repeated || site.checks_repetitions() {
                return Some(site);
            }
        }
        None
    }

    /// Returns a site that has failed its probe, unless another one has rejected the request. All probes may time out on a busy client.
    fn last_resort(&mut self) -> Option<Arc<Site>> {
        self.refusals += 1;
        let member = self.candidates.iter().find(|site| !self.sites.is_foreign(self.client, site));
        member.filter(|_| self.candidates.len() >= self.sites.all().len()).cloned()
    }

    fn should_retry(&mut self, site: &Arc<Site>, outcome: &Outcome) -> bool {
        match outcome {
            Ok(response) if response.headers.iter().any(|(name, _)| name == FINAL) => return false,
            // The token may be a local one of another site, or belong to a mount that this site lacks.
            Ok(response) if response.status == 403 => return mentions(response, "invalid token") || self.request.is_at(&[PREFLIGHT]),
            Ok(response) if response.status == 400 && mentions(response, "DR secondary mode") => site.suspect(),
            Ok(response) if response.status == 412 => {
                if mentions(response, "lost in a failover") || self.began.elapsed() > self.failover_time() {
                    self.sites.session.reset();
                }
                self.refusals += u32::from(site.health(self.client) == Health::Ready);
            }
            Ok(response)
                if matches!(response.status, 502..=504) || response.status == 500 && (!self.is_repeated || is_failover_error(response)) =>
            {
                site.suspect();
                let is_ready = site.health(self.client) == Health::Ready;
                // At a healthy site, an external system may have failed after the commit.
                self.is_repeated |= is_ready || response.status != 503;
                self.refusals += u32::from(is_ready);
            }
            Err(error @ CallError::Unreachable(_)) => {
                site.suspect();
                self.is_repeated |= !error.is_unsent();
            }
            _ => return false,
        }
        self.candidates.push(site.clone());
        std::thread::sleep(POLL_INTERVAL);
        true
    }

    /// Sends the request on another thread, so that it can be abandoned at a site that hangs.
    fn attempt(&self, site: &Arc<Site>) -> Outcome {
        let mut request = self.request.clone();
        if self.is_repeated {
            request.add_header(REPEATED, "true".to_owned());
        }
        if let Some(index) = self.sites.session.index_for(&site.address) {
            request.add_header(INDEX, index);
        }
        let client = self.client.at_site(site);
        let (sender, receiver) = mpsc::channel();
        let spawned = threads::spawn(move || drop(sender.send(client.send_to_address(&request))));
        spawned.map_err(|error| CallError::Local(Failure::local(format!("failed to start a thread: {error}"))))?;
        let mut best_at = Instant::now();
        while best_at.elapsed() < PATIENCE {
            match receiver.recv_timeout(POLL_INTERVAL) {
                Ok(outcome) => return outcome.inspect(|response| self.observe(site, response)),
                Err(RecvTimeoutError::Timeout) if self.has_healthier_than(site) => {}
                Err(RecvTimeoutError::Timeout) => best_at = Instant::now(),
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        Err(CallError::Unreachable(format!("{} has failed, and the outcome of the request is not known", site.address)))
    }

    fn observe(&self, site: &Site, response: &ProxiedResponse) {
        // A secondary that is behind acknowledges a forwarded write before it has that write itself.
        let lacks_write = self.request.method != "GET" && mentions(response, "this client may encounter stale reads");
        self.sites.session.observe((!lacks_write).then_some(&site.address), response);
    }

    fn has_healthier_than(&self, site: &Arc<Site>) -> bool {
        let health = site.health(self.client);
        health < Health::Ready
            && self.candidates.iter().any(|other| other.health(self.client) > health && !self.sites.is_foreign(self.client, other))
    }
}
