//! Services of the active node.

use std::sync::Arc;

use super::Services;
use crate::access::oidc::signing_key_rotation;
use crate::access::quota::LeaseCountService;
use crate::access::token::activity::ActivityService;
use crate::audit::AuditDeviceMonitor;
use crate::base::ActiveNodeService;
use crate::history::history_retention;
use crate::jobs::JobRunner;
use crate::maintenance::{CleanupDiscovery, Maintenance};
use crate::mounts::{MountTableService, periodic_functions, root_rotations};
use crate::node::authority::ClusterCaService;
use crate::node::seal::{ShareOperationsReset, keyring_rotation};
use crate::node::usage::UsageMetrics;
use crate::pipeline::Pipeline;
use crate::pipeline::remote::{Reporter, cluster_reports, freshness_checks, shared_credentials, shared_revocations};
use crate::set::{AutoFailoverService, OutageReturnService, ReplicationService, TimelineService};
use crate::snapshots::auto::AutoSnapshotsPart;
use crate::snapshots::{LoadedSnapshotsPart, SnapshotsPart};

impl Services {
    /// Returns the services that run on the active node only, in the order in which they start.
    pub(super) fn active_services(&self, pipeline: &Arc<Pipeline>) -> Vec<Arc<dyn ActiveNodeService>> {
        let maintenance = Arc::new(Maintenance {
            ctx: self.context.clone(),
            jobs: self.jobs.clone(),
            mounts: self.mounts.clone(),
            leases: self.leases.clone(),
            reports: Arc::<Reporter>::downgrade(&pipeline.reporter),
            undos: Arc::<Pipeline>::downgrade(pipeline),
        });
        vec![
            Arc::new(TimelineService::new(self.context.clone())),
            Arc::new(OutageReturnService::new(self.replication.controller.clone(), self.lifecycle.clone(), self.options.after_outage)),
            Arc::new(OutageReturnService::new(self.dr_replication.controller.clone(), self.lifecycle.clone(), self.options.after_outage)),
            Arc::new(ClusterCaService(self.seal.clone())),
            Arc::new(MountTableService(self.mounts.clone())),
            Arc::new(AuditDeviceMonitor::new(self.context.clone(), self.audit.clone())),
            Arc::new(root_rotations(self.mounts.clone())),
            Arc::new(periodic_functions(self.context.clone(), self.mounts.clone(), self.leases.clone(), self.jobs.clone())),
            Arc::new(self.leases.expirer()),
            Arc::new(JobRunner::new(self.jobs.clone(), maintenance.clone())),
            Arc::new(CleanupDiscovery::new(maintenance)),
            self.lockouts.clone(),
            Arc::new(LeaseCountService::new(self.quotas.clone())),
            Arc::new(keyring_rotation(self.context.clone())),
            Arc::new(ShareOperationsReset(self.seal.clone())),
            Arc::new(self.autopilot.clone()),
            Arc::new(signing_key_rotation(self.context.clone())),
            Arc::new(UsageMetrics::new(self.context.clone(), self.options.usage_gauge_period, self.count_labelled())),
            Arc::new(ActivityService::new(self.tokens.activity().clone())),
            Arc::new(SnapshotsPart(self.snapshots.clone())),
            Arc::new(LoadedSnapshotsPart(self.loaded_snapshots.clone())),
            Arc::new(AutoSnapshotsPart(self.auto_snapshots.clone())),
            Arc::new(ReplicationService::new(self.replication.clone(), Arc::new(self.audit_trials.clone()))),
            Arc::new(ReplicationService::new(self.dr_replication.clone(), Arc::new(self.audit_trials.clone()))),
            Arc::new(AutoFailoverService::new(self.replication.supervisor.clone())),
            Arc::new(cluster_reports(pipeline.reporter.clone(), self.jobs.clone())),
            Arc::new(freshness_checks(pipeline.freshness.clone())),
            Arc::new(shared_credentials(pipeline.sites.clone(), self.tokens.clone(), self.jobs.clone())),
            Arc::new(shared_revocations(pipeline.sites.clone(), self.leases.clone())),
            Arc::new(self.secrets_sync.service()),
            Arc::new(history_retention(self.history.clone())),
        ]
    }
}
