//! Metric 26: the longest time without an acknowledged write during a switchover, and after the loss of the primary's site.
//!
//! Three sites of three nodes run at `sync-strict`, without a delay between them. The client writes at the site that stays a secondary.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;
use std::time::Instant;

use serde_json::json;

use super::failover::{OUTAGE, write_until};
use crate::cluster::pair::{activate, enable_primary};
use crate::cluster::vault::VaultCluster;
use crate::cluster::{Cluster, ClusterConfig, LONG, System, coffer, wait_for};
use crate::load::plan::Target;
use crate::metric::Metric;
use crate::result::{CaseRun, MetricResult};
use crate::rounds::interleaved;
use crate::stage::BenchContext;
use coffer_testkit::cluster::performance;

const SWITCHOVER: &str = "switchover";
/// Name, `failover_timeout` in seconds, and gate in milliseconds.
const FAILOVERS: [(&str, u64, f64); 2] = [("failover, default settings", 5, 10_000.0), ("failover, failover_timeout=1s", 1, 3000.0)];

pub struct Sites;

impl Metric for Sites {
    fn number(&self) -> u8 {
        26
    }
    fn name(&self) -> &'static str {
        "sites"
    }
    fn title(&self) -> &'static str {
        "Three sites: time without writes during a switchover, and after kill -9 of all nodes of the primary"
    }
    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let rounds = interleaved(stage, &[System::Coffer], |_| {
            let runs: anyhow::Result<Vec<_>> = FAILOVERS.iter().map(|(case, timeout, _)| measure(stage, case, *timeout)).collect();
            Ok(runs?.into_iter().flatten().collect())
        })?;
        let gates = [(SWITCHOVER, 1000.0)].into_iter().chain(FAILOVERS.map(|(case, _, gate)| (case, gate)));
        let lines = gates.map(|(case, gate)| rounds.line(case, OUTAGE, OUTAGE, false, &[]).bar("gate", gate)).collect();
        Ok(MetricResult { lines, ..rounds.measured() })
    }
}

fn measure(stage: &BenchContext, case: &str, timeout: u64) -> anyhow::Result<[CaseRun; 2]> {
    stage.show_progress(case);
    let start =
        |name: &str| coffer::start(&ClusterConfig { folder: stage.folders.subfolder(name), name: name.into(), ..Default::default() });
    let (first, mut second, mut third) = (start("first")?, start("second")?, start("third")?);
    enable_primary(&first, &[]);
    activate(&first, &mut second, "second")?;
    activate(&first, &mut third, "third")?;
    let post = |path: &str, body| first.active()?.must("POST", &format!("sys/replication/{path}"), &first.root, &body).map(drop);
    let settings = json!({ "durability": "sync-strict", "auto_failover": true, "failover_timeout": timeout, "failover_priority": "third" });
    wait_for("the settings", LONG, || post("config", settings.clone()).ok())?;
    let switchover = longest_pause(SWITCHOVER, &third.target()?, || post("performance/switchover", json!({ "to": "second" })))?;
    [&second, &third].into_iter().try_for_each(wait_until_ready)?;
    let failover = longest_pause(case, &first.target()?, || {
        second.kill();
        Ok(())
    })?;
    Ok([switchover, failover])
}

pub fn wait_until_ready(site: &VaultCluster) -> anyhow::Result<()> {
    wait_for("a candidate", LONG, || (performance::status(site.active().ok()?)["auto_failover"]["ready"] == true).then_some(()))
}

/// Writes without a pause from before `event`, until a write has succeeded that began after it.
fn longest_pause(case: &str, target: &Target, event: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<CaseRun> {
    let ((sender, acknowledged), stop) = (channel(), AtomicBool::new(false));
    let observe = || -> anyhow::Result<Vec<Instant>> {
        let mut times = vec![acknowledged.recv_timeout(LONG)?];
        event()?;
        times.extend(acknowledged.try_iter());
        times.extend([acknowledged.recv_timeout(LONG)?, acknowledged.recv_timeout(LONG)?]);
        Ok(times)
    };
    let times = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !stop.load(Ordering::Relaxed) {
                write_until(target, &sender, &stop);
            }
        });
        let times = observe();
        stop.store(true, Ordering::Relaxed);
        times
    })?;
    let pause = times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default();
    let values = [(OUTAGE.to_owned(), pause.as_secs_f64() * 1000.0)].into();
    Ok(CaseRun { system: System::Coffer.name().into(), case: case.into(), values, ..CaseRun::default() })
}
