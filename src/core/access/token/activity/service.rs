//! Stores new clients, and deletes months whose retention has expired, while this node is active.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use super::{ActivityConfig, ActivityLog, SeenClients};
use crate::base::{ActiveNodeService, BackgroundTask, StartError, WriteError, keys};
use coffer_barrier::BarrierError;
use coffer_types::limits::PAGE_NAMES_MAX;
use coffer_types::{KeyPrefix, Month, RowKey, Scope, Secret};

/// Interval between two writes. Without new clients, nothing is written.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);

/// Stores client counts while this node is active.
pub struct ActivityService {
    log: Arc<ActivityLog>,
    task: BackgroundTask,
}

impl ActivityService {
    /// Creates the service without starting it.
    pub fn new(log: Arc<ActivityLog>) -> Self {
        Self { log, task: BackgroundTask::default() }
    }
}

#[async_trait]
impl ActiveNodeService for ActivityService {
    fn name(&self) -> &'static str {
        "activity"
    }

    async fn start(&self) -> Result<(), StartError> {
        let log = self.log.clone();
        self.task.start(async move {
            loop {
                tokio::time::sleep(SAVE_INTERVAL).await;
                // A secondary that is being filled has no clients yet.
                if log.context.store.capabilities().may_write(Scope::Local)
                    && let Err(error) = log.save().await
                {
                    tracing::warn!(%error, "client counts are not stored yet");
                }
            }
        });
        Ok(())
    }

    async fn stop(&self) {
        self.task.stop().await;
        // Another node may store clients and settings now.
        self.log.clear();
    }
}

impl ActivityLog {
    /// Stores new clients and deletes expired months. If counting is disabled, deletes the clients of the current month.
    ///
    /// Must not run concurrently, because each call removes the rows that it has stored from memory.
    ///
    /// # Errors
    /// See [`WriteError`]. The next call continues.
    pub(super) async fn save(&self) -> Result<(), WriteError> {
        let config = ActivityConfig::read(&mut self.context.begin()?)?;
        let month = Month::of(self.context.now());
        if !config.counts() {
            self.clear();
            self.delete(&keys::active_clients_in(month), None).await?;
        }
        while let Some(rows) = self.next_unsaved() {
            let store = self.context.write(|txn| {
                for row in &rows {
                    if !txn.exists(row)? {
                        txn.put(row.clone(), Secret::new(Vec::new()));
                    }
                }
                Ok(())
            });
            store.await?;
            self.seen_mut().unsaved.drain(..rows.len());
        }
        self.delete(&keys::active_clients(), Some(self.oldest_retained(config))).await
    }

    fn next_unsaved(&self) -> Option<Vec<RowKey>> {
        let seen = self.seen();
        let rows: Vec<RowKey> = seen.unsaved.iter().take(PAGE_NAMES_MAX).cloned().collect();
        (!rows.is_empty()).then_some(rows)
    }

    fn clear(&self) {
        *self.seen_mut() = SeenClients::default();
    }

    /// Deletes the rows below `under`, or only those of months before `before`, page by page.
    async fn delete(&self, under: &KeyPrefix, before: Option<Month>) -> Result<(), WriteError> {
        let end = before.map(|month| keys::active_clients_in(month).path);
        loop {
            let stored = self.context.store.reader().list(under, None, PAGE_NAMES_MAX).map_err(BarrierError::from)?;
            let expired: Vec<RowKey> = stored
                .into_iter()
                .filter(|path| end.as_deref().is_none_or(|end| **path < *end))
                .map(|path| RowKey::new(under.scope, path))
                .collect();
            if expired.is_empty() {
                return Ok(());
            }
            let delete = self.context.write(|txn| {
                expired.iter().for_each(|row| txn.delete(row.clone()));
                Ok(())
            });
            delete.await?;
        }
    }
}
