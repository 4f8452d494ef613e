//! The operator's text for a promotion that is refused.

use super::Controller;
use crate::set::site::cannot;
use coffer_rules::{PromotionError, RoleEvent, RoleRejection};
use coffer_sdk::EngineError;

/// Vault's text, which clients match.
const BEHIND: &str = "replication is still catching up, try again later or provide the \"force\" argument";
const CUT_OFF: &str = "The primary is running: another member reaches it, but this cluster does not. A promotion would create a second \
                       primary, which lacks the latest writes of the first. Demote or stop the primary, or provide the \"force\" argument.";
pub const INTERRUPTED_REPAIR: &str = "A comparison with the primary was interrupted. The data of this cluster is from two points in time.";

impl Controller {
    /// Any other site would lack confirmed writes, or the failover group would replace it.
    pub(super) fn check_quorum_site(&self) -> Result<(), EngineError> {
        let directory = self.site.directory()?;
        let Some(ids) = directory.quorum_sites.as_ref().filter(|ids| !ids.contains(&directory.own_id)) else { return Ok(()) };
        Err(cannot(&format!(
            "This cluster is no quorum site. Promote one of these: {}. If all are lost, provide the \"force\" argument.",
            Vec::from_iter(ids.iter().cloned()).join(", ")
        )))
    }

    /// `effect` describes what the attempt has changed at other sites.
    pub(super) fn explain_refusal(&self, error: &PromotionError, effect: &str) -> EngineError {
        let event = RoleEvent::BeginGeneration(self.site.role().generation());
        match error {
            PromotionError::WrongRole => self.explain(RoleRejection::WrongRole, &event),
            PromotionError::InitialSync => self.explain(RoleRejection::InitialSync, &event),
            PromotionError::Filtered => {
                cannot(&format!("{} Promote a complete secondary instead, or provide the \"force\" argument.", self.site.filter_warning()))
            }
            PromotionError::InterruptedRepair => EngineError::Unavailable(format!("{INTERRUPTED_REPAIR} {BEHIND}")),
            PromotionError::CutOff => EngineError::Unavailable(CUT_OFF.to_owned()),
            PromotionError::Behind => EngineError::Unavailable(BEHIND.to_owned()),
            PromotionError::SilentSecondary(_) => EngineError::Unavailable(format!(
                "This promotion could lose writes: {error}. {effect} Bring that site back, or accept the loss with the \"force\" argument."
            )),
            PromotionError::NotInSync | PromotionError::NoQuorum(_) => EngineError::Unavailable(format!(
                "Durability is {}, and this promotion could lose acknowledged writes: {error}. {effect} Try again, or accept the loss with \
                 the \"force\" argument.",
                self.gate.policy().config.durability
            )),
        }
    }
}
