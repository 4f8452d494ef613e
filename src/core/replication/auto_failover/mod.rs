//! Automatic failover: this cluster's part in the failover group (`coffer_failover`).
//!
//! | Role | Task of the active node |
//! | --- | --- |
//! | any | runs the cluster's voter (`service`), unless the site can't do its work (`withdrawal`) |
//! | primary | registers, and lists the candidates (`primary`); keeps the voters current (`voters`); writes only under its `lease` |
//! | candidate | runs for election, and is promoted (`candidate`) |
//! | replaced primary | follows its successor (`rejoin`) |
//!
//! One group spans both types of replication. Its methods belong to the instance of performance replication, unless they name a type.
//! The reasons are in docs/adr.

mod api;
mod candidate;
mod lease;
mod primary;
mod rejoin;
mod service;
mod settings;
mod status;
mod voters;
mod withdrawal;

pub(super) use lease::Supervision;
pub use service::AutoFailoverService;
pub use settings::FailoverSettings;
pub(super) use withdrawal::LastRecord;

use super::Replication;
use coffer_failover::SecondaryKind;

impl Replication {
    pub(super) fn has_auto_failover(&self) -> bool {
        self.gate.policy().config.failover.group.is_some()
    }

    /// The kind of this type's secondaries.
    fn kind(&self) -> SecondaryKind {
        if self.is_dr() { SecondaryKind::Dr } else { SecondaryKind::Performance }
    }
}
