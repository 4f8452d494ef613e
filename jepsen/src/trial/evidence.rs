//! The observations of a trial's applications and of their broker, and the verdicts on them.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::check::{Verdict, register};
use crate::client::outcome::Outcome;
use crate::core::{Op, Recorder};
use crate::operators::testbed::BrokerRequest;
use crate::sites::broker;
use crate::work::decided;
use crate::world::World;
use crate::world::replicate::until;

/// Leases count whole seconds.
const EXPIRY_TOLERANCE: Duration = Duration::from_secs(1);
const VIOLATIONS_SHOWN_MAX: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RequestKind {
    Read,
    Renewal,
    Login,
    Write,
    Credential,
    Revocation,
}

impl RequestKind {
    /// Reports whether the proxy promises a pause instead of an error.
    fn must_succeed(self) -> bool {
        matches!(self, Self::Read | Self::Renewal | Self::Login)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Property {
    Responses,
    Tokens,
    Leases,
}

const PROPERTIES: [(Property, &str, &str); 3] = [
    (Property::Responses, "responses", "reads, renewals and logins have succeeded"),
    (Property::Tokens, "tokens", "lookups at all nodes have accepted the valid tokens, and rejected the revoked ones"),
    (Property::Leases, "leases", "credentials were deleted, and none before its lease had expired"),
];

#[derive(Default)]
struct Observations {
    count: u64,
    violations: Vec<String>,
}

#[derive(Default)]
struct RequestCounts {
    sent: u64,
    failed: u64,
    longest: Duration,
}

#[derive(Default)]
struct State {
    observations: BTreeMap<Property, Observations>,
    requests: BTreeMap<RequestKind, RequestCounts>,
    /// The users of the broker, with the end of the lease that an application has received.
    users: HashMap<String, Option<Instant>>,
}

pub struct Evidence {
    recorder: Recorder,
    processes: AtomicU64,
    state: Mutex<State>,
}

impl Evidence {
    pub fn create(folder: &Path) -> Result<Self, String> {
        let recorder = Recorder::create(folder).map_err(|error| error.to_string())?;
        Ok(Self { recorder, processes: AtomicU64::new(0), state: Mutex::default() })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn next_process(&self) -> u64 {
        self.processes.fetch_add(1, Ordering::Relaxed)
    }

    pub fn record(&self, op: Op) -> Op {
        self.recorder.record(op).expect("a trial without its history has no verdict")
    }

    pub fn observe(&self, property: Property, violation: Option<String>) {
        let mut state = self.state();
        let observations = state.observations.entry(property).or_default();
        observations.count += 1;
        if let Some(violation) = violation {
            eprintln!("          violation: {violation}");
            observations.violations.push(violation);
        }
    }

    pub fn count(&self, kind: RequestKind, latency: Duration, outcome: &Outcome) {
        let error = match outcome {
            Outcome::Ok(_) => None,
            Outcome::Fail(reason, _) | Outcome::Info(reason, _) => Some(format!("{kind:?} after {latency:.1?}: {reason}")),
        };
        {
            let mut state = self.state();
            let counts = state.requests.entry(kind).or_default();
            counts.sent += 1;
            counts.failed += u64::from(error.is_some());
            counts.longest = counts.longest.max(latency);
        }
        if kind.must_succeed() {
            self.observe(Property::Responses, error);
        }
    }

    /// Starts the management API of the broker. Returns its URL.
    pub fn serve_broker(self: &Arc<Self>, world: &Arc<World>) -> Result<String, String> {
        let evidence = self.clone();
        broker::serve(world, Arc::new(move |request| evidence.serve_broker_request(request)), Arc::default())
    }

    fn serve_broker_request(&self, request: &BrokerRequest<'_>) -> u16 {
        match (request.method, request.path.strip_prefix("/api/users/")) {
            ("PUT", Some(user)) => drop(self.state().users.entry(user.to_owned()).or_default()),
            ("DELETE", Some(user)) => {
                let Some(lease_end) = self.state().users.remove(user) else { return 200 };
                let early = lease_end.map(|end| end.saturating_duration_since(Instant::now())).filter(|early| *early > EXPIRY_TOLERANCE);
                self.observe(Property::Leases, early.map(|early| format!("{user} was deleted {early:.1?} before its lease expired")));
            }
            _ => {}
        }
        200
    }

    pub fn add_lease(&self, user: &str, end: Instant) {
        let exists = self.state().users.get_mut(user).map(|lease_end| *lease_end = Some(end)).is_some();
        if !exists && Instant::now() < end {
            self.observe(Property::Leases, Some(format!("{user} has a lease, but the broker has no such user")));
        }
    }

    /// Waits until the broker has no users. Those that remain after `limit` are violations.
    pub fn wait_for_revocations(&self, limit: Duration) {
        if until("the broker has no users", limit, || self.state().users.is_empty()).is_err() {
            let users = std::mem::take(&mut self.state().users);
            for (user, lease_end) in users {
                let lease = if lease_end.is_some() { "its lease has expired" } else { "no application has received it" };
                self.observe(Property::Leases, Some(format!("{user} was never deleted, although {lease}")));
            }
        }
    }

    pub fn judge(&self) -> Vec<Verdict> {
        let secrets = match self.recorder.history() {
            Ok(history) => Verdict { name: "secrets".to_owned(), ..decided("secrets", register::check(&history)) },
            Err(error) => Verdict::unknown("secrets", error.to_string()),
        };
        let state = self.state();
        for (kind, RequestCounts { sent, failed, longest }) in &state.requests {
            eprintln!("  {kind:?}: {sent} requests, {failed} failed, the longest took {longest:.1?}");
        }
        let judge = |(property, name, success): (Property, &str, &str)| match state.observations.get(&property) {
            None => Verdict::unknown(name, "nothing was observed"),
            Some(Observations { count, violations }) if violations.is_empty() => Verdict::valid(name, format!("{count} {success}")),
            Some(Observations { count, violations }) => {
                let first = violations[..violations.len().min(VIOLATIONS_SHOWN_MAX)].join("; ");
                Verdict::invalid(name, format!("{} violations in {count} observations: {first}", violations.len()), Vec::new())
            }
        };
        [secrets].into_iter().chain(PROPERTIES.map(judge)).collect()
    }
}
