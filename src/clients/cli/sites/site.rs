//! The probes of one site. They run only while there are requests.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;

use super::report::{Health, PROBE_INTERVAL, PROBE_PATH, PROBE_TIMEOUT, SiteReport};
use crate::{Client, ProxiedResponse};
use coffer_types::Secret;

/// Age of the last result at which a request waits for the next one.
const RESULT_AGE_MAX: Duration = Duration::from_secs(5);
/// Time for the probe of the preferred site, before the others are probed too.
const HEDGE_DELAY: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
struct ProbeState {
    report: SiteReport,
    probed_at: Option<Instant>,
    is_probing: bool,
}

impl ProbeState {
    fn is_older_than(&self, age: Duration) -> bool {
        self.probed_at.is_none_or(|probed_at| probed_at.elapsed() > age)
    }

    /// Reports whether a request waits for the probe in flight. It never waits for a site that was down, whose machines may be silent.
    fn is_awaited(&self) -> bool {
        let was_down = self.probed_at.is_some() && self.report.health == Health::Down;
        self.is_probing && self.is_older_than(RESULT_AGE_MAX) && !was_down
    }
}

#[derive(Debug)]
pub(crate) struct Site {
    pub address: String,
    /// `Authorization` header for the credentials in a configured address.
    pub credentials: Option<Secret<String>>,
    state: watch::Sender<ProbeState>,
}

impl Site {
    pub fn new(address: String, credentials: Option<Secret<String>>) -> Arc<Self> {
        Arc::new(Self { address, credentials, state: watch::Sender::default() })
    }

    /// Returns a recent result, and refreshes it in the background.
    pub(super) async fn health(self: &Arc<Self>, client: &Client) -> Health {
        self.refresh(client);
        self.state.subscribe().wait_for(|state| !state.is_awaited()).await.map_or(Health::Down, |state| state.report.health)
    }

    /// Reports whether the site is known to be ready within a moment.
    pub(super) async fn is_ready_soon(self: &Arc<Self>, client: &Client) -> bool {
        tokio::time::timeout(HEDGE_DELAY, self.health(client)).await == Ok(Health::Ready)
    }

    /// Starts a probe if a request would otherwise have to start one, and wait for it.
    pub(super) fn prefetch(self: &Arc<Self>, client: &Client) {
        if self.state.borrow().is_older_than(RESULT_AGE_MAX) {
            self.refresh(client);
        }
    }

    fn refresh(self: &Arc<Self>, client: &Client) {
        let begin = |state: &mut ProbeState| state.is_older_than(PROBE_INTERVAL) && !std::mem::replace(&mut state.is_probing, true);
        if self.state.send_if_modified(begin) {
            let (site, client) = (self.clone(), client.at_site(self));
            tokio::spawn(async move { site.record(client.probe(PROBE_PATH, PROBE_TIMEOUT).await.as_ref()) });
        }
    }

    /// Makes the next call of [`Self::health`] wait for a probe.
    pub(super) fn suspect(&self) {
        self.state.send_modify(|state| state.probed_at = state.probed_at.filter(|_| state.report.health != Health::Ready));
    }

    pub(super) fn report(&self) -> SiteReport {
        self.state.borrow().report.clone()
    }

    fn record(&self, response: Option<&ProxiedResponse>) {
        self.state.send_modify(|state| {
            state.report.update(response);
            state.probed_at = Some(Instant::now());
            state.is_probing = false;
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_waits_for_no_probe_of_a_site_that_was_down() {
        let long_ago = Instant::now().checked_sub(RESULT_AGE_MAX * 2);
        let is_awaited = |health, probed_at| {
            ProbeState { report: SiteReport { health, ..SiteReport::default() }, probed_at, is_probing: true }.is_awaited()
        };
        assert!(!is_awaited(Health::Down, long_ago));
        assert!(is_awaited(Health::Down, None), "the first probe");
        assert!(is_awaited(Health::Ready, long_ago));
        assert!(!is_awaited(Health::Ready, Some(Instant::now())));
    }
}
