//! Load generator. Runs as a separate process, so that its resource usage is known and not attributed to the servers.
//!
//! Reads a [`plan::Plan`] from standard input and writes events to standard output, one line of JSON each: measuring starts, measuring
//! ends, outcome. Closed loop: each client has one pending request. Open loop: requests have scheduled times, and latency starts at the
//! scheduled time, so a stall affects all requests that would have been sent during it.
//! Not here: starting the process ([`generator`]), comparing systems ([`crate::metrics`]).

pub mod clients;
mod drive;
mod etcd_client;
mod etcd_wire;
mod framing;
pub mod generator;
pub mod http_client;
pub mod latencies;
pub mod ledger;
mod pace;
pub mod plan;
pub mod postgres_client;
mod readback;
pub mod tls;
mod vault_client;

use std::io::Read;

use anyhow::Context;

use plan::{Event, Plan};

/// Runs the plan on standard input.
///
/// # Errors
/// If the plan cannot be read or no connection can be made.
pub fn run() -> anyhow::Result<()> {
    let mut text = String::new();
    std::io::stdin().read_to_string(&mut text)?;
    let plan: Plan = serde_json::from_str(&text).context("the plan on standard input")?;
    // One thread: with few cores, a multi-threaded generator would compete with the servers for processor caches.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let outcome = runtime.block_on(drive::drive(plan))?;
    send(&Event::Outcome(Box::new(outcome)));
    Ok(())
}

/// Writes an event to standard output.
fn send(event: &Event) {
    println!("{}", serde_json::to_string(event).expect("an event has only strings as keys"));
}
