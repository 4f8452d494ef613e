//! Bounds the history by age and by bytes. Each cluster trims the scopes that it writes.

mod omission;
mod thinning;
mod trim;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::rows::Window;
use super::{History, HistoryConfig, SCOPES};
use crate::base::history_keys::{self, Stamp};
use crate::base::{LoopService, keys};
use crate::mounts::MountTombstone;
use coffer_barrier::BarrierError;
use coffer_rules::Action;
use coffer_sdk::EngineError;
use coffer_types::{KeyPrefix, NamespaceId, Scope};
use thinning::Writer;

const INTERVAL: Duration = Duration::from_secs(2);
const SCAN_BYTES: usize = 256 * 1024;

/// Bytes by partition.
type Sizes = BTreeMap<String, u64>;

/// Upper bounds of the bytes in each scope. Each count makes one exact.
#[derive(Default)]
pub(super) struct Usage {
    shared: AtomicU64,
    local: AtomicU64,
    node: AtomicU64,
}

impl Usage {
    fn of(&self, scope: Scope) -> &AtomicU64 {
        match scope {
            Scope::Shared => &self.shared,
            Scope::Local => &self.local,
            Scope::Node => &self.node,
        }
    }

    pub fn bytes(&self, scope: Scope) -> u64 {
        self.of(scope).load(Ordering::Relaxed)
    }

    pub fn add(&self, scope: Scope, bytes: usize) {
        self.of(scope).fetch_add(bytes as u64, Ordering::Relaxed);
    }

    fn subtract(&self, scope: Scope, bytes: u64) {
        self.of(scope).update(Ordering::Relaxed, Ordering::Relaxed, |used| used.saturating_sub(bytes));
    }
}

/// Returns the service that trims the history.
pub(crate) fn history_retention(history: Arc<History>) -> LoopService {
    LoopService::new("history", move || {
        let history = history.clone();
        async move { history.run_retention().await }
    })
}

impl History {
    /// Returns about how many bytes of history this cluster has written and not yet removed.
    pub(crate) fn used_bytes(&self) -> u64 {
        SCOPES.iter().map(|scope| self.usage.bytes(*scope)).sum()
    }

    async fn run_retention(&self) {
        let mut counted = [false; SCOPES.len()];
        SCOPES.iter().for_each(|scope| self.usage.subtract(*scope, u64::MAX));
        loop {
            let has_rows = |scope| self.ctx.has_rows(&KeyPrefix::new(scope, history_keys::OWN)).unwrap_or(true);
            if !self.config().is_enabled() && !SCOPES.into_iter().any(has_rows) {
                self.config.changed().await;
                continue;
            }
            for (scope, is_counted) in SCOPES.into_iter().zip(&mut counted) {
                if self.ctx.permits(Action::Prune, scope).is_ok()
                    && let Err(error) = self.maintain(scope, is_counted).await
                {
                    tracing::warn!(%error, ?scope, "failed to trim the history, retrying");
                }
            }
            metrics::gauge!("coffer_history_bytes").set(self.used_bytes() as f64);
            let _ = tokio::time::timeout(INTERVAL, self.config.changed()).await;
        }
    }

    async fn maintain(&self, scope: Scope, is_counted: &mut bool) -> Result<(), EngineError> {
        let (config, start) = self.update_window(scope).await?;
        self.expire(scope, start.max(Stamp::at(config.oldest_time(self.ctx.now())))).await?;
        let bytes_max = config.bytes_max(scope);
        if *is_counted && config.is_enabled() && self.usage.bytes(scope) <= bytes_max {
            return Ok(());
        }
        let used: u64 = self.count(scope).await?.values().sum();
        *is_counted = true;
        // The margins keep counts rare: each follows writes of at least a tenth of the limit.
        if used > bytes_max / 10 * 9 {
            self.shrink(scope, bytes_max / 4 * 3).await?;
        }
        Ok(())
    }

    /// Begins a window after a restore, at a new site, and when history is turned on. Returns the stamp before which no row is needed.
    async fn update_window(&self, scope: Scope) -> Result<(HistoryConfig, Stamp), EngineError> {
        let key = history_keys::window(scope);
        let now = self.next_stamp()?;
        let full_start = Some(now);
        let updated = self.ctx.write(|txn| {
            let config = HistoryConfig::read(txn)?;
            match (config.is_enabled(), txn.get_json::<Window>(&key)?) {
                (true, Some(window)) if window.epoch == config.epoch => {
                    if window.full_start.is_none() {
                        txn.put_json(key.clone(), &Window { full_start, ..window });
                    }
                    return Ok((config, window.start));
                }
                (true, _) => txn.put_json(key.clone(), &Window { epoch: config.epoch, start: now, full_start }),
                (false, Some(_)) => txn.delete(key.clone()),
                (false, None) => {}
            }
            Ok((config, now))
        });
        Ok(updated.await?)
    }

    async fn count(&self, scope: Scope) -> Result<Sizes, BarrierError> {
        let estimate = self.usage.bytes(scope);
        let view = self.ctx.store.reader();
        let mut sizes = BTreeMap::new();
        let mut after = Some(Arc::from(history_keys::OWN));
        while let Some(position) = after.take() {
            let rows = view.rows(scope, Some(&position), SCAN_BYTES)?;
            for (path, stored) in rows.into_iter().take_while(|(path, _)| path.starts_with(history_keys::OWN)) {
                let partition = history_keys::partition_of_history_row(&path).unwrap_or_default();
                *sizes.entry(partition.to_owned()).or_default() += (path.len() + stored.value.len()) as u64;
                after = Some(path);
            }
            tokio::task::yield_now().await;
        }
        self.usage.subtract(scope, estimate);
        self.usage.of(scope).fetch_add(sizes.values().sum(), Ordering::Relaxed);
        Ok(sizes)
    }

    /// Removes repeated overwrites first. Then the namespaces with the most history lose the new names of a loop, or their oldest changes.
    async fn shrink(&self, scope: Scope, target_bytes: u64) -> Result<(), EngineError> {
        let mut sizes = BTreeMap::new();
        let mut excess = 0;
        for writer in [Writer::Caller, Writer::DisplayName] {
            let thinned_before = self.next_stamp()?;
            let estimate = self.usage.bytes(scope);
            self.thin(scope, thinned_before, writer).await?;
            // A script that still loops must not cause an eviction by what it wrote during the thinning.
            let written_since = self.usage.bytes(scope).saturating_sub(estimate);
            sizes = self.count(scope).await?;
            excess = sizes.values().sum::<u64>().saturating_sub(target_bytes + written_since);
            if excess == 0 {
                return Ok(());
            }
        }
        // Other partitions retain disabled mounts and deleted namespaces.
        sizes.retain(|partition, _| partition.ends_with('/'));
        let mut namespaces = self.by_namespace(scope, sizes)?;
        while excess > 0
            && let Some(sizes) = namespaces.values_mut().max_by_key(|sizes| sizes.values().sum::<u64>())
            && let Some((partition, size)) = sizes.iter_mut().filter(|(_, size)| **size > 0).max_by_key(|(_, size)| **size)
        {
            let bytes = excess.min(size.div_ceil(2));
            let mut freed = self.omit_creations(scope, partition, bytes, *size).await?;
            if freed == 0 {
                freed = self.evict(scope, partition, bytes).await?;
            }
            tracing::warn!(partition, bytes = freed, "the history has reached max_bytes, removed changes of a partition");
            metrics::counter!("coffer_history_evicted_bytes_total").increment(freed);
            *size = if freed == 0 { 0 } else { size.saturating_sub(freed) };
            excess = excess.saturating_sub(freed);
        }
        Ok(())
    }

    fn by_namespace(&self, scope: Scope, sizes: Sizes) -> Result<BTreeMap<NamespaceId, Sizes>, EngineError> {
        let router = self.mounts.router()?;
        let mut txn = self.begin()?;
        let mut namespaces: BTreeMap<NamespaceId, Sizes> = BTreeMap::new();
        for (partition, size) in sizes {
            let mount_id = partition.trim_end_matches('/');
            let namespace = match (keys::split_namespace(&partition), router.by_id(mount_id)) {
                (Some((namespace, _)), _) => namespace,
                (None, Some(mounted)) => mounted.mount.namespace.id.clone(),
                (None, None) => {
                    let tombstone: Option<MountTombstone> = txn.get_json(&keys::mount_tombstone(scope, mount_id))?;
                    tombstone.map_or(NamespaceId::ROOT, |tombstone| tombstone.namespace)
                }
            };
            namespaces.entry(namespace).or_default().insert(partition, size);
        }
        Ok(namespaces)
    }
}
