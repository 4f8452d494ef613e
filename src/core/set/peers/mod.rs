//! The other members of the set: their directory, and calls to them. Returns their responses, and changes no role.

mod addresses;
mod calls;
mod certificates;
mod circuit_breaker;
mod directory;
mod node_checks;
mod register;
mod release;
mod survey;

use std::sync::Arc;

pub use calls::{RESPONSE_TIME, reply_in};
pub use circuit_breaker::PrimaryCircuitBreaker;
pub use directory::inherit;
pub use survey::{Backlog, SurveyResult};

use crate::base::{NodeContext, keys};
use crate::set::protocol::MemberClient;
use crate::set::record::SecondaryRecord;
use crate::set::site::LocalSite;
use coffer_barrier::Txn;
use coffer_sdk::EngineError;
use coffer_shipping::ReplicationHandle;
use coffer_state_machine::WalLog;

/// The other members in one type of replication.
pub struct Peers {
    pub log: WalLog,
    pub ctx: Arc<NodeContext>,
    pub streams: ReplicationHandle,
    pub site: Arc<LocalSite>,
    pub member_client: Arc<dyn MemberClient>,
}

impl Peers {
    /// Reports whether the cluster port accepts a certificate that another authority has issued. Revoked members are among them, so that they
    /// receive the reason of the rejection.
    pub fn knows_certificate(&self, id: &str, fingerprint: &str) -> bool {
        let is_known = || -> Result<bool, EngineError> {
            let mut txn = self.site.begin()?;
            let revoked: Option<String> = txn.get_json(&keys::revoked_member(id))?;
            let is_revoked = !self.site.is_dr() && revoked.as_deref() == Some(fingerprint);
            Ok(is_revoked || self.is_member(&mut txn, id, fingerprint)?)
        };
        is_known().unwrap_or(false)
    }

    pub fn is_member(&self, txn: &mut Txn, id: &str, fingerprint: &str) -> Result<bool, EngineError> {
        let is_admitted = SecondaryRecord::read(txn, self.log, id)?.is_some_and(|record| record.admits(fingerprint, self.ctx.now()));
        Ok(is_admitted || self.site.directory()?.members.get(id).is_some_and(|member| member.fingerprint == fingerprint))
    }
}
