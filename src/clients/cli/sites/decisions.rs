//! Selects the site of a request, and decides on retries. Without tasks, clocks or sockets, so that the simulator runs the same rules.
//!
//! After an unknown outcome a request is marked as repeated, and the server refuses it if it writes.

use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;

pub use super::report::{Health, PROBE_INTERVAL, PROBE_PATH, PROBE_TIMEOUT, SiteReport};
pub use super::session::Session;
use crate::{CallError, ProxiedResponse};
use coffer_types::site_headers::{FINAL, IDEMPOTENCY_KEY, INDEX, REPEATED, WANTS_INDEX};

/// Time that a failover may take, unless a site reports a longer one. Then a request accepts older data than an earlier response had,
/// because no reachable site has more.
const FAILOVER_TIME_MIN: Duration = Duration::from_secs(12);
/// Time for which a request is retried after that.
const RETRY_TIME: Duration = Duration::from_secs(8);
/// Time for which a request stays at a site that is less healthy than another. Sites recover from a failover one after the other.
pub(super) const PATIENCE: Duration = Duration::from_millis(1500);
/// Time between two attempts, and between two calls of [`Attempts::is_worth_waiting`].
pub const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Limit of the attempts that no failover explains: at a healthy site, or while all sites are down.
const REFUSALS_MAX: u32 = 12;

/// Precedes each `kv` command. Its response doesn't distinguish an unknown token from one without permissions.
const PREFLIGHT: &str = "sys/internal/ui/mounts/";

/// The result of an attempt, or of all.
pub type Outcome = Result<ProxiedResponse, CallError>;

/// A request for any site.
#[derive(Clone)]
pub struct SiteRequest {
    /// HTTP method.
    pub method: String,
    /// Begins with `/v1/`, and has the query.
    pub path: String,
    /// Names and values.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: Bytes,
}

impl SiteRequest {
    pub(super) fn is_at(&self, prefixes: &[&str]) -> bool {
        self.path.strip_prefix("/v1/").is_some_and(|path| prefixes.iter().any(|prefix| path.starts_with(prefix)))
    }

    fn may_write(&self) -> bool {
        matches!(&*self.method, "POST" | "PUT" | "PATCH" | "DELETE")
    }

    fn add_header(&mut self, name: &str, value: String) {
        if name == INDEX || !self.headers.iter().any(|(existing, _)| existing.eq_ignore_ascii_case(name)) {
            self.headers.push((name.to_owned(), value));
        }
    }
}

/// A client's view of its sites. Sites are numbered from zero, in the order of preference.
pub trait SiteView: Sync {
    /// Returns the number of sites.
    fn count(&self) -> usize;
    /// Returns the name of a site in the [`Session`].
    fn address(&self, site: usize) -> &str;
    /// Returns a recent health. It may wait for a probe.
    fn health(&self, site: usize) -> impl Future<Output = Health> + Send;
    /// Returns the last report, however old it is.
    fn report(&self, site: usize) -> SiteReport;
    /// Reports whether a site is outside of the set, as the replacement of a lost site is until its activation.
    fn is_foreign(&self, site: usize) -> impl Future<Output = bool> + Send;
    /// Returns the index of the client's last response.
    fn session(&self) -> &Session;
}

/// Returns the first of the healthiest `candidates` that belong to the set; `None` if all are down.
pub(super) async fn best_of(sites: &impl SiteView, candidates: &[usize]) -> Option<usize> {
    match first_member(sites, candidates, Health::Ready).await {
        None => first_member(sites, candidates, Health::CutOff).await,
        ready => ready,
    }
}

/// Returns the first of `candidates` that belongs to the set, and has at least the health `least`.
async fn first_member(sites: &impl SiteView, candidates: &[usize], least: Health) -> Option<usize> {
    for &site in candidates {
        if sites.health(site).await >= least && !sites.is_foreign(site).await {
            return Some(site);
        }
    }
    None
}

fn failover_time(sites: &impl SiteView) -> Duration {
    (0..sites.count()).map(|site| sites.report(site).failover_time).fold(FAILOVER_TIME_MIN, Duration::max)
}

pub(super) fn mentions(response: &ProxiedResponse, text: &str) -> bool {
    String::from_utf8_lossy(&response.body).contains(text)
}

/// The cause of a retry.
#[derive(Clone, Copy)]
enum Cause {
    /// The token may be a local one of another site, or belong to a mount that this site lacks.
    UnknownToken,
    /// The site lacks the session's index. It is lost if a failover has discarded it.
    Behind { is_lost: bool },
    /// The site has done nothing.
    Unavailable,
    /// The site, or a load balancer before it, has failed with this status.
    Failed(u16),
    /// No response has arrived.
    Silent,
}

/// The attempts of one request. Each `elapsed` is the time since the request began.
pub struct Attempts {
    request: SiteRequest,
    /// A site that has failed moves to the end.
    candidates: Vec<usize>,
    /// Whether an earlier attempt may have run.
    is_repeated: bool,
    refusals: u32,
    /// For how long another site has been healthier than that of the attempt in flight.
    outdone_for: Duration,
    /// The outcome for the client if no attempt succeeds.
    earlier: Option<Outcome>,
}

impl Attempts {
    /// `key` is random, and lets the server recognize a repeated login.
    pub fn new(sites: &impl SiteView, mut request: SiteRequest, key: [u8; 16]) -> Self {
        request.add_header(IDEMPOTENCY_KEY, hex::encode(key));
        request.add_header(WANTS_INDEX, "true".to_owned());
        let candidates = (0..sites.count()).collect();
        Self { request, candidates, is_repeated: false, refusals: 0, outdone_for: Duration::ZERO, earlier: None }
    }

    pub(super) fn candidates(&self) -> &[usize] {
        &self.candidates
    }

    /// Returns the site of the next attempt, and what to send there; `None` if it is time to [give up](Self::give_up).
    pub async fn next_attempt(&mut self, sites: &impl SiteView, elapsed: Duration) -> Option<(usize, SiteRequest)> {
        while elapsed < failover_time(sites) + RETRY_TIME && self.refusals < REFUSALS_MAX {
            let site = match best_of(sites, &self.candidates).await {
                Some(site) => site,
                None => self.last_resort(sites).await?,
            };
            self.candidates.retain(|other| *other != site);
            if !self.is_repeated || sites.report(site).checks_repetitions {
                self.outdone_for = Duration::ZERO;
                return Some((site, self.request_for(sites, site)));
            }
        }
        None
    }

    /// Returns a site that has failed its probe, unless another one has rejected the request. All probes may time out on a busy client.
    async fn last_resort(&mut self, sites: &impl SiteView) -> Option<usize> {
        self.refusals += 1;
        let member = first_member(sites, &self.candidates, Health::Down).await;
        member.filter(|_| self.candidates.len() == sites.count())
    }

    fn request_for(&self, sites: &impl SiteView, site: usize) -> SiteRequest {
        let mut request = self.request.clone();
        if self.is_repeated {
            request.add_header(REPEATED, "true".to_owned());
        }
        if let Some(index) = sites.session().index_for(sites.address(site)) {
            request.add_header(INDEX, index);
        }
        request
    }

    /// Reports whether the attempt in flight at `site` goes on. Otherwise its outcome is [`CallError::Unreachable`].
    pub async fn is_worth_waiting(&mut self, sites: &impl SiteView, site: usize) -> bool {
        let is_outdone = match sites.health(site).await {
            Health::Ready => false,
            Health::CutOff => first_member(sites, &self.candidates, Health::Ready).await.is_some(),
            Health::Down => first_member(sites, &self.candidates, Health::CutOff).await.is_some(),
        };
        self.outdone_for = if is_outdone { self.outdone_for + POLL_INTERVAL } else { Duration::ZERO };
        self.outdone_for < PATIENCE
    }

    /// Reports whether the site of an attempt must be probed again before its outcome is [recorded](Self::record).
    pub fn needs_probe(&self, outcome: &Outcome) -> bool {
        matches!(self.cause_in(outcome), Some(Cause::Unavailable | Cause::Failed(_) | Cause::Silent))
    }

    fn cause_in(&self, outcome: &Outcome) -> Option<Cause> {
        let response = match outcome {
            Ok(response) if response.headers.iter().any(|(name, _)| name == FINAL) => return None,
            Ok(response) => response,
            Err(error) if error.is_unsent() => return Some(Cause::Unavailable),
            Err(error) => return matches!(error, CallError::Unreachable(_)).then_some(Cause::Silent),
        };
        // These follow a change of the active node or of the primary.
        let is_failover_error = || mentions(response, "local node not active") || mentions(response, "may or may not");
        match response.status {
            400 if mentions(response, "DR secondary mode") => Some(Cause::Unavailable),
            403 if mentions(response, "invalid token") || self.request.is_at(&[PREFLIGHT]) => Some(Cause::UnknownToken),
            412 => Some(Cause::Behind { is_lost: mentions(response, "lost in a failover") }),
            500 if !self.is_repeated || is_failover_error() => Some(Cause::Failed(500)),
            status @ 502..=504 => Some(Cause::Failed(status)),
            _ => None,
        }
    }

    /// Takes the outcome of an attempt. Returns the one for the client, or the time to wait before the next attempt.
    pub async fn record(
        &mut self,
        sites: &impl SiteView,
        site: usize,
        outcome: Outcome,
        elapsed: Duration,
    ) -> ControlFlow<Outcome, Duration> {
        if let Ok(response) = &outcome {
            // A secondary that is behind acknowledges a forwarded write before it has that write itself.
            let lacks_write = self.request.method != "GET" && mentions(response, "this client may encounter stale reads");
            sites.session().observe((!lacks_write).then(|| sites.address(site)), response);
        }
        // A later refusal must not hide that the outcome is unknown: the token may have been revoked after the first attempt had run.
        let may_have_written = self.is_repeated && self.request.may_write();
        let Some(cause) = self.cause_in(&outcome) else {
            let is_preferred = |earlier: &Outcome| match outcome.as_ref().map(|response| response.status) {
                Ok(400..500) => may_have_written,
                Ok(500) => self.is_repeated && earlier.is_ok(),
                _ => false,
            };
            return ControlFlow::Break(self.earlier.take().filter(is_preferred).unwrap_or(outcome));
        };
        if !self.is_repeated || matches!(cause, Cause::UnknownToken) && !may_have_written {
            self.earlier = Some(outcome);
        }
        match cause {
            Cause::UnknownToken => return ControlFlow::Continue(Duration::ZERO),
            Cause::Behind { is_lost } => {
                if is_lost || elapsed > failover_time(sites) {
                    sites.session().reset();
                }
                self.refusals += u32::from(sites.health(site).await == Health::Ready);
            }
            Cause::Unavailable => {}
            Cause::Failed(status) => {
                let is_ready = sites.health(site).await == Health::Ready;
                // At a healthy site, an external system may have failed after the commit.
                self.is_repeated |= is_ready || status != 503;
                self.refusals += u32::from(is_ready);
            }
            Cause::Silent => self.is_repeated = true,
        }
        self.candidates.push(site);
        ControlFlow::Continue(POLL_INTERVAL)
    }

    /// Returns the outcome for the client.
    ///
    /// # Errors
    /// With the request, if no site was tried.
    pub fn give_up(self) -> Result<Outcome, SiteRequest> {
        self.earlier.ok_or(self.request)
    }
}

#[cfg(test)]
mod tests {
    use futures::executor::block_on;

    use super::*;

    struct FixedSites(Vec<Health>, Session);

    impl SiteView for FixedSites {
        fn count(&self) -> usize {
            self.0.len()
        }

        fn address(&self, site: usize) -> &str {
            ["p", "s", "t"][site]
        }

        async fn health(&self, site: usize) -> Health {
            self.0[site]
        }

        fn report(&self, site: usize) -> SiteReport {
            SiteReport { health: self.0[site], checks_repetitions: true, ..SiteReport::default() }
        }

        async fn is_foreign(&self, _: usize) -> bool {
            false
        }

        fn session(&self) -> &Session {
            &self.1
        }
    }

    fn write() -> SiteRequest {
        SiteRequest { method: "PUT".to_owned(), path: "/v1/secret/a".to_owned(), headers: Vec::new(), body: Bytes::new() }
    }

    /// Each attempt takes a second, and gets the next of `responses`, where status 0 is silence. Returns the sites that were tried, with a
    /// `+` before each repetition, and the client's status.
    fn run(health: &[Health], responses: &[(u16, &str)]) -> (String, u16) {
        let sites = FixedSites(health.to_vec(), Session::default());
        let (mut attempts, mut tried) = (Attempts::new(&sites, write(), [0; 16]), String::new());
        let status_of = |outcome: Outcome| outcome.map_or(0, |response| response.status);
        for ((status, body), elapsed) in responses.iter().cycle().zip((0..).map(Duration::from_secs)) {
            let Some((site, request)) = block_on(attempts.next_attempt(&sites, elapsed)) else { break };
            tried.extend(request.headers.iter().any(|(name, _)| name == REPEATED).then_some('+'));
            tried.push_str(sites.address(site));
            let response = ProxiedResponse { status: *status, headers: Vec::new(), body: body.as_bytes().to_vec() };
            let outcome = if *status == 0 { Err(CallError::Unreachable("timeout".to_owned())) } else { Ok(response) };
            if let ControlFlow::Break(outcome) = block_on(attempts.record(&sites, site, outcome, elapsed)) {
                return (tried, status_of(outcome));
            }
        }
        (tried, attempts.give_up().map_or(0, status_of))
    }

    #[test]
    fn a_request_moves_on_and_is_marked_once_it_may_have_run() {
        use Health::{CutOff, Down, Ready};
        assert_eq!(run(&[Down, CutOff, Ready], &[(204, "")]), ("t".to_owned(), 204));
        assert_eq!(run(&[Ready, Ready], &[(403, "permission denied")]), ("p".to_owned(), 403));
        assert_eq!(run(&[Ready, Ready], &[(403, "invalid token")]), ("ps".to_owned(), 403));
        assert_eq!(run(&[CutOff, CutOff], &[(503, ""), (204, "")]), ("ps".to_owned(), 204));
        assert_eq!(run(&[Ready, Ready], &[(503, ""), (200, "")]), ("p+s".to_owned(), 200));
        assert_eq!(run(&[Ready, Ready], &[(0, ""), (200, "")]), ("p+s".to_owned(), 200));
        assert_eq!(run(&[Ready, Ready], &[(504, ""), (500, "repeated")]), ("p+s".to_owned(), 504));
        assert_eq!(run(&[Ready], &[(412, "")]), ("p".repeat(12), 412));
    }

    #[test]
    fn later_refusals_hide_no_unknown_outcome() {
        let mut responses = [(503, ""); 30];
        responses[0] = (500, "may or may not");
        assert_eq!(run(&[Health::CutOff; 2], &responses).1, 500);
        for rejection in [(403, "invalid token"), (403, "permission denied"), (404, "no handler"), (429, "rate limit")] {
            for unknown in [(0, ""), (500, "may or may not")] {
                assert_eq!(run(&[Health::Ready; 2], &[unknown, rejection, rejection]).1, unknown.0, "{rejection:?}");
            }
        }
    }

    #[test]
    fn an_attempt_is_abandoned_only_for_a_healthier_site() {
        let polls = |other| {
            let sites = FixedSites(vec![Health::Ready, other], Session::default());
            let mut attempts = Attempts::new(&sites, write(), [0; 16]);
            let (site, _) = block_on(attempts.next_attempt(&sites, Duration::ZERO)).unwrap();
            let sites = FixedSites(vec![Health::CutOff, other], Session::default());
            (1..100).find(|_| !block_on(attempts.is_worth_waiting(&sites, site)))
        };
        assert_eq!((polls(Health::Ready), polls(Health::CutOff)), (Some(6), None));
    }
}
