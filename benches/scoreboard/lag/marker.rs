//! Writes increasing numbers on the primary at a constant rate, and records when each was acknowledged.

use super::clock::{now_ns, sleep_until};
use super::{KEY, LAST, LagProbeConfig, Timestamps};
use crate::load::clients::{Client, Failure};

/// Consecutive connection errors before the marker stops with an error.
const ERRORS_MAX: u32 = 200;

/// Writes all markers, then prints the times.
///
/// # Errors
/// If the primary is unavailable for too long.
pub fn run() -> anyhow::Result<()> {
    let config = super::config()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let timestamps = runtime.block_on(mark(&config))?;
    println!("{}", serde_json::to_string(&timestamps)?);
    Ok(())
}

async fn mark(config: &LagProbeConfig) -> anyhow::Result<Timestamps> {
    let mut client = Client::connect(&config.target, &config.plan).await?;
    let mut timestamps = Timestamps::new();
    let began = now_ns();
    let mut broken = 0;
    let end = began + (config.plan.seconds * 1e9) as u64;
    for number in 1.. {
        // This thread has no other tasks, so it may block.
        sleep_until(began + (number as f64 * 1e9 / config.rate) as u64);
        // The last marker has a special number, and must be acknowledged.
        let is_last = now_ns() >= end;
        let number = if is_last { LAST } else { number };
        match client.write(KEY, number).await {
            Ok(()) => {
                timestamps.push((number, now_ns()));
                broken = 0;
                if is_last {
                    return Ok(timestamps);
                }
            }
            // A marker without acknowledgment has no lag, whether it was written or not.
            Err(Failure::Answer(_)) => {}
            Err(Failure::Broken(_)) => {
                broken += 1;
                anyhow::ensure!(broken < ERRORS_MAX, "the primary does not respond");
                let _ = client.reconnect().await;
            }
        }
    }
    anyhow::bail!("the marker numbers are exhausted")
}
