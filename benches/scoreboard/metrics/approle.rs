//! Metric 7: AppRole logins, each of which issues a service token.

use serde_json::json;

use super::kv_write::clients;
use crate::cluster::System;
use crate::load::plan::{LoadModel, RecordedValue, Work};
use crate::metric::Metric;
use crate::result::{CaseRun, MetricResult};
use crate::rounds::interleaved;
use crate::session::{Case, Session};
use crate::stage::BenchContext;

const SYSTEMS: [System; 2] = [System::Coffer, System::OpenBao];

pub struct Logins;

impl Metric for Logins {
    fn number(&self) -> u8 {
        7
    }
    fn name(&self) -> &'static str {
        "approle"
    }
    fn title(&self) -> &'static str {
        "AppRole logins per second"
    }
    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let rounds = interleaved(stage, &SYSTEMS, |system| turn(stage, system))?;
        let line = |case: &str, value: &str, unit: &str, up: bool| rounds.line(case, value, unit, up, &[System::OpenBao]);
        let (one, many) = (clients(1), clients(64));
        let by_disk = rounds.probed(|probe| probe.three_syncs_per_s);
        let lines = vec![
            line(&one, "per second", "logins/s", true).limit(Some(by_disk)).bar_times("moonshot", 6.0, "openbao"),
            line(&many, "per second", "logins/s", true).bar_times("gate", 5.0, "openbao"),
            line(&many, "cpu us", "CPU-µs, all nodes", false).bar("moonshot", 200.0),
            rounds.line(&one, "own raft entries", "Raft entries", false, &[]).limit(Some(1.0)).bar("gate", 1.01),
        ];
        Ok(MetricResult { lines, ..rounds.measured() })
    }
}

fn turn(stage: &BenchContext, system: System) -> anyhow::Result<Vec<CaseRun>> {
    let mut session = Session::begin(stage, system, false)?;
    let (api, root) = session.vault()?;
    api.must("POST", "sys/auth/approle", &root, &json!({"type": "approle"}))?;
    api.must("POST", "auth/approle/role/bench", &root, &json!({"role_id": "bench", "token_policies": "bench"}))?;
    api.must("POST", "auth/approle/role/bench/custom-secret-id", &root, &json!({"secret_id": "a secret id"}))?;
    let logins = |count: u32| Case {
        name: clients(count),
        work: Work::Call {
            method: "POST".into(),
            path: "auth/approle/login".into(),
            body: json!({"role_id": "bench", "secret_id": "a secret id"}).to_string(),
            keep: RecordedValue::Token,
        },
        clients: count,
        pace: LoadModel::Closed,
    };
    session.measure(&logins(1))?;
    session.measure_and_crash(&logins(64))
}
