//! The parts of the request pipeline, each with the services that it calls.

use std::sync::Arc;

use tokio::sync::watch;

use super::Services;
use crate::api::CoreEndpoints;
use crate::base::{ErrorStatus, Rounds, SiteSet, TaskAuditor};
use crate::pipeline::Pipeline;
use crate::pipeline::admission::{Admission, AdmissionController};
use crate::pipeline::prepare::{Auditor, Preparer};
use crate::pipeline::remote::{ClientIndexes, CommitSender, Freshness, PrimaryForwarder, Reporter, Sites};
use crate::pipeline::stages::{EventPublisher, Handlers, Logins, Stages};
use coffer_types::WalIndex;

impl Services {
    pub(super) fn pipeline(
        &self,
        endpoints: Arc<CoreEndpoints>,
        applied: watch::Receiver<WalIndex>,
        error_status: ErrorStatus,
    ) -> Arc<Pipeline> {
        let auditor = Arc::new(Auditor {
            context: self.context.clone(),
            mounts: self.mounts.clone(),
            audit: self.audit.clone(),
            settings: self.settings.clone(),
            error_status,
        });
        let preparer = Arc::new(Preparer {
            context: self.context.clone(),
            mounts: self.mounts.clone(),
            endpoints,
            tokens: self.tokens.clone(),
            dr_tokens: self.dr_tokens.clone(),
            policies: self.policies.clone(),
            identities: self.identities.clone(),
            replication: self.replication.clone(),
            gate: self.gate.clone(),
        });
        let admission = Admission {
            context: self.context.clone(),
            tokens: self.tokens.clone(),
            quotas: self.quotas.clone(),
            preparer: preparer.clone(),
            auditor: auditor.clone(),
            controller: AdmissionController::new(self.options.max_concurrent_requests),
        };
        let freshness = self.freshness(applied);
        let primary = &freshness.primary;
        let reporter =
            Arc::new(Reporter { context: self.context.clone(), mounts: self.mounts.clone(), primary: primary.clone(), error_status });

        self.context.set_auditor(&(auditor.clone() as Arc<dyn TaskAuditor>));
        self.context.set_sites(&(freshness.sites.clone() as Arc<dyn SiteSet>));
        self.mounts.plugins().set_forwarder(Arc::<PrimaryForwarder>::downgrade(primary));
        Arc::new(Pipeline {
            context: self.context.clone(),
            lifecycle: self.lifecycle.clone(),
            gate: self.gate.clone(),
            auditor,
            preparer,
            admission,
            sites: freshness.sites.clone(),
            client_indexes: ClientIndexes::new(self.context.clone(), primary.clone()),
            reporter,
            stages: self.stages(&freshness),
            jobs: self.jobs.clone(),
            freshness,
            in_flight: self.in_flight.clone(),
            standby_reads: self.options.standby_reads,
            durations: metrics::histogram!("vault.core.handle_request"),
            slow_log_interval: Default::default(),
        })
    }

    fn freshness(&self, applied: watch::Receiver<WalIndex>) -> Arc<Freshness> {
        let primary = Arc::new(PrimaryForwarder {
            context: self.context.clone(),
            lifecycle: self.lifecycle.clone(),
            upstream: self.upstream.clone(),
            circuit_breaker: self.circuit_breaker.clone(),
            applied,
            gate: self.gate.clone(),
            wal_wait: self.options.wal_wait,
        });
        let sites = Arc::new(Sites {
            context: self.context.clone(),
            lifecycle: self.lifecycle.clone(),
            mounts: self.mounts.clone(),
            replication: self.replication.clone(),
            gate: self.gate.clone(),
            primary: primary.clone(),
            commits: CommitSender::new(primary.clone()),
        });
        Arc::new(Freshness {
            context: self.context.clone(),
            lifecycle: self.lifecycle.clone(),
            tokens: self.tokens.clone(),
            gate: self.gate.clone(),
            primary,
            sites,
            read_index_rounds: Rounds::default(),
        })
    }

    fn stages(&self, freshness: &Arc<Freshness>) -> Stages {
        let handlers = Handlers {
            context: self.context.clone(),
            mounts: self.mounts.clone(),
            policies: self.policies.clone(),
            history: self.history.clone(),
            gate: self.gate.clone(),
            loaded_snapshots: self.loaded_snapshots.clone(),
        };
        let logins = Logins {
            context: self.context.clone(),
            mounts: self.mounts.clone(),
            tokens: self.tokens.clone(),
            identities: self.identities.clone(),
            mfa: self.mfa.clone(),
            lockouts: self.lockouts.clone(),
            gate: self.gate.clone(),
            primary: freshness.primary.clone(),
            sites: freshness.sites.clone(),
            freshness: freshness.clone(),
        };
        Stages {
            context: self.context.clone(),
            mounts: self.mounts.clone(),
            tokens: self.tokens.clone(),
            leases: self.leases.clone(),
            quotas: self.quotas.clone(),
            wrapping: self.wrapping.clone(),
            history: self.history.clone(),
            gate: self.gate.clone(),
            primary: freshness.primary.clone(),
            freshness: freshness.clone(),
            handlers,
            logins,
            publisher: EventPublisher { context: self.context.clone(), mounts: self.mounts.clone(), events: self.events.clone() },
        }
    }
}
