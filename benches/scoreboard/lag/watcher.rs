//! Reads the marker on the secondary in a loop, and records when each number, or a later one, was first visible.

use super::clock::{now_ns, sleep_until};
use super::{KEY, LAST, LagProbeConfig, Timestamps};
use crate::load::clients::{Client, Failure};

/// Timeout for the last marker, in seconds.
const LAST_MARKER_TIMEOUT_S: f64 = 60.0;

/// Reads until the last marker is visible or the timeout has passed, then prints the times.
///
/// # Errors
/// If the secondary cannot be reached.
pub fn run() -> anyhow::Result<()> {
    let config = super::config()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let timestamps = runtime.block_on(watch(&config))?;
    println!("{}", serde_json::to_string(&timestamps)?);
    Ok(())
}

async fn watch(config: &LagProbeConfig) -> anyhow::Result<Timestamps> {
    let mut client = Client::connect(&config.target, &config.plan).await?;
    let mut timestamps = Timestamps::new();
    let end = now_ns() + ((config.plan.seconds + LAST_MARKER_TIMEOUT_S) * 1e9) as u64;
    let pause = (1e9 / config.rate) as u64;
    // Ignore the last marker of an earlier measurement.
    let mut has_started = false;
    let mut last = 0;
    loop {
        let begun = now_ns();
        if last == LAST || begun >= end {
            return Ok(timestamps);
        }
        if let Some(number_read) = number(&mut client).await {
            let now = now_ns();
            has_started |= number_read != LAST;
            if has_started && number_read > last {
                timestamps.push((number_read, now));
                last = number_read;
            }
        }
        sleep_until(begun + pause);
    }
}

/// Returns the number that the secondary has. `None` if it is not available.
async fn number(client: &mut Client) -> Option<u64> {
    match client.read(KEY).await {
        Ok(stored) => Some(stored?.attempt),
        Err(Failure::Answer(_)) => None,
        Err(Failure::Broken(_)) => {
            let _ = client.reconnect().await;
            None
        }
    }
}
