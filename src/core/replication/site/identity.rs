//! This cluster's description for other members.

use super::LocalSite;
use crate::base::keys;
use crate::replication::protocol::{LastRecord, PrimaryClaim, SiteState};
use crate::replication::record::{
    ADDRS_MAX, HighWatermark, InSyncList, KnownPrimary, LogTip, Member, MemberCredentials, NO_CREDENTIALS, RoleRecord, Site,
    complete_members, generated_id, own_authority, own_identity, promotions,
};
use coffer_barrier::Txn;
use coffer_sdk::EngineError;
use coffer_state_machine::SyncState;

impl LocalSite {
    /// The id under which the other members know this cluster.
    pub fn own_id(&self, txn: &mut Txn) -> Result<String, EngineError> {
        MemberCredentials::read(txn, self.log)?.map_or_else(|| generated_id(txn), |credentials| Ok(credentials.id))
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
        Ok(Member { fingerprint: certificate.fingerprint, site: self.own_site(txn)? })
    }

    pub fn site_state(&self) -> Result<SiteState, EngineError> {
        let mut txn = self.begin()?;
        let role = txn.reader().role_in(self.log);
        let set = role.set().map(ToString::to_string).unwrap_or_default();
        let mut state = SiteState { set, generation: role.latest().0, ..SiteState::default() };
        if self.is_writable_primary(&txn) {
            let promotion = RoleRecord::read(&mut txn, self.log)?.promotion;
            let (promoted_at_ms, is_filtered) = promotion.map_or((0, false), |promotion| (promotion.at_ms, promotion.is_filtered));
            state.claim = Some(PrimaryClaim { promoted_at_ms, is_filtered, site: self.own_site(&mut txn)? });
        }
        Ok(state)
    }

    pub fn in_sync_list(&self, txn: &mut Txn) -> Result<InSyncList, EngineError> {
        let key = txn.reader().role_in(self.log).set().map(|set| keys::in_sync_list(self.log, set)).ok_or_else(|| self.no_primary())?;
        match txn.get_json(&key)? {
            Some(list) => Ok(list),
            None => Ok(InSyncList::of(&self.own_id(txn)?, &complete_members(txn, self.log)?)),
        }
    }

    pub fn log_tip(&self, txn: &mut Txn) -> Result<LogTip, EngineError> {
        let (role, end) = (txn.reader().role_in(self.log), txn.reader().positions().of(self.log));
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
        Some(LastRecord { tip: self.log_tip(txn).ok()?, history })
    }
}
