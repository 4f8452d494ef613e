//! Runs one seed: sets up the clusters, injects faults, repairs everything, and checks that the clusters recover.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::clients::{Clients, WORKLOADS};
use crate::disk::CrashLoss;
use crate::failpoints::PlannedCrash;
use crate::hosts::Hosts;
use crate::net::HostId;
use crate::plan::Plan;
use crate::rng::Rng;
use crate::world::{HostCommand, Simulation};
use crate::{
    audits, check, disaster_recovery, health, host, lag_accuracy, liveness, local_data, nemesis, operator, roles, round_trips, seal,
    secrets_sync, testbed, trace,
};
use jepsen::operators::script::Action;

/// Time limit of a simulation, in simulated time.
const SIMULATED_TIME_MAX: Duration = Duration::from_secs(900);
/// Delay before a crashed process is restarted.
const RESTART_DELAY: Duration = Duration::from_millis(1500);

/// Result of a seed.
pub struct Report {
    pub failures: Vec<String>,
    /// Simulated time.
    pub elapsed: Duration,
    pub operations: usize,
    pub faults: String,
    /// Actions of random operators that took effect.
    pub actions: Vec<Action>,
}

thread_local! {
    static WORLD: RefCell<Option<Arc<Simulation>>> = const { RefCell::new(None) };
}

/// Stops the host of a node after a fatal error, at the end of the step.
fn stop_host(attempted: &'static str, reason: String) {
    let Some(host) = trace::host() else { return };
    trace::line(format_args!("stopped: {attempted}: {reason}"));
    WORLD.with_borrow(|world| {
        let Some(world) = world else { return };
        // Errors after the stop are consequences, not causes.
        if world.is_ending(host) {
            return;
        }
        world.net.close(host);
        // Nodes stop deliberately after these disk errors. Other fatal errors are bugs, unless a fault caused them.
        let is_doomed = world.slot(host).is_doomed.load(Ordering::Relaxed);
        if !is_doomed && !["write the raft log", "create a segment of the raft log"].contains(&attempted) {
            world.fail(format!("{} stopped: {attempted}: {reason}", trace::name(host)));
        }
        world.send_command(HostCommand::End(host, CrashLoss::Process));
    });
}

/// Runs `plan`. Real files are stored in `folder`.
pub fn run(plan: Plan, folder: &std::path::Path) -> Report {
    let world = Simulation::new(plan, folder);
    WORLD.set(Some(world.clone()));
    coffer::raft::simulated::stop_hosts_with(stop_host);
    coffer::pool::simulated::run_inline();
    install_panic_hook();
    coffer::raft::install_panic_abort();
    coffer::chaos::set_row_locks_disabled(!world.plan.has_row_locks);
    {
        let world = world.clone();
        coffer::chaos::hook(move |point| world.on_failpoint(point));
    }
    {
        let world = world.clone();
        coffer::chaos::set_delays(move |_| world.apply_delay());
    }

    let mut hosts = Hosts::new(Rng::new(world.plan.seed, "order"), world.plan.step());
    for slot in &world.slots {
        let (world, id) = (world.clone(), slot.id);
        hosts.add(id, move || Box::pin(host::run(world.clone(), id)));
    }
    let (done, ended) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicBool::new(false)));
    let clients = Clients::new(world.clone());
    {
        let (world, clients, done) = (world.clone(), clients.clone(), done.clone());
        hosts.add(world.plan.clients_host(), move || Box::pin(run_scenario(world.clone(), clients.clone(), done.clone())));
    }
    // Spare hosts start later, when they join.
    world.slots.iter().filter(|slot| slot.should_run()).for_each(|slot| hosts.start(slot.id));
    hosts.start(world.plan.clients_host());
    let mut restarts: Vec<(Duration, HostId)> = Vec::new();
    while !done.load(Ordering::Relaxed) && !ended.load(Ordering::Relaxed) {
        let is_held = |host: HostId| world.slots.get(host.0).is_some_and(|slot| slot.is_held.load(Ordering::Relaxed));
        for reason in hosts.step(world.plan.stops_clocks(), is_held) {
            world.fail(format!("a host's main task returned an error: {reason}"));
        }
        let now = hosts.elapsed();
        for command in world.take_commands() {
            execute(&mut hosts, &world, command, now, &mut restarts);
        }
        let due: Vec<HostId> = restarts.iter().filter(|(at, _)| *at <= now).map(|(_, host)| *host).collect();
        restarts.retain(|(at, _)| *at > now);
        for host in due {
            execute(&mut hosts, &world, HostCommand::Start(host), now, &mut restarts);
        }
        let violations = world.invariants.lock().expect("no holder of this lock panics").after_step(&world.slots);
        violations.into_iter().for_each(|reason| world.fail(reason));
        if !world.failures().is_empty() {
            ended.store(true, Ordering::Relaxed);
        }
        if now > SIMULATED_TIME_MAX {
            world.fail(format!("the simulation did not finish within {} s", SIMULATED_TIME_MAX.as_secs()));
        }
    }
    if world.failures().is_empty() && world.plan.script.is_none() {
        for workload in WORKLOADS {
            if let Err(reason) = check::history(workload, &clients.histories.of(workload), clients.histories.is_closed(workload)) {
                world.fail(reason);
            }
        }
    }
    if world.failures().is_empty() && world.plan.audits {
        audits::check(&world.audit_file, &clients.completed(), &clients.denied(), &world.shares())
            .unwrap_or_else(|reason| world.fail(reason));
    }
    let elapsed = hosts.elapsed();
    let report = Report {
        failures: world.failures(),
        elapsed,
        actions: world.actions.lock().expect("no holder of this lock panics").clone(),
        operations: clients.histories.len() / 2,
        faults: format!("{:?}", world.fault_counts.lock().expect("no holder of this lock panics")),
    };
    // Dropping the hosts would only drop their tasks one by one.
    std::mem::forget(hosts);
    report
}

fn execute(hosts: &mut Hosts, world: &Arc<Simulation>, command: HostCommand, now: Duration, restarts: &mut Vec<(Duration, HostId)>) {
    let (HostCommand::End(host, _)
    | HostCommand::Down(host, _)
    | HostCommand::Start(host)
    | HostCommand::Invite(host)
    | HostCommand::Wipe(host)
    | HostCommand::Hold(host, _)) = command;
    let slot = world.slot(host);
    trace::as_host(host, || {
        trace::line(format_args!("{command:?}"));
        match command {
            HostCommand::End(_, loss) | HostCommand::Down(_, loss) => {
                world.net.end(host, loss);
                slot.ended(loss);
                hosts.end(host);
                world.invariants.lock().expect("no holder of this lock panics").ended(host);
                if matches!(command, HostCommand::End(..)) && slot.should_run() {
                    restarts.push((now + RESTART_DELAY, host));
                }
            }
            HostCommand::Wipe(_) => {
                world.net.power_off(host);
                slot.wipe();
                hosts.end(host);
                let mut invariants = world.invariants.lock().expect("no holder of this lock panics");
                invariants.ended(host);
                invariants.wiped(host);
            }
            HostCommand::Start(_) | HostCommand::Invite(_) => {
                if (slot.should_run() || matches!(command, HostCommand::Invite(_))) && slot.running().is_none() && !hosts.runs(host) {
                    hosts.start(host);
                }
            }
            HostCommand::Hold(_, is_held) => {
                slot.is_held.store(is_held && hosts.runs(host), Ordering::Relaxed);
            }
        }
    });
}

/// Reports panics of the product as failures, except the panics that stop a host on purpose.
fn install_panic_hook() {
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if panic.payload().is::<coffer::raft::simulated::HostStopped>() || panic.payload().is::<PlannedCrash>() {
            return;
        }
        let host = trace::host().map_or_else(|| "the simulation".to_owned(), trace::name);
        WORLD.with_borrow(|world| {
            // After a first panic, poisoned locks cause more panics until the host stops at the end of the step.
            if let Some(world) = world.as_ref().filter(|world| !trace::host().is_some_and(|host| world.is_ending(host))) {
                world.fail(format!("{host} panicked: {panic}"));
            }
        });
        if trace::host().is_none() {
            before(panic);
        }
    }));
}

/// The scenario, on the clients' host.
async fn run_scenario(world: Arc<Simulation>, clients: Arc<Clients>, done: Arc<AtomicBool>) -> Result<(), String> {
    let _inbox = world.net.listen(world.plan.clients_host());
    let result = match world.plan.script.clone() {
        Some(script) if world.plan.counts_round_trips => round_trips::check(&world, script).await,
        Some(script) => testbed::run(&world, script).await,
        None => run_steps(&world, &clients).await,
    };
    if let Err(reason) = result {
        world.fail(reason);
    }
    done.store(true, Ordering::Relaxed);
    std::future::pending().await
}

/// Runs the parts of the scenario in order.
async fn run_steps(world: &Arc<Simulation>, clients: &Arc<Clients>) -> Result<(), String> {
    for cluster in 0..world.plan.sizes.len() {
        operator::create_cluster(world, cluster).await?;
    }
    operator::create_mounts(world, 0).await?;
    tokio::spawn(seal::unseal_continuously(world.clone()));
    tokio::spawn(lag_accuracy::watch(world.clone()));
    tokio::spawn(health::watch(world.clone()));
    for secondary in 1..world.plan.sizes.len() {
        roles::replicate(world, 0, secondary).await?;
        operator::create_local_mounts(world, secondary).await?;
        local_data::create_shadowed_mount(world, secondary).await?;
    }
    if world.plan.sizes.len() > 1 {
        local_data::create_shared_mount(world).await?;
    }
    if let Some(secondary) = world.plan.dr_secondary() {
        operator::create_cluster(world, secondary).await?;
        disaster_recovery::replicate(world, secondary).await?;
        tokio::spawn(disaster_recovery::inject_faults(world.clone(), secondary));
    }
    let shop = secrets_sync::start(clients).await?;
    trace::line(format_args!("setup is complete"));
    clients.start();
    nemesis::run(world, clients).await;
    trace::line(format_args!("repairing all faults"));
    nemesis::heal(world).await;
    clients.is_over.store(true, Ordering::Relaxed);
    liveness::check(world, clients, shop.as_deref()).await
}
