//! Metric 20: cost of a DR secondary: CPU time of the primary for a write, without and with a DR secondary, and the lag.
//!
//! The primary has half of the cores to itself, as a site has its own machines. On shared cores, the secondary would evict its caches and
//! change the size of its batches, which costs more than the replication.
//!
//! A DR secondary serves no reads, so the lag is the one that the primary reports.

use std::ops::Range;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context;
use serde_json::json;

use crate::cluster::vault::VaultCluster;
use crate::cluster::{Cluster, ClusterConfig, System, coffer, wait_for};
use crate::counters::Counters;
use crate::load::generator::generate;
use crate::load::plan::{Event, LoadModel, Outcome};
use crate::metric::Metric;
use crate::probe::median;
use crate::result::{CaseRun, Measurement, MetricResult, TableRow};
use crate::rounds::{Rounds, interleaved};
use crate::stage::BenchContext;
use coffer_testkit::cluster::Client;
use coffer_testkit::cluster::dr::{self, DR, status};

const CLIENTS: u32 = 64;
/// Timeout for the first synchronization.
const CATCH_UP: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Share of the maximum rate at which the lag is measured.
const SHARE: f64 = 0.5;
const CPU: &str = "primary cpu us a write";

const ALONE: &str = "no DR secondary";
const COPIED: &str = "with a DR secondary";

pub struct DisasterRecovery;

impl Metric for DisasterRecovery {
    fn number(&self) -> u8 {
        20
    }
    fn name(&self) -> &'static str {
        "dr"
    }
    fn title(&self) -> &'static str {
        "DR replication: CPU time of a KV write on the primary, and lag"
    }
    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        stage.show_progress("start a cluster and its DR secondary, three nodes each");
        let cluster = |name: &str| {
            let folder = stage.folders.subfolder(name);
            coffer::start(&ClusterConfig { folder, name: name.into(), ..ClusterConfig::default() })
        };
        let bench = Bench { stage, primary: cluster("main")?, copy: cluster("copy")? };
        let cores = std::thread::available_parallelism()?.get();
        anyhow::ensure!(cores >= 2, "each cluster needs a core of its own");
        pin(&bench.primary.pids(), 0..cores / 2)?;
        pin(&bench.copy.pids(), cores / 2..cores)?;
        // The load generator inherits the cores of this process.
        pin(&[std::process::id()], cores / 2..cores)?;
        let rounds = interleaved(stage, &[System::Coffer], |_| bench.turn());
        pin(&[std::process::id()], 0..cores)?;
        let rounds = rounds?;
        let mut notes = rounds.notes.clone();
        notes.push("the secondary and the load share half of the cores; the lag is the one that the primary reports".into());
        Ok(MetricResult { lines: lines(&rounds), notes, turns: rounds.turns, probes: rounds.probes, ..MetricResult::default() })
    }
}

struct Bench<'s> {
    stage: &'s BenchContext,
    primary: VaultCluster,
    copy: VaultCluster,
}

impl Bench<'_> {
    fn turn(&self) -> anyhow::Result<Vec<CaseRun>> {
        self.stage.show_progress(ALONE);
        let (outcome, used) = self.load(LoadModel::Closed)?;
        let alone = case(ALONE, &outcome, &used);
        self.stage.show_progress(COPIED);
        self.link()?;
        let (outcome, used) = self.load(LoadModel::Closed)?;
        let mut copied = case(COPIED, &outcome, &used);
        let lags = LagPoller::begin(self.primary.active()?.clone());
        self.load(LoadModel::Open { rate: (outcome.completed as f64 / outcome.seconds * SHARE).max(1.0) })?;
        let mut lags = lags.end();
        lags.sort_by(f64::total_cmp);
        for (name, share) in [("lag p50 ms", 0.5), ("lag p99 ms", 0.99)] {
            if let Some(seconds) = lags.get((lags.len() as f64 * share) as usize) {
                copied.values.insert(name.into(), seconds * 1000.0);
            }
        }
        self.unlink()?;
        Ok(vec![alone, copied])
    }

    /// Makes the second cluster a DR secondary, and waits until it streams.
    fn link(&self) -> anyhow::Result<()> {
        let root = &self.primary.root;
        let primary = self.primary.active()?;
        dr::enable_primary(primary, root);
        let token = dr::activation_token(primary, root, "copy");
        let copy = self.copy.active()?;
        // After the first round, the cluster has the primary's tokens.
        let body = json!({ "token": token, "skip_snapshot": true });
        let enable = |own: &String| copy.must("POST", &format!("{DR}/secondary/enable"), own, &body).ok();
        [&self.copy.root, root].into_iter().find_map(enable).context("the cluster did not become a DR secondary")?;
        wait_for("a complete DR secondary", CATCH_UP, || {
            let link = &status(self.primary.active().ok()?)["secondaries"][0];
            (link["state"] == "stream-wals" && link["lag_records"] == 0).then_some(())
        })
    }

    /// Makes both clusters independent again.
    fn unlink(&self) -> anyhow::Result<()> {
        let root = &self.primary.root;
        let copy = self.copy.nodes.first().context("the cluster has nodes")?;
        copy.must("POST", &format!("{DR}/secondary/disable"), "", &json!({ "dr_operation_token": root }))?;
        self.primary.active()?.must("POST", &format!("{DR}/primary/disable"), root, &json!({}))?;
        self.copy.active().map(|_| ())
    }

    /// Writes, and measures the CPU time of the primary's nodes.
    fn load(&self, pace: LoadModel) -> anyhow::Result<(Outcome, Counters)> {
        let plan = self.stage.write_plan(self.primary.target()?, pace, CLIENTS);
        let pids = self.primary.pids();
        let (mut before, mut used) = (Counters::default(), Counters::default());
        let outcome = generate(&plan, |event| {
            match event {
                Event::Measuring => before = Counters::of(&pids, None),
                Event::Measured => used = Counters::of(&pids, None).since(&before),
                Event::Outcome(_) => {}
            }
            Ok(())
        })?;
        anyhow::ensure!(outcome.completed > 0, "nothing was written: {:?}", outcome.failed);
        Ok((outcome, used))
    }
}

/// Polls the lag that the primary reports, in seconds.
struct LagPoller {
    stop: Arc<AtomicBool>,
    thread: std::thread::JoinHandle<Vec<f64>>,
}

impl LagPoller {
    fn begin(primary: Client) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let thread = std::thread::spawn(move || {
            let mut lags = Vec::new();
            while !stopped.load(Ordering::Relaxed) {
                lags.extend(status(&primary)["secondaries"][0]["lag_seconds"].as_f64());
                std::thread::sleep(POLL_INTERVAL);
            }
            lags
        });
        Self { stop, thread }
    }

    fn end(self) -> Vec<f64> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().unwrap_or_default()
    }
}

fn case(name: &str, outcome: &Outcome, used: &Counters) -> CaseRun {
    let mut case = CaseRun { system: System::Coffer.name().into(), case: name.into(), ..CaseRun::default() };
    case.values.insert("writes per second".into(), outcome.completed as f64 / outcome.seconds);
    case.values.insert(CPU.into(), used.cpu_us / outcome.completed as f64);
    case.values.insert("failed".into(), outcome.failed.values().sum::<u64>() as f64);
    case
}

/// Restricts all threads of processes to these cores.
fn pin(pids: &[u32], cores: Range<usize>) -> anyhow::Result<()> {
    let cores = format!("{}-{}", cores.start, cores.end - 1);
    for pid in pids {
        let output = Command::new("taskset").args(["-a", "-p", "-c", &cores, &pid.to_string()]).output().context("run taskset")?;
        anyhow::ensure!(output.status.success(), "taskset: {}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(())
}

fn lines(rounds: &Rounds) -> Vec<TableRow> {
    let value = |case: &str, name: &str| rounds.reading(System::Coffer, case, name);
    // Both cases of a turn run within seconds, so their ratio depends least on the machine's speed.
    let cpu = |case| rounds.counting(System::Coffer, case).filter_map(|run| run.values.get(CPU));
    let mut more: Vec<f64> = cpu(ALONE).zip(cpu(COPIED)).map(|(alone, copied)| (copied / alone - 1.0) * 100.0).collect();
    let more = Measurement::from((!more.is_empty()).then(|| median(&mut more)));
    vec![
        TableRow::new("primary's work for a write, more with a DR secondary", "%", false, more).bar("gate", 10.0),
        TableRow::new(format!("primary's work for a write, {ALONE}"), "us", false, value(ALONE, CPU)),
        TableRow::new(format!("primary's work for a write, {COPIED}"), "us", false, value(COPIED, CPU)),
        TableRow::new("reported lag at half the rate: p50", "ms", false, value(COPIED, "lag p50 ms")),
        TableRow::new("reported lag at half the rate: p99", "ms", false, value(COPIED, "lag p99 ms")).bar("gate", 50.0),
    ]
}
