//! Real processes for the random operators (`operators`). Everything is observed through the API, so the oracle can't inspect rows.

mod seals;
mod status;

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use serde_json::json;
use tokio::task::block_in_place;
use tokio::time::sleep;

use crate::client::http::{self, Connection};
use crate::core::{BrokerHandler, PartialFault, Rng};
use crate::nemesis::network::Network;
use crate::nemesis::site::network_rules;
use crate::nemesis::{copy_disks, erase_contents, restore_disks};
use crate::operators::script::Script;
use crate::operators::testbed::{DiskFault, Request, Response, RowObserver, Scope, SealConfig, SiteState, Testbed};
use crate::world::cluster::{Cluster, LONG};
use crate::world::node::{Node, PORT};
use crate::world::replicate::until;
use crate::world::rule::Rule;
use crate::world::topo::{Part, Topology};
use crate::world::{Options, World, broker, disk, process};
use status::StatusCache;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// Size of the disks that can be filled.
const DISK_MIB: u64 = 256;

/// Operators generate a token with the unseal keys after a cluster has become a secondary.
const STANZAS: &str = "enable_unauthenticated_access = [\"generate-root\"]\n";

/// The clusters of a script.
pub struct RealSites {
    world: Arc<World>,
    network: Network,
    began: Instant,
    status: StatusCache,
    is_broker_silent: Arc<AtomicBool>,
    /// The key shares of each seal, the newest first.
    unseal_keys: Arc<Mutex<Vec<Vec<String>>>>,
    /// The network rules of cut links, by pair of sites.
    cuts: Mutex<BTreeMap<(usize, usize), u64>>,
    /// The rules that silence the machines that are off, by link.
    silenced: Mutex<BTreeMap<usize, u64>>,
    /// The network rules of partial faults, by site.
    partial_faults: Mutex<BTreeMap<(usize, PartialFault), u64>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn send_to(node: &Node, request: Request) -> Response {
    let mut sent = http::Request::new(&request.method, request.path).with_token(&request.token);
    sent.headers.extend(request.headers);
    (sent.body, sent.upload) = (Some(request.body).filter(|body| !body.is_null()), request.upload);
    match block_in_place(|| node.namespace.run(|| Connection::new(node.address).call(&sent, REQUEST_TIMEOUT))) {
        Ok(mut reply) => Response {
            status: reply.status,
            index: reply.headers.remove("x-vault-index"),
            unconfirmed_sites: reply.headers.remove("x-coffer-unconfirmed-sites"),
            body: reply.body,
            download: reply.other_body,
        },
        Err(_) => Response::default(),
    }
}

impl RealSites {
    /// Creates the network and the configurations. The process must have left the machine's network before.
    ///
    /// # Errors
    /// If this machine lacks a feature.
    pub fn new(folder: &Path, program: &Path, script: &Script) -> Result<Self, String> {
        let clusters = (0..script.sites.len()).zip('a'..).map(|(site, name)| (name.to_string(), Part::Alone, script.nodes(site))).collect();
        let options = Options {
            program: program.to_owned(),
            topology: Topology { clusters },
            disk_mib: script.is_unattended().then_some(DISK_MIB),
            has_bad_disks: false,
            has_preload: true,
            storage: String::new(),
            stanzas: STANZAS.to_owned(),
            env: Vec::new(),
            has_balancers: script.locations.iter().any(|location| location.has_balancer),
        };
        let world = Arc::new(World::new(folder, &options, &Rng::new(script.seed).fork("network"))?);
        let (network, status) = (Network::new(world.clone()), StatusCache::new(script.sites.len()));
        for (from, here) in script.locations.iter().enumerate() {
            for (to, there) in script.locations.iter().enumerate().filter(|(to, _)| *to != from) {
                let delay_us = u64::try_from(here.delay_to(there).as_micros()).unwrap_or(u64::MAX);
                network.install(world.line(from, to, &Rule { delay_us, rate: here.rate_to(there).unwrap_or(0), ..Rule::default() }));
            }
        }
        Ok(Self {
            world,
            network,
            began: Instant::now(),
            status,
            is_broker_silent: Arc::default(),
            unseal_keys: Arc::default(),
            cuts: Mutex::default(),
            silenced: Mutex::default(),
            partial_faults: Mutex::default(),
        })
    }

    /// Ends all processes, and starts no more. Returns those that had ended by themselves.
    pub fn shut_down(&self) -> Vec<String> {
        let crashes = self.world.nodes().flat_map(|node| node.crashes().into_iter().map(|how| format!("{} crashed: {how}", node.name)));
        let crashes = crashes.collect();
        process::end_all(&self.world.folder.join("processes"));
        crashes
    }

    fn cluster(&self, site: usize) -> &Cluster {
        &self.world.clusters[site]
    }

    fn active(&self, site: usize) -> Option<&Node> {
        self.status.of(site, self.cluster(site)).0.map(|at| &self.cluster(site).nodes[at])
    }

    fn standby(&self, site: usize) -> Option<usize> {
        let active = self.active(site)?;
        self.cluster(site).nodes.iter().position(|node| node.name != active.name)
    }

    /// Runs blocking work that changes the state of a site.
    fn change<T>(&self, work: impl FnOnce() -> T) -> T {
        let result = block_in_place(work);
        self.status.invalidate();
        result
    }

    fn start_node(&self, node: &Node) {
        if let Err(why) = self.change(|| node.start()) {
            self.trace(format_args!("{why}"));
        }
    }
}

#[async_trait]
impl Testbed for RealSites {
    fn now(&self) -> Duration {
        self.began.elapsed()
    }

    fn trace(&self, line: fmt::Arguments<'_>) {
        eprintln!("  {:6.1} s  {line}", self.now().as_secs_f64());
    }

    async fn initialize(&self) -> Result<Vec<String>, String> {
        self.change(|| self.world.clusters.iter().try_for_each(Cluster::bring_up))?;
        self.world.clusters.iter().for_each(|cluster| self.add_unseal_keys(cluster.keys()));
        seals::unseal_continuously(&self.world, &self.unseal_keys);
        Ok(self.world.clusters.iter().map(Cluster::token).collect())
    }

    fn serve_broker(&self, handler: BrokerHandler) -> Result<String, String> {
        broker::serve(&self.world, handler, self.is_broker_silent.clone())
    }

    fn set_broker_silent(&self, is_silent: bool) {
        self.is_broker_silent.store(is_silent, Ordering::Relaxed);
    }

    fn unseal_keys(&self) -> Vec<Vec<String>> {
        lock(&self.unseal_keys).clone()
    }

    fn add_unseal_keys(&self, shares: Vec<String>) {
        lock(&self.unseal_keys).insert(0, shares);
    }

    fn is_up(&self, site: usize) -> bool {
        self.active(site).is_some()
    }

    fn state(&self, site: usize) -> SiteState {
        self.status.of(site, self.cluster(site)).1
    }

    /// Uses an endpoint that clusters serve in every role.
    fn is_token_valid(&self, site: usize, token: &str) -> bool {
        let accepts =
            |node: &Node, api: &str| node.get(&format!("sys/replication/{api}/divergence"), token).is_some_and(|reply| reply.status == 200);
        self.active(site).is_some_and(|node| block_in_place(|| accepts(node, "performance") || accepts(node, "dr/secondary")))
    }

    fn rows(&self, _: usize, _: Scope) -> Option<Vec<String>> {
        None
    }

    fn observe_rows(&self, _: RowObserver) {}

    async fn send(&self, site: usize, request: Request) -> Response {
        let Some(node) = self.active(site) else { return Response { status: Response::NOT_SENT, ..Response::default() } };
        let may_change_role = request.method == "POST" && request.path.starts_with("sys/");
        let response = send_to(node, request);
        if may_change_role {
            self.status.invalidate();
        }
        response
    }

    async fn stop(&self, site: usize) {
        self.status.invalidate();
        self.state(site);
        self.change(|| self.cluster(site).nodes.iter().for_each(Node::kill));
    }

    async fn start(&self, site: usize, seals: SealConfig) {
        for node in &self.cluster(site).nodes {
            match seals::configure(node, seals) {
                Ok(()) => self.start_node(node),
                Err(error) => self.trace(format_args!("{}: write the configuration: {error}", node.name)),
            }
        }
    }

    fn power_off_active_node(&self, site: usize) -> Option<usize> {
        let node = self.active(site).filter(|_| self.standby(site).is_some())?;
        lock(&self.silenced).insert(node.link, self.network.install(self.world.silence(node)));
        self.change(|| node.kill());
        Some(node.link)
    }

    /// Real proxies are those of `jepsen run --proxy`.
    async fn send_through_proxy(&self, _: &[usize], _: Request) -> Option<Response> {
        None
    }

    fn power_on_node(&self, link: usize) {
        lock(&self.silenced).remove(&link).into_iter().for_each(|rules| self.network.remove(rules));
        self.world.nodes().filter(|node| node.link == link).for_each(|node| self.start_node(node));
    }

    fn set_link(&self, from: usize, to: usize, is_cut: bool) {
        let (mut cuts, sites) = (lock(&self.cuts), (from, to));
        if is_cut {
            cuts.entry(sites).or_insert_with(|| self.network.install(self.world.line(from, to, &Rule::cut())));
        } else if let Some(rules) = cuts.remove(&sites) {
            self.network.remove(rules);
        }
    }

    async fn close_firewall(&self, site: usize, duration: Duration) {
        let inside: Vec<_> = self.cluster(site).nodes.iter().map(|node| node.link).collect();
        let cluster_port = PORT + 1;
        let mut rules = Vec::new();
        for from in self.world.nodes().filter(|node| !inside.contains(&node.link)) {
            rules.extend(inside.iter().map(|to| ((from.link, *to), Rule { blocked_port: Some(cluster_port), ..Rule::default() })));
        }
        if let Some(balancer) = self.world.balancers.get(site) {
            let closed = Rule { blocked_port: Some(balancer.address.port()), ..Rule::default() };
            rules = self.world.nodes().map(|from| ((from.link, balancer.link), closed.clone())).collect();
        }
        let installed = self.network.install(rules);
        sleep(duration).await;
        self.network.remove(installed);
    }

    fn set_partial_fault(&self, site: usize, fault: PartialFault, is_on: bool) {
        for node in &self.cluster(site).nodes {
            match (&*node.preload(), fault) {
                (Some(preload), PartialFault::SlowDisk(delay)) => preload.delay_syncs(if is_on { delay } else { Duration::ZERO }),
                (Some(preload), PartialFault::ClockJump(seconds)) => preload.shift_wall_clock(if is_on { seconds } else { 0 }),
                (_, PartialFault::FullDisk) if is_on => {
                    self.change(|| disk::fill(&node.data)).unwrap_or_else(|why| self.trace(format_args!("{why}")));
                }
                (_, PartialFault::FullDisk) => disk::empty(&node.data),
                _ => {}
            }
        }
        let mut installed = lock(&self.partial_faults);
        installed.remove(&(site, fault)).into_iter().for_each(|rules| self.network.remove(rules));
        installed.extend(is_on.then(|| ((site, fault), self.network.install(network_rules(&self.world, site, fault)))));
    }

    fn set_paused(&self, site: usize, is_paused: bool) {
        self.change(|| self.cluster(site).nodes.iter().for_each(if is_paused { Node::freeze } else { Node::resume }));
    }

    async fn node_fault(&self, site: usize, seed: u64) {
        let mut rng = Rng::new(seed);
        let (node, fault) = (rng.choose(&self.cluster(site).nodes), *rng.choose(&[Node::kill, Node::pause, Node::freeze]));
        self.change(|| fault(node));
        sleep(Duration::from_millis(rng.between(500, 5000))).await;
        node.resume();
        self.start_node(node);
    }

    fn disk_faults(&self) -> &'static [DiskFault] {
        &[DiskFault::Full]
    }

    async fn impair_disks(&self, site: usize, fault: DiskFault, duration: Duration) {
        assert_eq!(fault, DiskFault::Full);
        self.set_partial_fault(site, PartialFault::FullDisk, true);
        sleep(duration).await;
        self.set_partial_fault(site, PartialFault::FullDisk, false);
    }

    fn copy_disks(&self, site: usize) -> Result<(), String> {
        self.change(|| copy_disks(self.cluster(site)))
    }

    fn roll_back_disks(&self, site: usize) -> Result<(), String> {
        self.change(|| restore_disks(self.cluster(site)))
    }

    async fn lose_quorum(&self, site: usize, lag: Duration) -> Option<usize> {
        let (nodes, survivor) = (&self.cluster(site).nodes, self.standby(site)?);
        self.change(|| nodes[survivor].kill());
        sleep(lag).await;
        self.stop(site).await;
        Some(survivor)
    }

    async fn recover_quorum(&self, site: usize, survivor: usize) -> Result<(), String> {
        let nodes = &self.cluster(site).nodes;
        let node = &nodes[survivor];
        self.change(|| {
            node.run(&["operator", "raft", "recover", "-force", &node.config().display().to_string()])?;
            node.start()?;
            until("the recovered node is active", LONG, || self.is_up(site))?;
            for other in nodes.iter().filter(|other| other.name != node.name) {
                erase_contents(&other.data).map_err(|error| format!("{}: erase the disk: {error}", other.name))?;
                other.start()?;
                until("the new node has joined", LONG, || {
                    other.get("sys/seal-status", "").is_some_and(|reply| reply.body["sealed"] == false)
                })?;
            }
            Ok(())
        })
    }

    async fn offer_initial_key(&self, site: usize) -> Option<Response> {
        let node = &self.cluster(site).nodes[self.standby(site)?];
        let body = json!({ "key": self.cluster(site).keys().first()? });
        self.change(|| node.kill());
        self.start_node(node);
        Some(send_to(node, Request { method: "PUT".to_owned(), path: "sys/unseal".to_owned(), body, ..Request::default() }))
    }
}
