//! Metric 28: latency of a quiet namespace while 512 connections of another one flood the cluster.

use anyhow::Context;
use serde_json::json;

use crate::cluster::System;
use crate::load::generator::{generate, generate_all};
use crate::load::latencies::quantile;
use crate::load::plan::{Event, LoadModel, Outcome, Plan, Work};
use crate::metric::Metric;
use crate::result::{CaseRun, MetricResult, TableRow};
use crate::rounds::slowly;
use crate::session::Session;
use crate::stage::BenchContext;

const IDLE: &str = "no flood";
const ALL_FLOODS: &str = "all floods";
const LATENCIES: [&str; 2] = ["quiet read, p99 ms", "quiet write, p99 ms"];
const SERVED: &str = "flood requests served/s";
const SHED: &str = "flood requests that failed";
const ELECTIONS: &str = "elections";
const QUIET_RATE: f64 = 40.0;
const GATE_MS: f64 = 25.0;

pub struct Fairness;

impl Metric for Fairness {
    fn number(&self) -> u8 {
        28
    }
    fn name(&self) -> &'static str {
        "fairness"
    }
    fn title(&self) -> &'static str {
        "a quiet namespace beside a flood of 512 connections, with TLS and an audit file"
    }
    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let rounds = slowly(stage, &[System::Coffer], |_| measure(stage))?;
        let row = |case: &str, unit: &str| rounds.line(case, unit, unit, false, &[]);
        let mut lines = Vec::from(LATENCIES.map(|unit| row(IDLE, unit).bar("gate", GATE_MS)));
        for (case, _) in floods() {
            let gate = |unit| GATE_MS.max(10.0 * row(IDLE, unit).coffer.value().unwrap_or_default());
            lines.extend(LATENCIES.map(|unit| row(case, unit).bar("gate", gate(unit))));
            lines.extend([SERVED, SHED].map(|unit| row(case, unit).context()));
        }
        let elections = rounds.reading_by(|counts| counts.iter().sum(), System::Coffer, ALL_FLOODS, ELECTIONS);
        lines.push(TableRow::new("all floods and rounds", ELECTIONS, false, elections).bar("gate", 0.0));
        Ok(MetricResult { lines, ..rounds.measured() })
    }
}

fn floods() -> [(&'static str, Work); 7] {
    [
        ("flood of reads", Work::Read),
        ("flood of lists, 10,000 names", Work::call("GET", "kv/metadata?list=true", "")),
        ("flood of writes", Work::Write),
        ("flood of writes to one secret", Work::WriteOne),
        ("flood of bodies, 100 kB", Work::call("POST", "sys/tools/hash", json!({ "input": "A".repeat(100_000) }))),
        ("flood of RSA signatures", Work::call("POST", "transit/sign/rsa", json!({"input": "AAAA"}))),
        ("flood of writes, 100 kB", Work::call("POST", "kv/data/large", json!({"data": {"value": "x".repeat(100_000)}}))),
    ]
}

fn measure(stage: &BenchContext) -> anyhow::Result<Vec<CaseRun>> {
    let session = Session::begin_with(stage, System::Coffer, true, 10_000)?;
    let (api, root) = session.vault()?;
    let secret = json!({"data": {"value": "x".repeat(stage.settings.value_bytes)}});
    api.must("POST", "sys/mounts/transit", &root, &json!({"type": "transit"}))?;
    api.must("POST", "transit/keys/rsa", &root, &json!({"type": "rsa-4096"}))?;
    api.must("POST", "sys/namespaces/quiet", &root, &json!({}))?;
    api.must("POST", "quiet/sys/mounts/kv", &root, &json!({"type": "kv-v2"}))?;
    api.must("POST", "quiet/kv/data/read", &root, &secret)?;
    let (target, term) = (session.cluster.target_by_tls()?, || session.cluster.term().context("read the term"));
    let first_term = term()?;
    let quiet = [Work::call("GET", "quiet/kv/data/read", ""), Work::call("POST", "quiet/kv/data/written", secret)]
        .map(|work| Plan { work, ..stage.write_plan(target.clone(), LoadModel::Open { rate: QUIET_RATE }, 4) });
    let mut runs = vec![quiet_run(IDLE, &generate_all(&quiet)?)?];
    for (case, work) in floods() {
        stage.show_progress(case);
        // The flood outlasts the quiet clients, with their start and warm-up.
        let seconds = stage.settings.seconds + stage.settings.warm_up_seconds + 0.5;
        let plan = Plan { work, seconds, ..stage.write_plan(target.clone(), LoadModel::Closed, 512) };
        let mut outcomes = Vec::new();
        let flood = generate(&plan, |event| {
            if matches!(event, Event::Measuring) {
                outcomes = generate_all(&quiet)?;
            }
            Ok(())
        })?;
        anyhow::ensure!(flood.completed > 0, "no request of the {case} succeeded: {:?}", flood.failed);
        let mut run = quiet_run(case, &outcomes)?;
        run.values.insert(SERVED.into(), flood.completed as f64 / flood.seconds);
        run.values.insert(SHED.into(), flood.failed.values().sum::<u64>() as f64);
        runs.push(run);
    }
    runs.push(CaseRun::of_coffer(ALL_FLOODS, [(ELECTIONS, term()? - first_term)]));
    Ok(runs)
}

fn quiet_run(case: &str, outcomes: &[Outcome]) -> anyhow::Result<CaseRun> {
    let mut run = CaseRun::of_coffer(case, []);
    for (unit, outcome) in LATENCIES.into_iter().zip(outcomes) {
        anyhow::ensure!(outcome.failed.is_empty(), "{case}: requests of the quiet namespace failed: {:?}", outcome.failed);
        run.values.insert(unit.into(), quantile(&outcome.latencies_us, 0.99).context("no quiet request has completed")? / 1000.0);
    }
    Ok(run)
}
