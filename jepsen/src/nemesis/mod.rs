//! Fault injection: one file per type of fault.
//!
//! `plan` determines all faults before a run: their times, durations, and how their targets are chosen. Each fault has two lines in the
//! history when it begins (`start-X`), and two when it ends (`stop-X`). The same seed leads to the same faults, but not to the same
//! interleaving of packets and threads.

pub mod clock;
pub mod context;
pub mod disk;
pub mod dr;
pub mod failover;
pub mod failpoint;
pub mod fault;
pub mod fault_runner;
pub mod member;
pub mod network;
pub mod packet;
pub mod partition;
pub mod plan;
pub mod power;
pub mod recover;
pub mod replace;
pub mod reseed;
pub mod rewind;
pub mod role;
pub mod site;
pub mod storage;
pub mod target;

pub(crate) use rewind::{copy_disks, erase_contents, restore_disks};
