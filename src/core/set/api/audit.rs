//! Has secondaries test an audit device before it is enabled in all clusters.
//!
//! Not here: handling the results (`core::audit_trial`), sending the test (`shipping`).

use std::collections::BTreeMap;

use crate::set::Replication;
use coffer_shipping::AuditTrialResult;

impl Replication {
    /// Returns the result of each secondary that this primary knows, by name.
    pub(crate) async fn try_audit(&self, kind: &str, options: &BTreeMap<String, String>) -> BTreeMap<String, AuditTrialResult> {
        let secondaries = self.site.known_secondaries();
        if secondaries.is_empty() || !self.site.role().is_primary() {
            return BTreeMap::new();
        }
        let mut answers = self.streams.try_audit(kind, options).await;
        let unasked = || AuditTrialResult::Unknown("not connected, or no response in time".to_owned());
        secondaries.into_iter().map(|name| (format!("secondary {name}"), answers.remove(&name).unwrap_or_else(unasked))).collect()
    }
}
