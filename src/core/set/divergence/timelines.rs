//! Begins the [`Timelines`] of a primary, and copies them on a secondary.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;

use super::Reconciler;
use crate::base::{ActiveNodeService, BackgroundTask, NodeContext, StartError, WriteError, keys};
use crate::set::record::Timelines;
use coffer_sdk::EngineError;
use coffer_state_machine::{DivergencePoint, WalLog};
use coffer_types::WalIndex;

const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Begins a timeline when this process first becomes the active node of a primary. Must start before any service that writes.
pub struct TimelineService {
    ctx: Arc<NodeContext>,
    has_begun: AtomicBool,
    retries: BackgroundTask,
}

impl TimelineService {
    pub(crate) fn new(ctx: Arc<NodeContext>) -> Self {
        Self { ctx, has_begun: AtomicBool::new(false), retries: BackgroundTask::default() }
    }
}

#[async_trait]
impl ActiveNodeService for TimelineService {
    fn name(&self) -> &'static str {
        "timelines"
    }

    fn runs_on_dr_secondary(&self) -> bool {
        true
    }

    async fn start(&self) -> Result<(), StartError> {
        if self.has_begun.load(Ordering::SeqCst) {
            return Ok(());
        }
        let ctx = self.ctx.clone();
        let own_logs = WalLog::ALL.into_iter().filter(|log| ctx.store.role_in(*log).is_primary());
        let ends = Vec::from_iter(own_logs.map(|log| (log, ctx.store.positions().of(log).wal)));
        let Err(error) = begin(&ctx, &ends).await else {
            self.has_begun.store(true, Ordering::SeqCst);
            return Ok(());
        };
        // A node with a full disk must still serve reads.
        tracing::warn!(%error, "failed to begin a timeline, retrying");
        self.retries.start(async move {
            while begin(&ctx, &ends).await.is_err() {
                tokio::time::sleep(RETRY_DELAY).await;
            }
        });
        Ok(())
    }

    async fn stop(&self) {
        self.retries.stop().await;
    }
}

async fn begin(ctx: &NodeContext, ends: &[(WalLog, WalIndex)]) -> Result<(), WriteError> {
    let written = ctx.write_each(ends, |txn, (log, end)| {
        let mut timelines: Timelines = txn.get_json(&keys::timelines(*log))?.unwrap_or_default();
        timelines.begin(*end, ctx.now());
        txn.put_json(keys::timelines(*log), &timelines);
        Ok(())
    });
    written.await
}

/// `None` if the caller has no timelines of the primary.
fn decode(encoded: &[u8]) -> Result<Option<Timelines>, EngineError> {
    if encoded.is_empty() {
        return Ok(None);
    }
    serde_json::from_slice(encoded).map(Some).map_err(|_| EngineError::Unavailable("the primary cannot read its timelines".to_owned()))
}

impl Reconciler {
    fn timelines(&self) -> Result<Option<Timelines>, EngineError> {
        Ok(self.site.begin()?.get_json(&keys::timelines(self.log))?)
    }

    /// Encodes the timelines for secondaries. An unreadable list becomes `null`, which makes the secondary retry.
    pub fn encode_timelines(&self) -> Bytes {
        let timelines = self.timelines().map(Option::unwrap_or_default).ok();
        serde_json::to_vec(&timelines).expect("numbers are JSON").into()
    }

    /// Replaces the timelines of this secondary with those of its primary.
    ///
    /// # Errors
    /// If they are not stored. Then no record may be applied.
    pub async fn copy_timelines(&self, encoded: &[u8]) -> Result<(), EngineError> {
        let theirs = decode(encoded)?;
        if theirs == self.timelines()? {
            return Ok(());
        }
        let copied = self.ctx.write(|txn| {
            match &theirs {
                Some(theirs) => txn.put_json(keys::timelines(self.log), theirs),
                None => txn.delete(keys::timelines(self.log)),
            }
            Ok(())
        });
        Ok(copied.await?)
    }

    /// Finds the record to which the primary was rolled back, if this secondary has later ones.
    pub(super) fn find_rollback(&self, encoded: &[u8]) -> Result<DivergencePoint, EngineError> {
        let Some((ours, theirs)) = self.timelines()?.zip(decode(encoded)?) else { return Ok(DivergencePoint::Unknown) };
        Ok(ours.divergence_from(&theirs, self.ctx.store.positions().of(self.log).wal))
    }
}
