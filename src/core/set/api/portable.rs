//! The fields of `sys/replication/config` for portable tokens, leases and certificates, and what the loss of a site would still cost.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::config::{MOUNTS_MAX, STALENESS_SECS_MIN};
use crate::base::NodeCheck;
use crate::base::keys;
use crate::set::Replication;
use crate::set::protocol::LocalData;
use crate::set::record::{PortableSettings, ReplicationConfig};
use crate::set::site::cannot;
use coffer_barrier::Txn;
use coffer_crypto::aead::KEY_BYTES;
use coffer_crypto::entropy::random_secret;
use coffer_rules::Action;
use coffer_sdk::{Call, EngineError};
use coffer_types::{Scope, go_duration, object};

/// Limits of what a site reports of its local data.
const COUNTED_MAX: usize = 10_000;
const LISTED_MAX: usize = 20;

const NO_SET: &str = "portable tokens need performance replication: a DR secondary has all tokens and leases without them";
const COST: &str = "Logins, renewals, revocations and new leases and certificates now take a round trip to the primary, and wait for a \
                    second site. Existing tokens and leases stay local.";
const TRUST: &str = "Every site can now create tokens that are valid at the others.";
const NO_FAILOVER: &str = "Without auto_failover, portable leases are neither renewed nor revoked while the primary or all of its \
                           unfiltered secondaries are away.";

impl Replication {
    pub(super) fn update_portable(&self, call: &Call<'_>, settings: &mut PortableSettings) -> Result<(), EngineError> {
        settings.is_enabled = call.data().flag("portable")?.unwrap_or(settings.is_enabled);
        if let Some(mounts) = call.data().text_map("mount_portable")? {
            if mounts.len() > MOUNTS_MAX {
                return Err(cannot(&format!("mount_portable names {} mounts, the limit is {MOUNTS_MAX}", mounts.len())));
            }
            settings.mounts.clear();
            for (path, flag) in &mounts {
                let is_portable = flag.parse().map_err(|_| cannot(&format!("mount_portable: {path:?} must be true or false")))?;
                settings.mounts.insert(self.mount_id("mount_portable", path)?, is_portable);
            }
        }
        if let Some(limit) = call.data().ttl("portable_max_staleness")? {
            if limit.0 < STALENESS_SECS_MIN {
                return Err(cannot(&format!("portable_max_staleness must be at least {STALENESS_SECS_MIN}s")));
            }
            settings.max_staleness_secs = limit.0;
        }
        Ok(())
    }

    /// Checks that the set can share credentials, if `config` begins that. Returns the costs as warnings.
    pub(super) async fn check_portable(&self, before: &ReplicationConfig, config: &ReplicationConfig) -> Result<Vec<String>, EngineError> {
        if before.portable.is_in_use() || !config.portable.is_in_use() {
            return Ok(Vec::new());
        }
        if self.site.role().set().is_none() {
            return Err(cannot(NO_SET));
        }
        self.ctx.require_all_nodes(NodeCheck::Responds).await?;
        let limit = go_duration(config.portable.max_staleness());
        let staleness =
            format!("A site that is cut off accepts portable tokens for {limit}, also revoked ones. Its logins get local tokens.");
        let mut warnings = vec![COST.to_owned(), staleness, TRUST.to_owned()];
        warnings.extend(config.failover.group.is_none().then(|| NO_FAILOVER.to_owned()));
        Ok(warnings)
    }

    pub(super) fn describe_portable(&self, settings: &PortableSettings) -> Result<Map<String, Value>, EngineError> {
        let router = self.mounts.router()?;
        let mounts: BTreeMap<_, _> = settings.mounts.iter().filter_map(|(id, flag)| Some((&router.by_id(id)?.mount.path, flag))).collect();
        Ok(object(
            json!({ "portable": settings.is_enabled, "mount_portable": mounts, "portable_max_staleness": settings.max_staleness_secs }),
        ))
    }

    /// On a primary, generates the set's key of batch tokens if it is missing or exposed.
    pub(crate) async fn ensure_shared_key(&self) {
        if self.site.is_dr() || !self.site.role().is_primary() || self.ctx.permits(Action::AcceptWrite, Scope::Shared).is_err() {
            return;
        }
        let key = keys::shared_batch_token_key();
        let stored = self.ctx.write(|txn| {
            if !txn.exists(&key)? || txn.exists(&keys::shared_key_exposed())? {
                self.replace_shared_key(txn);
                txn.delete(keys::shared_key_exposed());
            }
            Ok(())
        });
        if let Err(error) = stored.await {
            tracing::warn!(%error, "failed to store the shared key of batch tokens, retrying");
        }
    }

    /// Keeps a revoked site from creating batch tokens. Its revocation may be what ends a pause of shared writes, so it never waits.
    pub(super) fn revoke_shared_key(&self, txn: &mut Txn) -> Result<(), EngineError> {
        if txn.exists(&keys::shared_batch_token_key())? {
            match self.ctx.permits(Action::AcceptWrite, Scope::Shared) {
                Ok(()) => self.replace_shared_key(txn),
                Err(_) => txn.put_json(keys::shared_key_exposed(), &true),
            }
        }
        Ok(())
    }

    fn replace_shared_key(&self, txn: &mut Txn) {
        txn.put(keys::shared_batch_token_key(), random_secret(self.ctx.entropy.as_ref(), KEY_BYTES));
    }

    /// Returns what only this site has.
    pub(super) fn local_data(&self, txn: &Txn) -> Result<LocalData, EngineError> {
        let router = self.mounts.cached_router();
        let mounts = router.all().filter(|mounted| mounted.is_local() && mounted.row.uuid != keys::CUBBYHOLE_ID);
        let mounts: Vec<String> = mounts.take(LISTED_MAX).map(|mounted| mounted.mount.path.clone()).collect();
        let tokens = txn.stored_paths(&keys::tokens(Scope::Local), None, COUNTED_MAX)?.len();
        let mut leases = 0;
        for index in [keys::leases_by_token(Scope::Local), keys::local_leases_of_portable_tokens()] {
            leases += txn.stored_paths(&index, None, COUNTED_MAX)?.len();
        }
        let is_truncated = mounts.len() == LISTED_MAX || tokens.max(leases) >= COUNTED_MAX;
        Ok(LocalData { mounts, tokens, leases, is_truncated })
    }
}
