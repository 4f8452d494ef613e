//! Exports the findings as a gauge, for alerts.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use coffer_health::{Finding, Report, Set};
use coffer_sdk::EngineError;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::HealthReporter;
use crate::base::NodeState;
use crate::set::{HealthScope, HealthSource};

const FINDING: &str = "coffer_health_finding";
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

/// The labels `set`, `finding`, `site` and `node`. All sites of a set export the same ones.
type Labels = [String; 4];

/// The findings whose gauge is 1.
#[derive(Default)]
struct FindingGauges(BTreeSet<Labels>);

impl FindingGauges {
    fn replace(&mut self, current: BTreeSet<Labels>) {
        for labels in self.0.union(&current) {
            let [set, finding, site, node] = labels.clone();
            let gauge = metrics::gauge!(FINDING, "set" => set, "finding" => finding, "site" => site, "node" => node);
            gauge.set(f64::from(current.contains(labels)));
        }
        self.0 = current;
    }
}

impl HealthReporter {
    /// Refreshes the report and the gauges while this node is active, and checks the destinations of backups, until `stop`.
    pub async fn monitor(self: Arc<Self>, mut node_state: watch::Receiver<NodeState>, stop: CancellationToken) {
        let mut gauges = FindingGauges::default();
        let terms = async {
            while node_state.wait_for(|state| *state == NodeState::Active).await.is_ok() {
                tokio::select! {
                    () = self.refresh(&mut gauges) => {}
                    () = until_inactive(&mut node_state) => {}
                }
                gauges.replace(BTreeSet::new());
                *self.latest.lock() = None;
            }
        };
        stop.run_until_cancelled(futures::future::join(terms, self.deps.auto_snapshots.check_destinations())).await;
    }

    async fn refresh(&self, gauges: &mut FindingGauges) {
        loop {
            tokio::time::sleep(REPORT_INTERVAL).await;
            match self.monitored_report().await {
                Ok(report) => {
                    let role = self.deps.ctx.store.role();
                    let set = role.set().map_or_else(|| report.set.observer.clone(), ToString::to_string);
                    let labels = |Finding { name, site, node, .. }| [set.clone(), name, site.unwrap_or_default(), node.unwrap_or_default()];
                    gauges.replace(report.problems().cloned().map(labels).collect());
                }
                Err(error) => {
                    *self.latest.lock() = None;
                    tracing::warn!(%error, "failed to collect the health report");
                }
            }
        }
    }

    /// Most sites of a large set have only their own findings, which need no other facts than those of the primary.
    async fn monitored_report(&self) -> Result<Arc<Report>, EngineError> {
        let replication = &self.deps.replication;
        if replication.monitors_set()? {
            return self.report().await;
        }
        *self.latest.lock() = None;
        let observer = self.own_id()?;
        let (own, primary) = tokio::try_join!(self.sites(HealthScope::Copies), replication.primary_health())?;
        let mut report = Report::of(Set { observer: observer.clone(), now_ms: self.deps.ctx.now().0, sites: [own, primary].concat() });
        report.findings.retain(|finding| finding.site.as_ref() == Some(&observer));
        Ok(Arc::new(report))
    }
}

async fn until_inactive(node_state: &mut watch::Receiver<NodeState>) {
    let _ = node_state.wait_for(|state| *state != NodeState::Active).await;
}
