//! Metric 40: as `steady`, for three sites with the recommended settings and a history of 32 MiB.

use serde_json::json;

use super::recommended::{apply_recommended_settings, start_sites};
use super::steady::{CURVES, SAMPLE, growth, take_samples};
use crate::cluster::{Cluster, System};
use crate::load::plan::Work;
use crate::metric::Metric;
use crate::result::{CaseRun, MetricResult, TableRow};
use crate::rounds::once;
use crate::stage::BenchContext;

/// A short WAL retention, so that the live data stops growing within minutes.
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
