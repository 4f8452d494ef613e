//! Metric 8: encrypting 256 bytes with the transit engine, as single requests and in batches of a hundred.

use serde_json::json;

use super::kv_write::clients;
use crate::cluster::System;
use crate::load::plan::{LoadModel, Work};
use crate::metric::Metric;
use crate::result::{CaseRun, MetricResult};
use crate::rounds::interleaved;
use crate::session::{Case, Session};
use crate::stage::BenchContext;

const SYSTEMS: [System; 2] = [System::Coffer, System::OpenBao];
/// Items per batch.
const ITEMS: usize = 100;
/// 256 bytes in base64.
const TEXT_LETTERS: usize = 344;

pub struct Encryption;

impl Metric for Encryption {
    fn number(&self) -> u8 {
        8
    }
    fn name(&self) -> &'static str {
        "transit"
    }
    fn title(&self) -> &'static str {
        "transit: encrypting 256 bytes"
    }
    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let rounds = interleaved(stage, &SYSTEMS, |system| turn(stage, system))?;
        let line = |case: &str, value: &str, unit: &str, up: bool| rounds.line(case, value, unit, up, &[System::OpenBao]);
        let (one, many, batch) = (clients(1), clients(64), batches(16));
        let lines = vec![
            line(&one, "p50 us", "p50 µs", false),
            line(&many, "per second", "texts/s", true).bar_times("gate", 10.0, "openbao"),
            line(&many, "cpu us", "CPU-µs, all nodes", false)
                .limit(Some(rounds.probed(|probe| probe.echo_cpu_us + probe.seal_cpu_us)))
                .bar("moonshot", 25.0),
            line(&batch, "per second", "batches/s", true),
            line(&batch, "cpu us", "CPU-µs a batch, all nodes", false).bar("moonshot", 1.5 * ITEMS as f64),
            rounds.line(&many, "own raft entries", "Raft entries", false, &[]).limit(Some(0.0)).bar("gate", 0.001),
        ];
        Ok(MetricResult { lines, ..rounds.measured() })
    }
}

fn batches(count: u32) -> String {
    format!("batches of {ITEMS}, {}", clients(count))
}

fn turn(stage: &BenchContext, system: System) -> anyhow::Result<Vec<CaseRun>> {
    let mut session = Session::begin(stage, system, false)?;
    let (api, root) = session.vault()?;
    api.must("POST", "sys/mounts/transit", &root, &json!({"type": "transit"}))?;
    api.must("POST", "transit/keys/bench", &root, &json!({}))?;
    let text = format!("{}==", "A".repeat(TEXT_LETTERS - 2));
    let encrypt = |name: String, count: u32, body: serde_json::Value| Case {
        name,
        work: Work::Call { method: "POST".into(), path: "transit/encrypt/bench".into(), body: body.to_string() },
        clients: count,
        pace: LoadModel::Closed,
    };
    session.measure(&encrypt(clients(1), 1, json!({"plaintext": text})))?;
    session.measure(&encrypt(clients(64), 64, json!({"plaintext": text})))?;
    session.measure(&encrypt(batches(16), 16, json!({"batch_input": vec![json!({"plaintext": text}); ITEMS]})))?;
    Ok(session.end())
}
