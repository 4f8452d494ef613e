//! Cleanup of a namespace that was deleted, or is no longer replicated to this cluster.

use futures::future::join_all;

use super::{Maintenance, POLL_INTERVAL};
use crate::access::lease::OnFailure;
use crate::access::lease::lookup::LeaseRecord;
use crate::access::oidc;
use crate::base::keys;
use crate::history::HistoryReader;
use crate::jobs::ProgressCounter;
use crate::mounts::{MountTombstone, read_rows};
use coffer_sdk::{EngineError, MountClass};
use coffer_types::{NamespaceId, RowKey, Scope};

impl Maintenance {
    pub(super) async fn clean_up_namespace(&self, id: &NamespaceId, path: &str, progress: &ProgressCounter) -> Result<(), EngineError> {
        self.until_repaired().await;
        self.revoke_namespace_leases(id, path, progress).await?;
        self.until_repaired().await;
        let tombstone = keys::namespace_tombstone(id);
        // Also after an undo, which the cached table may not show yet.
        let has_history = HistoryReader::new(&self.ctx, &self.begin()?)?.has_changed(&tombstone)?;
        if has_history || self.ctx.namespaces()?.by_id(id).is_some() {
            return Ok(());
        }
        if !self.is_deleted(id.as_str(), &tombstone)? {
            tracing::warn!(path, %id, "a namespace is no longer replicated here, keeping its local data");
            return Ok(());
        }
        let scopes = self.writable_scopes();
        if scopes.contains(&Scope::Shared) {
            oidc::delete_keys(&self.ctx, id).await?;
        }
        for &scope in &scopes {
            let mount_tombstones = self.disable_mounts(scope, id, path).await?;
            self.delete_rows(&keys::of_namespace(scope, id), progress).await?;
            // Each mount has a job of its own.
            for mount_tombstone in mount_tombstones {
                while self.begin()?.exists(&mount_tombstone)? {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            }
        }
        if scopes.contains(&Scope::Shared) {
            self.delete_tombstone(&tombstone, id.as_str()).await?;
        }
        tracing::info!(path, %id, "deleted namespace is cleaned up");
        Ok(())
    }

    /// The mounts of the namespace are still open, and revoke concurrently. Leases of a new namespace at the same path stay valid.
    async fn revoke_namespace_leases(&self, id: &NamespaceId, path: &str, progress: &ProgressCounter) -> Result<(), EngineError> {
        let is_selected = |lease: &LeaseRecord| {
            let is_own = match lease {
                LeaseRecord::Token(_, entry) => entry.namespace == *id,
                LeaseRecord::Secret(lease) => NamespaceId::in_suffix(&lease.id) == *id,
            };
            is_own && self.ctx.namespaces().is_ok_and(|namespaces| !namespaces.exists_since(id, lease.origin().issued_ms))
        };
        let revoke = |prefix| self.leases.bulk(OnFailure::Continue, progress).revoke_selected(prefix, &is_selected);
        let mut prefixes: Vec<String> = self.mounts.router()?.in_namespace(id).map(|mounted| mounted.mount.path.clone()).collect();
        prefixes.push(format!("{path}auth/token/"));
        let revocations: Vec<_> = prefixes.iter().map(|prefix| revoke(prefix)).collect();
        join_all(revocations).await.into_iter().collect::<Result<(), _>>()?;
        revoke(path).await
    }

    /// Replaces each mount of the namespace by a tombstone. Returns the keys of the tombstones.
    async fn disable_mounts(&self, scope: Scope, id: &NamespaceId, path: &str) -> Result<Vec<RowKey>, EngineError> {
        let mut mounts = Vec::new();
        for class in [MountClass::Secret, MountClass::Auth] {
            mounts.extend(read_rows(&mut self.begin()?, &keys::mounts(scope, id, class))?);
        }
        let disabled = self.ctx.write_each(&mounts, |txn, (location, row)| {
            let tombstone = MountTombstone { namespace: id.clone(), path: [path, &location.full_path()].concat(), row: row.clone() };
            txn.history_notes().is_exempt = true;
            txn.delete(location.row(scope));
            txn.put_json(keys::mount_tombstone(scope, &row.uuid), &tombstone);
            Ok(())
        });
        disabled.await?;
        Ok(mounts.iter().map(|(_, row)| keys::mount_tombstone(scope, &row.uuid)).collect())
    }
}
