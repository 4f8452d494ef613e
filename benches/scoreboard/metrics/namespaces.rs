//! Metric 22: cost of idle namespaces, each with a KV store and an auth method: time to create, to unseal and to fail over, and memory.

use std::time::{Duration, Instant};

use anyhow::Context;
use serde_json::json;

use super::{failover, restart};
use crate::cluster::vault::{MOUNT, VaultCluster};
use crate::cluster::{Cluster, ClusterConfig, System, coffer};
use crate::counters::Counters;
use crate::metric::Metric;
use crate::probe::median;
use crate::result::{CaseRun, Measurement, MetricResult, TableRow};
use crate::rounds::{Rounds, slowly};
use crate::stage::BenchContext;
use coffer_testkit::cluster::Client;

/// Numbers of namespaces. The first one is the baseline, and the gates apply to the second.
const SIZES: [usize; 3] = [1, 10_000, 30_000];
const SIZES_QUICK: [usize; 3] = [1, 1_000, 3_000];
const CLIENTS: usize = 16;
const RESTARTS: usize = 3;
const READS: usize = 2_000;
/// Time for sealed nodes to apply their logs after a restart, which depends on the last writes and not on the namespaces.
const REPLAY: Duration = Duration::from_secs(4);

const CREATE: &str = "cpu us to create";
const UNSEAL: &str = "unseal s";
const READ: &str = "read p50 us";

pub struct Namespaces;

impl Metric for Namespaces {
    fn number(&self) -> u8 {
        22
    }
    fn name(&self) -> &'static str {
        "namespaces"
    }
    fn title(&self) -> &'static str {
        "Namespaces, each with a KV store and an auth method"
    }
    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let sizes = if stage.settings.quick { SIZES_QUICK } else { SIZES };
        let rounds = slowly(stage, &[System::Coffer], |_| turn(stage, sizes))?;
        let lines = sizes[1..].iter().flat_map(|size| lines(&rounds, *size)).collect();
        Ok(MetricResult { lines, ..rounds.measured() })
    }
}

fn case(size: usize) -> String {
    format!("{size} namespaces")
}

fn lines(rounds: &Rounds, size: usize) -> [TableRow; 6] {
    let value = |size, name| rounds.reading(System::Coffer, &case(size), name).value();
    let row = |unit, value| TableRow::new(case(size), unit, false, Measurement::from(value));
    let added = |name, factor: f64| value(size, name).zip(value(1, name)).map(|(many, one)| (many - one) * factor);
    let threshold = if size <= SIZES[1] { "gate" } else { "moonshot" };
    [
        row("s more to unseal all nodes and write", added(UNSEAL, 1.0)).bar(threshold, 1.0),
        row("s more from killing all nodes to the first write", added(restart::READY, 1.0)).bar("moonshot", 1.0),
        row("s more from kill -9 to the next write", added(failover::OUTAGE, 0.001)).bar(threshold, 1.0),
        row("KiB resident for each, after a restart", added(restart::RESIDENT, 1024.0 / size as f64)).bar("gate", 10.0),
        row("times the p50 of a read with one namespace", value(size, READ).zip(value(1, READ)).map(|(many, one)| many / one))
            .bar("moonshot", 1.2),
        row("CPU-µs to create one with its mounts, all nodes", value(size, CREATE)),
    ]
}

fn turn(stage: &BenchContext, sizes: [usize; 3]) -> anyhow::Result<Vec<CaseRun>> {
    let config = ClusterConfig { folder: stage.folders.subfolder("tenants"), name: "tenants".into(), ..ClusterConfig::default() };
    let mut cluster = coffer::start(&config)?;
    let (mut runs, mut existing) = (Vec::new(), 0);
    for size in sizes {
        stage.show_progress(&case(size));
        let mut run = CaseRun::default();
        let before = Counters::of(&cluster.pids(), None);
        create(&cluster, existing..size)?;
        run.values.insert(CREATE.into(), Counters::of(&cluster.pids(), None).since(&before).cpu_us / (size - existing) as f64);
        run.values.insert(READ.into(), read_latency(&cluster, size - 1)?);
        existing = size;
        let mut of_size = vec![run];
        for _ in 0..RESTARTS {
            of_size.push(failover::kill(&mut cluster)?);
            of_size.push(restart::restart(stage, &mut cluster)?);
            of_size.push(unseal(&mut cluster)?);
        }
        runs.extend(of_size.into_iter().map(|run| CaseRun { system: System::Coffer.name().into(), case: case(size), ..run }));
    }
    Ok(runs)
}

fn unseal(cluster: &mut VaultCluster) -> anyhow::Result<CaseRun> {
    cluster.kill();
    cluster.start_nodes();
    std::thread::sleep(REPLAY);
    let begun = Instant::now();
    cluster.unseal()?;
    cluster.active()?.must("POST", &format!("{MOUNT}/data/unsealed"), &cluster.token, &json!({"data": {"a": "b"}}))?;
    Ok(CaseRun { values: [(UNSEAL.into(), begun.elapsed().as_secs_f64())].into(), ..CaseRun::default() })
}

fn client(cluster: &dyn Cluster) -> anyhow::Result<(Client, String)> {
    Ok((Client::new(cluster.target()?.address()), cluster.root_token().context("no root token")?))
}

fn create(cluster: &dyn Cluster, numbers: std::ops::Range<usize>) -> anyhow::Result<()> {
    let clients = (0..CLIENTS).map(|_| client(cluster)).collect::<anyhow::Result<Vec<_>>>()?;
    std::thread::scope(|scope| {
        let spawn = |(offset, (api, root)): (usize, (Client, String))| {
            let mut own = numbers.clone().skip(offset).step_by(CLIENTS);
            scope.spawn(move || {
                own.try_for_each(|number| {
                    api.must("POST", &format!("sys/namespaces/t{number}"), &root, &json!({}))?;
                    api.must("POST", &format!("t{number}/sys/mounts/kv"), &root, &json!({"type": "kv", "options": {"version": "2"}}))?;
                    api.must("POST", &format!("t{number}/sys/auth/userpass"), &root, &json!({"type": "userpass"})).map(drop)
                })
            })
        };
        let threads: Vec<_> = clients.into_iter().enumerate().map(spawn).collect();
        threads.into_iter().try_for_each(|thread| thread.join().ok().context("a client panicked")?)
    })
}

/// Returns the median latency of one client's reads in a namespace, in microseconds.
fn read_latency(cluster: &dyn Cluster, number: usize) -> anyhow::Result<f64> {
    let ((api, root), path) = (client(cluster)?, format!("t{number}/kv/data/a"));
    api.must("POST", &path, &root, &json!({"data": {"a": "b"}}))?;
    let read = |_| {
        let begun = Instant::now();
        let (status, _) = api.send("GET", &path, &[("X-Vault-Token", &root)], None)?;
        anyhow::ensure!(status == 200, "GET {path}: {status}");
        Ok(begun.elapsed().as_secs_f64() * 1e6)
    };
    Ok(median(&mut (0..READS).map(read).collect::<anyhow::Result<Vec<f64>>>()?))
}
