//! Jepsen tests: break clusters of Coffer on purpose, record what clients see, and check the recorded histories.
//!
//! In reading order: `core` has operations, histories and seeds; `check` the checkers; `world` processes, networks, disks and clocks;
//! `client` the HTTP client; `work` the workloads; `nemesis` the faults; `damage` file corruption; `report` the page of a run;
//! `operators` the random operators, and `sites` their real processes; `distance` measurements between regions;
//! `trial` the trial of a release; `cli` the commands.
//!
//! Not here: any code of the product. The harness knows its program, its API and a socket for tests.

#![deny(unsafe_code)]

pub mod core;

pub mod check;
pub mod operators;

pub mod cli;
pub mod client;
pub mod damage;
pub mod distance;
pub mod nemesis;
pub mod report;
pub mod sites;
pub mod trial;
pub mod work;
pub mod world;
