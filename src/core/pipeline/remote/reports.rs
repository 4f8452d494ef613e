//! Cluster reports: data that engines publish to all clusters of a replication set ([`Engine::report`](coffer_sdk::Engine::report)).
//!
//! Only the primary writes shared rows, so a secondary sends the report of a mount to the same mount of the primary. Reports have no client
//! and no audit record. A report that fails, such as while the primary is unreachable, is repeated at a later interval.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use super::call::ClusterReport;
use super::forwarder::PrimaryForwarder;
use crate::base::cluster_identity::ClusterIdentity;
use crate::base::{ErrorStatus, LoopService, NodeContext, RequestError};
use crate::jobs::{JobKind, JobSpec, JobStore, ProgressCounter, ReportPublisher};
use crate::mounts::{MountSchedule, MountTable, MountedEngine};
use crate::set::CallError;
use coffer_sdk::EngineError;
use coffer_types::Scope;
use coffer_types::limits::REPORT_BYTES_MAX;

/// Delay after the primary rejects a report.
const REJECTED_DELAY: Duration = Duration::from_secs(300);

/// Delay between two parts of a report, so that requests are served first.
const PART_DELAY: Duration = Duration::from_millis(10);

/// Parts before a report becomes a job, so that it delays no other mount.
const INLINE_PARTS_MAX: usize = 4;

#[derive(Debug, PartialEq, Eq)]
enum ReportState {
    Complete,
    HasMore,
    /// The primary accepts no writes, or this cluster doesn't receive them.
    Postponed,
    /// The primary rejects the report, for this reason.
    Rejected(String),
}

/// Publishes and merges reports.
pub struct Reporter {
    pub context: Arc<NodeContext>,
    pub mounts: Arc<MountTable>,
    pub primary: Arc<PrimaryForwarder>,
    pub error_status: ErrorStatus,
}

/// Returns the service that publishes the reports of each mount at the interval of its engine.
pub(crate) fn cluster_reports(reporter: Arc<Reporter>, jobs: Arc<JobStore>) -> LoopService {
    LoopService::new("reports", move || run(reporter.clone(), jobs.clone()))
}

async fn run(reporter: Arc<Reporter>, jobs: Arc<JobStore>) {
    let mut schedule = MountSchedule::periodic(reporter.mounts.clone());
    loop {
        for mounted in schedule.next().await {
            let path = &mounted.mount.path;
            match begin_report(&reporter, &jobs, &mounted).await {
                Ok(ReportState::Complete) => schedule.suspend(&mounted.mount.id, None),
                Ok(ReportState::HasMore | ReportState::Postponed) => {}
                Ok(ReportState::Rejected(reason)) => {
                    tracing::warn!(reason, path, "primary rejects the report of a mount");
                    schedule.postpone(&mounted.mount.id, REJECTED_DELAY);
                }
                // Logged elsewhere. A primary that returns accepts writes only after a while.
                Err(error @ RequestError::UpstreamUnreachable { .. }) => {
                    tracing::debug!(%error, path, "report of a mount waits for the primary")
                }
                Err(error) => tracing::warn!(%error, path, "report of a mount failed and is retried"),
            }
        }
    }
}

async fn begin_report(reporter: &Reporter, jobs: &JobStore, mounted: &MountedEngine) -> Result<ReportState, RequestError> {
    let mount = &mounted.mount;
    let kind = JobKind::ReportMount { mount_id: mount.id.to_string() };
    if jobs.contains(&kind).map_err(EngineError::from)? {
        return Ok(ReportState::HasMore);
    }
    let state = reporter.publish_report(mounted).await?;
    if state == ReportState::HasMore {
        jobs.submit_cleanup(&JobSpec::new(kind, mount.namespace.id.clone(), mount.path.clone())).await?;
    }
    Ok(state)
}

#[async_trait]
impl ReportPublisher for Reporter {
    async fn publish_backlog(&self, mount_id: &str, progress: &ProgressCounter) -> Result<(), EngineError> {
        while let Some(mounted) = self.mounts.router()?.by_id(mount_id).filter(|mounted| self.mounts.has_namespace(mounted)) {
            match self.publish_report(mounted).await {
                Ok(ReportState::Complete) => break,
                Ok(ReportState::HasMore) => progress.advance(INLINE_PARTS_MAX),
                Ok(ReportState::Postponed) => return Err(EngineError::Unavailable("the report waits for the primary".to_owned())),
                Ok(ReportState::Rejected(reason)) => return Err(EngineError::Unavailable(reason)),
                Err(error) => return Err(EngineError::Unavailable((self.error_status)(&error).1.join("; "))),
            }
        }
        Ok(())
    }
}

impl Reporter {
    /// Publishes up to [`INLINE_PARTS_MAX`] parts of the report of a mount to all clusters.
    ///
    /// # Errors
    /// If the rest of the report must wait.
    async fn publish_report(&self, mounted: &MountedEngine) -> Result<ReportState, RequestError> {
        let Some((kind, engine)) = mounted.engine() else { return Ok(ReportState::Complete) };
        let mount = &mounted.mount;
        let mut before = None;
        for _ in 0..INLINE_PARTS_MAX {
            let role = self.context.store.role();
            let is_replica = mount.scope == Scope::Shared && role.is_secondary();
            let may = self.context.store.capabilities();
            if !may.local_writes || self.context.are_writes_paused(Scope::Shared) || !(is_replica || may.may_write(mount.scope)) {
                return Ok(ReportState::Postponed);
            }
            let mut txn = self.context.begin().map_err(|_| RequestError::Sealed)?;
            let Some(ClusterIdentity { id: cluster, .. }) = ClusterIdentity::read(&mut txn).map_err(EngineError::from)? else {
                return Ok(ReportState::Postponed);
            };
            let Some(report) = engine.engine().report(&cluster, &mut txn.storage(&mount.id, mount.scope, kind.local))? else {
                return Ok(ReportState::Complete);
            };
            if before.as_ref() == Some(&report) {
                return Err(EngineError::Internal("the engine repeats its last report".to_owned()).into());
            }
            before = Some(report.clone());
            let message = ClusterReport { mount: mount.id.to_string(), cluster, report };
            if !is_replica {
                self.merge_report(&message, mount.scope).await?;
            } else if let Some(state) = self.send_report(&message).await? {
                return Ok(state);
            }
            tokio::time::sleep(PART_DELAY).await;
        }
        Ok(ReportState::HasMore)
    }

    /// Sends a report to the primary. Returns `None` once its write is replicated: before that, the engine would repeat the report.
    async fn send_report(&self, message: &ClusterReport) -> Result<Option<ReportState>, RequestError> {
        match self.primary.call(message).await {
            Ok(replied) => Ok((!self.primary.wait_until_replicated(replied.position).await).then_some(ReportState::Postponed)),
            Err(CallError::NotSent(text) | CallError::Rejected(EngineError::Unavailable(text))) => {
                Err(RequestError::UpstreamUnreachable { text, may_have_happened: false })
            }
            Err(CallError::Unknown(text)) => Err(RequestError::UpstreamUnreachable { text, may_have_happened: true }),
            Err(CallError::Rejected(error)) => Ok(Some(ReportState::Rejected(error.to_string()))),
        }
    }

    /// Passes a report to its mount in `scope`.
    pub async fn merge_report(&self, message: &ClusterReport, scope: Scope) -> Result<(), RequestError> {
        if serde_json::to_vec(&message.report).map_or(true, |bytes| bytes.len() > REPORT_BYTES_MAX) {
            return Err(EngineError::invalid("the report is too large").into());
        }
        let router = self.mounts.router().map_err(|error| EngineError::Unavailable(error.to_string()))?;
        let mounted = router.by_id(&message.mount).filter(|mounted| mounted.mount.scope == scope);
        let Some((id, (kind, engine))) = mounted.and_then(|mounted| Some((&mounted.mount.id, mounted.engine()?))) else {
            return Err(EngineError::NotFound("the mount doesn't exist".to_owned()).into());
        };
        let merge = |txn: &mut coffer_barrier::Txn| {
            engine.engine().merge_report(&message.cluster, &message.report, &mut txn.storage(id, scope, kind.local))
        };
        Ok(self.context.write(merge).await?)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use serde_json::{Map, Value, json};

    use super::*;
    use crate::set::PrimaryWriteResponse;
    use crate::testing::{TestCore, eventually};
    use coffer_sdk::Handler::SyncHandler;
    use coffer_sdk::Operation::{Read, Update};
    use coffer_sdk::{Endpoint, Engine, EngineKind, MountClass, Reply, Storage, WriteScope, open};
    use coffer_state_machine::{PrimaryState, ReplicationRole, SyncState};
    use coffer_types::NamespaceId;
    use coffer_types::object;
    use coffer_types::{Generation, SetId};

    /// Test engine that reports each name to all clusters.
    struct Watch;

    static WATCH: EngineKind = EngineKind { local: &["seen/"], ..EngineKind::new("watch", MountClass::Secret, |_| open(Watch, LINES)) };

    static LINES: &[Endpoint<Watch>] = &[
        Endpoint::new(
            "see/:name",
            &[Update],
            "Stores a name in this cluster.",
            SyncHandler(|_, call, view| {
                view.put_json(&["seen/", call.captures.get("name")].concat(), &true);
                Ok(Reply::empty())
            }),
        )
        .writes(WriteScope::Local),
        Endpoint::new(
            "reported/:name",
            &[Read],
            "Returns the cluster that reported a name.",
            SyncHandler(|_, call, view| {
                let cluster = view.get_json::<String>(&["reported/", call.captures.get("name")].concat())?;
                Ok(cluster.map_or_else(Reply::not_found, |cluster| Reply::json(json!({ "cluster": cluster }))))
            }),
        ),
    ];

    impl Engine for Watch {
        fn report(&self, _: &str, view: &mut Storage<'_>) -> Result<Option<Map<String, Value>>, EngineError> {
            for name in view.list_all("seen/")? {
                if !view.exists(&["reported/", &name].concat())? {
                    return Ok(Some(object(json!({ "name": name }))));
                }
            }
            Ok(None)
        }

        fn merge_report(&self, cluster: &str, report: &Map<String, Value>, view: &mut Storage<'_>) -> Result<(), EngineError> {
            let name = report.get("name").and_then(Value::as_str).ok_or_else(|| EngineError::invalid("it has no name"))?;
            view.put_json(&["reported/", name].concat(), &cluster);
            Ok(())
        }
    }

    static KINDS: &[&EngineKind] = &[&WATCH];

    /// A cluster with a mount that has seen `a` and `b`.
    async fn watching() -> TestCore {
        let test = TestCore::new(KINDS).await;
        test.call(Update, "sys/mounts/watch", json!({ "type": "watch" })).await.unwrap();
        for path in ["watch/see/a", "watch/see/b"] {
            test.call(Update, path, Value::Null).await.unwrap();
        }
        test
    }

    fn mount(test: &TestCore, path: &str) -> Arc<MountedEngine> {
        test.core.mounts.router().unwrap().at(&NamespaceId::ROOT, path).unwrap().clone()
    }

    async fn reporter(test: &TestCore, name: &str) -> Option<Value> {
        let answer = test.call(Read, &format!("watch/reported/{name}"), Value::Null).await.unwrap();
        answer.data.map(|data| data["cluster"].clone())
    }

    #[tokio::test]
    async fn reports_are_published_with_the_cluster_id() {
        let test = watching().await;
        assert_eq!(reporter(&test, "a").await, None);
        test.core.pipeline.reporter.publish_report(&mount(&test, "watch/")).await.unwrap();
        let cluster = ClusterIdentity::of(&test.node.context).unwrap().id;
        for name in ["a", "b"] {
            assert_eq!(reporter(&test, name).await, Some(json!(cluster)));
        }
    }

    #[tokio::test]
    async fn a_long_report_continues_as_a_job() {
        let test = watching().await;
        for name in 'c'..='z' {
            test.call(Update, &format!("watch/see/{name}"), Value::Null).await.unwrap();
        }
        let mounted = mount(&test, "watch/");
        let jobs = JobStore::new(test.node.context.clone(), Duration::ZERO);
        assert_eq!(begin_report(&test.core.pipeline.reporter, &jobs, &mounted).await.unwrap(), ReportState::HasMore);
        let kind = JobKind::ReportMount { mount_id: mounted.mount.id.to_string() };
        let refused = test.call(Update, &format!("sys/jobs/{}/cancel", kind.job_id()), Value::Null).await.unwrap_err();
        assert!(refused.to_string().contains("unified_crl"), "{refused}");
        eventually("the job has ended", || !jobs.contains(&kind).unwrap()).await;
        assert!(reporter(&test, "z").await.is_some());
    }

    #[tokio::test]
    async fn a_secondary_reports_to_the_same_mount_of_its_primary() {
        let (secondary, primary) = (watching().await, watching().await);
        let (set, generation) = (SetId::new("s"), Generation(1));
        secondary.take_role(ReplicationRole::Secondary { set: set.clone(), generation, sync: SyncState::Streaming }).await;
        let answers = |status: u16| {
            let position = secondary.node.store.positions().performance;
            *secondary.upstream.primary.lock() = Some(PrimaryWriteResponse { status, position, ..PrimaryWriteResponse::default() });
        };
        answers(403);
        let mounted = mount(&secondary, "watch/");
        let refused = secondary.core.pipeline.reporter.publish_report(&mounted).await;
        assert!(matches!(refused, Ok(ReportState::Rejected(_))), "{refused:?}");
        answers(204);
        assert!(
            secondary.core.pipeline.reporter.publish_report(&mounted).await.is_err(),
            "what was written there has not come back, and never will"
        );
        secondary.upstream.is_revoked.store(true, Ordering::Relaxed);
        assert!(matches!(secondary.core.pipeline.reporter.publish_report(&mounted).await, Err(RequestError::UpstreamUnreachable { .. })));
        let asked = secondary.upstream.requests.lock().clone();
        assert_eq!((asked.len(), asked[1].path.as_str()), (3, "sys/internal/mounts/report"));

        // Only a primary accepts reports.
        let with = |field: &str, value: Value| {
            let mut call = asked[1].clone();
            call.data.insert(field.to_owned(), value);
            call
        };
        let id = |path: &str| json!(mount(&primary, path).mount.id.to_string());
        let good = with("mount", id("watch/"));
        assert!(primary.core.pipeline.serve_secondary("s", good.clone()).await.is_none());
        primary.take_role(ReplicationRole::Primary { set, generation, state: PrimaryState::Active }).await;
        primary.call(Update, "sys/mounts/own", json!({ "type": "watch", "local": true })).await.unwrap();
        let long = json!({ "name": "a".repeat(REPORT_BYTES_MAX) });
        for wrong in [
            with("mount", json!("x")),
            with("mount", id("own/")),
            with("report", json!({})),
            with("report", json!(1)),
            with("report", long),
        ] {
            assert!(primary.core.pipeline.serve_secondary("s", wrong).await.unwrap().status >= 400);
        }
        assert_eq!(reporter(&primary, "a").await, None);
        for _ in 0..2 {
            assert_eq!(primary.core.pipeline.serve_secondary("s", good.clone()).await.unwrap().status, 204);
        }
        let cluster = ClusterIdentity::of(&secondary.node.context).unwrap().id;
        assert_eq!((reporter(&primary, "a").await, reporter(&primary, "b").await), (Some(json!(cluster)), None));
    }
}
