//! Measures the current performance of the machine with small programs. Results of the same run are compared with it.
//!
//! Runs in a separate process that prints one line of JSON. The machine is measured before and after each round. If a number differs by
//! more than [`DIFFERENCE_MAX`], the round is invalid.

pub mod disk;
mod echo;
mod loopback;
mod seal;
mod store;

use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use serde::{Deserialize, Serialize};

use coffer_testkit::cluster::tied;

/// Maximum factor between the measurements before and after a round.
pub const DIFFERENCE_MAX: f64 = 2.0;

/// Measured performance. Times are in microseconds.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Probe {
    /// Writing 4 KiB with fdatasync into a preallocated file.
    pub sync_p10_us: f64,
    pub sync_p50_us: f64,
    pub sync_p99_us: f64,
    /// Syncs per second of the slowest of three concurrent processes.
    pub three_syncs_per_s: f64,
    /// Median round-trip time of 64 bytes over loopback.
    pub round_trip_us: f64,
    /// CPU time of an HTTP server that receives and returns a JSON body.
    pub echo_cpu_us: f64,
    /// Encryption of 256 bytes with Coffer's method.
    pub seal_cpu_us: f64,
    /// Read of a row through Coffer's storage.
    pub get_cpu_us: f64,
    /// Write of a row through Coffer's storage, in its own batch and without a sync.
    pub put_cpu_us: f64,
}

impl Probe {
    /// Returns the minimum CPU time of a replicated write on all three nodes: HTTP, two encryptions, and a row per node.
    pub fn write_cpu_us(&self) -> f64 {
        self.echo_cpu_us + 2.0 * self.seal_cpu_us + 3.0 * self.put_cpu_us
    }

    /// Describes the first value that differs from `other` by more than the factor [`DIFFERENCE_MAX`]. `None` if there is none.
    pub fn differs(&self, other: &Self) -> Option<String> {
        let pairs = [
            ("fdatasync", self.sync_p10_us, other.sync_p10_us),
            ("three at once", self.three_syncs_per_s, other.three_syncs_per_s),
            ("round trip", self.round_trip_us, other.round_trip_us),
            ("echo", self.echo_cpu_us, other.echo_cpu_us),
            ("seal", self.seal_cpu_us, other.seal_cpu_us),
            ("get", self.get_cpu_us, other.get_cpu_us),
        ];
        let (name, first, second) =
            pairs.into_iter().find(|(_, first, second)| first.max(*second) > DIFFERENCE_MAX * first.min(*second))?;
        Some(format!("{name} was {} before and {} after", crate::table::short(first), crate::table::short(second)))
    }
}

/// Measures the machine and prints the result.
///
/// # Errors
/// If a measurement fails.
pub fn run(folder: &Path) -> anyhow::Result<()> {
    let folder = tempfile::tempdir_in(folder)?;
    let mut probe = Probe::default();
    disk::probe(folder.path(), Duration::from_millis(500), &mut probe)?;
    probe.round_trip_us = loopback::probe(2000)?;
    probe.echo_cpu_us = echo::probe(Duration::from_millis(300))?;
    probe.seal_cpu_us = seal::probe(20_000)?;
    (probe.get_cpu_us, probe.put_cpu_us) = store::probe(folder.path(), 10_000)?;
    println!("{}", serde_json::to_string(&probe)?);
    Ok(())
}

/// Measures the machine, with the disk that contains `folder`, in a separate process.
///
/// # Errors
/// If it fails.
pub fn take(folder: &Path) -> anyhow::Result<Probe> {
    let output = tied(&std::env::current_exe()?).arg("probe").arg(folder).output().context("start the probe")?;
    anyhow::ensure!(output.status.success(), "the probe failed: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).context("the probe's result")
}

/// Returns the CPU time of this thread in microseconds. Uses the thread's clock, because `getrusage` has a resolution of milliseconds on
/// many kernels.
fn thread_cpu_us() -> f64 {
    use nix::sys::time::TimeValLike;
    let clock = nix::time::ClockId::CLOCK_THREAD_CPUTIME_ID;
    nix::time::clock_gettime(clock).map_or(0.0, |time| time.num_nanoseconds() as f64 / 1000.0)
}

/// Returns the median of `values`. 0 if there are none.
pub fn median(values: &mut [f64]) -> f64 {
    values.sort_by(f64::total_cmp);
    match values.len() {
        0 => 0.0,
        odd if odd % 2 == 1 => values[odd / 2],
        even => f64::midpoint(values[even / 2 - 1], values[even / 2]),
    }
}
