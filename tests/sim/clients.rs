//! Simulated clients: each sends one request after another to random nodes, and records the responses.
//!
//! A status below 300 means that the request succeeded. After a documented rejection, nothing has changed. Any other outcome is unknown: a
//! write may or may not take effect, even later.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use jepsen::core::Kind;

use crate::history::Histories;
use crate::net::{CallError, HostId, now};
use crate::operator::send;
use crate::policy_enforcement::PolicyProbe;
use crate::rng::Rng;
use crate::transport::raw;
use crate::world::Simulation;
use crate::{approvals, bursts};

/// Versioned registers, read and written through the primary.
pub const REGISTER: &str = "register";
/// A set whose elements are stored as separate secrets.
pub const SET: &str = "set";
/// Tokens with a limited number of uses.
pub const USES: &str = "uses";
/// Reads from clusters that replicate the shared data.
pub const SECONDARY_READS: &str = "copies";
/// Tokens whose parent token was revoked.
pub const REVOKED: &str = "revoked";
/// Wrapped responses, which can be unwrapped once.
pub const WRAP: &str = "wrap";
/// Policies that switch between allow and deny.
pub const POLICY: &str = "policy";
/// Logins with wrong passwords.
pub const LOGINS: &str = "logins";
/// A set of local secrets in each cluster.
pub const LOCAL: [&str; 3] = ["local a", "local b", "local c"];
/// All workloads.
pub const WORKLOADS: [&str; 11] = [REGISTER, SET, USES, SECONDARY_READS, REVOKED, WRAP, POLICY, LOGINS, LOCAL[0], LOCAL[1], LOCAL[2]];

/// State that all clients share.
pub struct Clients {
    pub world: Arc<Simulation>,
    pub histories: Histories,
    /// Tells clients to stop.
    pub is_over: AtomicBool,
    /// Number of running clients and tasks.
    working: AtomicU64,
    /// Next unique value.
    next: AtomicU64,
    completed: Mutex<Vec<CompletedRequest>>,
    /// Number of requests rejected with 403, by path.
    denied: Mutex<BTreeMap<String, usize>>,
    /// For each secret that a single client owns: whether each version was destroyed.
    pub owned: Mutex<BTreeMap<String, Vec<bool>>>,
    /// Tokens whose auth mount was disabled, with their clusters.
    pub disabled_mount_tokens: Mutex<Vec<(usize, String)>>,
    /// Tokens of the first cluster that must stay valid.
    pub unrevoked_tokens: Mutex<Vec<String>>,
}

/// A request that succeeded.
#[derive(Clone)]
pub struct CompletedRequest {
    pub id: String,
    /// Method, path, host and time, for failure messages.
    pub what: String,
}

/// The outcome of a request, as its client sees it.
pub enum ResponseOutcome {
    Done(serde_json::Value),
    Refused(u16, String),
    Unknown(String),
}

impl ResponseOutcome {
    /// Classifies the response to a write for the history, with the reason.
    pub fn into_kind(self) -> (Kind, String) {
        match self {
            Self::Done(_) => (Kind::Ok, String::new()),
            Self::Refused(_, reason) => (Kind::Fail, reason),
            Self::Unknown(reason) => (Kind::Info, reason),
        }
    }

    /// Returns a string from the response of a successful request.
    fn text(&self, part: &str, field: &str) -> Option<String> {
        match self {
            Self::Done(response) => response[part][field].as_str().map(str::to_owned),
            _ => None,
        }
    }

    /// Returns the created token.
    pub fn token(&self) -> Option<String> {
        self.text("auth", "client_token")
    }

    /// Returns the token's accessor.
    pub fn accessor(&self) -> Option<String> {
        self.text("auth", "accessor")
    }

    /// Returns the wrapping token.
    pub fn wrapping_token(&self) -> Option<String> {
        self.text("wrap_info", "token")
    }
}

impl Clients {
    /// Creates the shared state without starting a client.
    pub fn new(world: Arc<Simulation>) -> Arc<Self> {
        Arc::new(Self {
            world,
            histories: Histories::default(),
            is_over: AtomicBool::new(false),
            working: AtomicU64::new(0),
            next: AtomicU64::new(1),
            completed: Mutex::default(),
            denied: Mutex::default(),
            owned: Mutex::default(),
            disabled_mount_tokens: Mutex::default(),
            unrevoked_tokens: Mutex::default(),
        })
    }

    /// Returns the root token of a cluster.
    pub fn token(&self, cluster: usize) -> String {
        self.world.root(cluster)
    }

    /// Returns a unique number.
    pub fn unique_value(&self) -> i64 {
        i64::try_from(self.next.fetch_add(1, Ordering::Relaxed)).expect("few values are written")
    }

    /// Sends a request to a host and classifies the response.
    pub async fn send_and_classify(
        &self,
        host: HostId,
        method: &str,
        path: &str,
        token: &str,
        body: &serde_json::Value,
    ) -> ResponseOutcome {
        self.send_raw_and_classify(host, raw(method, path, Some(token), body)).await
    }

    /// Sends a prepared request to a host and classifies the response.
    pub async fn send_raw_and_classify(&self, host: HostId, request: coffer::core::RawRequest) -> ResponseOutcome {
        let what = format!("{} {} at {}", request.method, request.uri, self.world.names[host.0]);
        let path = request.uri.trim_start_matches("/v1/").trim_end_matches('/').to_owned();
        let outcome = classify(send(&self.world, host, request).await);
        if let ResponseOutcome::Refused(403, _) = &outcome {
            *self.denied.lock().expect("no holder of this lock panics").entry(path).or_default() += 1;
        }
        if let ResponseOutcome::Done(response) = &outcome
            && let Some(id) = response["request_id"].as_str().filter(|id| !id.is_empty())
        {
            let completed = CompletedRequest { id: id.to_owned(), what: format!("{what}, {} ms", now().as_millis()) };
            self.completed.lock().expect("no holder of this lock panics").push(completed);
        }
        outcome
    }

    /// Returns all successful requests.
    pub fn completed(&self) -> Vec<CompletedRequest> {
        self.completed.lock().expect("no holder of this lock panics").clone()
    }

    /// Returns the number of requests rejected with 403, by path.
    pub fn denied(&self) -> BTreeMap<String, usize> {
        self.denied.lock().expect("no holder of this lock panics").clone()
    }

    /// Returns a random host of a cluster, which may be down.
    pub fn any_host(&self, cluster: usize, rng: &mut Rng) -> HostId {
        *rng.pick(&self.world.plan.all_of(cluster))
    }

    /// Starts the clients of all clusters.
    pub fn start(self: &Arc<Self>) {
        let plan = &self.world.plan;
        for cluster in 0..plan.sizes.len() {
            for number in 0..plan.clients {
                let rng = Rng::new(plan.seed, &format!("client {cluster} {number}"));
                self.working.fetch_add(1, Ordering::Relaxed);
                tokio::spawn(self.clone().work(cluster, number, rng));
            }
        }
    }

    /// Spawns a task that must finish before the clients count as stopped.
    pub fn spawn_task(self: &Arc<Self>, task: impl Future<Output = ()> + Send + 'static) {
        self.working.fetch_add(1, Ordering::Relaxed);
        let clients = self.clone();
        tokio::spawn(async move {
            task.await;
            clients.working.fetch_sub(1, Ordering::Relaxed);
        });
    }

    /// Reports whether all clients have stopped.
    pub fn have_stopped(&self) -> bool {
        self.working.load(Ordering::Relaxed) == 0
    }

    async fn work(self: Arc<Self>, cluster: usize, number: u64, mut rng: Rng) {
        let mut process = self.histories.process();
        let mut probe = PolicyProbe::new(number);
        // Secondaries receive policies and passwords with a delay.
        let is_origin = cluster == 0 && !self.world.plan.changes_roles();
        let has_approvals = approvals::SEEDS.contains(&self.world.plan.seed) && !self.world.plan.changes_roles();
        let delay_max = u64::try_from(self.world.plan.client_delay_max.as_millis()).unwrap_or(1000);
        while !self.is_over.load(Ordering::Relaxed) {
            tokio::time::sleep(Duration::from_millis(rng.between(1, delay_max))).await;
            let host = self.any_host(cluster, &mut rng);
            let task_rng = Rng::new(rng.number(), "one");
            match rng.below(100) {
                0..8 if has_approvals => self.spawn_task(self.clone().race_approved_writes(cluster, task_rng)),
                0..30 if is_origin => self.read(cluster, host, &mut rng, &mut process, REGISTER).await,
                // Reads from a secondary, or a cluster that may become one, can be stale.
                0..30 => self.read(cluster, host, &mut rng, &mut process, SECONDARY_READS).await,
                30..58 if bursts::SEEDS.contains(&self.world.plan.seed) => self.write_burst(cluster, host, &mut rng).await,
                30..44 => self.write(cluster, host, &mut rng, &mut process).await,
                44..58 => self.cas(cluster, host, &mut rng, &mut process).await,
                58..69 => self.add(cluster, host, &mut process).await,
                69..73 => self.spawn_task(self.clone().exhaust_token(cluster, task_rng)),
                73..76 => self.spawn_task(self.clone().revoke_token_tree(cluster, task_rng)),
                76..79 => self.spawn_task(self.clone().race_unwraps(cluster, task_rng)),
                79..82 => self.create_short_lived_tokens(cluster, host).await,
                82 => self.spawn_task(self.clone().bypass_policy(cluster, task_rng)),
                83 => self.spawn_task(self.clone().renew_past_max_ttl(cluster, task_rng)),
                84..92 if is_origin => self.change_or_probe(host, &mut probe, &mut rng, &mut process).await,
                92 if is_origin => self.spawn_task(self.clone().mount_and_unmount(task_rng)),
                94 if is_origin => self.spawn_task(self.clone().patch_concurrently(task_rng)),
                99 if is_origin => self.spawn_task(self.clone().revoke_logins(task_rng)),
                98 => self.spawn_task(self.clone().use_cubbyhole(cluster, task_rng)),
                95 | 96 if is_origin => self.spawn_task(self.clone().change_versions(task_rng)),
                97 if is_origin && number == 0 => self.spawn_task(self.clone().change_password(task_rng)),
                97 if is_origin && number == 1 => self.spawn_task(self.clone().lock_out(task_rng)),
                97 if is_origin && self.world.plan.sizes.len() > 1 => self.spawn_task(self.clone().write_through_secondary(task_rng)),
                93 if is_origin && number == 0 => {
                    for _ in 0..3 {
                        self.guess_password(self.any_host(cluster, &mut rng), &mut process).await;
                    }
                }
                _ => self.write_local(cluster, host, &mut process).await,
            }
        }
        self.working.fetch_sub(1, Ordering::Relaxed);
    }
}

fn classify(response: Result<(u16, serde_json::Value), CallError>) -> ResponseOutcome {
    match response {
        Ok((status, response)) if status < 300 => ResponseOutcome::Done(response),
        // The host redirects the client and has done nothing.
        Ok((307, _)) => ResponseOutcome::Refused(0, "the node redirects to the active node".to_owned()),
        Ok((status, response)) => {
            let text = response["errors"].to_string();
            // The API documents that these statuses change nothing.
            if matches!(status, 400 | 403 | 404 | 405 | 412) {
                ResponseOutcome::Refused(status, text)
            } else {
                ResponseOutcome::Unknown(format!("{status} {text}"))
            }
        }
        Err(CallError::NotSent(reason)) => ResponseOutcome::Refused(0, reason.to_owned()),
        Err(CallError::Unknown(reason)) => ResponseOutcome::Unknown(reason.to_owned()),
    }
}
