//! The stored state of a switchover.

use serde::{Deserialize, Serialize};

use super::members::Site;

/// A switchover in progress, in the role's row of the primary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingSwitchover {
    /// Id of the target.
    pub to: String,
    /// Whether the target may take over. From then on, this primary cannot resume.
    pub is_committed: bool,
    pub(crate) site: Site,
    /// The generation that the target begins.
    pub(crate) generation: u64,
    pub(crate) primary_cluster_addr: String,
}

impl PendingSwitchover {
    /// Describes the state for an operator of the primary.
    pub(crate) fn state_reason(&self) -> String {
        let to = &self.to;
        if self.is_committed {
            format!(
                "The switchover to {to:?} is committed, but not confirmed. {to:?} is the primary already, or becomes it once it can be \
                 reached. The former primary rejects writes. If {to:?} is lost for good, demote the former primary, then promote it."
            )
        } else {
            format!("A switchover to {to:?} is in progress. Writes wait for it.")
        }
    }
}
