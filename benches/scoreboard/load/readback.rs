//! Checks after a crash that all acknowledged writes exist.

use anyhow::Context;

use super::clients::Client;
use super::ledger::Ledger;
use super::plan::{Outcome, Plan};

/// Maximum number of differences that are described.
const DESCRIBED_MAX: usize = 5;

/// Reads every written key.
pub async fn compare(plan: &Plan, ledger: &Ledger) -> anyhow::Result<Outcome> {
    let mut outcome = Outcome::default();
    let target = plan.targets.first().context("the plan has no target")?;
    let mut client = Client::connect(target, plan).await?;
    for (number, entry) in ledger.keys.iter().enumerate().filter(|(_, entry)| entry.acknowledged > 0) {
        let key = u32::try_from(number)?;
        outcome.compared += 1;
        match client.read(key).await {
            Ok(Some(found)) if entry.is_consistent(found.attempt, found.versions) => {}
            found => add_error(&mut outcome, format!("key {key}: {entry:?}, found {found:?}")),
        }
    }
    Ok(outcome)
}

fn add_error(outcome: &mut Outcome, text: String) {
    *outcome.failed.entry("not read back".into()).or_default() += 1;
    if outcome.differences.len() < DESCRIBED_MAX {
        outcome.differences.push(text);
    }
}
