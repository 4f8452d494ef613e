//! Metric 27: the most frequent requests as in production: with TLS, an audit file, and a token with a policy.

use serde_json::json;

use super::certificates::{create_authority, issue};
use crate::cluster::System;
use crate::load::generator::fill_folder;
use crate::load::plan::{LoadModel, Work};
use crate::metric::Metric;
use crate::result::{CaseRun, MetricResult};
use crate::rounds::slowly;
use crate::session::{Case, Session};
use crate::stage::BenchContext;

const PEERS: [System; 2] = [System::Vault, System::OpenBao];
const KEYS: u32 = 2000;

pub struct Headline;

impl Metric for Headline {
    fn number(&self) -> u8 {
        27
    }
    fn name(&self) -> &'static str {
        "headline"
    }
    fn title(&self) -> &'static str {
        "requests with TLS and an audit file; 64 connections, 4 for lists"
    }
    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let rounds = slowly(stage, &[System::Coffer, System::Vault, System::OpenBao], |system| measure(stage, system))?;
        let rows = |case: Case| {
            let rate = rounds.line(&case.name, "per second", "requests/s", true, &PEERS);
            let rate = PEERS.iter().fold(rate, |row, peer| row.bar_times("gate", 10.0, peer.name()));
            [rate, rounds.line(&case.name, "cpu us", "CPU-µs, all nodes", false, &PEERS)]
        };
        Ok(MetricResult { lines: cases().into_iter().flat_map(rows).collect(), ..rounds.measured() })
    }
}

fn cases() -> [Case; 7] {
    let plaintext = format!("{}==", "A".repeat(342));
    [
        ("KV reads", Work::Read, 64),
        ("lists of 2,000 names", Work::call("GET", "kv/metadata/listed?list=true", ""), 4),
        ("transit encryptions", Work::call("POST", "transit/encrypt/bench", json!({ "plaintext": plaintext })), 64),
        ("AppRole logins", Work::call("POST", "auth/approle/login", json!({"role_id": "bench", "secret_id": "bench"})), 64),
        ("certificates", issue("bench"), 64),
        ("writes of one KV secret", Work::WriteOne, 64),
        ("KV writes", Work::Write, 64),
    ]
    .map(|(name, work, clients)| Case { name: name.into(), work, clients, pace: LoadModel::Closed })
}

fn measure(stage: &BenchContext, system: System) -> anyhow::Result<Vec<CaseRun>> {
    let mut session = Session::begin_with(stage, system, true, KEYS)?;
    let (api, root) = session.vault()?;
    create_authority(&api, &root)?;
    for (path, body) in [
        ("pki/roles/bench", json!({"allow_any_name": true, "key_type": "ec", "key_bits": 256, "ttl": "1h"})),
        ("sys/mounts/transit", json!({"type": "transit"})),
        ("transit/keys/bench", json!({})),
        ("sys/auth/approle", json!({"type": "approle"})),
        ("auth/approle/role/bench", json!({"role_id": "bench", "token_policies": "bench"})),
        ("auth/approle/role/bench/custom-secret-id", json!({"secret_id": "bench"})),
    ] {
        api.must("POST", path, &root, &body)?;
    }
    fill_folder(session.cluster.target()?, "listed/", 64, KEYS, stage.settings.value_bytes)?;
    session.targets = vec![session.cluster.target_by_tls()?];
    let [others @ .., writes] = cases();
    for case in &others {
        anyhow::ensure!(session.measure(case)?.values["audit bytes"] > 0.0, "{} were not audited", case.name);
    }
    session.measure_and_crash(&writes)
}
