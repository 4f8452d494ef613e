//! Revocation of a local token or lease that another site has. Its id doesn't name that site, so a shared row takes it to all of them.
//!
//! Each site hashes its tokens with a key of its own, so the row has the token itself. Not here: the lifetime of the row
//! (`pipeline::remote::revocations`).

use serde::{Deserialize, Serialize};

use super::LeaseManager;
use super::lookup::{LeaseRecord, find};
use crate::base::{keys, portable};
use crate::jobs::PagedScan;
use coffer_barrier::Txn;
use coffer_crypto::mac::sha256;
use coffer_sdk::EngineError;
use coffer_types::limits::TOKEN_BYTES_MAX;
use coffer_types::{NamespaceId, RowKey, Scope, Secret, Timestamp};

pub(crate) const NOT_UPGRADED: &str = "Other sites revoke their local tokens and leases only after `coffer operator finish-upgrade`. Until \
                                       then, send the request to each site.";

/// The target of a revocation. Applying it again has no effect.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum SharedRevocation {
    Token(String),
    Accessor(String),
    /// A complete id.
    Lease(String),
    /// The leases below the complete `path` that were issued until `at_ms`.
    Prefix {
        path: String,
        at_ms: u64,
    },
}

impl SharedRevocation {
    fn target(&self) -> (&'static str, &str) {
        match self {
            Self::Token(token) => ("token", token),
            Self::Accessor(accessor) => ("accessor", accessor),
            Self::Lease(id) => ("lease", id),
            Self::Prefix { path, .. } => ("prefix", path),
        }
    }

    fn row(&self) -> RowKey {
        let (kind, name) = self.target();
        keys::shared_revocation(&format!("{kind}-{}", hex::encode(sha256(name.as_bytes()))))
    }
}

impl LeaseManager {
    pub(crate) fn has_other_sites(&self) -> bool {
        self.ctx.sites().is_ok_and(|sites| sites.has_other_sites())
    }

    /// Reports whether another site may have the lease `id`, although this one lacks it.
    pub(crate) fn may_be_at_other_site(&self, id: &str) -> bool {
        self.has_other_sites() && !portable::is_portable(id) && !self.mounts.is_local_path(id)
    }

    /// Reports whether the set has other sites, and one of them may run a release that ignores a [`SharedRevocation`].
    pub(crate) fn awaits_upgrade(&self) -> Result<bool, EngineError> {
        Ok(self.has_other_sites() && !self.ctx.is_upgraded()?)
    }

    /// Passes a revocation on to the other sites, if there are any. Returns a warning if they don't receive it.
    pub(crate) async fn share_revocation(&self, txn: &mut Txn, revocation: &SharedRevocation) -> Result<Option<&'static str>, EngineError> {
        let (_, name) = revocation.target();
        // This site has all portable ids, and no site has issued a longer one.
        if !self.has_other_sites() || portable::is_portable(name) || name.len() > TOKEN_BYTES_MAX {
            return Ok(None);
        }
        if self.awaits_upgrade()? {
            return Ok(Some(NOT_UPGRADED));
        }
        // The transaction of a forwarded request can't change the local rows of the primary.
        self.apply_revocation(revocation).await?;
        txn.put_json(revocation.row(), revocation);
        txn.mark_critical();
        Ok(None)
    }

    /// Revokes the tokens of this site that `revocation` names, and passes its leases to the expiration queue.
    pub(crate) async fn apply_revocation(&self, revocation: &SharedRevocation) -> Result<(), EngineError> {
        let revoke_one = |txn: &mut Txn| {
            let key = match revocation {
                SharedRevocation::Token(token) => Some(self.tokens.hash_token(txn, &Secret::new(token.clone()))?),
                SharedRevocation::Accessor(accessor) => {
                    self.tokens.by_accessor(txn, &NamespaceId::in_suffix(accessor), accessor, Timestamp(0))?.map(|token| token.key)
                }
                SharedRevocation::Lease(id) => return self.end_local_lease(txn, id, u64::MAX),
                SharedRevocation::Prefix { path, at_ms } => return self.end_local_lease(txn, path.trim_end_matches('/'), *at_ms),
            };
            Ok(key.filter(|key| !portable::is_portable(key)).map_or(Ok(()), |key| self.tokens.revoke(txn, &key, self.ctx.now()))?)
        };
        self.ctx.write(revoke_one).await?;
        let SharedRevocation::Prefix { path, at_ms } = revocation else { return Ok(()) };
        let until_ms = at_ms.saturating_add(u64::try_from(self.ctx.sites()?.clock_skew().as_millis()).unwrap_or(0));
        let rows = keys::leases(Scope::Local, path);
        let mut scan = PagedScan::new(&self.ctx, &rows);
        while let Some(page) = scan.next_page().await? {
            let ids = Vec::from_iter(page.iter().filter_map(|row| keys::split_lease(&row.path)));
            self.ctx.write_each(&ids, |txn, id| self.end_local_lease(txn, id, until_ms)).await?;
        }
        Ok(())
    }

    fn end_local_lease(&self, txn: &mut Txn, id: &str, issued_until_ms: u64) -> Result<(), EngineError> {
        let now = self.ctx.now();
        match find(txn, id)?.filter(|lease| !portable::is_portable(id) && lease.origin().issued_ms <= issued_until_ms) {
            Some(LeaseRecord::Token(key, _)) => self.tokens.revoke_tree(txn, &key, now, 1)?,
            Some(LeaseRecord::Secret(lease)) if lease.expires_ms > now.0 => Self::expire_now(txn, id, now)?,
            Some(LeaseRecord::Secret(_)) | None => {}
        }
        Ok(())
    }
}
