//! Metric 19: issued certificates per second for new P-256 keys, with a `pki` role that stores them, stores them with a lease, or doesn't
//! store them.

use serde_json::json;

use super::kv_write::clients;
use crate::cluster::System;
use crate::load::plan::{LoadModel, RecordedValue, Work};
use crate::metric::Metric;
use crate::probe::Probe;
use crate::result::{CaseRun, MetricResult};
use crate::rounds::interleaved;
use crate::session::{Case, Session};
use crate::stage::BenchContext;
use coffer_testkit::cluster::Client;

const SYSTEMS: [System; 2] = [System::Coffer, System::OpenBao];
const CLIENTS: [u32; 2] = [1, 64];

/// Role, description, and expected number of Raft entries per certificate.
const ROLES: [(&str, &str, f64); 3] = [("unstored", "no_store", 0.0), ("stored", "stored", 1.0), ("leased", "stored, with leases", 1.0)];

pub struct Certificates;

impl Metric for Certificates {
    fn number(&self) -> u8 {
        19
    }
    fn name(&self) -> &'static str {
        "certificates"
    }
    fn title(&self) -> &'static str {
        "certificates with new P-256 keys per second"
    }
    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let rounds = interleaved(stage, &SYSTEMS, |system| turn(stage, system))?;
        let line = |case: &str, value: &str, unit: &str, up: bool| rounds.line(case, value, unit, up, &[System::OpenBao]);
        let floor = rounds.probed(Probe::certificate_cpu_us);
        let mut lines = Vec::new();
        for (_, what, entries) in ROLES {
            let (one, many) = CLIENTS.map(|count| case(what, count)).into();
            // Stored certificates are written on three nodes.
            let floor = floor + entries * 3.0 * rounds.probed(|probe| probe.put_cpu_us);
            lines.extend([
                line(&one, "per second", "certificates/s", true),
                line(&many, "per second", "certificates/s", true).bar_times("moonshot", 5.0, "openbao"),
                line(&many, "cpu us", "CPU-µs, all nodes", false).limit(Some(floor)),
                rounds.line(&one, "own raft entries", "Raft entries", false, &[]).limit(Some(entries)).bar("gate", entries + 0.01),
            ]);
        }
        Ok(MetricResult { lines, ..rounds.measured() })
    }
}

fn case(what: &str, count: u32) -> String {
    format!("{what}, {}", clients(count))
}

fn turn(stage: &BenchContext, system: System) -> anyhow::Result<Vec<CaseRun>> {
    let mut session = Session::begin(stage, system, false)?;
    let (api, root) = session.vault()?;
    create_authority(&api, &root)?;
    let mut cases = Vec::new();
    for (role, what, _) in ROLES {
        let is_stored = role != "unstored";
        let rules = json!({
            "allowed_domains": "example.com", "allow_subdomains": true, "key_type": "ec", "key_bits": 256, "ttl": "1h",
            "no_store": !is_stored, "generate_lease": role == "leased",
        });
        api.must("POST", &format!("pki/roles/{role}"), &root, &rules)?;
        cases.extend(CLIENTS.map(|count| Case {
            name: case(what, count),
            work: issue(role, if is_stored { RecordedValue::Certificate } else { RecordedValue::Nothing }),
            clients: count,
            pace: LoadModel::Closed,
        }));
    }
    let last = cases.pop().expect("there are roles");
    for case in &cases {
        session.measure(case)?;
    }
    session.measure_and_crash(&last)
}

/// Mounts `pki` with a root certificate.
pub(super) fn create_authority(api: &Client, root: &str) -> anyhow::Result<()> {
    api.must("POST", "sys/mounts/pki", root, &json!({"type": "pki", "config": {"max_lease_ttl": "87600h"}}))?;
    let authority = json!({"common_name": "Scoreboard Root", "key_type": "ec", "key_bits": 256, "ttl": "80000h"});
    api.must("POST", "pki/root/generate/internal", root, &authority)?;
    Ok(())
}

/// Returns the request for a certificate with a new key.
pub(super) fn issue(role: &str, keep: RecordedValue) -> Work {
    let body = json!({"common_name": "www.example.com"}).to_string();
    Work::Call { method: "POST".into(), path: format!("pki/issue/{role}"), body, keep }
}
