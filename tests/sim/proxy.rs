//! The proxies of applications: the decisions of `coffer proxy`, with the simulator's network and time.

use std::ops::ControlFlow;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use coffer::cli::decisions::{
    Attempts, Health, Outcome, POLL_INTERVAL, PROBE_INTERVAL, PROBE_PATH, PROBE_TIMEOUT, Session, SiteReport, SiteRequest, SiteView,
};
use coffer::cli::{CallError, ProxiedResponse};
use tokio::time::{Instant, sleep, timeout};

use crate::operator::active;
use crate::rng::Rng;
use crate::transport::raw;
use crate::world::Simulation;
use crate::{talk, trace};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// A proxy with the addresses of several sites, each of which leads to the site's active node.
pub struct Proxy {
    world: Arc<Simulation>,
    /// The clusters, in the order of preference.
    clusters: Vec<usize>,
    addresses: Vec<String>,
    reports: Mutex<Vec<SiteReport>>,
    session: Session,
    keys: Mutex<Rng>,
}

impl Proxy {
    /// Starts a proxy, which probes its sites until the run ends.
    pub fn start(world: &Arc<Simulation>, clusters: &[usize]) -> Arc<Self> {
        let proxy = Arc::new(Self {
            world: world.clone(),
            clusters: clusters.to_vec(),
            addresses: clusters.iter().map(ToString::to_string).collect(),
            reports: Mutex::new(vec![SiteReport::default(); clusters.len()]),
            session: Session::default(),
            keys: Mutex::new(Rng::new(world.plan.seed, &format!("proxy {clusters:?}"))),
        });
        for site in 0..clusters.len() {
            tokio::spawn(proxy.clone().probe_continuously(site));
        }
        proxy
    }

    fn reports(&self) -> MutexGuard<'_, Vec<SiteReport>> {
        self.reports.lock().expect("no holder of this lock panics")
    }

    async fn probe_continuously(self: Arc<Self>, site: usize) {
        loop {
            self.probe(site).await;
            sleep(PROBE_INTERVAL).await;
        }
    }

    async fn probe(&self, site: usize) {
        let probe =
            SiteRequest { method: "GET".to_owned(), path: format!("/v1/{PROBE_PATH}"), headers: Vec::new(), body: Vec::new().into() };
        let response = self.send_to(site, probe, PROBE_TIMEOUT).await;
        self.reports()[site].update(response.as_ref());
    }

    async fn send_to(&self, site: usize, request: SiteRequest, limit: Duration) -> Option<ProxiedResponse> {
        let host = active(&self.world, self.clusters[site])?;
        let mut sent = raw(&request.method, "", None, &serde_json::Value::Null);
        sent.headers.extend(request.headers.into_iter().map(|(name, value)| (name, value.into_bytes())));
        (sent.uri, sent.body) = (request.path, request.body);
        let reply = self.world.net.call(self.world.plan.clients_host(), host, talk::Request::Client(sent), limit).await;
        let talk::Reply::Response(response) = reply.ok()? else { return None };
        Some(ProxiedResponse { status: response.status, headers: response.headers, body: response.body.into() })
    }

    /// Returns `None` if no site has responded.
    pub async fn send(&self, request: SiteRequest) -> Option<ProxiedResponse> {
        let key = u128::from(self.keys.lock().expect("no holder of this lock panics").number());
        let (mut attempts, began) = (Attempts::new(self, request, key.to_be_bytes()), Instant::now());
        while let Some((site, request)) = attempts.next_attempt(self, began.elapsed()).await {
            let outcome = self.attempt(&mut attempts, site, request).await;
            if attempts.needs_probe(&outcome) && self.health(site).await == Health::Ready {
                self.probe(site).await;
            }
            match attempts.record(self, site, outcome, began.elapsed()).await {
                ControlFlow::Break(outcome) => return outcome.ok(),
                ControlFlow::Continue(pause) => sleep(pause).await,
            }
        }
        attempts.give_up().ok()?.ok()
    }

    /// An attempt that is abandoned still arrives, as a late duplicate of the next one.
    async fn attempt(&self, attempts: &mut Attempts, site: usize, request: SiteRequest) -> Outcome {
        let name = format!("{} {}", request.method, request.path);
        let mut sending = std::pin::pin!(self.send_to(site, request, REQUEST_TIMEOUT));
        let response = loop {
            match timeout(POLL_INTERVAL, &mut sending).await {
                Ok(response) => break response,
                Err(_) if attempts.is_worth_waiting(self, site).await => {}
                Err(_) => break None,
            }
        };
        let status = response.as_ref().map(|response| response.status);
        trace::line(format_args!("proxy {:?}: {name} at site {}: {status:?}", self.clusters, self.clusters[site]));
        response.ok_or_else(|| CallError::Unreachable("no response".to_owned()))
    }
}

impl SiteView for Proxy {
    fn count(&self) -> usize {
        self.clusters.len()
    }

    fn address(&self, site: usize) -> &str {
        &self.addresses[site]
    }

    async fn health(&self, site: usize) -> Health {
        self.reports()[site].health
    }

    fn report(&self, site: usize) -> SiteReport {
        self.reports()[site].clone()
    }

    async fn is_foreign(&self, _: usize) -> bool {
        false
    }

    fn session(&self) -> &Session {
        &self.session
    }
}
