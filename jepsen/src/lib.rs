//! Jepsen tests: break clusters of Coffer on purpose, record what clients see, and check the recorded histories.
//!
//! In reading order: `core` has operations, histories and seeds; `check` the checkers; `world` processes, networks, disks and clocks;
//! `client` the HTTP client; `work` the workloads; `nemesis` the faults; `damage` file corruption; `report` the page of a run;
//! `operators` the random operators, and `sites` their real processes; `cli` the commands.
//!
//! Not here: any code of the product. The harness knows its program, its API and a socket for tests.

#![deny(unsafe_code)]

pub mod core;

pub mod check;
#[cfg(feature = "operators")]
pub mod operators;

#[cfg(feature = "harness")]
pub mod cli;
#[cfg(feature = "harness")]
pub mod client;
#[cfg(feature = "harness")]
pub mod damage;
#[cfg(feature = "harness")]
pub mod nemesis;
#[cfg(feature = "harness")]
pub mod report;
#[cfg(feature = "harness")]
pub mod sites;
#[cfg(feature = "harness")]
pub mod work;
#[cfg(feature = "harness")]
pub mod world;
