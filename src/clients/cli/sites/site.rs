//! The health of one site, from `sys/ready/portable`. Probes run only while there are requests.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};
use serde_json::Value;

use crate::{Client, ProxiedResponse};
use coffer_types::Secret;

const PROBE_INTERVAL: Duration = Duration::from_millis(500);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Age of the last result at which a request waits for the next one.
const RESULT_AGE_MAX: Duration = Duration::from_secs(5);
/// Time for the probe of the preferred site, before the others are probed too.
const HEDGE_DELAY: Duration = Duration::from_millis(250);
/// Limit of what a site reports.
const FAILOVER_TIME_MAX: Duration = Duration::from_secs(900);

/// From worst to best.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Health {
    #[default]
    Down,
    /// Serves reads, and has no primary.
    CutOff,
    Ready,
}

#[derive(Debug, Default)]
struct ProbeState {
    health: Health,
    probed_at: Option<Instant>,
    is_probing: bool,
    /// Whether the server has the probe. Vault and OpenBao would ignore the mark of a repeated request.
    checks_repetitions: bool,
    membership: Membership,
    failover_time: Duration,
}

/// The replication set that a site has reported.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Membership {
    /// The site has not responded, or is Vault or OpenBao.
    #[default]
    Unknown,
    None,
    Set(String),
}

impl ProbeState {
    fn is_older_than(&self, age: Duration) -> bool {
        self.probed_at.is_none_or(|probed_at| probed_at.elapsed() > age)
    }

    /// Reports whether a request waits for the probe in flight. It never waits for a site that was down, whose machines may be silent.
    fn is_awaited(&self) -> bool {
        let was_down = self.probed_at.is_some() && self.health == Health::Down;
        self.is_probing && self.is_older_than(RESULT_AGE_MAX) && !was_down
    }
}

#[derive(Debug)]
pub(crate) struct Site {
    pub address: String,
    /// `Authorization` header for the credentials in a configured address.
    pub credentials: Option<Secret<String>>,
    state: Mutex<ProbeState>,
    probed: Condvar,
}

impl Site {
    pub fn new(address: String, credentials: Option<Secret<String>>) -> Arc<Self> {
        Arc::new(Self { address, credentials, state: Mutex::default(), probed: Condvar::new() })
    }

    /// Returns a recent result, and refreshes it in the background.
    pub(super) fn health(self: &Arc<Self>, client: &Client) -> Health {
        let mut state = self.refresh(client);
        self.probed.wait_while(&mut state, |state| state.is_awaited());
        state.health
    }

    /// Reports whether the site is known to be ready within a moment.
    pub(super) fn is_ready_soon(self: &Arc<Self>, client: &Client) -> bool {
        let mut state = self.refresh(client);
        self.probed.wait_while_for(&mut state, |state| state.is_awaited(), HEDGE_DELAY);
        state.health == Health::Ready && !state.is_awaited()
    }

    /// Starts a probe if a request would otherwise have to start one, and wait for it.
    pub(super) fn prefetch(self: &Arc<Self>, client: &Client) {
        if self.state.lock().is_older_than(RESULT_AGE_MAX) {
            drop(self.refresh(client));
        }
    }

    fn refresh(self: &Arc<Self>, client: &Client) -> MutexGuard<'_, ProbeState> {
        let mut state = self.state.lock();
        if state.is_older_than(PROBE_INTERVAL) && !state.is_probing {
            let (site, client) = (self.clone(), client.at_site(self));
            state.is_probing =
                std::thread::Builder::new().spawn(move || site.record(client.probe("sys/ready/portable", PROBE_TIMEOUT))).is_ok();
        }
        state
    }

    /// Makes the next call of [`Self::health`] wait for a probe.
    pub(super) fn suspect(&self) {
        let mut state = self.state.lock();
        if state.health == Health::Ready {
            state.probed_at = None;
        }
    }

    pub(super) fn membership(&self) -> Membership {
        self.state.lock().membership.clone()
    }

    /// The time that a failover may take, as the site has reported it last.
    pub(super) fn failover_time(&self) -> Duration {
        self.state.lock().failover_time
    }

    pub(super) fn checks_repetitions(&self) -> bool {
        self.state.lock().checks_repetitions
    }

    fn record(&self, response: Option<ProxiedResponse>) {
        let body: Value = response.as_ref().and_then(|response| serde_json::from_slice(&response.body).ok()).unwrap_or_default();
        let health = match response {
            Some(response) if response.status < 500 => Health::Ready,
            Some(_) if body["serves_reads"] == true => Health::CutOff,
            _ => Health::Down,
        };
        let mut state = self.state.lock();
        let checks_repetitions =
            if body.is_null() && health == Health::Down { state.checks_repetitions } else { body["ready"].is_boolean() };
        let membership = match (body["replication_set"].as_str(), body.get("replication_set")) {
            (Some(set), _) => Membership::Set(set.to_owned()),
            (None, Some(_)) => Membership::None,
            (None, None) => Membership::Unknown,
        };
        let failover_time = body["failover_seconds"].as_u64().map_or(state.failover_time, Duration::from_secs).min(FAILOVER_TIME_MAX);
        *state = ProbeState { health, probed_at: Some(Instant::now()), is_probing: false, checks_repetitions, membership, failover_time };
        self.probed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_waits_for_no_probe_of_a_site_that_was_down() {
        let long_ago = Instant::now().checked_sub(RESULT_AGE_MAX * 2);
        let is_awaited = |health, probed_at| ProbeState { health, probed_at, is_probing: true, ..ProbeState::default() }.is_awaited();
        assert!(!is_awaited(Health::Down, long_ago));
        assert!(is_awaited(Health::Down, None), "the first probe");
        assert!(is_awaited(Health::Ready, long_ago));
        assert!(!is_awaited(Health::Ready, Some(Instant::now())));
    }
}
