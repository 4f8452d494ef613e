//! Metric 24: duration and memory of `operator migrate` and its `-verify`, for a snapshot that Vault has written.
//!
//! Both servers have one node, because they share the machine with the command.

use std::fs;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::Context;

use crate::cluster::vault::{Program, VaultCluster};
use crate::cluster::{Cluster, System, coffer};
use crate::counters::{Counters, peak_resident_mib};
use crate::load::generator::fill_folder;
use crate::metric::Metric;
use crate::result::{CaseRun, MetricResult};
use crate::rounds::once;
use crate::stage::BenchContext;
use coffer_testkit::cluster::tied;

const FOLDER_SIZE: u32 = 10_000;
const FOLDERS: u32 = 100;
const FOLDERS_QUICK: u32 = 2;
const FILL_CLIENTS: u32 = 256;
const SAMPLE: &str = "-sample=10000";
const GATE_S: f64 = 300.0;
const GATE_MIB: f64 = 1024.0;

const MOVE: &str = "move";
const SAMPLED: &str = "move and -verify -sample=10000";
const COMPLETE: &str = "move and -verify";
const SECONDS: &str = "s";
const PEAK: &str = "MiB resident in the command, at most";
const VAULT_CPU: &str = "CPU-s of Vault";

pub struct MoveIn;

impl Metric for MoveIn {
    fn number(&self) -> u8 {
        24
    }
    fn name(&self) -> &'static str {
        "move-in"
    }
    fn title(&self) -> &'static str {
        "move from Vault: a million KV v2 secrets in 100 folders; both servers and the command on one machine"
    }
    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let rounds = once(stage, &[System::Coffer], |_| measure(stage))?;
        let row = |case: &str, unit: &str| rounds.line(case, unit, unit, false, &[]);
        let mut lines = Vec::new();
        for case in [MOVE, SAMPLED, COMPLETE] {
            lines.extend([row(case, SECONDS).bar("gate", GATE_S), row(case, PEAK).bar("gate", GATE_MIB), row(case, VAULT_CPU).context()]);
        }
        Ok(MetricResult { lines, ..rounds.measured() })
    }
}

fn measure(stage: &BenchContext) -> anyhow::Result<Vec<CaseRun>> {
    let vault = Program::vault(stage.binary(System::Vault)?);
    let old_config = stage.single_node("vault");
    let old = VaultCluster::start(&vault, &old_config)?;
    let folders = if stage.settings.quick { FOLDERS_QUICK } else { FOLDERS };
    for folder in 0..folders {
        stage.show_progress(&format!("{} of {} secrets in Vault", folder * FOLDER_SIZE, folders * FOLDER_SIZE));
        fill_folder(old.target()?, &format!("team-{folder}/"), FILL_CLIENTS, FOLDER_SIZE, stage.settings.value_bytes)?;
    }
    let [snapshot, keys] = ["vault.snap", "keys"].map(|name| old_config.folder.join(name).display().to_string());
    fs::write(&keys, &old.keys[0])?;
    run(stage, &old, &old, &["raft", "snapshot", "save", &snapshot])?;

    let new = VaultCluster::start_uninitialized(&coffer::program(), &stage.single_node("coffer"))?;
    let moved = run(stage, &new, &old, &["migrate", &format!("-keys-file={keys}"), &snapshot])?;
    new.active()?;
    let source = format!("-source=http://{}", old.nodes[0].address);
    let sampled = run(stage, &new, &old, &["migrate", "-verify", &source, SAMPLE])?;
    let complete = run(stage, &new, &old, &["migrate", "-verify", &source])?;
    Ok(vec![case(MOVE, &[&moved]), case(SAMPLED, &[&moved, &sampled]), case(COMPLETE, &[&moved, &complete])])
}

struct Usage {
    seconds: f64,
    peak_mib: f64,
    vault_cpu_s: f64,
}

fn case(name: &str, commands: &[&Usage]) -> CaseRun {
    let values = [
        (SECONDS, commands.iter().map(|usage| usage.seconds).sum()),
        (PEAK, commands.iter().map(|usage| usage.peak_mib).fold(0.0, f64::max)),
        (VAULT_CPU, commands.iter().map(|usage| usage.vault_cpu_s).sum()),
    ];
    CaseRun::of_coffer(name, values)
}

/// Runs `coffer operator` against `target`, with the root token of `vault`. Differences and undecided losses are errors.
fn run(stage: &BenchContext, target: &VaultCluster, vault: &VaultCluster, arguments: &[&str]) -> anyhow::Result<Usage> {
    stage.show_progress(&format!("operator {}", arguments.join(" ")));
    let log_path = stage.scratch.join("operator.log");
    let log = fs::File::create(&log_path)?;
    let (before, began) = (Counters::of(&vault.pids(), None), Instant::now());
    let mut command = tied(&coffer::binary());
    command.arg("operator").args(arguments).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    command.env("VAULT_ADDR", format!("http://{}", target.nodes[0].address)).env("VAULT_TOKEN", &vault.root);
    let mut child = command.spawn().context("start the command")?;
    let mut peak_mib = 0.0;
    let status = loop {
        peak_mib = peak_resident_mib(child.id()).unwrap_or(peak_mib);
        match child.try_wait()? {
            Some(status) => break status,
            None => std::thread::sleep(Duration::from_millis(50)),
        }
    };
    anyhow::ensure!(status.success(), "operator {}: {status}\n{}", arguments.join(" "), fs::read_to_string(&log_path)?);
    let vault_cpu_s = Counters::of(&vault.pids(), None).since(&before).cpu_us / 1e6;
    Ok(Usage { seconds: began.elapsed().as_secs_f64(), peak_mib, vault_cpu_s })
}
