//! This cluster's description for other members.

use super::LocalSite;
use crate::base::keys;
use crate::set::protocol::{LastRecord, PrimaryClaim, SiteState};
use crate::set::record::{
    ADDRS_MAX, HighWatermark, KnownPrimary, Member, MemberCredentials, NO_CREDENTIALS, ReplicationConfig, RoleRecord, Site,
    complete_members, default_id, members, own_authority, own_identity, promotions,
};
use coffer_barrier::Txn;
use coffer_rules::{Candidate, InSyncList, LogTip};
use coffer_sdk::EngineError;
use coffer_state_machine::SyncState;
use coffer_types::release;

impl LocalSite {
    /// The id under which the other members know this cluster.
    pub fn own_id(&self, txn: &mut Txn) -> Result<String, EngineError> {
        MemberCredentials::read(txn, self.log)?.map_or_else(|| default_id(&self.ctx, txn, self.log), |credentials| Ok(credentials.id))
    }

    /// Of a secondary: the member that it follows, with its id.
    pub fn primary_member(&self, txn: &mut Txn) -> Result<Option<(String, Member)>, EngineError> {
        let Some(primary) = RoleRecord::read(txn, self.log)?.primary else { return Ok(None) };
        Ok(members(txn, self.log)?.into_iter().find(|(_, member)| primary.is_at(self.log, &member.site)))
    }

    /// The member at `site`, which has succeeded this cluster, as its primary.
    pub fn successor_as_primary(&self, txn: &mut Txn, site: &Site) -> Result<KnownPrimary, EngineError> {
        let credentials = MemberCredentials::read(txn, self.log)?.ok_or_else(|| EngineError::Internal(NO_CREDENTIALS.to_owned()))?;
        let mut identity = credentials.for_site(site);
        if self.is_dr() {
            // A promoted DR secondary has taken over the authority of this cluster.
            identity.ca_pem.insert_str(0, &own_authority(txn)?.trusted());
        }
        Ok(KnownPrimary { identity, secondary_id: credentials.id, cluster_addrs: site.cluster_addrs.clone() })
    }

    pub fn own_site(&self, txn: &mut Txn) -> Result<Site, EngineError> {
        let cluster_addrs = self.cluster_addrs().into_iter().take(ADDRS_MAX).collect();
        Ok(Site { cluster_addrs, api_addr: self.api_addr.clone(), ..own_identity(txn)? })
    }

    pub fn own_member(&self, txn: &mut Txn, credentials: &MemberCredentials) -> Result<Member, EngineError> {
        let certificate = credentials.identity.describe().map_err(|error| EngineError::Internal(error.to_string()))?;
        let dr_role = txn.reader().dr_role();
        let dr_set = if self.is_dr() { None } else { dr_role.set() };
        let dr_generation = dr_set.map(|set| (set.to_string(), dr_role.generation().0));
        let features = release::NAMES.map(str::to_owned).into();
        Ok(Member { fingerprint: certificate.fingerprint, site: self.own_site(txn)?, dr_generation, features })
    }

    pub fn site_state(&self) -> Result<SiteState, EngineError> {
        let mut txn = self.begin()?;
        let role = txn.reader().role_in(self.log);
        let set = role.set().map(ToString::to_string).unwrap_or_default();
        Ok(SiteState { set, generation: role.latest().0, claim: self.own_claim(&mut txn)?, ..SiteState::default() })
    }

    /// Returns `None` unless this cluster is a primary that accepts writes.
    pub fn own_claim(&self, txn: &mut Txn) -> Result<Option<PrimaryClaim>, EngineError> {
        if !self.is_writable_primary(txn) {
            return Ok(None);
        }
        let mut claim = PrimaryClaim { site: self.own_site(txn)?, ..PrimaryClaim::default() };
        if let Some(promotion) = RoleRecord::read(txn, self.log)?.promotion {
            claim.promoted_at_ms = promotion.at_ms;
            claim.is_filtered = promotion.is_filtered;
        }
        Ok(Some(claim))
    }

    /// The stored list. Until the primary has stored one, all complete members count.
    pub fn in_sync_list(&self, txn: &mut Txn) -> Result<InSyncList, EngineError> {
        if let Some(set) = txn.reader().role_in(self.log).set()
            && let Some(list) = txn.get_json(&keys::in_sync_list(self.log, set))?
        {
            return Ok(list);
        }
        Ok(InSyncList::of(&self.own_id(txn)?, &complete_members(txn, self.log)?))
    }

    /// This cluster as the input of `plan_promotion`.
    pub fn as_candidate(&self, txn: &mut Txn) -> Result<Candidate, EngineError> {
        Ok(Candidate {
            id: self.own_id(txn)?,
            role: txn.reader().role_in(self.log),
            status: self.streams.sync_status(),
            // Without a tip, the cluster covers no other member.
            tip: self.log_tip(txn).unwrap_or_default(),
            in_sync: self.in_sync_list(txn)?,
            may_lack_confirmed: RoleRecord::read(txn, self.log)?.may_lack_confirmed,
        })
    }

    pub fn log_tip(&self, txn: &mut Txn) -> Result<LogTip, EngineError> {
        let role = txn.reader().role_in(self.log);
        let end = txn.reader().positions().of(self.log);
        if role.sync().is_some_and(|sync| sync != SyncState::Streaming || end.is_filtered()) {
            return Err(EngineError::Unavailable("its copy is filtered, or is being repaired".to_owned()));
        }
        let generation = if !self.is_dr() {
            promotions::all(txn)?.iter().map(|promotion| promotion.generation).max()
        } else if role.is_primary() {
            Some(role.generation().0)
        } else if let Some(copied) = self.copied::<RoleRecord>(&keys::replication_role(self.log))? {
            copied.promotion.map(|promotion| promotion.generation)
        } else {
            HighWatermark::read(txn, self.log)?.map(|watermark| watermark.generation)
        };
        // A switchover has reserved the next generation for its target.
        let reserved = role.generation().0 + u64::from(RoleRecord::read(txn, self.log)?.switchover.is_some());
        Ok(LogTip { generation: generation.unwrap_or(1), wal: end.wal.0, latest: role.latest().0.max(reserved) })
    }

    /// Of a secondary: its last record; `None` if its copy is filtered or is being repaired.
    pub fn last_record(&self, txn: &mut Txn) -> Option<LastRecord> {
        let history = txn.reader().positions().of(self.log).history.0;
        let group = ReplicationConfig::read(txn).ok()?.and_then(|config| config.failover.group).map(|group| group.id);
        Some(LastRecord { tip: self.log_tip(txn).ok()?, history, group })
    }
}
