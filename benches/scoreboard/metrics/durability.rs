//! Metric 25: the cost of synchronous replication, in the latency of one client and the rate of many.

use std::time::Duration;

use serde_json::json;

use crate::cluster::pair::Pair;
use crate::cluster::{Cluster, LONG, System, wait_for};
use crate::load::generator::generate;
use crate::load::latencies::quantile;
use crate::load::plan::LoadModel;
use crate::metric::Metric;
use crate::result::{CaseRun, Measurement, MetricResult, TableRow};
use crate::rounds::{Rounds, interleaved};
use crate::stage::BenchContext;

const ROUND_TRIPS_MS: [u64; 3] = [0, 40, 160];
const LEVELS: [&str; 2] = ["async", "sync-strict"];
/// Enough to keep the primary busy during a round trip of 40 ms.
const CLIENTS: u32 = 512;

pub struct Durability;

impl Metric for Durability {
    fn number(&self) -> u8 {
        25
    }

    fn name(&self) -> &'static str {
        "durability"
    }

    fn title(&self) -> &'static str {
        "Synchronous replication: latency and rate of writes, compared with asynchronous replication"
    }

    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let mut pair = Pair::start(stage)?;
        let cases = || ROUND_TRIPS_MS.into_iter().flat_map(|ms| LEVELS.map(|level| (ms, level)));
        let rounds = interleaved(stage, &[System::Coffer], |_| cases().map(|(ms, level)| measure(stage, &mut pair, ms, level)).collect())?;
        Ok(MetricResult { lines: ROUND_TRIPS_MS.into_iter().flat_map(|ms| rows(&rounds, ms)).collect(), ..rounds.measured() })
    }
}

fn case_name(round_trip_ms: u64, level: &str) -> String {
    format!("{round_trip_ms} ms round trip, {level}")
}

fn measure(stage: &BenchContext, pair: &mut Pair, round_trip_ms: u64, level: &str) -> anyhow::Result<CaseRun> {
    let mut run = CaseRun { system: System::Coffer.name().into(), case: case_name(round_trip_ms, level), ..CaseRun::default() };
    stage.show_progress(&run.case);
    pair.wan.become_like(Duration::from_millis(round_trip_ms / 2), 0.0)?;
    pair.in_sync(LONG)?;
    let primary = &pair.primary;
    wait_for(level, LONG, || {
        primary.active().ok()?.must("POST", "sys/replication/config", &primary.root, &json!({ "durability": level })).ok()
    })?;
    let write = |clients| generate(&stage.write_plan(primary.target()?, LoadModel::Closed, clients), |_| Ok(()));
    let (one, many) = (write(1)?, write(CLIENTS)?);
    run.values.extend(quantile(&one.latencies_us, 0.5).map(|us| ("p50 ms".into(), us / 1000.0)));
    run.values.insert("per second".into(), many.completed as f64 / many.seconds);
    run.void = [one.failed, many.failed].iter().find(|failed| !failed.is_empty()).map(|failed| format!("failed writes: {failed:?}"));
    Ok(run)
}

fn rows(rounds: &Rounds, round_trip_ms: u64) -> Vec<TableRow> {
    let cases = LEVELS.map(|level| case_name(round_trip_ms, level));
    let reading = |case: &String, value| rounds.reading(System::Coffer, case, value);
    let mut rows = Vec::new();
    for case in &cases {
        rows.push(TableRow::new(format!("{case}: 1 client"), "p50 ms", false, reading(case, "p50 ms")));
        rows.push(TableRow::new(format!("{case}: {CLIENTS} clients"), "writes/s", true, reading(case, "per second")));
    }
    let [asynchronous, strict] = cases.each_ref().map(|case| reading(case, "per second").value());
    let share = Measurement::from(asynchronous.zip(strict).map(|(asynchronous, strict)| strict / asynchronous * 100.0));
    let share = TableRow::new(format!("{} against async", cases[1]), "%", true, share);
    rows.push(if round_trip_ms == 40 { share.bar("gate", 80.0) } else { share });
    rows
}
