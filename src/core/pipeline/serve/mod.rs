//! The entry points of the pipeline. The active node runs all requests (`active`), and standbys those that write nothing (`standby`).
//! External plugins run outside the transaction (`plugin`). A primary also serves its secondaries (`secondary`).

mod active;
mod help;
mod plugin;
mod recover;
mod repetition;
mod secondary;
mod slow_requests;
mod standby;
mod undo_job;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use metrics::Histogram;
use tokio::time::Instant;

use super::admission::Admission;
use super::prepare::{Auditor, Preparer, RequestContext};
use super::remote::{ClientIndexes, Freshness, Reporter, Sites};
use super::stages::{Stages, check_read_time};
use crate::api::{InFlightApi, StandbyReads};
use crate::base::{NodeContext, RequestError, Response, prove_sync};
use crate::jobs::JobStore;
use crate::mounts::MountConfig;
use crate::node::lifecycle::Lifecycle;
use crate::set::SyncGate;
use coffer_sdk::{Access, Request};

/// The request pipeline of a node.
pub struct Pipeline {
    pub context: Arc<NodeContext>,
    pub lifecycle: Arc<Lifecycle>,
    pub gate: Arc<SyncGate>,
    pub auditor: Arc<Auditor>,
    pub preparer: Arc<Preparer>,
    pub admission: Admission,
    pub sites: Arc<Sites>,
    pub freshness: Arc<Freshness>,
    pub client_indexes: ClientIndexes,
    pub reporter: Arc<Reporter>,
    pub stages: Stages,
    pub jobs: Arc<JobStore>,
    pub in_flight: InFlightApi,
    pub standby_reads: StandbyReads,
    /// Duration of requests from clients of this cluster, in milliseconds, failed ones included.
    pub durations: Histogram,
    /// The last interval in which a slow request was logged.
    pub slow_log_interval: AtomicU64,
}

prove_sync!(
    Pipeline: context, lifecycle, gate, auditor, preparer, admission, sites, freshness, client_indexes, reporter, stages, jobs,
    in_flight, standby_reads, durations, slow_log_interval
);

impl Pipeline {
    /// Serves one request on the active node.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn serve(&self, mut request: Request) -> Result<Response, RequestError> {
        let began = Instant::now();
        check_read_time(&mut request)?;
        self.preparer.move_to_own_namespace(&mut request);
        self.client_indexes.wait_for_client_writes(&request).await?;
        self.preparer.replace_nulls(&mut request);
        let now = self.context.now();
        let mut served = match request.snapshot.as_ref() {
            // Boxed: the future would make every request larger.
            Some(from) if request.operation.is_write() => Box::pin(self.recover(&request, from, now)).await,
            _ => self.serve_audited(RequestContext::of_client(&request, now)).await,
        };
        if let Ok(response) = &mut served {
            self.client_indexes.add_client_index(&request, response);
        }
        let duration = began.elapsed();
        self.durations.record(coffer_telemetry::millis(duration));
        self.report_if_slow(&request, duration);
        served
    }

    /// Reports whether the mount of `request` accepts writes to paths that end in a slash.
    ///
    /// # Errors
    /// If the request can't be routed.
    pub fn trims_final_slash(&self, request: &Request) -> Result<bool, RequestError> {
        Ok(self.preparer.route(request)?.mounted.is_some_and(|mounted| mounted.row.config.has_flag(MountConfig::TRIM_SLASHES)))
    }

    /// Reports whether the endpoint of `request` needs no token. That of a plugin may turn out to need none.
    pub fn needs_no_token(&self, request: &Request) -> bool {
        self.preparer.route(request).is_ok_and(|routed| routed.access() == Access::Unauthenticated || routed.plugin().is_some())
    }
}
