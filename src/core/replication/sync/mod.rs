//! Synchronous replication by quorum commit: a write is *confirmed* once any other member of the in-sync list has committed it, and a
//! promotion consults all members but one. Both groups overlap, so the loss of one site loses no confirmed write.
//!
//! Performance and DR replication have a list each. Until a write is confirmed in both, it does not leave the cluster:
//!
//! | Exit | Waits in |
//! | --- | --- |
//! | the response to the write, and to each read of its rows | [`SyncGate::confirm`] |
//! | an external task | [`DurabilityGate::confirm_task`](crate::base::DurabilityGate::confirm_task) |
//! | log shipping to a secondary that could not confirm it | [`SyncGate::until_shippable`] |
//!
//! The reasons are in docs/adr.

mod api;
mod config;
#[cfg(test)]
mod election_model;
mod gate;
mod maintenance;
#[cfg(test)]
mod model;
mod policy;
mod promotion;
mod quorum;
mod responses;
mod staleness;
mod unconfirmed;
mod watermark;

pub use config::ReplicationConfig;
pub use gate::SyncGate;
pub(super) use policy::{SyncPolicy, complete_members};
pub use quorum::LogTip;
