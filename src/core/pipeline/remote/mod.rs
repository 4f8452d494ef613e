//! The parts of a request that involve the primary of a set, on both sides of the connection.
//!
//! | Type | Task |
//! | --- | --- |
//! | [`PrimaryForwarder`] | sends a forwarded write or a [`PrimaryCall`], and waits until its write is replicated |
//! | [`Sites`] | portable rows: every site runs their requests itself, and the primary commits them |
//! | [`Freshness`] | catches up with the primary |
//! | [`ClientIndexes`] | lets a client read its own writes at every site |
//! | [`Reporter`] | publishes the reports of engines to all sites |
//!
//! Not here: ids and rows (`base::portable`), the succession of leases (`access::lease`).

mod call;
mod catch_up;
mod client_index;
mod commit;
mod commit_sender;
mod confirmations;
mod forwarder;
mod freshness;
mod plugin;
mod release;
mod reports;
mod revocations;
mod service;
mod sites;

#[cfg(test)]
pub use call::{CommitOutcome, Commits, SharedRow, SharedWrites};
pub use call::{EntityId, PasscodeResult, PasscodeUse, PrimaryCall, ReceivedCall};
pub use catch_up::CatchUpTime;
pub use client_index::ClientIndexes;
pub use commit_sender::CommitSender;
pub use confirmations::{SiteCheck, waits_for_all_sites};
pub use forwarder::PrimaryForwarder;
pub(crate) use freshness::freshness_checks;
pub use freshness::{CONSISTENCY_HEADER, Freshness};
pub use plugin::{reply_in, response_for_secondary, run_lease_operation};
pub use release::SingleResult;
pub use reports::Reporter;
pub(crate) use reports::cluster_reports;
pub(crate) use revocations::shared_revocations;
pub(crate) use service::shared_credentials;
pub use sites::Sites;
