//! Linearizability checker and other checkers: one per file, each a function from a history to a [`Verdict`]. Pure.
//!
//! In reading order: `verdict`; `register` and `wgl` for linearizability, `append` for isolation, `setfull` for lost elements; then the
//! checkers for secrets and for replication; `coverage` for the evidence in a run; `compose` for the tree of verdicts.
//!
//! Not here: how histories are recorded. A checker uses the lines only.

mod keyed;
mod lines;
mod verdict;
mod versioned;

pub mod register;
pub mod wgl;

pub mod append;
pub mod applications;
pub mod setfull;

pub mod audit;
pub mod lease;
pub mod monotonic;
mod outage;
pub mod policy;
pub mod token_tree;
pub mod unwrap;
pub mod uses;

pub mod canary;
pub mod converge;
pub mod crossing;
pub mod failover;
pub mod fence;
pub mod ledger;
pub mod prefix;

pub mod compose;
pub mod coverage;
pub mod shrink;

#[cfg(test)]
mod proof;

pub use keyed::Keyed;
pub use verdict::{Valid, Verdict};
pub use versioned::{MISMATCH, Step as VersionedStep, Versioned};
