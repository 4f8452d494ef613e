//! Metric 16: time without writes after killing the active node, and number of elections caused by load alone.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::time::{Duration, Instant};

use anyhow::Context;
use serde_json::json;

use crate::cluster::vault::MOUNT;
use crate::cluster::{Cluster, System};
use crate::load::generator::generate;
use crate::load::latencies::quantile;
use crate::load::plan::{LoadModel, Plan, Target, Work};
use crate::metric::Metric;
use crate::result::{CaseRun, Measurement, MetricResult, TableRow};
use crate::rounds::{Rounds, interleaved};
use crate::stage::BenchContext;

const SYSTEMS: [System; 3] = [System::Coffer, System::OpenBao, System::Etcd];
/// Number of kills per run.
const KILLS: u32 = 2;
/// Time without writes after which a cluster has failed.
const OUTAGE_MAX: Duration = Duration::from_secs(90);
/// Timeout of a request to a node.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// Pause before retrying a node that rejected the write.
const PAUSE: Duration = Duration::from_millis(3);
/// Pause after the restart of a killed node.
const REST: Duration = Duration::from_secs(2);

pub(super) const OUTAGE: &str = "ms";
const KILLED: &str = "kill -9 of the active node";
const LOADED: &str = "64 clients without pause";

pub struct Failover;

impl Metric for Failover {
    fn number(&self) -> u8 {
        16
    }
    fn name(&self) -> &'static str {
        "failover"
    }
    fn title(&self) -> &'static str {
        "Failover: kill -9 of the active node to the first accepted write; elections under load"
    }
    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let rounds = interleaved(stage, &SYSTEMS, |system| turn(stage, system))?;
        let mut measured = MetricResult { lines: lines(&rounds), ..rounds.measured() };
        measured
            .notes
            .push("the write is tried at both other nodes all the time, each answer waited for at most 1 s; default settings".into());
        Ok(measured)
    }
}

fn lines(rounds: &Rounds) -> Vec<TableRow> {
    let pooled = |system: System, share: f64| -> Measurement {
        let mut counts: Vec<(u64, u64)> = rounds.counting(system, KILLED).flat_map(|turn| turn.latencies_us.clone()).collect();
        counts.sort_unstable();
        match quantile(&counts, share) {
            Some(us) => Measurement::Value(us / 1000.0),
            // Contains the reason for a missing number.
            None => rounds.reading(system, KILLED, OUTAGE),
        }
    };
    let kills = rounds.counting(System::Coffer, KILLED).count();
    let line = |name: &str, share: f64| {
        TableRow::new(format!("{KILLED}, {name} of {kills}"), "ms", false, pooled(System::Coffer, share))
            .peer("openbao", pooled(System::OpenBao, share))
            .peer("etcd", pooled(System::Etcd, share))
    };
    let sum = |value: &str| rounds.reading_by(|values| values.iter().sum(), System::Coffer, LOADED, value);
    let seconds = sum("seconds").value().unwrap_or_default();
    vec![
        line("p50", 0.5).bar("gate", 1000.0).bar("moonshot", 1000.0),
        line("p99", 0.99).bar("moonshot", 2000.0),
        TableRow::new(format!("{LOADED}, {seconds:.0} s in all"), "elections", false, sum("elections")).bar("gate", 0.0),
    ]
}

fn turn(stage: &BenchContext, system: System) -> anyhow::Result<Vec<CaseRun>> {
    let mut cluster = stage.start(system, false)?;
    let mut turns = Vec::new();
    for _ in 0..if stage.settings.quick { 1 } else { KILLS } {
        stage.show_progress(&format!("{}: {KILLED}", system.name()));
        turns.push(kill(cluster.as_mut())?);
        cluster.restart()?;
        std::thread::sleep(REST);
    }
    // Elections are counted for Coffer only, because that takes ten minutes in total.
    if system == System::Coffer {
        stage.show_progress(&format!("{}: {LOADED}", system.name()));
        turns.push(load(stage, cluster.as_ref())?);
    }
    Ok(turns)
}

/// Kills the active node, and retries a write at the other nodes until one accepts it.
pub(super) fn kill(cluster: &mut dyn Cluster) -> anyhow::Result<CaseRun> {
    let (killed_index, targets) = (cluster.active_index()?, cluster.targets());
    let (done, stop) = (channel(), Arc::new(AtomicBool::new(false)));
    let targets_left = targets.into_iter().enumerate().filter(|(node, _)| *node != killed_index);
    let killed = Instant::now();
    cluster.servers_mut()[killed_index].kill();
    for (_, target) in targets_left {
        let (taken, stop) = (done.0.clone(), Arc::clone(&stop));
        std::thread::spawn(move || write_until(&target, &taken, &stop));
    }
    let accepted = done.1.recv_timeout(OUTAGE_MAX);
    stop.store(true, Ordering::Relaxed);
    let took = accepted.context("no node took a write after the active one was killed")? - killed;
    let mut turn = CaseRun { system: cluster.system().name().into(), case: KILLED.into(), ..CaseRun::default() };
    turn.values.insert(OUTAGE.into(), took.as_secs_f64() * 1000.0);
    turn.latencies_us = vec![(u64::try_from(took.as_micros()).unwrap_or(u64::MAX), 1)];
    Ok(turn)
}

pub(super) fn write_until(target: &Target, taken: &Sender<Instant>, stop: &AtomicBool) {
    let agent: ureq::Agent = ureq::Agent::config_builder().timeout_global(Some(REQUEST_TIMEOUT)).max_redirects(0).build().into();
    while !stop.load(Ordering::Relaxed) {
        let response = match target {
            Target::Vault { address, token, .. } => {
                let body = json!({"data": {"after": "failover"}}).to_string();
                agent.put(format!("http://{address}/v1/{MOUNT}/data/failover")).header("X-Vault-Token", token).send(body)
            }
            Target::Postgres { .. } => unreachable!("PostgreSQL elects no leader"),
            // Base64 of "failover" and "after".
            Target::Etcd { address } => {
                agent.post(format!("http://{address}/v3/kv/put")).send(r#"{"key":"ZmFpbG92ZXI=","value":"YWZ0ZXI="}"#)
            }
        };
        if response.is_ok_and(|response| response.status().is_success()) {
            let _ = taken.send(Instant::now());
            return;
        }
        std::thread::sleep(PAUSE);
    }
}

/// Runs continuous load and counts the elections. Six times as long as other cases, ten minutes over all runs.
fn load(stage: &BenchContext, cluster: &dyn Cluster) -> anyhow::Result<CaseRun> {
    let settings = &stage.settings;
    let plan = Plan {
        targets: vec![cluster.target()?],
        work: Work::Write,
        pace: LoadModel::Closed,
        clients: 64,
        keys: settings.keys,
        value_bytes: settings.value_bytes,
        warm_up_seconds: settings.warm_up_seconds,
        seconds: if settings.quick { settings.seconds } else { settings.seconds * 6.0 },
        until_killed: false,
        ledger: None,
    };
    let before = cluster.term().context("no node reports the term")?;
    let outcome = generate(&plan, |_| Ok(()))?;
    let after = cluster.term().context("no node reports the term")?;
    let mut turn =
        CaseRun { system: cluster.system().name().into(), case: LOADED.into(), latencies_us: outcome.latencies_us, ..CaseRun::default() };
    let failed = outcome.failed.values().sum::<u64>();
    for (name, value) in [
        ("elections", after - before),
        ("seconds", outcome.seconds),
        ("per second", outcome.completed as f64 / outcome.seconds),
        ("failed", failed as f64),
    ] {
        turn.values.insert(name.into(), value);
    }
    if failed > 0 {
        turn.remarks.push(format!("failed requests: {:?}", outcome.failed));
    }
    Ok(turn)
}
