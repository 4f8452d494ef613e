//! Starts the load generator as a process and reads its events.

use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

use anyhow::Context;

use super::plan::{Event, LoadModel, Outcome, Plan, Target, Work};
use coffer_testkit::cluster::tied;

/// Runs `plan` in a separate process. Calls `on` when measuring starts and when it ends.
///
/// # Errors
/// If the generator fails.
pub fn generate(plan: &Plan, mut on: impl FnMut(&Event) -> anyhow::Result<()>) -> anyhow::Result<Outcome> {
    let mut child = tied(&std::env::current_exe()?)
        .arg("load")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .context("start the load generator")?;
    let mut input = child.stdin.take().context("its standard input is piped")?;
    input.write_all(serde_json::to_string(plan)?.as_bytes())?;
    drop(input);
    let output = child.stdout.take().context("its standard output is piped")?;
    let mut outcome = None;
    for line in BufReader::new(output).lines() {
        match serde_json::from_str(&line?)? {
            Event::Outcome(last) => outcome = Some(*last),
            event => on(&event)?,
        }
    }
    let status = child.wait()?;
    outcome.with_context(|| format!("the load generator ended ({status}) without an outcome"))
}

/// Runs `plans` at the same time, and returns their outcomes in order.
///
/// # Errors
/// If a generator fails.
pub fn generate_all(plans: &[Plan]) -> anyhow::Result<Vec<Outcome>> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = plans.iter().map(|plan| scope.spawn(|| generate(plan, |_| Ok(())))).collect();
        threads.into_iter().map(|thread| thread.join().ok().context("a load generator's thread panicked")?).collect()
    })
}

/// Writes `keys` secrets of `value_bytes` with `clients` concurrent clients.
///
/// # Errors
/// If a secret cannot be written.
pub fn fill(target: Target, clients: u32, keys: u32, value_bytes: usize) -> anyhow::Result<()> {
    fill_folder(target, "", clients, keys, value_bytes)
}

/// Like [`fill`], in a folder with its final slash.
///
/// # Errors
/// If a secret cannot be written.
pub fn fill_folder(target: Target, folder: &str, clients: u32, keys: u32, value_bytes: usize) -> anyhow::Result<()> {
    let plan = Plan {
        targets: vec![target],
        work: Work::FillFolder(folder.into()),
        pace: LoadModel::Closed,
        clients,
        keys,
        value_bytes,
        warm_up_seconds: 0.0,
        seconds: 0.0,
        until_killed: false,
        ledger: None,
    };
    let filled = generate(&plan, |_| Ok(()))?;
    anyhow::ensure!(filled.failed.is_empty(), "secrets could not be written: {:?}", filled.failed);
    Ok(())
}
