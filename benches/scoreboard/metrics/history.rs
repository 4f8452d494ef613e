//! Metric 33: processor time of writes and reads with a history and without one, and the duration of a large undo.

use std::time::Instant;

use anyhow::ensure;
use serde_json::{Value, json};

use super::operator::{Operator, concurrently, operator};
use crate::cluster::vault::MOUNT;
use crate::cluster::{Cluster, ClusterConfig, System, coffer};
use crate::counters::Counters;
use crate::metric::Metric;
use crate::result::{CaseRun, Measurement, MetricResult, TableRow};
use crate::rounds::slowly;
use crate::stage::BenchContext;

const SECRETS: usize = 10_000;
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
        let rounds = slowly(stage, &[System::Coffer], |_| [OFF, ON].iter().map(|case| measure(stage, case)).collect())?;
        let factor = |name: &str, value| {
            let [off, on] = [OFF, ON].map(|case| rounds.reading(System::Coffer, case, value).value());
            TableRow::new(name, "times the processor time without history", false, Measurement::from(on.zip(off).map(|(on, off)| on / off)))
        };
        let undo = TableRow::new("undo", "s", false, rounds.reading(System::Coffer, ON, UNDO));
        let lines = vec![factor("write", WRITE).bar("gate", 1.1), factor("read", READ), undo.bar("gate", 10.0)];
        Ok(MetricResult { lines, ..rounds.measured() })
    }
}

fn measure(stage: &BenchContext, case: &str) -> anyhow::Result<CaseRun> {
    stage.show_progress(case);
    let config =
        ClusterConfig { folder: stage.folders.subfolder("history"), name: "history".into(), nodes: Some(1), ..ClusterConfig::default() };
    let cluster = coffer::start(&config)?;
    let cost = |method: &str, body: Value| {
        let before = Counters::of(&cluster.pids(), None);
        concurrently(&cluster, 0..SECRETS, |operator, number| operator.call(method, &format!("{MOUNT}/data/{number}"), body.clone()))?;
        anyhow::Ok(Counters::of(&cluster.pids(), None).since(&before).cpu_us / SECRETS as f64)
    };
    let secret = |letter: &str| json!({"data": {"v": letter.repeat(100)}});
    cost("POST", secret("a"))?;
    if case == ON {
        operator(&cluster)?.call("POST", "sys/config/history", json!({"retention": "72h"}))?;
    }
    let mut values = vec![(WRITE, cost("POST", secret("b"))?), (READ, cost("GET", Value::Null)?)];
    if case == ON {
        let began = Instant::now();
        undo_all(&operator(&cluster)?)?;
        values.push((UNDO, began.elapsed().as_secs_f64()));
    }
    Ok(CaseRun::of_coffer(case, values))
}

fn undo_all(operator: &Operator) -> anyhow::Result<()> {
    let mut body = json!({"from": operator.call("GET", "sys/config/history", Value::Null)?["data"]["start_time"]});
    let mut restored = 0;
    loop {
        let page = operator.call("POST", "sys/history/undo", body.clone())?["data"].take();
        restored += page["objects"].as_array().into_iter().flatten().filter(|object| object["action"] == "restored").count();
        let Some(next) = page["next"].as_str() else { break };
        body["after"] = next.into();
        body["to"] = page["to"].clone();
    }
    ensure!(restored == SECRETS, "{restored} secrets were restored");
    Ok(())
}
