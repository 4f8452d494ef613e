//! Errors for calls that don't apply to this cluster's role.

use super::LocalSite;
use crate::set::record::{FilterMode, RoleRecord};
use coffer_barrier::Txn;
use coffer_sdk::EngineError;

impl LocalSite {
    /// An error for a call that does not apply to the current role. `text` is worded for performance replication, and names calls of the
    /// same type by their last parts.
    pub fn wrong_role(&self, text: &str) -> EngineError {
        if !self.is_dr() {
            return cannot(text);
        }
        let text = text.replace("performance", self.name());
        let complete = |text: String, call: &str| text.replace(&format!(" {call}/"), &format!(" {}/{call}/", self.api_path()));
        cannot(&complete(complete(text, "primary"), "secondary"))
    }

    pub fn no_primary(&self) -> EngineError {
        if !self.role().is_secondary() {
            return self.wrong_role("performance replication is disabled: use primary/enable first");
        }
        let text = "this cluster is a performance secondary: call its primary, or use secondary/promote first";
        match self.begin().and_then(|mut txn| self.primary_member(&mut txn)) {
            Ok(Some((id, primary))) => self.wrong_role(&format!("{text}. The primary is {id:?}, at {}", primary.site.api_addr)),
            Ok(None) | Err(_) => self.wrong_role(text),
        }
    }

    /// Describes the data that this secondary lacks because of its paths filter.
    pub fn filter_warning(&self) -> String {
        let filter = self.role_record().ok().and_then(|record| record.filter).unwrap_or_default().rules;
        let paths = if filter.paths.is_empty() { "none".to_owned() } else { Vec::from_iter(filter.paths).join(", ") };
        let effect = match filter.mode {
            FilterMode::Allow => "has only these mounts and namespaces of the primary",
            FilterMode::Deny => "lacks these mounts and namespaces of the primary",
        };
        format!("This cluster {effect}: {paths}. Clusters that follow it after its promotion save a snapshot, then lose what it lacks.")
    }

    /// Rejects a call during a switchover. A change of the members or their filters would not reach the next primary.
    pub fn check_no_switchover(&self, txn: &mut Txn) -> Result<(), EngineError> {
        match RoleRecord::read(txn, self.log)?.switchover {
            Some(pending) => Err(EngineError::Unavailable(pending.state_reason())),
            None => Ok(()),
        }
    }
}

/// An error for a call that is invalid, or does not apply to the current role.
pub fn cannot(text: &str) -> EngineError {
    EngineError::Invalid(text.to_owned())
}
