//! Deterministic simulation: whole clusters of production nodes run in one thread, and one seed determines every event.
//!
//! `make sim SEEDS=1..20` runs each seed in a process of its own. `SEED=7` runs one seed, and `ARGS=--trace=FILE` records its events. The
//! network, disks, clocks and random numbers are simulated. The nodes run the production code.
//!
//! Not here: gRPC, TLS, HTTP and RocksDB. `jepsen` tests them with real processes.

mod after_heal;
mod approvals;
mod audits;
mod basic_operations;
mod bursts;
mod check;
mod clients;
mod convergence;
mod cubbyholes;
mod disaster_recovery;
mod disk;
mod diverging_histories;
mod failovers;
mod failpoints;
mod health;
mod history;
mod host;
mod hosts;
mod invariants;
mod isolation;
mod kv;
mod lag_accuracy;
mod limits;
mod liveness;
mod local_data;
mod logins;
mod members;
mod mounts;
mod nemesis;
mod net;
mod node_replacement;
mod operator;
mod os_random;
mod patches;
mod pipe;
mod plan;
mod policy_enforcement;
mod proxy;
mod returns;
mod revoked_secondaries;
mod rng;
mod roles;
mod round_trips;
mod run;
mod seal;
mod secret_versions;
mod secrets_sync;
mod seeds;
mod settings;
mod site_connection;
mod sites;
mod store;
mod talk;
mod testbed;
mod token_trees;
mod tokens;
mod trace;
mod transport;
mod users;
mod world;
mod wrapped;

use std::process::ExitCode;

fn main() -> ExitCode {
    match seeds::Args::parse(std::env::args().skip(1)) {
        Ok(args) => seeds::main(&args),
        Err(text) => {
            eprintln!("{text}\n\n{}", seeds::HELP);
            ExitCode::FAILURE
        }
    }
}
