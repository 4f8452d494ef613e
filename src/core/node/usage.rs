//! Usage metrics: number of tokens, leases, entities, secrets, and rows that a new primary lacks. The active node counts them at intervals, outside of
//! requests.
//!
//! Not here: expiration (`access::lease`).

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::time::MissedTickBehavior;

use crate::base::{ActiveNodeService, BackgroundTask, NodeContext, StartError, identity_keys, keys, portable};
use coffer_pool::run_blocking;
use coffer_storage::{ReadView, StorageError};
use coffer_types::limits::PAGE_NAMES_MAX;
use coffer_types::{KeyPrefix, NamespaceId};

/// Default interval of counts. A count reads every name, which takes a fraction of a second for a quarter of a million names.
pub const USAGE_GAUGE_PERIOD_DEFAULT: Duration = Duration::from_secs(300);
/// Maximum number of exported series of a metric, as in Vault (`maximum_gauge_cardinality`). The largest ones are exported.
const SERIES_MAX: usize = 500;

/// Returns the metrics without labels, with the rows that each one counts in `namespaces`.
fn counted(namespaces: &[NamespaceId]) -> [(&'static str, Vec<KeyPrefix>); 4] {
    [
        ("vault.identity.num_entities", namespaces.iter().map(identity_keys::entities).collect()),
        ("vault.expire.num_leases", portable::SCOPES.map(|scope| keys::leases(scope, "")).into()),
        ("vault.expire.num_irrevocable_leases", portable::SCOPES.map(keys::irrevocable_leases).into()),
        ("vault.replication.diverged_rows", vec![keys::diverged()]),
    ]
}

fn count_all(reader: &dyn ReadView, namespaces: &[NamespaceId]) -> [(&'static str, Result<u32, StorageError>); 4] {
    counted(namespaces).map(|(name, rows)| (name, rows.iter().map(|under| count(reader, under)).sum()))
}

/// Names and values of the labels of one series.
pub type Labels = Vec<(&'static str, String)>;

/// Values of one metric by their labels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LabelledCounts {
    metric: &'static str,
    counts: BTreeMap<Labels, u32>,
}

impl LabelledCounts {
    /// Creates a metric without series.
    pub fn new(metric: &'static str) -> Self {
        Self { metric, counts: BTreeMap::new() }
    }

    /// Adds `count` to the series with these labels.
    pub fn add(&mut self, labels: Labels, count: u32) {
        let sum = self.counts.entry(labels).or_default();
        *sum = sum.saturating_add(count);
    }

    /// Exports the largest values. Those of `previous` that are gone get no value.
    fn export(&mut self, previous: Option<&Self>) {
        let mut sorted: Vec<(Labels, u32)> = std::mem::take(&mut self.counts).into_iter().collect();
        sorted.sort_by_key(|(_, count)| Reverse(*count));
        self.counts.extend(sorted.into_iter().take(SERIES_MAX));
        for labels in previous.into_iter().flat_map(|previous| previous.counts.keys()).filter(|labels| !self.counts.contains_key(*labels)) {
            metrics::gauge!(self.metric, labels).set(f64::NAN);
        }
        for (labels, count) in &self.counts {
            metrics::gauge!(self.metric, labels).set(f64::from(*count));
        }
    }
}

/// Counts what other parts of the core store. Called on a blocking thread.
pub type CountLabelled = Arc<dyn Fn() -> Result<Vec<LabelledCounts>, String> + Send + Sync>;

/// Service of the active node that counts the rows.
pub struct UsageMetrics {
    context: Arc<NodeContext>,
    period: Duration,
    count_labelled: CountLabelled,
    exported: Arc<Mutex<Vec<LabelledCounts>>>,
    task: BackgroundTask,
}

impl UsageMetrics {
    /// Creates the service without starting it.
    pub fn new(context: Arc<NodeContext>, period: Duration, count_labelled: CountLabelled) -> Self {
        Self { context, period, count_labelled, exported: Arc::default(), task: BackgroundTask::default() }
    }
}

/// Exports new values, and stores them in `exported`.
fn export(exported: &Mutex<Vec<LabelledCounts>>, mut now: Vec<LabelledCounts>) {
    let mut exported = exported.lock();
    for counts in &mut now {
        let previous = exported.iter().find(|previous| previous.metric == counts.metric);
        counts.export(previous);
    }
    *exported = now;
}

#[async_trait]
impl ActiveNodeService for UsageMetrics {
    fn name(&self) -> &'static str {
        "usage"
    }

    async fn start(&self) -> Result<(), StartError> {
        let (context, count_labelled, exported) = (self.context.clone(), self.count_labelled.clone(), self.exported.clone());
        let mut tick = tokio::time::interval(self.period);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        self.task.start(async move {
            loop {
                tick.tick().await;
                let (reader, count_labelled) = (context.store.reader(), count_labelled.clone());
                // A sealed node has no table of namespaces, and soon no task.
                let Ok(namespaces) = context.namespaces() else { continue };
                let others = namespaces.below("").map(|entry| entry.namespace.id.clone());
                let ids: Vec<NamespaceId> = std::iter::once(NamespaceId::ROOT).chain(others).collect();
                let counting = run_blocking(move || (count_all(reader.as_ref(), &ids), count_labelled()));
                let Ok((counts, labelled)) = counting.await else { return };
                for (name, count) in counts {
                    match count {
                        Ok(count) => metrics::gauge!(name).set(f64::from(count)),
                        Err(error) => tracing::warn!(%error, name, "failed to count rows for a metric"),
                    }
                }
                match labelled {
                    Ok(labelled) => export(&exported, labelled),
                    // A node that is being sealed can't decrypt its tokens.
                    Err(why) => tracing::debug!(why, "failed to count tokens and secrets for metrics"),
                }
            }
        });
        Ok(())
    }

    async fn stop(&self) {
        self.task.stop().await;
        // Only the active node counts.
        counted(&[]).into_iter().for_each(|(name, _)| metrics::gauge!(name).set(f64::NAN));
        let none = |counts: &LabelledCounts| LabelledCounts::new(counts.metric);
        let none = self.exported.lock().iter().map(none).collect();
        export(&self.exported, none);
    }
}

/// Number of rows below `under`. Reads every key in pages, so call it on a blocking thread.
///
/// # Errors
/// If storage cannot be read.
pub(crate) fn count(reader: &dyn ReadView, under: &KeyPrefix) -> Result<u32, StorageError> {
    let (mut count, mut after) = (0, None::<Arc<str>>);
    loop {
        let names = reader.list(under, after.as_deref(), PAGE_NAMES_MAX)?;
        count += u32::try_from(names.len()).unwrap_or(u32::MAX);
        match names.last() {
            Some(last) if names.len() == PAGE_NAMES_MAX => after = Some(last.clone()),
            _ => return Ok(count),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_values_of_a_label_are_exported() {
        let counts = (0..600_u32).map(|n| (vec![("policy", n.to_string())], n)).collect();
        let exported = Mutex::default();
        export(&exported, vec![LabelledCounts { metric: "m", counts }]);
        let exported = exported.into_inner();
        assert_eq!((exported[0].counts.len(), exported[0].counts.values().min()), (SERIES_MAX, Some(&100)));
    }
}
