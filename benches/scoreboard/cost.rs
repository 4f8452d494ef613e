//! The processor time that a load costs one server, whichever server receives the requests.

use crate::counters::family_cpu_us;
use crate::load::generator::generate;
use crate::load::plan::{Event, Plan};
use crate::result::CaseRun;

pub const COST: &str = "CPU-µs of the primary";
pub const RATE: &str = "requests/s";

/// Runs `plan` without a warm-up. The time of the process `primary` counts until `settle` returns.
///
/// # Errors
/// If a request fails.
pub fn measure(case: &str, plan: Plan, primary: u32, settle: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<CaseRun> {
    let mut before = 0.0;
    let outcome = generate(&Plan { warm_up_seconds: 0.0, ..plan }, |event| {
        if matches!(event, Event::Measuring) {
            before = family_cpu_us(primary);
        }
        Ok(())
    })?;
    anyhow::ensure!(outcome.failed.is_empty(), "{case}: requests failed: {:?}", outcome.failed);
    settle()?;
    let requests = outcome.completed as f64;
    Ok(CaseRun::of_coffer(case, [(COST, (family_cpu_us(primary) - before) / requests), (RATE, requests / outcome.seconds)]))
}
