//! A run, from the plan to the verdict.
//!
//! plan → start → workloads under faults → heal → final reads → kill and restart of all nodes → the same reads → checkers. Not here: the
//! command line (`cli::run`).

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use serde_json::json;

use crate::check::{Valid, Verdict, applications, coverage, failover};
use crate::core::{Format, History, Kind, Process, Recorder, Rng, Value};
use crate::nemesis::context::Context;
use crate::nemesis::fault::Fault;
use crate::nemesis::fault_runner::FaultRunner;
use crate::nemesis::network::Network;
use crate::nemesis::plan::{Demand, Plan};
use crate::trial::Trial;
use crate::world::cluster::Cluster;
use crate::world::node::Node;
use crate::world::rule::Rule;
use crate::world::topo::{Part, Topology};
use crate::world::{Options, World, dr, process, protection, replicate};

use super::actor::Actor;
use super::applications::Applications;
use super::burn::CpuLoad;
use super::context::WorkloadContext;
use super::{Workload, compared, decided, named, sampler, suitable};

/// Maximum time for healing. More is a finding.
const HEAL: Duration = Duration::from_secs(60);
/// Time for which the workloads continue after healing.
const TAIL: Duration = Duration::from_secs(3);

/// Small enough to be reached within a trial.
const HISTORY_BYTES: u64 = 32 << 20;

/// The conditions of the sites of a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Setting {
    /// Whether the set has the settings of `coffer site protect`.
    pub is_protected: bool,
    /// Round trip between two sites.
    pub round_trip: Duration,
    /// Whether clients send their requests to `coffer proxy`.
    pub has_proxies: bool,
}

/// Configuration of a run.
#[derive(Clone, Debug)]
pub struct RunConfig {
    /// The program under test.
    pub program: PathBuf,
    /// The clusters.
    pub topology: Topology,
    /// Distance, protection and proxies.
    pub setting: Setting,
    /// The steps that take the place of the planned faults.
    pub trial: Option<Trial>,
    /// Names of workloads.
    pub workloads: Vec<String>,
    /// Names of faults.
    pub nemesis: Vec<String>,
    /// Exactly these faults, instead of random ones.
    pub plan: Option<Plan>,
    /// Number of sequences of faults, which may overlap.
    pub hands: usize,
    /// Time for all faults, in seconds.
    pub seconds: u64,
    /// Seed of all random decisions.
    pub seed: u64,
    /// Folder for all files.
    pub folder: PathBuf,
    /// Operations per second, of all processes together.
    pub rate: f64,
    /// Timeout of a request.
    pub deadline: Duration,
    /// Lines for each node's `storage "raft"`.
    pub storage: String,
    /// Additional stanzas of each node's configuration.
    pub stanzas: String,
    /// Environment variables of each node's process.
    pub env: Vec<(String, String)>,
    /// Number of threads that compete with the nodes for processors.
    pub burn: usize,
    /// Whether packets are written to a capture file.
    pub is_captured: bool,
}

impl RunConfig {
    /// Returns the configuration of a run without workloads and faults.
    pub fn new(program: PathBuf, topology: Topology, seed: u64, folder: PathBuf) -> Self {
        Self {
            program,
            topology,
            setting: Setting::default(),
            trial: None,
            workloads: Vec::new(),
            nemesis: Vec::new(),
            plan: None,
            hands: 1,
            seconds: 0,
            seed,
            folder,
            rate: 300.0,
            deadline: Duration::from_secs(5),
            storage: String::new(),
            stanzas: String::new(),
            env: Vec::new(),
            burn: 0,
            is_captured: false,
        }
    }
}

/// Receives the progress of a run.
pub trait Watch: Sync {
    /// A phase begins.
    fn phase(&self, text: &str);
    /// Numbers of successful and of other operations after this many seconds.
    fn progress(&self, seconds: f64, good: u64, bad: u64);
}

/// Runs the test.
///
/// # Errors
/// If the harness fails before there is a history.
pub fn run(config: &RunConfig, watch: &dyn Watch) -> Result<Verdict, String> {
    let rng = Rng::new(config.seed);
    let mut workloads = config.workloads.iter().map(|name| named(name)).collect::<Result<Vec<_>, _>>()?;
    if let Some(trial) = &config.trial {
        workloads = vec![Box::new(Applications::new(trial.applications))];
    }
    suitable::check(&workloads, &config.topology, &config.nemesis)?;
    let demand = Demand { kinds: config.nemesis.clone(), topology: config.topology.clone(), seconds: config.seconds, hands: config.hands };
    let plan = match &config.plan {
        Some(plan) => plan.clone(),
        None => Plan::new(&demand, &rng.fork("nemesis"))?,
    };
    suitable::check_protection(&workloads, &config.topology, &plan, config.setting.is_protected)?;
    fs::create_dir_all(&config.folder).map_err(|error| format!("{}: {error}", config.folder.display()))?;
    process::write_down(&config.folder.join("harness"), std::process::id())?;
    save(&config.folder, "plan.json", &planned(config, &plan))?;

    watch.phase("starting nodes");
    let has = |kind: &str| config.nemesis.iter().any(|name| name == kind);
    let options = Options {
        program: config.trial.as_ref().map_or(&config.program, |trial| &trial.earlier_program).clone(),
        topology: config.topology.clone(),
        disk_mib: has("disk").then_some(192),
        has_bad_disks: !has("disk") && (has("power") || has("bad-disk") || has("gray")),
        has_preload: plan.faults().any(Fault::needs_preload),
        has_balancers: false,
        storage: config.storage.clone(),
        stanzas: config.stanzas.clone(),
        env: config.env.clone(),
    };
    let world = Arc::new(World::new(&config.folder, &options, &rng.fork("network"))?);
    if config.is_captured {
        world.switch.capture(&config.folder.join("network.pcap")).map_err(|error| format!("network.pcap: {error}"))?;
    }
    let network = Arc::new(Network::with_line(world.clone(), &Rule::distance(config.setting.round_trip)));
    world.bring_up()?;
    if config.setting.is_protected || plan.faults().any(|fault| matches!(fault, Fault::Site(_))) {
        protection::mount(&world)?;
    }
    if config.setting.is_protected {
        protection::enable(&world)?;
        world.first().must("sys/config/history", &json!({ "retention": "72h", "max_bytes": HISTORY_BYTES }))?;
    }

    let recorder = Arc::new(Recorder::create(&config.folder).map_err(|error| error.to_string())?);
    let ctx = WorkloadContext::new(world.clone(), recorder.clone(), config.deadline, config.setting.is_protected);
    workloads.iter_mut().try_for_each(|workload| workload.set_up(&ctx))?;
    if config.setting.has_proxies {
        ctx.start_proxies(config.trial.as_ref().map_or(usize::MAX, |_| Trial::APPLICATIONS_DURING_UPGRADE))?;
    }
    let fault_runner = FaultRunner::new(Context { world: world.clone(), network, recorder });

    let performance = Performance { config, plan: &plan, ctx: &ctx, fault_runner: &fault_runner, workloads: &workloads, rng: &rng, watch };
    let burning = CpuLoad::threads(config.burn);
    let findings = sampler::meanwhile(&world, &config.folder, ctx.recorder.start(), || performance.play())?;

    drop(burning);
    watch.phase("checking");
    compared::record(&world, &ctx.recorder)?;
    let history = ctx.recorder.finish().map_err(|error| error.to_string())?;
    let counts = Counts::of(&history);
    let verdict = judge(config, &plan, &workloads, history, findings)?;
    conclude(config, &counts, &verdict)?;
    Ok(verdict)
}

fn planned(config: &RunConfig, plan: &Plan) -> serde_json::Value {
    json!({
        "seed": config.seed,
        "topology": config.topology.to_string(),
        "workloads": config.workloads,
        "nemesis": config.nemesis,
        "seconds": config.seconds,
        "rate": config.rate,
        "deadline_ms": u64::try_from(config.deadline.as_millis()).unwrap_or(u64::MAX),
        "storage": config.storage,
        "burn": config.burn,
        "hands": config.hands,
        "protect": config.setting.is_protected,
        "round_trip_ms": u64::try_from(config.setting.round_trip.as_millis()).unwrap_or(u64::MAX),
        "proxy": config.setting.has_proxies,
        "trial": config.trial.is_some(),
        "acts": plan.hands,
    })
}

fn save(folder: &Path, name: &str, value: &serde_json::Value) -> Result<(), String> {
    let text = serde_json::to_string_pretty(value).expect("a JSON value can be written");
    fs::write(folder.join(name), text + "\n").map_err(|error| format!("{name}: {error}"))
}

/// Context of a run between its first and its last operation.
struct Performance<'a> {
    config: &'a RunConfig,
    plan: &'a Plan,
    ctx: &'a WorkloadContext,
    fault_runner: &'a FaultRunner,
    workloads: &'a [Box<dyn Workload>],
    rng: &'a Rng,
    watch: &'a dyn Watch,
}

/// State that the threads share.
struct Course {
    begin: Instant,
    is_over: AtomicBool,
    good: AtomicU64,
    bad: AtomicU64,
}

impl Performance<'_> {
    /// Runs all phases. Returns verdicts that do not depend on the history.
    fn play(&self) -> Vec<Verdict> {
        let world = &self.ctx.world;
        self.watch.phase("working under faults");
        let mut findings = self.work();
        self.ctx.stop_proxies();
        self.watch.phase("reading everything");
        findings.extend(converged(world, self.ctx.is_protected));
        self.epilogue("quiet");
        self.watch.phase("killing and starting everything");
        world.nodes().for_each(Node::kill);
        let again = self.heal();
        findings.push(outcome("restart", again, "all nodes were killed at once and serve again"));
        findings.extend(converged(world, self.ctx.is_protected));
        self.epilogue("restarted");
        findings.push(crashes(world));
        findings
    }

    /// Runs workloads and faults, and then heals the clusters while the workloads continue. The last verdict is whether all nodes
    /// recovered.
    fn work(&self) -> Vec<Verdict> {
        let course = Course { begin: Instant::now(), is_over: AtomicBool::new(false), good: AtomicU64::new(0), bad: AtomicU64::new(0) };
        let total: usize = self.workloads.iter().map(|workload| workload.processes(&self.ctx.world)).sum();
        let gap = total as f64 / self.config.rate.max(0.1);
        std::thread::scope(|scope| {
            let course = &course;
            for workload in self.workloads {
                for slot in 0..workload.processes(&self.ctx.world) {
                    scope.spawn(move || self.process(course, workload.as_ref(), slot, gap));
                }
            }
            scope.spawn(|| {
                while !course.is_over.load(Ordering::Relaxed) {
                    let (good, bad) = (course.good.load(Ordering::Relaxed), course.bad.load(Ordering::Relaxed));
                    self.watch.progress(course.begin.elapsed().as_secs_f64(), good, bad);
                    std::thread::sleep(Duration::from_millis(500));
                }
            });
            let duration = Duration::from_secs(self.config.seconds);
            let mut verdicts = Vec::new();
            if let Some(trial) = &self.config.trial {
                verdicts = trial.run(self.config, self.ctx, self.fault_runner);
            } else {
                self.fault_runner.act(self.plan, course.begin);
                std::thread::sleep(duration.saturating_sub(course.begin.elapsed()));
            }
            let healed = self.heal();
            std::thread::sleep(TAIL);
            course.is_over.store(true, Ordering::Relaxed);
            verdicts.push(outcome("recovery", healed, "all nodes serve after the last fault, and only needed unseal keys"));
            verdicts
        })
    }

    fn heal(&self) -> Result<(), String> {
        self.fault_runner.heal(HEAL)?;
        if self.ctx.is_protected { protection::wait_until_ready(&self.ctx.world) } else { Ok(()) }
    }

    fn seat(&self, workload: &dyn Workload, slot: usize) -> &Node {
        if self.ctx.is_protected { self.ctx.world.across(slot) } else { workload.seat(&self.ctx.world, slot) }
    }

    /// Runs a process of a workload: one step about every `gap` seconds, until the end.
    fn process(&self, course: &Course, workload: &dyn Workload, slot: usize, gap: f64) {
        let ctx = self.ctx;
        let rng = self.rng.fork(&format!("{} {slot}", workload.name()));
        let mut pace = rng.fork("pace");
        enter(ctx);
        let mut actor = Actor::new(ctx, workload, slot, self.seat(workload, slot), rng);
        let mut due = course.begin + Duration::from_secs_f64(pace.exponential(gap));
        while !course.is_over.load(Ordering::Relaxed) {
            std::thread::sleep(due.saturating_duration_since(Instant::now()).min(Duration::from_millis(200)));
            if Instant::now() < due {
                continue;
            }
            let clients = ctx.clients();
            if slot < clients.slot_limit {
                actor.steps += 1;
                workload.step(&mut actor);
            }
            drop(clients);
            let (ok, not) = actor.take_counts();
            course.good.fetch_add(ok, Ordering::Relaxed);
            course.bad.fetch_add(not, Ordering::Relaxed);
            // A delayed process does not catch up, because that would be an additional load.
            due = due.max(Instant::now() - Duration::from_secs_f64(gap)) + Duration::from_secs_f64(pace.exponential(gap));
        }
    }

    /// Final reads of one workload after the other, on all nodes at once.
    fn epilogue(&self, when: &str) {
        let &Self { ctx, workloads, rng, .. } = self;
        for workload in workloads.iter().map(Box::as_ref) {
            let slots = if ctx.is_protected { ctx.world.nodes().count() } else { workload.processes(&ctx.world) };
            let nodes: BTreeMap<&str, &Node> = (0..slots).map(|slot| self.seat(workload, slot)).map(|node| (&*node.name, node)).collect();
            std::thread::scope(|scope| {
                for (slot, node) in nodes.into_values().enumerate() {
                    let rng = rng.fork(&format!("{} {when} {slot}", workload.name()));
                    scope.spawn(move || {
                        enter(ctx);
                        workload.finish(&mut Actor::new(ctx, workload, slot, node, rng));
                    });
                }
            });
        }
    }
}

fn enter(ctx: &WorkloadContext) {
    ctx.world.clients.enter().expect("the clients' namespace is held open");
}

fn outcome(name: &str, result: Result<(), String>, good: &str) -> Verdict {
    match result {
        Ok(()) => Verdict::valid(name, good),
        Err(why) => Verdict::invalid(name, why, Vec::new()),
    }
}

/// Checks whether secondaries have the same state as the primary.
fn converged(world: &World, is_protected: bool) -> Vec<Verdict> {
    let primary = is_protected.then(|| protection::primary(world)).flatten().unwrap_or(world.first());
    let one = |secondary: &Cluster| {
        if secondary.part == Part::DrSecondary {
            let result = dr::converge(primary, secondary, HEAL);
            return outcome(&format!("convergence {}", secondary.name), result, "equal rows at equal DR positions");
        }
        let result = replicate::converge(primary, secondary, HEAL);
        let good =
            result.as_ref().map(|took| format!("equal roots at equal positions after {:.1} s", took.as_secs_f64())).unwrap_or_default();
        outcome(&format!("convergence {}", secondary.name), result.map(drop), &good)
    };
    world.clusters.iter().filter(|site| site.name != primary.name).map(one).collect()
}

/// Finds nodes that stopped unexpectedly, and panics in logs.
fn crashes(world: &World) -> Verdict {
    let mut found = Vec::new();
    for node in world.nodes() {
        found.extend(node.crashes().into_iter().map(|how| format!("{} ended by itself: {how}", node.name)));
        let log = fs::read_to_string(node.log()).unwrap_or_default();
        found.extend(log.lines().filter(|line| line.contains("panicked at")).map(|line| format!("{}: {line}", node.name)));
    }
    match found.is_empty() {
        true => Verdict::valid("crashes", "no node ended by itself, and no log has a panic"),
        false => Verdict::invalid("crashes", found.join("; "), Vec::new()),
    }
}

/// Runs all checkers. Each workload's lines are moved out of the history, to save memory.
fn judge(
    config: &RunConfig,
    plan: &Plan,
    workloads: &[Box<dyn Workload>],
    mut history: History,
    findings: Vec<Verdict>,
) -> Result<Verdict, String> {
    let evidence = coverage::faults(&history, &plan.modes());
    let (aftermath, healed) = (aftermath(&history), coverage::healed(&history));
    let mut children = Vec::new();
    if plan.faults().any(|fault| *fault == Fault::LosePrimary) {
        children.push(failover::check(&history));
    }
    if config.trial.is_some() {
        children.push(decided("responses", applications::responses(&history)));
    }
    for workload in workloads {
        let mine = History::from_ops(history.take_workload(workload.name()).ops);
        mine.write(&config.folder.join(format!("{}.edn", workload.name())), Format::Edn).map_err(|error| error.to_string())?;
        let ok = mine.ops.iter().filter(|op| op.kind == Kind::Ok).count();
        children.push(match workload.check(&mine) {
            verdict if ok < workload.enough() && verdict.valid == Valid::True => {
                Verdict::unknown(workload.name(), format!("only {ok} operations were acknowledged: not enough to tell"))
            }
            verdict => verdict,
        });
    }
    children.extend(findings);
    children.push(evidence);
    children.extend(aftermath);
    children.push(healed);
    Ok(Verdict::all(format!("run {} seed {}", config.topology, config.seed), children))
}

/// Findings of the faults themselves, and faults that could not be ended. The latter make the result unknown.
fn aftermath(history: &History) -> Vec<Verdict> {
    let of = |is: &dyn Fn(&crate::core::Op) -> bool| history.ops.iter().filter(|op| is(op)).cloned().collect::<Vec<_>>();
    let seen = of(&|op| op.f == "violation");
    let stuck = of(&|op| op.process == Process::Nemesis && op.f.starts_with("stop-") && op.error.is_some());
    let seen = (!seen.is_empty()).then(|| Verdict::invalid("violations", format!("{} were seen by faults", seen.len()), seen));
    let stuck = (!stuck.is_empty())
        .then(|| Verdict { witness: stuck.clone(), ..Verdict::unknown("endings", format!("{} faults could not be ended", stuck.len())) });
    seen.into_iter().chain(stuck).collect()
}

/// Number of lines, by workload, function and type.
struct Counts {
    lines: usize,
    by_name: BTreeMap<String, BTreeMap<&'static str, u64>>,
}

impl Counts {
    fn of(history: &History) -> Self {
        let mut by_name: BTreeMap<String, BTreeMap<&'static str, u64>> = BTreeMap::new();
        for op in &history.ops {
            let name = match (op.process, op.extra.get("workload").and_then(Value::as_str)) {
                (Process::Nemesis, _) => format!("nemesis {}", op.f),
                (_, Some(workload)) => format!("{workload} {}", op.f),
                (_, None) => op.f.clone(),
            };
            *by_name.entry(name).or_default().entry(op.kind.name()).or_default() += 1;
        }
        Self { lines: history.ops.len(), by_name }
    }
}

/// Writes the verdict and the summary.
fn conclude(config: &RunConfig, counts: &Counts, verdict: &Verdict) -> Result<(), String> {
    fs::write(config.folder.join("verdict"), verdict.to_string()).map_err(|error| format!("verdict: {error}"))?;
    let children: Vec<_> =
        verdict.children.iter().map(|child| json!({"name": child.name, "valid": child.valid.name(), "text": child.text})).collect();
    let summary = json!({
        "seed": config.seed,
        "topology": config.topology.to_string(),
        "workloads": config.workloads,
        "nemesis": config.nemesis,
        "seconds": config.seconds,
        "valid": verdict.valid.name(),
        "operations": counts.lines,
        "counts": counts.by_name,
        "verdicts": children,
    });
    save(&config.folder, "summary.json", &summary)?;
    if verdict.is_valid() {
        // These files are large, and only useful after a failure.
        let _ = fs::remove_file(config.folder.join("program"));
        let _ = fs::remove_dir_all(config.folder.join("nodes"));
    }
    Ok(())
}
