//! Metric 39: the duration of `policy who-can` in a large organization.

use std::time::Instant;

use anyhow::ensure;
use serde_json::{Value, json};

use super::operator::{concurrently, operator};
use crate::cluster::{System, coffer};
use crate::metric::Metric;
use crate::result::{CaseRun, MetricResult, TableRow};
use crate::rounds::once;
use crate::stage::BenchContext;

const POLICIES: usize = 10_000;
const ENTITIES: usize = 100_000;
const SECONDS: &str = "seconds";
/// The first request finds no policy in the cache.
const CASES: [&str; 2] = ["first request", "second request"];

pub struct WhoCan;

impl Metric for WhoCan {
    fn number(&self) -> u8 {
        39
    }

    fn name(&self) -> &'static str {
        "who-can"
    }

    fn title(&self) -> &'static str {
        "Who may read a path, among 10,000 policies and 100,000 entities"
    }

    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let rounds = once(stage, &[System::Coffer], |_| measure(stage))?;
        let row = |case| TableRow::new(case, "s", false, rounds.reading(System::Coffer, case, SECONDS)).bar("gate", 2.0);
        Ok(MetricResult { lines: CASES.map(row).into(), ..rounds.measured() })
    }
}

fn measure(stage: &BenchContext) -> anyhow::Result<Vec<CaseRun>> {
    stage.show_progress("create policies and entities");
    let cluster = coffer::start(&stage.single_node("organization"))?;
    concurrently(&cluster, 0..POLICIES, |operator, number| {
        let policy = format!(r#"path "kv/data/team{number}/*" {{ capabilities = ["read"] }}"#);
        operator.call("POST", &format!("sys/policies/acl/team{number}"), json!({ "policy": policy }))
    })?;
    concurrently(&cluster, 0..ENTITIES, |operator, number| {
        let policies = [format!("team{}", number % POLICIES)];
        operator.call("POST", "identity/entity", json!({ "policies": policies })).map(|_| Value::Null)
    })?;
    let operator = operator(&cluster)?;
    let mut runs = Vec::new();
    for (team, case) in CASES.into_iter().enumerate() {
        let began = Instant::now();
        let report = operator.call("POST", "sys/policies/who-can", json!({"path": format!("kv/data/team{team}/app")}))?;
        runs.push(CaseRun::of_coffer(case, [(SECONDS, began.elapsed().as_secs_f64())]));
        let found = report["data"]["entities"].as_array().map_or(0, Vec::len);
        ensure!(found == ENTITIES / POLICIES, "{found} entities were found");
    }
    Ok(runs)
}
