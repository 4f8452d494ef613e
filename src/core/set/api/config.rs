//! Handlers of `sys/replication/config`. A stronger promise is refused unless the set can keep it. A weaker one needs only the primary.

use std::collections::BTreeMap;

use serde_json::json;

use super::description;
use crate::base::{DurabilityGate, NodeCheck, keys};
use crate::mounts::Router;
use crate::set::record::{ReplicationConfig, is_replicated};
use crate::set::site::cannot;
use crate::set::{Replication, dry_run};
use coffer_barrier::Txn;
use coffer_rules::Durability;
use coffer_sdk::{Call, EngineError, Reply};
use coffer_state_machine::WalLog;
use coffer_types::{Scope, object};

pub(super) const MOUNTS_MAX: usize = 256;
/// A secondary could not keep a shorter limit through the failover of a node.
pub(super) const STALENESS_SECS_MIN: u64 = 3;
const DISABLED: &str = "replication is disabled: enable it, and activate a secondary first";
const NO_SECONDARY: &str = "these settings need a DR secondary, or a performance secondary without a paths filter: a filtered site \
                            lacks data. Activate one first";
const SINGLE_SECONDARY: &str = "secondary can confirm writes. While it is away, or after it has replaced this cluster, they are refused.";
const PREFER_SYNC: &str = "With durability=sync, writes continue then, and an automatic failover still loses none.";
const STRICT_MOUNT: &str = "an automatic failover at durability=async could lose writes of a sync-strict mount: set durability=sync, \
                            or lower mount_durability";
const NO_DR: &str = "Tokens, leases and local mounts are lost with their site, unless it has a DR secondary, and so are its certificates \
                     and their revocations. portable=true shares all but local mounts.";

/// The longest `failover_timeout` after which a held request still gets its response within the 60 seconds of Vault's clients.
const HELD_TIMEOUT_MAX: std::time::Duration = std::time::Duration::from_secs(45);
const LONG_TIMEOUT: &str = "Logins and renewals wait for a failover. With a failover_timeout above 45s, most clients time out before.";

impl Replication {
    pub(crate) fn read_config(&self, txn: &mut Txn) -> Result<Reply, EngineError> {
        self.describe_config(&ReplicationConfig::read(txn)?.unwrap_or_default())
    }

    pub(crate) async fn write_config(&self, call: &Call<'_>, dr: &Self) -> Result<Reply, EngineError> {
        let mut txn = self.site.begin()?;
        if !is_replicated(&**txn.reader()) {
            return Err(cannot(DISABLED));
        }
        let before = ReplicationConfig::read(&mut txn)?.unwrap_or_default();
        let mut config = self.updated_config(call, before.clone())?;
        let join_secret = self.update_failover(call, &mut config.failover).await?;
        if let Some(is_intended) = call.data().flag("intended")? {
            config.intent = is_intended.then(|| config.protection());
        }
        if config.has_lossy_failover() && self.mount_levels(&config)?.values().any(|level| *level == Durability::SyncStrict) {
            return Err(cannot(STRICT_MOUNT));
        }
        let is_new_group = config.failover.group.is_some() && before.failover.group.is_none();
        let mut reply = self.describe_config(&config)?;
        if config.is_more_durable_than(&before) || is_new_group {
            reply.warnings = self.check_secondaries(&config)?;
        }
        let is_new_limit = config.max_staleness().is_some() && before.max_staleness().is_none();
        if config.is_more_durable_than(&before) || is_new_limit {
            self.ctx.require_all_nodes(NodeCheck::Responds).await?;
        }
        reply.warnings.extend(self.check_portable(&before, &config).await?);
        reply.warnings.extend(self.prepare_group(call, &before, &config, &join_secret).await?);
        if config.portable.is_in_use() && config.failover.group.as_ref().is_some_and(|group| group.timeout > HELD_TIMEOUT_MAX) {
            reply = reply.warn(LONG_TIMEOUT);
        }
        reply.warnings.extend(self.warn_of_distance(&config.failover)?);
        if dry_run::is_requested(call)? {
            if before.is_more_durable_than(&config) {
                reply = reply.warn("The durability is lowered: a failover can then lose acknowledged writes and revocations.");
            }
            if before.failover.group.is_some() && config.failover.group.is_none() {
                reply = reply.warn("Automatic failover ends: if the primary is lost, writes fail until an operator promotes a site.");
            }
            return Ok(dry_run::instead_of(reply));
        }
        ReplicationConfig::store(&mut txn, Some(&config))?;
        let has_new_limits = config.max_staleness() != before.max_staleness() || config.portable != before.portable;
        if has_new_limits && !self.gate.lacks_primary_lease(Scope::Shared) {
            // Standbys would refuse requests until the next refresh.
            txn.put_json(keys::fresh_at(), &call.now.0);
        }
        if !self.ctx.commit(txn, call.now).await?.is_done() {
            return Err(EngineError::Unavailable("the settings changed concurrently, try again".to_owned()));
        }
        tracing::info!(durability = %config.durability, auto_failover = config.failover.group.is_some(), "replication settings changed");
        reply.warnings.extend(self.await_group(is_new_group).await);
        let (performance, dr) = tokio::join!(self.site.secondaries_behind(), dr.site.secondaries_behind());
        let warning =
            |id| format!("The secondary {id:?} has not received these settings yet. If it is promoted now, it assumes the former ones.");
        Ok(performance.into_iter().chain(dr).map(warning).fold(reply, Reply::warn))
    }

    fn updated_config(&self, call: &Call<'_>, mut config: ReplicationConfig) -> Result<ReplicationConfig, EngineError> {
        if let Some(level) = call.data().text("durability")? {
            config.durability = level.parse().map_err(cannot)?;
        }
        if let Some(levels) = call.data().text_map("mount_durability")? {
            if levels.len() > MOUNTS_MAX {
                return Err(cannot(&format!("mount_durability names {} mounts, the limit is {MOUNTS_MAX}", levels.len())));
            }
            let parse = |(path, level): (&String, &String)| Ok((self.mount_id("mount_durability", path)?, level.parse().map_err(cannot)?));
            config.mount_durability = levels.iter().map(parse).collect::<Result<_, EngineError>>()?;
        }
        if let Some(limit) = call.data().ttl("max_staleness")? {
            let is_zero = call.data().text("max_staleness")?.is_none_or(|text| !text.contains(|c| ('1'..='9').contains(&c)));
            if limit.0 < STALENESS_SECS_MIN && !is_zero {
                return Err(cannot(&format!("max_staleness must be at least {STALENESS_SECS_MIN}s, or 0 for no limit")));
            }
            config.max_staleness_secs = limit.0;
        }
        match call.data().text("outage_unheard")?.as_deref() {
            None => {}
            Some(word @ ("write" | "refuse")) => config.waits_after_outage = word == "refuse",
            Some(_) => return Err(cannot("outage_unheard must be write or refuse")),
        }
        description::update(call, &mut config.description)?;
        self.update_portable(call, &mut config.portable)?;
        Ok(config)
    }

    fn with_router<T>(&self, read: impl FnOnce(&Router) -> T) -> Result<T, EngineError> {
        self.mounts.router().map(|router| read(&router)).map_err(|error| EngineError::Unavailable(error.to_string()))
    }

    pub(super) fn mount_id(&self, field: &str, path: &str) -> Result<String, EngineError> {
        let path = format!("{}/", path.trim_matches('/'));
        let namespaces = self.ctx.namespaces()?;
        let namespace = namespaces.of_path(&path);
        let mounted = self.with_router(|router| router.at(&namespace.id, namespace.relative(&path)).cloned())?;
        let shared = mounted.filter(|mounted| mounted.mount.scope == Scope::Shared);
        shared.map(|mounted| mounted.mount.id.to_string()).ok_or_else(|| cannot(&format!("{field}: no shared mount is at {path:?}")))
    }

    /// The levels of the mounts that still exist, by path.
    fn mount_levels(&self, config: &ReplicationConfig) -> Result<BTreeMap<String, Durability>, EngineError> {
        self.with_router(|router| {
            config.mount_durability.iter().filter_map(|(id, level)| Some((router.by_id(id)?.mount.path.clone(), *level))).collect()
        })
    }

    fn describe_config(&self, config: &ReplicationConfig) -> Result<Reply, EngineError> {
        let mounts = self.mount_levels(config)?;
        let mut data =
            object(json!({ "durability": config.durability, "mount_durability": mounts, "max_staleness": config.max_staleness_secs }));
        data.extend(config.waits_after_outage.then(|| ("outage_unheard".to_owned(), json!("refuse"))));
        data.extend(description::describe(&config.description));
        data.extend(config.failover.describe());
        data.extend(self.describe_portable(&config.portable)?);
        Ok(Reply::data(data))
    }

    /// Checks that secondaries confirm writes now. Returns warnings.
    fn check_secondaries(&self, config: &ReplicationConfig) -> Result<Vec<String>, EngineError> {
        let policy = self.gate.policy();
        if !policy.can_confirm(Scope::Shared) {
            return Err(cannot(NO_SECONDARY));
        }
        let mut warnings = Vec::from_iter((!policy.can_confirm(Scope::Local) && !config.portable.is_enabled).then(|| NO_DR.to_owned()));
        for log in WalLog::ALL.into_iter().filter(|log| !policy.log(*log).in_sync_members.is_empty()) {
            if !self.gate.progress(log).is_in_sync() {
                return Err(EngineError::Unavailable(format!("no {} secondary is in sync: wait until one streams", log.name())));
            }
            if config.is_strict() && policy.log(log).in_sync_members.len() == 1 {
                warnings.push(format!("Only one {} {SINGLE_SECONDARY}", log.name()));
                warnings.extend(config.failover.group.as_ref().map(|_| PREFER_SYNC.to_owned()));
            }
        }
        Ok(warnings)
    }
}
