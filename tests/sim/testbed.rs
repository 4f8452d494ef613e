//! The simulated sites of the random operators (`jepsen::operators`).

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use coffer::cli::decisions::SiteRequest;
use coffer::sdk::ByteStream;
use coffer::sdk::external::web;
use coffer::state_machine::ReplicationRole;
use coffer::storage::{MemStore, StateStore};
use coffer::types::{self, KeyPrefix, Secret};
use futures::TryStreamExt;
use futures::future::try_join_all;
use jepsen::core::{BrokerHandler, BrokerRequest, PartialFault};
use jepsen::operators::script::Script;
use jepsen::operators::testbed::{DiskFault, Mode, Position, Request, Response, Role, RowObserver, Scope, SealConfig, SiteState, Testbed};
use serde_json::json;
use tokio::time::sleep;

use crate::clients::Clients;
use crate::disk::{CrashLoss, Faults};
use crate::nemesis::FaultRun;
use crate::net::{self, HostId};
use crate::operator::{self, STEP, active, is_complete, join};
use crate::plan::Fault;
use crate::proxy::Proxy;
use crate::rng::Rng;
use crate::transport::raw;
use crate::world::{DiskSnapshot, HostCommand, Simulation};
use crate::{seal, talk, trace};

const BROKER_HOST: &str = "broker";
const BROKER_PORT: u16 = 15672;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// Faults of `nemesis` that lose no acknowledged write.
const NODE_FAULTS: [Fault; 7] =
    [Fault::Kill, Fault::PowerLoss, Fault::SlowDisk, Fault::DiskFull, Fault::SlowApply, Fault::Pause, Fault::BadNetwork];

const SCOPES: [(Scope, types::Scope); 3] =
    [(Scope::Shared, types::Scope::Shared), (Scope::Local, types::Scope::Local), (Scope::Node, types::Scope::Node)];

struct SimulatedSites {
    world: Arc<Simulation>,
    broker: OnceLock<BrokerHandler>,
    disk_copies: Mutex<BTreeMap<HostId, DiskSnapshot>>,
    /// By their sites.
    proxies: Mutex<BTreeMap<Vec<usize>, Arc<Proxy>>>,
}

/// Returns the sites of `world`.
pub fn of(world: &Arc<Simulation>) -> Arc<dyn Testbed> {
    Arc::new(SimulatedSites { world: world.clone(), broker: OnceLock::new(), disk_copies: Mutex::default(), proxies: Mutex::default() })
}

/// Runs `script`, and reports each broken promise as a failure.
///
/// # Errors
/// If the sites can't be set up.
pub async fn run(world: &Arc<Simulation>, script: Script) -> Result<(), String> {
    let outcome = jepsen::operators::run(of(world), script).await?;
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
        self.world.slot(active(&self.world, site).unwrap_or_else(|| self.world.plan.all_of(site)[0])).store()
    }

    fn standby(&self, site: usize) -> Option<HostId> {
        self.world.plan.all_of(site).into_iter().find(|host| active(&self.world, site).is_some_and(|active| active != *host))
    }

    fn stop_host(&self, host: HostId) {
        self.world.slot(host).set_should_run(false);
        self.world.send_command(HostCommand::Down(host, CrashLoss::Power));
    }

    fn start_host(&self, host: HostId) {
        self.world.slot(host).set_should_run(true);
        self.world.send_command(HostCommand::Start(host));
    }

    async fn send_to(&self, host: HostId, request: Request) -> Option<Response> {
        let mut sent = raw(&request.method, &request.path, Some(&request.token), &request.body);
        sent.headers.extend(request.headers.into_iter().map(|(name, value)| (name, value.into_bytes())));
        sent.upload = request.upload.map(|bytes| ByteStream::of(bytes.into()));
        let reply = self.world.net.call(self.world.plan.clients_host(), host, talk::Request::Client(sent), REQUEST_TIMEOUT).await;
        let talk::Reply::Response(response) = reply.ok()? else { return None };
        let download = match response.streamed.and_then(|streamed| streamed.body.take()) {
            Some(chunks) => chunks.map_ok(Vec::from).try_concat().await.ok()?,
            None => Vec::new(),
        };
        let header = |name: &str| String::from_utf8(response.headers.iter().find(|(other, _)| other == name)?.1.clone()).ok();
        Some(Response {
            status: response.status,
            body: serde_json::from_slice(&response.body).unwrap_or_default(),
            index: header("x-vault-index"),
            unconfirmed_sites: header("x-coffer-unconfirmed-sites"),
            download,
        })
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
        let sites = 0..self.world.plan.sizes.len();
        try_join_all(sites.clone().map(|site| operator::create_cluster(&self.world, site))).await?;
        tokio::spawn(seal::unseal_continuously(self.world.clone()));
        Ok(sites.map(|site| self.world.root(site)).collect())
    }

    fn serve_broker(&self, handler: BrokerHandler) -> Result<String, String> {
        self.broker.get_or_init(|| handler);
        self.set_broker_silent(false);
        Ok(format!("http://{BROKER_HOST}:{BROKER_PORT}"))
    }

    fn set_broker_silent(&self, is_silent: bool) {
        if is_silent {
            return self.world.connector.listen(BROKER_HOST, BROKER_PORT, |mut stream| async move {
                // Ends when the client closes the connection, with or without an error.
                let _ = tokio::io::copy(&mut stream, &mut tokio::io::sink()).await;
            });
        }
        let world = self.world.clone();
        let handler = self.broker.get().expect("the broker was started").clone();
        web::serve(&self.world.connector, BROKER_HOST, BROKER_PORT, move |request| {
            let site = trace::host().map(|host| world.slot(host).cluster);
            let web::RecordedRequest { method, path, authorization, body, .. } = request;
            (handler(&BrokerRequest { site, method, path, authorization, body }), json!({}))
        });
    }

    fn unseal_keys(&self) -> Vec<Vec<String>> {
        self.world.seals()
    }

    fn add_unseal_keys(&self, shares: Vec<String>) {
        self.world.add_unseal_keys(shares);
    }

    fn is_up(&self, site: usize) -> bool {
        active(&self.world, site).is_some()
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
        let node = active(&self.world, site).and_then(|host| self.world.slot(host).running());
        node.is_some_and(|node| node.core.is_token_valid(&Secret::new(token.to_owned())))
    }

    fn rows(&self, site: usize, scope: Scope) -> Option<Vec<String>> {
        let (_, scope) = SCOPES.into_iter().find(|(theirs, _)| *theirs == scope)?;
        let paths = self.store(site).reader().list(&KeyPrefix::new(scope, ""), None, usize::MAX).expect("memory can be read");
        Some(paths.iter().map(ToString::to_string).collect())
    }

    fn observe_rows(&self, observer: RowObserver) {
        let last_applied: Vec<AtomicU64> = self.world.plan.sizes.iter().map(|_| AtomicU64::new(0)).collect();
        self.world.observe_commits(move |site, store, entries| {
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
        match active(&self.world, site) {
            Some(host) => self.send_to(host, request).await.unwrap_or_default(),
            None => Response { status: Response::NOT_SENT, ..Response::default() },
        }
    }

    async fn send_through_proxy(&self, sites: &[usize], request: Request) -> Option<Response> {
        let proxy = {
            let mut proxies = self.proxies.lock().expect("no holder of this lock panics");
            proxies.entry(sites.to_vec()).or_insert_with(|| Proxy::start(&self.world, sites)).clone()
        };
        let Request { method, path, token, mut headers, body, .. } = request;
        headers.extend((!token.is_empty()).then(|| ("x-vault-token".to_owned(), token)));
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let response = proxy.send(SiteRequest { method, path: format!("/v1/{path}"), headers, body: body.into() }).await;
        Some(response.map_or_else(Response::default, |response| {
            let body = serde_json::from_slice(&response.body).unwrap_or_default();
            Response { status: response.status, body, ..Response::default() }
        }))
    }

    async fn stop(&self, site: usize) {
        self.world.plan.all_of(site).into_iter().for_each(|host| self.stop_host(host));
        sleep(Duration::from_millis(20)).await;
    }

    async fn start(&self, site: usize, seals: SealConfig) {
        for host in self.world.plan.all_of(site) {
            *self.world.slot(host).seals.lock().expect("no holder of this lock panics") = seals;
            self.start_host(host);
        }
    }

    fn power_off_active_node(&self, site: usize) -> Option<usize> {
        let host = active(&self.world, site).filter(|_| self.standby(site).is_some())?;
        self.stop_host(host);
        Some(host.0)
    }

    fn power_on_node(&self, node: usize) {
        self.start_host(HostId(node));
    }

    fn set_link(&self, from: usize, to: usize, is_cut: bool) {
        for host in self.world.plan.all_of(from) {
            for peer in self.world.plan.all_of(to) {
                self.world.net.cut(host, peer, is_cut);
            }
        }
    }

    async fn close_firewall(&self, site: usize, duration: Duration) {
        let plan = &self.world.plan;
        let set_firewalled = |is_firewalled| {
            for from in (0..plan.sizes.len()).filter(|other| *other != site).flat_map(|other| plan.all_of(other)) {
                plan.all_of(site).into_iter().for_each(|to| self.world.net.set_firewalled(from, to, is_firewalled));
            }
        };
        set_firewalled(true);
        sleep(duration).await;
        set_firewalled(false);
    }

    fn set_partial_fault(&self, site: usize, fault: PartialFault, is_on: bool) {
        let Simulation { plan, net, .. } = &*self.world;
        for host in plan.all_of(site) {
            match fault {
                PartialFault::SlowDisk(delay) => {
                    self.world.slot(host).disk.set_faults(|faults| faults.sync_delay = if is_on { delay } else { Duration::ZERO });
                }
                PartialFault::FullDisk => self.world.slot(host).disk.set_faults(|faults| faults.is_full = is_on),
                PartialFault::Stall(delay) => net.stall(site, if is_on { delay } else { Duration::ZERO }),
                PartialFault::ThinLine(rate) => net.limit_rate(site, is_on.then_some(rate)),
                PartialFault::OneWay(other) => plan.all_of(other).into_iter().for_each(|to| net.set_firewalled(host, to, is_on)),
                PartialFault::ClockJump(seconds) => {
                    let offset = plan.conditions.location(site).skew_ms + if is_on { seconds * 1000 } else { 0 };
                    self.world.slot(host).clock.offset.store(offset, std::sync::atomic::Ordering::Relaxed);
                }
                PartialFault::LargePackets => net.drop_large_packets(site, is_on),
            }
        }
    }

    fn set_paused(&self, site: usize, is_paused: bool) {
        self.world.plan.all_of(site).into_iter().for_each(|host| self.world.send_command(HostCommand::Hold(host, is_paused)));
    }

    async fn node_fault(&self, site: usize, seed: u64) {
        let mut rng = Rng::new(seed, "fault");
        let fault = *rng.pick(&NODE_FAULTS);
        FaultRun { world: self.world.clone(), clients: Clients::new(self.world.clone()), rng }.run_in(site, fault).await;
    }

    fn disk_faults(&self) -> &'static [DiskFault] {
        &[DiskFault::Full, DiskFault::Hanging]
    }

    async fn impair_disks(&self, site: usize, fault: DiskFault, duration: Duration) {
        let hosts = self.world.plan.all_of(site);
        let set_faults = |change: &dyn Fn(&mut Faults)| hosts.iter().for_each(|host| self.world.slot(*host).disk.set_faults(change));
        match fault {
            DiskFault::Full => set_faults(&|faults| faults.is_full = true),
            DiskFault::Hanging => set_faults(&|faults| faults.hangs_until = net::now() + duration),
        }
        sleep(duration).await;
        set_faults(&|faults| faults.is_full = false);
    }

    fn copy_disks(&self, site: usize) -> Result<(), String> {
        let copies = self.world.plan.all_of(site).into_iter().map(|host| (host, self.world.slot(host).snapshot()));
        *self.disk_copies.lock().expect("no holder of this lock panics") = copies.collect();
        Ok(())
    }

    fn roll_back_disks(&self, site: usize) -> Result<(), String> {
        for (host, copy) in self.disk_copies.lock().expect("no holder of this lock panics").iter() {
            self.world.slot(*host).restore(copy);
        }
        self.world.rolled_back(site);
        Ok(())
    }

    async fn lose_quorum(&self, site: usize, lag: Duration) -> Option<usize> {
        let survivor = self.standby(site).filter(|_| is_complete(&self.world, site))?;
        self.stop_host(survivor);
        sleep(lag).await;
        for host in self.world.plan.all_of(site).into_iter().filter(|host| *host != survivor) {
            self.stop_host(host);
            self.world.send_command(HostCommand::Wipe(host));
        }
        sleep(Duration::from_millis(50)).await;
        self.world.rolled_back(site);
        Some(survivor.0)
    }

    async fn recover_quorum(&self, site: usize, survivor: usize) -> Result<(), String> {
        let survivor = HostId(survivor);
        self.world.slot(survivor).recovers.store(true, Ordering::Relaxed);
        self.start_host(survivor);
        self.world.wait("the recovered node is active", STEP, || self.is_up(site)).await?;
        for host in self.world.plan.all_of(site).into_iter().filter(|host| *host != survivor) {
            self.start_host(host);
            sleep(Duration::from_millis(200)).await;
            join(&self.world, host, survivor).await?;
        }
        Ok(())
    }

    async fn offer_initial_key(&self, site: usize) -> Option<Response> {
        let host = self.standby(site)?;
        self.world.restart_host(host, CrashLoss::Process, Duration::from_millis(50)).await;
        sleep(Duration::from_millis(100)).await;
        let body = json!({ "key": self.world.initial_shares(site)[0] });
        self.send_to(host, Request { method: "PUT".to_owned(), path: "sys/unseal".to_owned(), body, ..Request::default() }).await
    }
}
