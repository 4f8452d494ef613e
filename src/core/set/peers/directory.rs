//! The directory: the primary publishes its members and filters as replicated rows, and a promoted cluster inherits them.

use super::Peers;
use crate::base::{WriteError, keys};
use crate::mounts::all_paths;
use crate::set::record::{
    FilterVersion, Member, MemberCredentials, RoleRecord, SecondaryRecord, StoredFilter, default_id, forget_secondaries, members, read_all,
};
use coffer_barrier::{BarrierError, Txn};
use coffer_rules::Action;
use coffer_sdk::EngineError;
use coffer_state_machine::WalLog;
use coffer_types::{KeyPrefix, RowKey, SetId, Timestamp};

fn row(prefix: &KeyPrefix, id: &str) -> RowKey {
    RowKey::of_parts(prefix.scope, &[&prefix.path, id])
}

/// Completes a promotion: admits all members of the set, with their filters. Must be called before the role's record is replaced.
pub fn inherit(txn: &mut Txn, log: WalLog, set: &SetId, now: Timestamp) -> Result<(), EngineError> {
    let members = members(txn, log)?;
    let credentials = MemberCredentials::read(txn, log)?;
    let filters = if log == WalLog::Performance { known_filters(txn, set, credentials.as_ref())? } else { Vec::new() };
    forget_secondaries(txn, log)?;
    for (id, member) in members {
        txn.put(keys::secondary(log, &id), SecondaryRecord::inherited(member, now).row());
    }
    for (id, filter) in filters {
        txn.put_json(keys::paths_filter(&id), &filter);
    }
    if let Some(credentials) = credentials {
        txn.put_json(keys::member_credentials(log), &credentials);
    }
    Ok(())
}

/// All filters that this secondary has, its own included. Of several for one id, the newest is last.
fn known_filters(txn: &mut Txn, set: &SetId, own: Option<&MemberCredentials>) -> Result<Vec<(String, StoredFilter)>, BarrierError> {
    let own_filter = own.map(|own| own.id.clone()).zip(RoleRecord::read(txn, WalLog::Performance)?.filter);
    let mut filters = Vec::from_iter(read_all::<StoredFilter>(txn, &keys::set_filters(set))?);
    filters.extend(read_all(txn, &keys::paths_filters())?.into_iter().chain(own_filter));
    filters.sort_by_key(|(_, filter)| filter.version);
    Ok(filters)
}

impl Peers {
    /// Of a primary: makes the directory equal to what this cluster admits. Writes nothing if it is.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn publish_directory(&self) -> Result<(), WriteError> {
        if self.ctx.permits(Action::WriteAtOnce, keys::set_directories(self.log).scope).is_err() {
            return Ok(());
        }
        self.ctx.write(|txn| if self.site.is_writable_primary(txn) { self.write_directory(txn) } else { Ok(()) }).await
    }

    /// Of a primary: reports whether the directory equals what this cluster admits.
    pub fn is_directory_current(&self) -> Result<bool, EngineError> {
        let mut txn = self.site.begin()?;
        self.write_directory(&mut txn)?;
        Ok(txn.is_read_only())
    }

    pub(super) fn write_directory(&self, txn: &mut Txn) -> Result<(), EngineError> {
        let role = txn.reader().role_in(self.log);
        let directories = keys::set_directories(self.log);
        let Some(set) = role.set() else { return Ok(()) };
        let own_rows = format!("{}{set}/", directories.path);
        for foreign in all_paths(txn, &directories)?.into_iter().filter(|key| !key.path.starts_with(&own_rows)) {
            txn.delete(foreign);
        }
        self.publish_members(txn, set)?;
        if !self.site.is_dr() {
            publish_filters(txn, set, FilterVersion::new(role.generation(), self.ctx.now()))?;
        }
        Ok(())
    }

    fn publish_members(&self, txn: &mut Txn, set: &SetId) -> Result<(), EngineError> {
        let mut members = members(txn, self.log)?;
        if !members.is_empty() {
            let credentials = self.own_credentials(txn)?;
            members.insert(credentials.id.clone(), self.site.own_member(txn, &credentials)?);
        }
        let prefix = keys::set_members(self.log, set);
        let published = read_all::<Member>(txn, &prefix)?;
        for removed in published.keys().filter(|id| !members.contains_key(*id)) {
            txn.delete(row(&prefix, removed));
        }
        for (id, member) in members.iter().filter(|(id, member)| !published.get(*id).is_some_and(|entry| entry.covers(member))) {
            txn.put_json(row(&prefix, id), member);
        }
        Ok(())
    }

    /// Issues credentials to this primary if it has none, or if an operator has given its id to a secondary.
    fn own_credentials(&self, txn: &mut Txn) -> Result<MemberCredentials, EngineError> {
        let stored = MemberCredentials::read(txn, self.log)?;
        let id = default_id(&self.ctx, txn, self.log)?;
        if let Some(stored) = stored
            && (stored.id == id || !txn.exists(&keys::secondary(self.log, &stored.id))?)
        {
            return Ok(stored);
        }
        let credentials = self.issue_credentials(txn, id)?;
        txn.put_json(keys::member_credentials(self.log), &credentials);
        Ok(credentials)
    }
}

/// Keeps the newer version of each filter in both rows. The shared row is older after a restore, and newer after a hand-over.
fn publish_filters(txn: &mut Txn, set: &SetId, now: FilterVersion) -> Result<(), BarrierError> {
    let prefix = keys::set_filters(set);
    let mut published = read_all::<StoredFilter>(txn, &prefix)?;
    for (id, mut own) in read_all::<StoredFilter>(txn, &keys::paths_filters())? {
        let shared = published.remove(&id);
        // Stored by 0.1.0: a filter without a version. This primary enforces it, so it is the newest one.
        if own.version == FilterVersion::default() {
            own.version = now.after(shared.as_ref());
            txn.put_json(keys::paths_filter(&id), &own);
        }
        match shared {
            Some(shared) if shared == own => {}
            Some(shared) if shared.version > own.version => txn.put_json(keys::paths_filter(&id), &shared),
            _ => txn.put_json(row(&prefix, &id), &own),
        }
    }
    for (id, shared) in published {
        txn.put_json(keys::paths_filter(&id), &shared);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::TestNode;
    use coffer_types::Generation;

    #[tokio::test]
    async fn a_filter_without_a_version_replaces_the_published_one() {
        let (set, ctx) = (SetId::new("set"), TestNode::new().context);
        let mut txn = ctx.begin().unwrap();
        let published = StoredFilter::removed(FilterVersion::new(Generation(2), Timestamp(9)));
        txn.put_json(keys::set_filter(&set, "eu"), &published);
        txn.put_json(keys::paths_filter("eu"), &json!({ "mode": "deny", "paths": ["payroll/"] }));
        ctx.commit(txn, ctx.now()).await.unwrap();

        let mut txn = ctx.begin().unwrap();
        publish_filters(&mut txn, &set, FilterVersion::new(Generation(1), Timestamp(1))).unwrap();
        for row in [keys::set_filter(&set, "eu"), keys::paths_filter("eu")] {
            let filter: StoredFilter = txn.get_json(&row).unwrap().unwrap();
            assert!(filter.rules.paths.contains("payroll/") && filter.version > published.version, "{filter:?}");
        }
    }
}
