//! Metric 23: how restart time, latency and memory depend on the number of stored secrets, certificates and leases.
//!
//! Each size has a new cluster of one node: all nodes store the same rows, and three would need three times the disk and time.

use std::collections::HashSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Instant;

use anyhow::Context;
use serde_json::json;

use super::certificates::{create_authority, issue};
use super::restart::{READY, RESIDENT, create_token, plan, restart};
use crate::cluster::vault::{MOUNT, VaultCluster};
use crate::cluster::{Cluster, ClusterConfig, System, coffer};
use crate::counters::resident_mib;
use crate::load::generator::{fill, generate};
use crate::load::latencies::quantile;
use crate::load::plan::{Plan, Work};
use crate::metric::Metric;
use crate::result::{CaseRun, MetricResult, TableRow};
use crate::rounds::{Rounds, once};
use crate::stage::BenchContext;

/// Numbers of secrets, and of certificates. There is one lease for ten secrets.
const SIZES: [u32; 2] = [100_000, 1_000_000];
const SIZES_QUICK: [u32; 2] = [2_000, 20_000];
const FILL_CLIENTS: u32 = 256;
/// Certificates and leases are created in intervals of this duration until there are enough.
const INTERVAL_S: f64 = 1.0;

const REQUESTS: [&str; 5] = ["read of a random secret", "page of 1,000 names", "write of a random secret", "new token", "new certificate"];
const RESIDENT_AFTER_LOAD: &str = "resident MiB after the load";
const DISK: &str = "GiB on disk";

pub struct Growth;

impl Metric for Growth {
    fn number(&self) -> u8 {
        23
    }
    fn name(&self) -> &'static str {
        "growth"
    }
    fn title(&self) -> &'static str {
        "growth: one node with N secrets, N certificates and N/10 leases; latency of one client"
    }
    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let sizes = if stage.settings.quick { SIZES_QUICK } else { SIZES };
        let rounds = once(stage, &[System::Coffer], |_| sizes.into_iter().map(|size| measure(stage, size)).collect())?;
        Ok(MetricResult { lines: sizes.into_iter().flat_map(|size| rows(&rounds, size, sizes[0])).collect(), ..rounds.measured() })
    }
}

fn case(size: u32) -> String {
    format!("N = {size}")
}

fn rows(rounds: &Rounds, size: u32, smallest: u32) -> Vec<TableRow> {
    let row = |value: &str, unit: &str| rounds.line(&case(size), value, unit, false, &[]);
    let mut rows = vec![
        row(READY, "s from kill -9 to the first write").bar("gate", 2.0),
        row(RESIDENT, "MiB resident after the restart").bar("gate", 1024.0),
        row(RESIDENT_AFTER_LOAD, "MiB resident after the load").bar("gate", 1024.0),
        row(DISK, DISK).context(),
    ];
    for request in REQUESTS {
        let [p50, p99] = ["p50", "p99"].map(|quantile| format!("{request}: {quantile} µs"));
        let baseline = rounds.reading(System::Coffer, &case(smallest), &p50).value().filter(|_| size > smallest);
        rows.push(baseline.into_iter().fold(row(&p50, &p50).bar("moonshot", 1000.0), |row, baseline| row.bar("gate", 2.0 * baseline)));
        rows.push(row(&p99, &p99));
    }
    rows
}

fn measure(stage: &BenchContext, size: u32) -> anyhow::Result<CaseRun> {
    let folder = stage.folders.subfolder("growth");
    let mut cluster =
        coffer::start(&ClusterConfig { folder: folder.clone(), name: "growth".into(), nodes: Some(1), ..Default::default() })?;
    let api = cluster.active()?.clone();
    create_authority(&api, &cluster.root)?;
    let role = json!({"allowed_domains": "example.com", "allow_subdomains": true, "key_type": "ec", "key_bits": 256, "ttl": "24h"});
    api.must("POST", "pki/roles/stored", &cluster.root, &role)?;

    let began = Instant::now();
    stage.show_progress(&format!("{size} secrets"));
    fill(cluster.target()?, FILL_CLIENTS, size, stage.settings.value_bytes)?;
    let leases = create(stage, &cluster, "leases", create_token(), size / 10)?;
    let certificates = create(stage, &cluster, "certificates", issue("stored"), size)?;
    let fill_seconds = began.elapsed().as_secs_f64();
    let resident_before = resident(&cluster)?;

    let mut run = CaseRun { case: case(size), ..restart(stage, &mut cluster)? };
    let path = format!("{MOUNT}/metadata?after=bench-{:08}&limit=1000", size / 2);
    let list = Work::Call { method: "LIST".into(), path, body: String::new() };
    for (request, work) in REQUESTS.into_iter().zip([Work::Read, list, Work::Write, create_token(), issue("stored")]) {
        stage.show_progress(&format!("{}: {request}", case(size)));
        let plan = Plan { clients: 1, warm_up_seconds: stage.settings.warm_up_seconds, ..plan(stage, &cluster, work, size)? };
        let outcome = generate(&plan, |_| Ok(()))?;
        anyhow::ensure!(outcome.failed.is_empty(), "{request} failed: {:?}", outcome.failed);
        for (name, share) in [("p50", 0.5), ("p99", 0.99)] {
            run.values.extend(quantile(&outcome.latencies_us, share).map(|us| (format!("{request}: {name} µs"), us)));
        }
    }
    let values = [
        (RESIDENT_AFTER_LOAD, resident(&cluster)?.max(resident_before)),
        (DISK, folder_bytes(&folder, &mut HashSet::new()) as f64 / f64::from(1 << 30)),
        ("leases", leases as f64),
        ("certificates", certificates as f64),
        ("s to fill", fill_seconds),
    ];
    run.values.extend(values.map(|(name, value)| (name.to_owned(), value)));
    Ok(run)
}

/// Repeats a request until it has succeeded at least `count` times. Returns the number of measured responses.
fn create(stage: &BenchContext, cluster: &VaultCluster, name: &str, work: Work, count: u32) -> anyhow::Result<u64> {
    let plan = Plan { clients: FILL_CLIENTS, seconds: INTERVAL_S, ..plan(stage, cluster, work, 0)? };
    let (mut created, mut reported) = (0, None);
    while created < u64::from(count) {
        let tenths = created * 10 / u64::from(count);
        if reported.replace(tenths) != Some(tenths) {
            stage.show_progress(&format!("{created} of {count} {name}"));
        }
        let outcome = generate(&plan, |_| Ok(()))?;
        anyhow::ensure!(outcome.failed.is_empty(), "failed to create {name}: {:?}", outcome.failed);
        created += outcome.completed;
    }
    Ok(created)
}

fn resident(cluster: &VaultCluster) -> anyhow::Result<f64> {
    cluster.pids().into_iter().find_map(resident_mib).context("the node has stopped")
}

/// Returns the size of all files below `folder`. Snapshots consist of hard links, so each inode counts once.
fn folder_bytes(folder: &Path, inodes: &mut HashSet<u64>) -> u64 {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let bytes = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => folder_bytes(&entry.path(), inodes),
        Ok(metadata) if inodes.insert(metadata.ino()) => metadata.len(),
        _ => 0,
    };
    entries.map(bytes).sum()
}
