//! Checks a call after which a secondary no longer confirms writes. That secondary isn't notified, and keeps its last in-sync list.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::set::Replication;
use crate::set::record::{Member, ReplicationConfig, members};
use coffer_barrier::Txn;
use coffer_failover::Voter;
use coffer_rules::VoterId;
use coffer_sdk::{Call, EngineError};
use coffer_state_machine::WalLog;
use coffer_types::Scope;
use coffer_types::limits::FAILOVER_VOTERS_MIN;

const LAST_MEMBER: &str = "is the only secondary of its type that confirms writes. Without it, writes are refused or unprotected, and its \
                           promotion would lose them without a warning.";
const UNREACHABLE: &str = "does not respond, and may have been promoted. Writes that either side acknowledges from now on could be lost.";

/// The call that removes a secondary.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Removal {
    Revocation,
    Filter,
}

impl Replication {
    /// Returns the risk that the operator has accepted with `force`.
    ///
    /// # Errors
    /// If the removal of `id` could break the promise of the set's durability, and is not forced.
    pub(super) async fn check_removal(&self, call: &Call<'_>, id: &str, removal: Removal) -> Result<Option<String>, EngineError> {
        let force = call.data().flag("force")?.unwrap_or(false);
        let policy = Arc::clone(&self.gate.policy());
        let in_sync = &policy.log(self.log).in_sync_members;
        if !in_sync.contains(id) {
            return Ok(None);
        }
        let config = &policy.config;
        let needs_secondary = config.is_more_durable_than(&ReplicationConfig::default()) || config.failover.group.is_some();
        let filters_only_copy = removal == Removal::Filter && needs_secondary && !policy.can_confirm(Scope::Local);
        let is_relied_on = config.has_in_sync_list() || filters_only_copy;
        let is_last = is_relied_on && in_sync.len() == 1;
        let risk = if is_last {
            format!("{id:?} {LAST_MEMBER}")
        } else if config.has_in_sync_list() && !self.responds(id).await? {
            format!("{id:?} {UNREACHABLE}")
        } else {
            return Ok(None);
        };
        if force {
            return Ok(Some(risk));
        }
        let refusal =
            |advice| format!("Durability is {}, and {risk} Nothing was changed. {advice} the \"force\" argument.", config.durability);
        Err(if is_last {
            EngineError::Invalid(refusal("Activate another secondary or change sys/replication/config first, or provide"))
        } else {
            EngineError::Unavailable(refusal("Make sure that the site is stopped for good, then provide"))
        })
    }

    async fn responds(&self, id: &str) -> Result<bool, EngineError> {
        let Some(member) = members(&mut self.site.begin()?, self.log)?.remove(id) else { return Ok(false) };
        Ok(self.peers.member_status(&member).await.is_ok())
    }

    /// Returns a warning if the revocation of `member` leaves too few voters for automatic failover.
    pub(super) fn voters_warning(&self, txn: &mut Txn, id: &str, member: &Member) -> Result<Option<String>, EngineError> {
        let policy = self.gate.policy();
        let Some(group) = &policy.config.failover.group else { return Ok(None) };
        let mut sites = members(txn, WalLog::Performance)?;
        if !self.site.is_dr() {
            sites.remove(id);
        }
        let own_id = self.supervisor.performance.site.own_id(txn)?;
        let stays = |voter: &Voter| voter.member.is_empty() || voter.member == own_id || sites.contains_key(&voter.member);
        let mut remaining: BTreeSet<&VoterId> = group.voters.iter().filter(|(_, voter)| stays(voter)).map(|(id, _)| id).collect();
        // A filtered site votes once it is needed.
        remaining.extend(sites.values().map(|other| &other.site.cluster_id));
        remaining.remove(&member.site.cluster_id);
        Ok((remaining.len() < FAILOVER_VOTERS_MIN).then(|| {
            format!(
                "Automatic failover needs {FAILOVER_VOTERS_MIN} voters, and this set has {} left. No site can take over, and the primary refuses writes \
                 while another voter is away. Activate a site, add a witness, or set auto_failover=false at sys/replication/config.",
                remaining.len()
            )
        }))
    }
}
