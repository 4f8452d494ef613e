//! `sys/replication/performance/primary/paths-filter`: operators' calls.

use std::collections::BTreeSet;

use serde_json::json;

use super::removal::Removal;
use crate::base::keys;
use crate::set::filter::SecondaryFilter;
use crate::set::protocol::PrimaryWriteRequest;
use crate::set::record::{FilterMode, FilterVersion, PathsFilter, SecondaryRecord, StoredFilter};
use crate::set::site::cannot;
use crate::set::{Replication, dry_run};
use coffer_barrier::Txn;
use coffer_sdk::{Call, EngineError, MountClass, Reply};
use coffer_state_machine::WalLog;
use coffer_types::Scope;

/// Maximum number of paths of a filter.
const PATHS_MAX: usize = 10_000;

impl Replication {
    /// Sets the paths filter of a secondary, which may be activated later.
    pub(crate) async fn write_filter(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let id = self.filtered_id(call, txn)?;
        self.site.check_no_switchover(txn)?;
        let stored: Option<StoredFilter> = txn.get_json(&keys::paths_filter(id))?;
        let before = stored.clone().and_then(StoredFilter::in_force).map(|stored| stored.rules);
        let rules = requested_rules(call, before.clone().unwrap_or_default())?;
        let is_known = SecondaryRecord::read(txn, self.log, id)?.is_some();
        let mut reply = Reply::empty();
        reply.warnings.extend(self.check_removal(call, id, Removal::Filter).await?);
        for path in &rules.paths {
            match self.state_of(path)? {
                PathState::Exists => {}
                PathState::Missing => reply = reply.warn(format!("there is no mount or namespace at {path:?} yet")),
                PathState::Local => reply = reply.warn(format!("{path:?} is a local mount, which is never replicated")),
            }
        }
        if !is_known {
            reply = reply.warn(format!("the secondary {id:?} is not known yet: the filter applies once it is activated"));
        }
        if dry_run::is_requested(call)? {
            return self.preview_filter(id, before.as_ref(), Some(&rules), reply);
        }
        let version = FilterVersion::new(txn.reader().role().generation(), call.now).after(stored.as_ref());
        txn.put_json(keys::paths_filter(id), &StoredFilter { rules, version, is_removed: false });
        Ok(reply)
    }

    /// Returns the paths filter of a secondary.
    pub(crate) fn read_filter(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let filter = txn.get_json(&keys::paths_filter(self.filtered_id(call, txn)?))?.and_then(StoredFilter::in_force);
        Ok(filter
            .map_or_else(Reply::not_found, |filter| Reply::json(json!({ "mode": filter.rules.mode.name(), "paths": filter.rules.paths }))))
    }

    /// Removes the paths filter of a secondary, which gets everything from then on.
    pub(crate) fn delete_filter(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let id = self.filtered_id(call, txn)?;
        self.site.check_no_switchover(txn)?;
        let stored: Option<StoredFilter> = txn.get_json(&keys::paths_filter(id))?;
        if dry_run::is_requested(call)? {
            return self.preview_filter(id, stored.as_ref().map(|stored| &stored.rules), None, Reply::empty());
        }
        let version = FilterVersion::new(txn.reader().role().generation(), call.now).after(stored.as_ref());
        txn.put_json(keys::paths_filter(id), &StoredFilter::removed(version));
        Ok(Reply::empty())
    }

    /// The response to a dry run: the mounts and namespaces that the secondary would lose and gain.
    fn preview_filter(
        &self,
        id: &str,
        before: Option<&PathsFilter>,
        after: Option<&PathsFilter>,
        mut reply: Reply,
    ) -> Result<Reply, EngineError> {
        let denied = |filter: Option<&PathsFilter>| -> Result<BTreeSet<String>, EngineError> {
            let (mounts, namespaces) = filter.map(|filter| self.denied_by(filter)).transpose()?.unwrap_or_default();
            Ok(&mounts | &namespaces)
        };
        if before.is_none() && after.is_some() && self.gate.has_auto_failover() {
            reply =
                reply.warn(format!("{id:?} can no longer replace the primary or confirm its writes, which can end automatic failover."));
        }
        let before = denied(before)?;
        let after = denied(after)?;
        let router = self.mounts.router().map_err(|error| EngineError::Unavailable(error.to_string()))?;
        let logins = router.all().filter(|mounted| mounted.class == MountClass::Auth && mounted.mount.scope == Scope::Shared);
        let logins = Vec::from_iter(logins.filter(|mounted| mounted.row.kind != "token").map(|mounted| &mounted.mount.path));
        if logins.iter().all(|path| after.contains(*path)) && !logins.iter().all(|path| before.contains(*path)) {
            reply = reply.warn(format!("{id:?} loses its last shared auth method: without a local one, nobody can log in there."));
        }
        let removed = Vec::from_iter(&after - &before);
        let added = Vec::from_iter(&before - &after);
        if !removed.is_empty() {
            reply = reply.warn(format!(
                "The secondary {id:?} loses its copy of {}. It revokes its leases and tokens there, and keeps its local data.",
                removed.join(", ")
            ));
        }
        if !added.is_empty() {
            reply = reply.warn(format!("The secondary {id:?} receives {}.", added.join(", ")));
        }
        Ok(dry_run::instead_of(Reply {
            warnings: reply.warnings,
            ..Reply::json(json!({ "removed_paths": removed, "added_paths": added }))
        }))
    }

    /// The shared mounts and the namespaces that `filter` does not select.
    fn denied_by(&self, filter: &PathsFilter) -> Result<(BTreeSet<String>, BTreeSet<String>), EngineError> {
        let router = self.mounts.router().map_err(|error| EngineError::Unavailable(error.to_string()))?;
        let mounts = router.all().filter(|mounted| mounted.mount.scope == Scope::Shared).map(|mounted| mounted.mount.path.clone());
        let namespaces = self.ctx.namespaces()?;
        let namespaces = namespaces.below("").map(|entry| entry.namespace.path.clone());
        Ok((
            mounts.filter(|path| !filter.selects_mount(path)).collect(),
            namespaces.filter(|path| !filter.selects_namespace(path)).collect(),
        ))
    }

    /// Returns the mounts and namespaces that a secondary does not get.
    pub(crate) fn read_dynamic_filter(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let id = self.filtered_id(call, txn)?;
        let Some(SecondaryFilter { filter, .. }) = self.filters.filter_of(id).map_err(EngineError::Unavailable)? else {
            return Ok(Reply::not_found());
        };
        let (mounts, namespaces) = self.denied_by(&filter)?;
        Ok(Reply::json(json!({ "dynamic_filtered_mounts": mounts, "dynamic_filtered_namespaces": namespaces })))
    }

    /// Returns what this secondary does not get. It does not know that itself, so the primary responds, if its policies allow the caller to
    /// read [`Self::read_dynamic_filter`].
    pub(crate) async fn read_own_dynamic_filter(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        if !self.site.role().is_secondary() {
            return Err(self.site.wrong_role("this cluster is not a performance secondary: use primary/dynamic-filter"));
        }
        let path = format!("{}/primary/dynamic-filter/{}", self.site.api_path(), call.captures.get("id"));
        let request = PrimaryWriteRequest { path, wrap_ttl: None, ..PrimaryWriteRequest::of(call.request, call.caller) };
        let response = self.divergence.upstream().to_primary(request).await;
        let response = response.map_err(|error| EngineError::Unavailable(error.to_string()))?;
        match response.status {
            404 if response.errors.is_empty() => Ok(Reply::not_found()),
            400.. => Err(EngineError::Invalid(format!("the primary rejected the request: {}", response.errors.join("; ")))),
            _ => Ok(Reply::data(response.data.unwrap_or_default())),
        }
    }

    /// The id in the path of the request.
    fn filtered_id<'c>(&self, call: &'c Call<'_>, txn: &Txn) -> Result<&'c str, EngineError> {
        match call.captures.get("id") {
            _ if !txn.reader().role_in(WalLog::Performance).is_primary() => Err(self.site.no_primary()),
            "" => Err(cannot("missing the id of the secondary")),
            id => Ok(id),
        }
    }

    fn state_of(&self, path: &str) -> Result<PathState, EngineError> {
        let namespaces = self.ctx.namespaces()?;
        let namespace = namespaces.of_path(path);
        if namespace.path == path {
            return Ok(PathState::Exists);
        }
        let router = self.mounts.router().map_err(|error| EngineError::Unavailable(error.to_string()))?;
        Ok(match router.at(&namespace.id, &path[namespace.path.len()..]) {
            Some(mounted) if mounted.is_local() => PathState::Local,
            Some(_) => PathState::Exists,
            None => PathState::Missing,
        })
    }
}

/// Returns `rules` with the fields of the request. A missing field keeps its value: a default would turn a deny list into an allow list.
fn requested_rules(call: &Call<'_>, mut rules: PathsFilter) -> Result<PathsFilter, EngineError> {
    match call.data().text("mode")?.as_deref() {
        None => {}
        Some("allow") => rules.mode = FilterMode::Allow,
        Some("deny") => rules.mode = FilterMode::Deny,
        Some(other) => return Err(cannot(&format!("mode must be \"allow\" or \"deny\", not {other:?}"))),
    }
    if let Some(paths) = call.data().texts("paths")? {
        if paths.len() > PATHS_MAX {
            return Err(cannot(&format!("a filter has at most {PATHS_MAX} paths")));
        }
        rules.paths = paths.iter().map(|path| complete(path)).collect::<Result<_, _>>()?;
    }
    Ok(rules)
}

enum PathState {
    Exists,
    Missing,
    Local,
}

/// Returns a path in the form of the mount table: without a leading slash, with a final one.
fn complete(path: &str) -> Result<String, EngineError> {
    let bare = path.trim().trim_matches('/');
    if bare.is_empty() || bare.chars().any(|c| c == '*' || c == '+' || c.is_control()) {
        return Err(cannot(&format!("{path:?} is not the path of a mount or a namespace")));
    }
    let path = format!("{bare}/");
    if PathsFilter::is_reserved(&path) {
        return Err(cannot(&format!("{path:?} is replicated to every secondary")));
    }
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_stored_as_in_the_mount_table() {
        for (given, expected) in [("secret", Some("secret/")), ("/auth/ldap/", Some("auth/ldap/")), ("team/dev/", Some("team/dev/"))] {
            assert_eq!(complete(given).ok().as_deref(), expected, "{given}");
        }
        for given in ["", "/", "sys", "auth/", "auth/token/", "identity/", "cubbyhole/", "kv/*", "a\nb"] {
            assert!(complete(given).is_err(), "{given:?}");
        }
    }
}
