//! The rules between sites, as pure functions: no clock, storage or network. The server, its status and dry runs, and the model checker
//! all call them.
//!
//! | Question | Rule |
//! | --- | --- |
//! | Which role follows an event? | [`transition`] |
//! | May this secondary be promoted, and how? | [`plan_promotion`] |
//! | How does a site react to another site's report? | [`observe()`] |
//! | May this site do that now? | [`permits()`] |
//! | Which records may leave the primary? | [`LogState::confirmation`] |
//! | May a secondary confirm the write that it has forwarded? | [`Delegation`] |
//! | Which sites of a large set confirm writes and vote? | [`choose_quorum_sites`] |
//! | Which secondaries confirm writes? | [`InSyncList`] |
//! | Which site may the failover group elect? | [`GroupState`] |
//! | Would the set survive the loss of its primary? | [`Outlook::expected_pause`] |
//!
//! Not here: input and output (`core::set`), running the failover group (`coffer_failover`).

mod catch_up;
mod clocks;
mod confirmation;
mod delegation;
mod election;
mod in_sync;
#[cfg(test)]
mod model;
mod observe;
mod permits;
mod promotion;
mod quorum_sites;
mod readiness;
mod role;

pub use catch_up::{CatchUpMeter, LogSample};
pub use clocks::is_outvoted;
pub use confirmation::{Confirmation, Durability, LogState, Reliance};
pub use delegation::{Delegation, Primacy};
pub use election::{Candidates, Election, GroupState, Rank, Registrant, SecondaryKind, VoterId};
pub use in_sync::{InSyncList, LogTip};
pub use observe::{Claim, Evidence, Link, Observer, PeerReport, PendingHandoff, Reaction, observe};
pub use permits::{Action, PermitError, SiteConditions, permits};
pub use promotion::{
    Candidate, Fencing, MAY_LACK_CONFIRMED, Mandate, PromotionError, PromotionPlan, PromotionWarning, Survey, SyncStatus, plan_promotion,
};
pub use quorum_sites::{Contender, Listing, choose_quorum_sites};
pub use readiness::{Delay, Measurements, NotReady, Outlook, Rehearsal, VoterCheck, VoterReport};
pub use role::{RoleEvent, RoleRejection, transition};
