//! Metric 33: processor time of writes and reads with a history and without one, and the duration of a large undo.

use std::time::Instant;

use anyhow::ensure;
use serde_json::{Value, json};

use super::operator::{Operator, concurrently, operator};
use crate::cluster::vault::{MOUNT, VaultCluster};
use crate::cluster::{Cluster, System, coffer};
use crate::counters::Counters;
use crate::metric::Metric;
use crate::result::{CaseRun, Measurement, MetricResult, TableRow};
use crate::rounds::slowly;
use crate::stage::BenchContext;

const SECRETS: usize = 10_000;
/// The clusters take turns, because the speed of a machine drifts by more than the gate allows.
const REQUESTS_PER_TURN: usize = 500;
const OFF: &str = "history off";
const ON: &str = "history on";
const WRITE: &str = "cpu us for a write";
const READ: &str = "cpu us for a read";
const UNDO: &str = "seconds for the undo";

pub struct History;

impl Metric for History {
    fn number(&self) -> u8 {
        33
    }

    fn name(&self) -> &'static str {
        "history"
    }

    fn title(&self) -> &'static str {
        "Cost of the history, and an undo of 10,000 secrets"
    }

    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let rounds = slowly(stage, &[System::Coffer], |_| measure(stage))?;
        let factor = |name: &str, value| {
            let [off, on] = [OFF, ON].map(|case| rounds.reading(System::Coffer, case, value).value());
            TableRow::new(name, "times the processor time without history", false, Measurement::from(on.zip(off).map(|(on, off)| on / off)))
        };
        let undo = TableRow::new("undo", "s", false, rounds.reading(System::Coffer, ON, UNDO));
        let lines = vec![factor("write", WRITE).bar("gate", 1.1), factor("read", READ), undo.bar("gate", 10.0)];
        Ok(MetricResult { lines, ..rounds.measured() })
    }
}

fn measure(stage: &BenchContext) -> anyhow::Result<Vec<CaseRun>> {
    stage.show_progress("with and without a history");
    let start = |name: &str| coffer::start(&stage.single_node(name));
    let clusters = [start("off")?, start("on")?];
    let with_history = operator(&clusters[1])?;
    let secret = |letter: &str| json!({"data": {"v": letter.repeat(100)}});
    cpu_us_per_request(&clusters, "POST", &secret("a"))?;
    with_history.call("POST", "sys/config/history", json!({"retention": "72h"}))?;
    let [write_off, write_on] = cpu_us_per_request(&clusters, "POST", &secret("b"))?;
    let [read_off, read_on] = cpu_us_per_request(&clusters, "GET", &Value::Null)?;
    let began = Instant::now();
    undo_all(&with_history)?;
    Ok(vec![
        CaseRun::of_coffer(OFF, [(WRITE, write_off), (READ, read_off)]),
        CaseRun::of_coffer(ON, [(WRITE, write_on), (READ, read_on), (UNDO, began.elapsed().as_secs_f64())]),
    ])
}

/// Sends one request for each secret to both clusters.
fn cpu_us_per_request(clusters: &[VaultCluster; 2], method: &str, body: &Value) -> anyhow::Result<[f64; 2]> {
    let before = clusters.each_ref().map(|cluster| (cluster, Counters::of(&cluster.pids(), None)));
    let request = |operator: &Operator, number| operator.call(method, &format!("{MOUNT}/data/{number}"), body.clone());
    for first in (0..SECRETS).step_by(REQUESTS_PER_TURN) {
        for cluster in clusters {
            concurrently(cluster, first..first + REQUESTS_PER_TURN, request)?;
        }
    }
    Ok(before.map(|(cluster, before)| Counters::of(&cluster.pids(), None).since(&before).cpu_us / SECRETS as f64))
}

fn undo_all(operator: &Operator) -> anyhow::Result<()> {
    let from = operator.call("GET", "sys/config/history", Value::Null)?["data"]["start_time"].take();
    let id = operator.call("POST", "sys/history/undo", json!({"from": from, "job": true}))?["data"]["job_id"].take();
    let path = format!("sys/history/undo/{}", id.as_str().unwrap_or_default());
    let (mut number, mut restored) = (0, 0);
    loop {
        let job = operator.call("GET", &format!("{path}?page={number}"), Value::Null)?["data"].take();
        if let Some(objects) = job["page"]["objects"].as_array() {
            restored += objects.iter().filter(|object| object["action"] == "restored").count();
            number += 1;
        } else if job["state"] == "running" {
            std::thread::sleep(std::time::Duration::from_millis(10));
        } else {
            break;
        }
    }
    ensure!(restored == SECRETS, "{restored} secrets were restored");
    Ok(())
}
