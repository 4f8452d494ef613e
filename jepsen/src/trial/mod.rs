//! The trial of a release, a profile of a run: three distant, protected sites are upgraded under load. Then applications work while
//! machines and sites fail, and an operator undoes an accident, runs a drill and replaces a site.
//!
//! Each fault is within the promise of three sites, and the set heals before the next begins.

mod operator;
mod resources;

use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::check::Verdict;
use crate::core::{Rng, Value};
use crate::nemesis::context::Context;
use crate::nemesis::fault::Fault;
use crate::nemesis::fault_runner::FaultRunner;
use crate::nemesis::plan::ScheduledFault;
use crate::nemesis::site::SiteFault;
use crate::nemesis::target::Target::{Active, All, One};
use crate::work::context::WorkloadContext;
use crate::work::run::RunConfig;
use crate::world::cluster::{Cluster, LONG};
use crate::world::replicate::until;
use crate::world::{World, protection};
use resources::Samples;

/// A shorter trial ends before caches, logs and the history have filled, so its resources are not judged.
pub const STEADY_DURATION_MIN: Duration = Duration::from_secs(45 * 60);
/// With these small limits, caches and logs fill within the first half of an hour.
pub const STANZAS: &str = "memory_limit = \"256MiB\"\nreplication { keep = \"3m\" }\n";
/// See [`STANZAS`].
pub const STORAGE: &str = "  snapshot_threshold = 10000\n  trailing_logs = 10000\n";
/// The processes of this site run from the upgrade to the end, so that a leak can show.
const LASTING_SITE: &str = "t";
/// Time without a fault, before each sample of the resources.
const CALM: Duration = Duration::from_secs(10);

/// A step of the operator that runs once, when this percentage of the time has passed.
type Task = (u32, &'static str, fn(&Context) -> Result<(), String>);
const TASKS: [Task; 3] = [(10, "undo", operator::undo), (20, "drill", operator::drill), (30, "replace-site", operator::replace_site)];

/// The settings of a trial, besides those of its run.
#[derive(Clone, Debug)]
pub struct Trial {
    /// The program with which the set begins.
    pub earlier_program: PathBuf,
    /// Number of applications.
    pub applications: usize,
}

impl Trial {
    /// The earlier release is usually a debug build, so only this many applications work during the upgrade.
    pub const APPLICATIONS_DURING_UPGRADE: usize = 6;

    /// Runs all steps while the applications work. Returns the verdicts on the steps and the resources.
    pub fn run(&self, config: &RunConfig, ctx: &WorkloadContext, runner: &FaultRunner) -> Vec<Verdict> {
        let mut samples = Samples::new(&config.folder);
        let mut verdicts = vec![match run_steps(config, ctx, runner, &mut samples) {
            Ok(faults) => Verdict::valid("steps", format!("an upgrade, an undo, a drill, a replaced site and {faults} faults")),
            Err(reason) => Verdict::invalid("steps", reason, Vec::new()),
        }];
        if config.seconds >= STEADY_DURATION_MIN.as_secs() {
            verdicts.extend(samples.judge());
        }
        verdicts
    }
}

/// Returns the number of faults.
fn run_steps(config: &RunConfig, ctx: &WorkloadContext, runner: &FaultRunner, samples: &mut Samples) -> Result<usize, String> {
    let world = &ctx.world;
    sleep(CALM);
    operate(runner, "upgrade", |_| operator::upgrade(world, &config.program))?;
    ctx.start_proxies(usize::MAX)?;
    sleep(CALM);

    let (began, duration) = (Instant::now(), Duration::from_secs(config.seconds));
    let mut rng = Rng::new(config.seed).fork("faults");
    let mut tasks = TASKS.iter().peekable();
    let mut faults = 0;
    while began.elapsed() < duration || tasks.peek().is_some() {
        let act = draw_fault(&mut rng, world)?;
        eprintln!("  {} in {}", act.fault.mode(), act.cluster);
        runner.inject(&act)?;
        heal(world)?;
        faults += 1;
        if let Some((_, name, task)) = tasks.next_if(|(percent, ..)| began.elapsed() >= duration * *percent / 100) {
            operate(runner, name, task)?;
        }
        sleep(CALM);
        samples.take(world, began.elapsed())?;
    }
    Ok(faults)
}

/// Runs a task of the operator. The report shows it like a fault.
fn operate(runner: &FaultRunner, name: &str, task: impl FnOnce(&Context) -> Result<(), String>) -> Result<(), String> {
    eprintln!("  {name}");
    let value = Value::pair(Value::keyword(name), "all sites");
    runner.record("start-operator", value.clone(), Some(Ok(Value::Nil)));
    let result = task(&runner.context).and_then(|()| heal(&runner.context.world));
    runner.record("stop-operator", value, Some(Ok(Value::Nil)));
    result
}

/// Half of the faults hit the primary.
fn draw_fault(rng: &mut Rng, world: &World) -> Result<ScheduledFault, String> {
    let primary = protection::await_primary(world)?;
    let secondaries = Vec::from_iter(world.clusters.iter().filter(|site| site.name != primary.name));
    let faults = [
        Fault::Kill(Active),
        Fault::Pause(Active),
        Fault::PowerOff(Active),
        Fault::PowerOff(One),
        Fault::PowerOff(All),
        Fault::Site(SiteFault::Isolate),
        Fault::Switchover,
    ];
    let fault = rng.choose(&faults).clone();
    let site = if rng.chance(0.5) && fault != Fault::Switchover { primary } else { *rng.choose(&secondaries) };
    let fault = match fault {
        Fault::Kill(target) if site.name == LASTING_SITE => Fault::Pause(target),
        Fault::PowerOff(target) if site.name == LASTING_SITE => Fault::Hang(target),
        fault => fault,
    };
    let for_ms = if fault == Fault::Switchover { 0 } else { rng.between(3000, 40_000) };
    Ok(ScheduledFault { at_ms: 0, for_ms, cluster: site.name.clone(), fault, dice: rng.next_u64(), is_spare: false })
}

/// Starts and unseals all nodes, and waits until the set would survive the next loss.
fn heal(world: &World) -> Result<(), String> {
    world.clusters.iter().try_for_each(|site| site.heal(LONG))?;
    protection::wait_until_ready(world)?;
    let has_healthy_voters = |site: &Cluster| {
        let state = site.active().and_then(|node| node.get("sys/storage/raft/autopilot/state", &site.token()));
        state.is_some_and(|state| state.body["data"]["failure_tolerance"] == 1)
    };
    until("all nodes have caught up", LONG, || world.clusters.iter().all(has_healthy_voters))
}
