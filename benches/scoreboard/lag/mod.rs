//! End-to-end replication lag: from the acknowledgment to a client of the primary, to the first read of the value at the secondary.
//!
//! Two processes measure it. The *marker* writes increasing numbers into one secret of the primary at a constant rate, and records when
//! each was acknowledged. The *watcher* reads this secret on the secondary over one connection, and records when it first read each number
//! or a later one. Both use the monotonic clock of the machine. The lag is the difference. It is never too small, and too large by at most
//! the pause between two reads plus one read.
//! Other load runs at the same time, so the markers are between other writes in the log.
//! Not here: the schedule of measurements ([`crate::metrics::lag`]).

mod clock;
mod marker;
pub mod samples;
pub mod status;
mod watcher;

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdout, Stdio};

use anyhow::Context;
use serde::{Deserialize, Serialize};

use crate::load::plan::{Plan, Target};
pub use clock::now_ns;
pub use marker::run as run_marker;
use samples::Lags;
pub use watcher::run as run_watcher;

/// The key with the markers. No load writes it.
const KEY: u32 = 99_999_999;

/// Configuration of a marker or watcher process.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LagProbeConfig {
    pub target: Target,
    /// Markers per second, or the maximum number of reads per second.
    pub rate: f64,
    /// The load, with the size of values and the duration of writing markers.
    pub plan: Plan,
}

/// Number of the last marker. Larger than all others.
pub const LAST: u64 = 999_999_999_999;

/// Times of one process: marker number, and nanoseconds of the monotonic clock.
pub type Timestamps = Vec<(u64, u64)>;

/// Markers per second: few compared with the load, but enough for a 99th percentile.
pub const MARKERS_PER_S: f64 = 200.0;
/// Reads per second. A lag is too large by at most the inverse, plus one read.
pub const READS_PER_S: f64 = 1000.0;

/// Running marker and watcher.
pub struct LagProbe {
    marker: Child,
    watcher: Child,
}

impl LagProbe {
    /// Starts both processes. Markers go to the first target of `plan`, for its measured time.
    ///
    /// # Errors
    /// If a process cannot be started.
    pub fn begin(plan: &Plan, secondary: &Target) -> anyhow::Result<Self> {
        let primary = plan.targets.first().context("the plan has no target")?;
        let config = |target: &Target, rate: f64| LagProbeConfig { target: target.clone(), rate, plan: plan.clone() };
        // Start the watcher first, so that it doesn't miss the first marker.
        let watcher = start("watcher", &config(secondary, READS_PER_S))?;
        let marker = start("marker", &config(primary, MARKERS_PER_S))?;
        Ok(Self { marker, watcher })
    }

    /// Waits for both processes and computes the lags.
    ///
    /// # Errors
    /// If a process failed.
    pub fn end(self) -> anyhow::Result<Lags> {
        let acknowledged = result(self.marker).context("the marker")?;
        let seen = result(self.watcher).context("the watcher")?;
        Ok(Lags::pair(&acknowledged, &seen))
    }
}

fn start(part: &str, config: &LagProbeConfig) -> anyhow::Result<Child> {
    let mut child = crate::prompt::part(part)?.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let mut input = child.stdin.take().context("its standard input is piped")?;
    input.write_all(serde_json::to_string(config)?.as_bytes())?;
    Ok(child)
}

fn result(mut child: Child) -> anyhow::Result<Timestamps> {
    let output: ChildStdout = child.stdout.take().context("its standard output is piped")?;
    let mut line = String::new();
    BufReader::new(output).read_line(&mut line)?;
    let status = child.wait()?;
    anyhow::ensure!(status.success(), "ended with {status}");
    Ok(serde_json::from_str(&line)?)
}

/// Reads the configuration from standard input.
fn config() -> anyhow::Result<LagProbeConfig> {
    serde_json::from_reader(std::io::stdin().lock()).context("configuration on standard input")
}
