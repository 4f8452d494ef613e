//! The members of the set, cached for periodic work and for the calls of other members. Transactions read the rows themselves.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::LocalSite;
use crate::base::{CacheRegistry, RowCache, RowSet, keys};
use crate::set::record::{Member, ReplicationConfig, RoleRecord, StoredFilter, complete_members, members};
use coffer_barrier::Txn;
use coffer_sdk::EngineError;
use coffer_state_machine::WalLog;
use coffer_types::Scope;
use coffer_types::limits::QUORUM_SITES_MAX;

/// The members of the set in one read view.
#[derive(Debug)]
pub struct Directory {
    pub own_id: String,
    /// The other members, by id.
    pub members: BTreeMap<String, Member>,
    /// Of a secondary: the id of the member that it follows.
    pub primary: Option<String>,
    /// The sites that can take over, with the primary. `None` if the set's size or its settings exclude no unfiltered site.
    pub quorum_sites: Option<BTreeSet<String>>,
    /// The sites that the others query for the primary, and that monitor the whole set. Quorum sites are first, filtered ones last.
    pub hubs: BTreeSet<String>,
}

pub type DirectoryCache = RowCache<Option<Arc<Directory>>>;

impl Directory {
    pub fn cache(caches: &CacheRegistry, log: WalLog) -> DirectoryCache {
        let rows = [keys::replication_role(log), keys::member_credentials(log), keys::cluster_identity(), keys::cluster_ca()];
        let configs = [Scope::Shared, Scope::Node].map(keys::replication_config);
        let prefixes = [keys::secondaries(log), keys::set_directories(log), keys::paths_filters()];
        let rows = rows.into_iter().chain(configs).map(RowSet::from).chain(prefixes.map(RowSet::from));
        RowCache::new(caches, "members", rows, |cached, _| *cached = None)
    }

    /// Reports whether the set is too large for `id` to be among its quorum sites.
    pub fn is_outside_quorum(&self, id: &str) -> bool {
        self.quorum_sites.as_ref().is_some_and(|ids| !ids.contains(id))
    }
}

impl LocalSite {
    pub fn directory(&self) -> Result<Arc<Directory>, EngineError> {
        let load = || self.read_directory(&mut self.begin()?).map(Arc::new);
        self.directory.get_or_load(Option::clone, load, |cached, directory| *cached = Some(directory.clone()))
    }

    fn read_directory(&self, txn: &mut Txn) -> Result<Directory, EngineError> {
        let (own_id, members, record) = (self.own_id(txn)?, members(txn, self.log)?, RoleRecord::read(txn, self.log)?);
        let is_primary = |member: &Member| record.primary.as_ref().is_some_and(|primary| primary.is_at(self.log, &member.site));
        let primary = members.iter().find(|(_, member)| is_primary(member)).map(|(id, _)| id.clone());
        let mut complete = complete_members(txn, self.log)?;
        if record.filter.and_then(StoredFilter::in_force).is_none() {
            complete.insert(own_id.clone());
        }
        let quorum_sites = if complete.len() > QUORUM_SITES_MAX && !self.is_dr() { self.stored_quorum_sites(txn)? } else { None };
        let mut ids = Vec::from_iter(members.keys().chain([&own_id]));
        ids.sort_by_key(|id| (quorum_sites.as_ref().is_some_and(|ids| !ids.contains(*id)), !complete.contains(*id), *id));
        let hubs = ids.into_iter().take(QUORUM_SITES_MAX).cloned().collect();
        Ok(Directory { own_id, members, primary, quorum_sites, hubs })
    }

    fn stored_quorum_sites(&self, txn: &mut Txn) -> Result<Option<BTreeSet<String>>, EngineError> {
        let config = ReplicationConfig::read(txn)?.unwrap_or_default();
        let listed = if config.has_in_sync_list() { Some(self.in_sync_list(txn)?.members) } else { None };
        let Some(group) = config.failover.group else { return Ok(listed) };
        // The witness is no member.
        let voters = group.voters.into_values().map(|voter| voter.member).filter(|id| !id.is_empty());
        Ok(Some(voters.filter(|id| listed.as_ref().is_none_or(|listed| listed.contains(id))).collect()))
    }
}
