//! Benchmarks: compares Coffer with OpenBao and etcd in one run, and measures the machine's performance in between. Started by `make
//! bench`.
//!
//! | module | content |
//! | --- | --- |
//! | [`args`] | command line arguments |
//! | [`metric`], [`metrics`] | the metrics, one file each |
//! | [`result`], [`table`], [`plots`], [`page`] | results: raw numbers, table, plots, and a web page |
//! | [`stage`], [`scratch`], [`rounds`], [`session`] | context of a metric: settings, systems, temporary folders; interleaved rounds |
//! | [`cluster`] | clusters of three processes: Coffer, OpenBao, etcd |
//! | [`load`] | the load generator, a separate process |
//! | [`wan`], [`lag`], [`prompt`] | simulated wide-area network between two clusters; end-to-end replication lag; real-time priority for
//! both |
//! | [`probe`], [`counters`], [`cost`], [`machine`] | performance of the machine, resource usage of processes, description of the machine |
//!
//! `benches/README.md` describes the method. Not here: limits that CI checks (`tests/`).
#![allow(missing_docs, reason = "a program, not a library")]

mod args;
mod cluster;
mod cost;
mod counters;
mod lag;
mod load;
mod machine;
mod metric;
mod metrics;
mod page;
mod plots;
mod probe;
mod prompt;
mod result;
mod rounds;
mod run;
mod scratch;
mod session;
mod stage;
mod table;
mod wan;

use std::process::ExitCode;

use clap::Parser;

use args::{Args, Part};

fn main() -> ExitCode {
    let args = Args::parse().expanded();
    let done = match &args.part {
        Some(Part::Load) => load::run(),
        Some(Part::Probe { folder }) => probe::run(folder),
        Some(Part::Syncs { folder, seconds }) => probe::disk::run_syncs(folder, *seconds),
        Some(Part::Wan { far }) => wan::run(far),
        Some(Part::Marker) => lag::run_marker(),
        Some(Part::Watcher) => lag::run_watcher(),
        None => run::run(&args),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("scoreboard: {error:#}");
            ExitCode::FAILURE
        }
    }
}
