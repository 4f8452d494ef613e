//! The simulated sites of the random operators (`jepsen::operators`).

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use coffer::sdk::ByteStream;
use coffer::sdk::external::web;
use coffer::state_machine::ReplicationRole;
use coffer::storage::{MemStore, StateStore};
use coffer::types::{self, KeyPrefix, Secret};
use futures::TryStreamExt;
use futures::future::try_join_all;
use jepsen::operators::script::Script;
use jepsen::operators::testbed::{
    BrokerHandler, Mode, Position, Request, Response, Role, RowObserver, Scope, SealConfig, SiteState, Testbed,
};
use serde_json::json;
use tokio::time::sleep;

use crate::clients::Clients;
use crate::disk::CrashLoss;
use crate::nemesis::FaultRun;
use crate::net::{self, HostId};
use crate::operator::{self, STEP, active, is_complete, join};
use crate::plan::Fault;
use crate::rng::Rng;
use crate::transport::raw;
use crate::world::{HostCommand, Simulation};
use crate::{seal, talk, trace};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// Faults of `nemesis` that lose no acknowledged write.
const NODE_FAULTS: [Fault; 7] =
    [Fault::Kill, Fault::PowerLoss, Fault::SlowDisk, Fault::DiskFull, Fault::SlowApply, Fault::Pause, Fault::BadNetwork];

const SCOPES: [(Scope, types::Scope); 3] =
    [(Scope::Shared, types::Scope::Shared), (Scope::Local, types::Scope::Local), (Scope::Node, types::Scope::Node)];

struct SimulatedSites(Arc<Simulation>);

/// Runs `script`, and reports each broken promise as a failure.
///
/// # Errors
/// If the sites can't be set up.
pub async fn run(world: &Arc<Simulation>, script: Script) -> Result<(), String> {
    let outcome = jepsen::operators::run(Arc::new(SimulatedSites(world.clone())), script).await?;
    *world.actions.lock().expect("no holder of this lock panics") = outcome.actions;
    outcome.violations.into_iter().for_each(|violation| world.fail(violation));
    Ok(())
}

fn role_of(role: &ReplicationRole) -> Role {
    let mode = match role.mode() {
        "primary" => Mode::Primary,
        "bootstrapping" => Mode::Bootstrapping,
        "secondary" => Mode::Secondary,
        _ => Mode::Disabled,
    };
    Role { mode, generation: role.generation().0, fenced_by: (role.is_primary() && !role.is_active_primary()).then(|| role.latest().0) }
}

fn position_of(position: types::Position) -> Position {
    Position { wal: position.wal.0, digest: u64::from_be_bytes(*position.history.0.last_chunk().expect("a hash has 32 bytes")) }
}

impl SimulatedSites {
    /// Returns the store of the active node, or else of a member.
    fn store(&self, site: usize) -> Arc<MemStore> {
        self.0.slot(active(&self.0, site).unwrap_or_else(|| self.0.plan.all_of(site)[0])).store()
    }

    fn standby(&self, site: usize) -> Option<HostId> {
        self.0.plan.all_of(site).into_iter().find(|host| active(&self.0, site).is_some_and(|active| active != *host))
    }

    fn stop_host(&self, host: HostId) {
        self.0.slot(host).set_should_run(false);
        self.0.send_command(HostCommand::Down(host, CrashLoss::Power));
    }

    fn start_host(&self, host: HostId) {
        self.0.slot(host).set_should_run(true);
        self.0.send_command(HostCommand::Start(host));
    }

    async fn send_to(&self, host: HostId, request: Request) -> Option<Response> {
        let mut sent = raw(&request.method, &request.path, Some(&request.token), &request.body);
        sent.headers.extend(request.headers.into_iter().map(|(name, value)| (name, value.into_bytes())));
        sent.upload = request.upload.map(|bytes| ByteStream::of(bytes.into()));
        let reply = self.0.net.call(self.0.plan.clients_host(), host, talk::Request::Client(sent), REQUEST_TIMEOUT).await;
        let talk::Reply::Response(response) = reply.ok()? else { return None };
        let download = match response.streamed.and_then(|streamed| streamed.body.take()) {
            Some(chunks) => chunks.map_ok(Vec::from).try_concat().await.ok()?,
            None => Vec::new(),
        };
        let index = response.headers.into_iter().find(|(name, _)| name == "x-vault-index");
        let index = index.and_then(|(_, index)| String::from_utf8(index).ok());
        Some(Response { status: response.status, body: serde_json::from_slice(&response.body).unwrap_or_default(), index, download })
    }
}

#[async_trait]
impl Testbed for SimulatedSites {
    fn now(&self) -> Duration {
        net::now()
    }

    fn trace(&self, line: fmt::Arguments<'_>) {
        trace::line(line);
    }

    async fn initialize(&self) -> Result<Vec<String>, String> {
        let sites = 0..self.0.plan.sizes.len();
        try_join_all(sites.clone().map(|site| operator::create_cluster(&self.0, site))).await?;
        tokio::spawn(seal::unseal_continuously(self.0.clone()));
        Ok(sites.map(|site| self.0.root(site)).collect())
    }

    fn serve_broker(&self, handler: BrokerHandler) -> Result<String, String> {
        let world = self.0.clone();
        web::serve(&self.0.connector, "broker", 15672, move |request| {
            handler(trace::host().map(|host| world.slot(host).cluster), &request.method, &request.path);
            (200, json!({}))
        });
        Ok("http://broker:15672".to_owned())
    }

    fn unseal_keys(&self) -> Vec<Vec<String>> {
        self.0.seals()
    }

    fn add_unseal_keys(&self, shares: Vec<String>) {
        self.0.add_unseal_keys(shares);
    }

    fn is_up(&self, site: usize) -> bool {
        active(&self.0, site).is_some()
    }

    fn state(&self, site: usize) -> SiteState {
        let store = self.store(site);
        let positions = store.positions();
        SiteState {
            role: role_of(&store.role()),
            dr_role: role_of(&store.dr_role()),
            position: position_of(positions.performance),
            dr_position: position_of(positions.dr),
            is_filtered: positions.performance.is_filtered(),
        }
    }

    fn is_token_valid(&self, site: usize, token: &str) -> bool {
        let node = active(&self.0, site).and_then(|host| self.0.slot(host).running());
        node.is_some_and(|node| node.core.is_token_valid(&Secret::new(token.to_owned())))
    }

    fn rows(&self, site: usize, scope: Scope) -> Option<Vec<String>> {
        let (_, scope) = SCOPES.into_iter().find(|(theirs, _)| *theirs == scope)?;
        let paths = self.store(site).reader().list(&KeyPrefix::new(scope, ""), None, usize::MAX).expect("memory can be read");
        Some(paths.iter().map(ToString::to_string).collect())
    }

    fn observe_rows(&self, observer: RowObserver) {
        let last_applied: Vec<AtomicU64> = self.0.plan.sizes.iter().map(|_| AtomicU64::new(0)).collect();
        self.0.observe_commits(move |site, store, entries| {
            for entry in entries {
                // Restarted nodes and standbys apply what their site has received earlier.
                let is_new = last_applied[site].fetch_max(entry.at.0, Ordering::Relaxed) < entry.at.0;
                for row in entry.rows.iter().filter(|row| row.value.is_some()) {
                    for (scope, _) in SCOPES.into_iter().filter(|(_, ours)| *ours == row.key.scope) {
                        observer(site, is_new && store.role().is_secondary(), scope, &row.key.path);
                    }
                }
            }
        });
    }

    async fn send(&self, site: usize, request: Request) -> Response {
        match active(&self.0, site) {
            Some(host) => self.send_to(host, request).await.unwrap_or_default(),
            None => Response { status: Response::NOT_SENT, ..Response::default() },
        }
    }

    async fn stop(&self, site: usize) {
        self.0.plan.all_of(site).into_iter().for_each(|host| self.stop_host(host));
        sleep(Duration::from_millis(20)).await;
    }

    async fn start(&self, site: usize, seals: SealConfig) {
        for host in self.0.plan.all_of(site) {
            *self.0.slot(host).seals.lock().expect("no holder of this lock panics") = seals;
            self.start_host(host);
        }
    }

    fn set_link(&self, from: usize, to: usize, is_cut: bool) {
        for host in self.0.plan.all_of(from) {
            for peer in self.0.plan.all_of(to) {
                self.0.net.cut(host, peer, is_cut);
            }
        }
    }

    fn set_paused(&self, site: usize, is_paused: bool) {
        self.0.plan.all_of(site).into_iter().for_each(|host| self.0.send_command(HostCommand::Hold(host, is_paused)));
    }

    async fn node_fault(&self, site: usize, seed: u64) {
        let mut rng = Rng::new(seed, "fault");
        let fault = *rng.pick(&NODE_FAULTS);
        FaultRun { world: self.0.clone(), clients: Clients::new(self.0.clone()), rng }.run_in(site, fault).await;
    }

    async fn lose_quorum(&self, site: usize, lag: Duration) -> Option<usize> {
        let survivor = self.standby(site).filter(|_| is_complete(&self.0, site))?;
        self.stop_host(survivor);
        sleep(lag).await;
        for host in self.0.plan.all_of(site).into_iter().filter(|host| *host != survivor) {
            self.stop_host(host);
            self.0.send_command(HostCommand::Wipe(host));
        }
        sleep(Duration::from_millis(50)).await;
        self.0.rolled_back(site);
        Some(survivor.0)
    }

    async fn recover_quorum(&self, site: usize, survivor: usize) -> Result<(), String> {
        let survivor = HostId(survivor);
        self.0.slot(survivor).recovers.store(true, Ordering::Relaxed);
        self.start_host(survivor);
        self.0.wait("the recovered node is active", STEP, || self.is_up(site)).await?;
        for host in self.0.plan.all_of(site).into_iter().filter(|host| *host != survivor) {
            self.start_host(host);
            sleep(Duration::from_millis(200)).await;
            join(&self.0, host, survivor).await?;
        }
        Ok(())
    }

    async fn offer_initial_key(&self, site: usize) -> Option<Response> {
        let host = self.standby(site)?;
        self.0.restart_host(host, CrashLoss::Process, Duration::from_millis(50)).await;
        sleep(Duration::from_millis(100)).await;
        let body = json!({ "key": self.0.initial_shares(site)[0] });
        self.send_to(host, Request { method: "PUT".to_owned(), path: "sys/unseal".to_owned(), body, ..Request::default() }).await
    }
}
