//! Metric 40: whether memory and disk level off under a constant mixed load, at three sites with the recommended settings and a history of
//! 32 MiB. `--seconds 300` runs for two hours.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::Context;
use serde_json::json;

use super::recommended::{apply_recommended_settings, start_sites};
use crate::cluster::{Cluster, System};
use crate::counters::resident_mib;
use crate::load::generator::{fill, generate_all};
use crate::load::latencies::quantile;
use crate::load::plan::{LoadModel, Plan, Target, Work};
use crate::metric::Metric;
use crate::result::{CaseRun, MetricResult, Plot, Series, TableRow};
use crate::rounds::{Rounds, once};
use crate::stage::BenchContext;

const SAMPLES: usize = 24;
const SAMPLE: &str = "sample";
const CURVES: [&str; 5] = ["MiB resident, largest node", "MiB on disk, all nodes", "read p99 ms", "write p99 ms", "token p99 ms"];
/// Few keys and a short WAL retention, so that the live data stops growing within minutes.
const KEYS: u32 = 1000;
const RETENTION: &str = "replication { keep = \"1m\" }\n";

pub struct SteadySites;

impl Metric for SteadySites {
    fn number(&self) -> u8 {
        40
    }
    fn name(&self) -> &'static str {
        "steady-sites"
    }
    fn title(&self) -> &'static str {
        "steady state with the recommended settings: 670 reads, 120 writes and 150 expiring logins a second; three sites of one node"
    }
    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let rounds = once(stage, &[System::Coffer], |_| measure(stage))?;
        let sizes = &CURVES[..2];
        let mut result = growth(stage, &rounds, sizes);
        for &name in sizes {
            let peak = rounds.counting(System::Coffer, SAMPLE).map(|run| run.values[name]).reduce(f64::max);
            result.lines.push(TableRow::new(name, "at most", false, peak.into()));
        }
        Ok(result)
    }
}

fn measure(stage: &BenchContext) -> anyhow::Result<Vec<CaseRun>> {
    let (sites, login) = start_sites(stage, RETENTION)?;
    apply_recommended_settings(&sites)?;
    let primary = &sites[0];
    let post = |path: &str, body| primary.active()?.must("POST", path, &primary.root, &body);
    post("sys/config/history", json!({"max_bytes": 32 << 20}))?;
    post("auth/apps/role/app", json!({"token_ttl": "20s"}))?;
    let loads = [(Work::Read, 670.0), (Work::Write, 120.0), (Work::call("POST", "auth/apps/login", &login), 150.0)];
    take_samples(stage, &primary.target()?, loads, &sites.each_ref().map(Cluster::pids).concat())
}

fn growth(stage: &BenchContext, rounds: &Rounds, curves: &[&str]) -> MetricResult {
    let mut result = rounds.measured();
    for &name in curves {
        let values: Vec<f64> = rounds.counting(System::Coffer, SAMPLE).map(|run| run.values[name]).collect();
        let quarter = |index| values.chunks(SAMPLES / 4).nth(index).map(|values| values.iter().sum::<f64>());
        let growth = quarter(3).zip(quarter(2)).map(|(last, previous)| last / previous);
        result.lines.push(TableRow::new(name, "last quarter over the third", false, growth.into()).bar("gate", 1.1));
        let points = (1..).map(|sample| f64::from(sample) * stage.settings.seconds / 60.0).zip(values).collect();
        let series = vec![Series { name: System::Coffer.name().into(), points }];
        let (title, x, y) = (name.into(), "minutes of load".into(), name.into());
        result.plots.push(Plot { title, x, y, kind: "lines", log_x: false, log_y: false, series });
    }
    result
}

/// `loads` are reads, writes and requests for tokens, with their rates.
fn take_samples(stage: &BenchContext, target: &Target, loads: [(Work, f64); 3], pids: &[u32]) -> anyhow::Result<Vec<CaseRun>> {
    fill(target.clone(), 64, KEYS, stage.settings.value_bytes)?;
    let plans = loads.map(|(work, rate)| Plan {
        work,
        keys: KEYS,
        warm_up_seconds: 0.0,
        ..stage.write_plan(target.clone(), LoadModel::Open { rate }, 16)
    });
    let mut samples = Vec::new();
    for sample in 1..=SAMPLES {
        stage.show_progress(&format!("sample {sample} of {SAMPLES}"));
        let outcomes = generate_all(&plans)?;
        let resident = pids.iter().copied().filter_map(resident_mib).fold(0.0, f64::max);
        let mut values = vec![resident, disk_mib(&stage.scratch)];
        for outcome in outcomes {
            anyhow::ensure!(outcome.failed.is_empty(), "requests failed: {:?}", outcome.failed);
            values.push(quantile(&outcome.latencies_us, 0.99).context("no request has completed")? / 1000.0);
        }
        samples.push(CaseRun::of_coffer(SAMPLE, CURVES.into_iter().zip(values)));
    }
    Ok(samples)
}

/// Checkpoints consist of hard links, so each link has a share of its file.
fn disk_mib(folder: &Path) -> f64 {
    let size = |entry: fs::DirEntry| {
        let metadata = entry.metadata().ok()?;
        Some(if metadata.is_dir() { disk_mib(&entry.path()) } else { metadata.blocks() as f64 / 2048.0 / metadata.nlink().max(1) as f64 })
    };
    fs::read_dir(folder).into_iter().flatten().flatten().filter_map(size).sum()
}
