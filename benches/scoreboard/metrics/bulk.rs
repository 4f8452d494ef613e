//! Metric 35: processor time of background work in an installation of some size, and in one of ten times that size.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use super::cliffs::{LARGE, SMALL, enable_mount, factor_row, log_in_first, scaled};
use super::operator::{concurrently, operator};
use crate::cluster::vault::VaultCluster;
use crate::cluster::{Cluster, System, coffer, pair};
use crate::counters::Counters;
use crate::metric::Metric;
use crate::result::{CaseRun, MetricResult};
use crate::rounds::slowly;
use crate::stage::BenchContext;

const MINUTE: Duration = Duration::from_secs(60);
const WORK_TIMEOUT: Duration = Duration::from_secs(900);

/// Fills a new cluster to a size, and returns a cost in microseconds.
type Measure = fn(&BenchContext, &VaultCluster, usize) -> anyhow::Result<f64>;

const CASES: &[(&str, usize, Measure)] = &[
    ("disable a mount, for each of its secrets", 100_000, disable_mount),
    ("revoke a token, for each of its children", 50_000, revoke_parent),
    ("revoke by prefix, for each of the tokens", 200_000, revoke_prefix),
    ("list all entities, for each of them", 50_000, list_entities),
    ("activate a secondary, for each of the mounts", 5000, activate_secondary),
    ("an idle minute, namespaces with two mounts", 2000, idle_minute),
];

pub struct Bulk;

impl Metric for Bulk {
    fn number(&self) -> u8 {
        35
    }
    fn name(&self) -> &'static str {
        "bulk"
    }
    fn title(&self) -> &'static str {
        "Processor time of background work at ten times the size"
    }
    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let run_case = |&(name, size, measure): &(&str, usize, Measure)| {
            stage.show_progress(name);
            let cost = |size| measure(stage, &coffer::start(&stage.single_node("bulk"))?, scaled(stage, size));
            Ok(CaseRun::of_coffer(name, [(SMALL, cost(size / 10)?), (LARGE, cost(size)?)]))
        };
        let rounds = slowly(stage, &[System::Coffer], |_| CASES.iter().map(run_case).collect())?;
        let lines = CASES.iter().map(|&(name, size, _)| factor_row(&rounds, name, scaled(stage, size))).collect();
        Ok(MetricResult { lines, ..rounds.measured() })
    }
}

/// Returns the processor time of a request and of the work that follows it, until the node has written nothing for a second.
fn cost_with_cleanup(cluster: &VaultCluster, method: &str, path: &str, body: Value) -> anyhow::Result<f64> {
    let deadline = Instant::now() + WORK_TIMEOUT;
    let before = Counters::of(&cluster.pids(), None);
    operator(cluster)?.call(method, path, body)?;
    loop {
        let last = Counters::of(&cluster.pids(), None);
        sleep(Duration::from_secs(1));
        if Counters::of(&cluster.pids(), None).written_bytes <= last.written_bytes {
            ensure!(last.written_bytes > before.written_bytes, "the file system doesn't count written bytes");
            return Ok(last.since(&before).cpu_us);
        }
        ensure!(Instant::now() < deadline, "the node still writes after {path}");
    }
}

fn disable_mount(_: &BenchContext, cluster: &VaultCluster, size: usize) -> anyhow::Result<f64> {
    operator(cluster)?.call("POST", "sys/mounts/large", json!({"type": "kv-v2"}))?;
    concurrently(cluster, 0..size, |operator, number| operator.call("POST", &format!("large/data/{number}"), json!({"data": {"v": 1}})))?;
    Ok(cost_with_cleanup(cluster, "DELETE", "sys/mounts/large", Value::Null)? / size as f64)
}

fn revoke_parent(_: &BenchContext, cluster: &VaultCluster, size: usize) -> anyhow::Result<f64> {
    let login = operator(cluster)?.call("POST", "auth/token/create", json!({}))?;
    let parent = login["auth"]["client_token"].as_str().context("no token")?;
    let child = json!({"policies": ["default"], "ttl": "1h"});
    concurrently(cluster, 0..size, |operator, _| operator.0.must("POST", "auth/token/create", parent, &child))?;
    Ok(cost_with_cleanup(cluster, "POST", "auth/token/revoke", json!({"token": parent}))? / size as f64)
}

fn revoke_prefix(_: &BenchContext, cluster: &VaultCluster, size: usize) -> anyhow::Result<f64> {
    operator(cluster)?.call("POST", "auth/token/roles/job", json!({"orphan": true}))?;
    let request = json!({"policies": ["default"], "ttl": "1h"});
    concurrently(cluster, 0..size, |operator, _| operator.call("POST", "auth/token/create/job", request.clone()).map(|_| Value::Null))?;
    Ok(cost_with_cleanup(cluster, "POST", "sys/leases/revoke-prefix/auth/token/create/job", json!({}))? / size as f64)
}

fn list_entities(_: &BenchContext, cluster: &VaultCluster, size: usize) -> anyhow::Result<f64> {
    const LISTED: usize = 200_000;
    let operator = operator(cluster)?;
    operator.call("POST", "auth/token/roles/people", json!({"allowed_entity_aliases": "*"}))?;
    concurrently(cluster, 0..size, log_in_first)?;
    let lists = LISTED.div_ceil(size);
    let before = Counters::of(&cluster.pids(), None);
    (0..lists).try_for_each(|_| operator.call("LIST", "identity/entity/id", Value::Null).map(drop))?;
    Ok(Counters::of(&cluster.pids(), None).since(&before).cpu_us / (lists * size) as f64)
}

fn activate_secondary(stage: &BenchContext, primary: &VaultCluster, size: usize) -> anyhow::Result<f64> {
    concurrently(primary, 0..size, enable_mount)?;
    pair::enable_primary(primary, &[]);
    let mut secondary = coffer::start(&stage.single_node("secondary"))?;
    let before = Counters::of(&secondary.pids(), None);
    pair::activate(primary, &mut secondary, "bench")?;
    Ok(Counters::of(&secondary.pids(), None).since(&before).cpu_us / size as f64)
}

fn idle_minute(_: &BenchContext, cluster: &VaultCluster, size: usize) -> anyhow::Result<f64> {
    const ENGINES: [&str; 4] = ["kv", "pki", "transit", "database"];
    concurrently(cluster, 0..size, |operator, number| {
        operator.call("POST", &format!("sys/namespaces/n{number}"), json!({}))?;
        operator.call("POST", &format!("n{number}/sys/auth/a"), json!({"type": "approle"}))?;
        operator.call("POST", &format!("n{number}/sys/mounts/m"), json!({"type": ENGINES[number % ENGINES.len()]}))
    })?;
    // Each of these mounts has its first run after about a minute.
    sleep(MINUTE + MINUTE / 4);
    let before = Counters::of(&cluster.pids(), None);
    sleep(MINUTE);
    Ok(Counters::of(&cluster.pids(), None).since(&before).cpu_us)
}
