//! Sends the pages of an undo job. Each is a request of the job's caller: authorized, audited, forwarded and confirmed like any other.

use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Map, Value};

use super::Pipeline;
use crate::access::control_group::Payload;
use crate::base::{NodeState, RequestError, WriteError, keys};
use crate::history::UndoJob;
use crate::jobs::{Job, ProgressCounter, UndoExecutor};
use crate::pipeline::prepare::{ApprovalSource, RequestContext};
use coffer_sdk::EngineError;
use coffer_types::Timestamp;
use coffer_types::undo::UNCHANGED;

const START_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// A job may return much later with its site or with a backup. Its caller has then settled the undo in another way.
const PAUSE_MAX: Duration = Duration::from_secs(600);

#[async_trait]
impl UndoExecutor for Pipeline {
    async fn continue_undo(&self, id: &str, progress: &ProgressCounter) -> Result<(), EngineError> {
        // Jobs start before the node serves requests.
        while self.lifecycle.node_state() != NodeState::Active {
            tokio::time::sleep(START_POLL_INTERVAL).await;
        }
        let stored = UndoJob::read(&mut self.context.begin().map_err(WriteError::from)?, id)?;
        let mut job = stored.ok_or_else(|| EngineError::invalid("the undo has stopped"))?;
        if self.context.now().since(Timestamp(job.updated_ms)) > PAUSE_MAX {
            return Err(EngineError::invalid("the undo was interrupted for more than ten minutes: run it again"));
        }
        while let Some((path, fields)) = job.pager.next_request() {
            progress.set(job.pager.done, job.pager.planned);
            let page = match self.send_page(&job, path, fields).await {
                Ok(page) => page,
                Err(error) if job.pager.is_planning() && !error.is_leadership_lost() => {
                    return self.abandon(id, format!("{path}: {error}")).await;
                }
                Err(error) if is_rejection(&error) => return Err(EngineError::Invalid(error.to_string())),
                Err(error) => return Err(EngineError::Unavailable(error.to_string())),
            };
            let is_result = match job.pager.record(&page) {
                Ok(is_result) => is_result,
                Err(unmatched) => return self.abandon(id, unmatched.to_string()).await,
            };
            let generation = self.context.store.role().generation().0;
            if std::mem::replace(&mut job.generation, generation) != generation {
                job.pager.repeat_writes();
            }
            self.store_position(id, &mut job, is_result.then_some(&page)).await?;
        }
        progress.set(job.pager.done, job.pager.done);
        Ok(())
    }
}

impl Pipeline {
    async fn send_page(&self, job: &UndoJob, path: &str, data: Map<String, Value>) -> Result<Value, RequestError> {
        let payload = Payload { data, wrap_ttl: None, ..job.payload.clone() };
        let request = payload.into_request(&[&job.namespace, path].concat(), self.context.entropy.as_ref())?;
        let approvals = ApprovalSource::Collected(job.approval.as_ref());
        let ctx = RequestContext { approvals, ..RequestContext::of_client(&request, self.context.now()) };
        let data = Box::pin(self.serve_audited(ctx)).await?.data;
        Ok(data.ok_or_else(|| EngineError::Internal("a page of the undo has no data".to_owned()))?.into())
    }

    async fn store_position(&self, id: &str, job: &mut UndoJob, result: Option<&Value>) -> Result<(), EngineError> {
        let row = keys::job_result(id, job.next_page);
        job.next_page += u64::from(result.is_some());
        job.updated_ms = self.context.now().0;
        let job = &*job;
        let stored = self.context.write(|txn| {
            // The input of a cancelled job must not return: it contains a token.
            if txn.exists(&keys::job_input(id))? {
                job.write(txn, id);
            }
            if let Some(page) = result {
                txn.put_json(row.clone(), page);
            }
            Ok(())
        });
        Ok(stored.await?)
    }

    /// Stops a job whose plan has failed. It has changed nothing, so it is no failure that an operator must resolve.
    async fn abandon(&self, id: &str, reason: String) -> Result<(), EngineError> {
        let cancelled = self.context.write(|txn| {
            if let Some(job) = self.jobs.get(txn, id)? {
                self.jobs.cancel(txn, Job { error: format!("{UNCHANGED}{reason}"), changed_nothing: true, ..job });
            }
            Ok(())
        });
        Ok(cancelled.await?)
    }
}

/// Reports whether the same page would fail again.
fn is_rejection(error: &RequestError) -> bool {
    match error {
        RequestError::Denied | RequestError::BadToken | RequestError::NoRoute(_) => true,
        RequestError::Engine(error) => matches!(error, EngineError::Invalid(_) | EngineError::Denied | EngineError::Forbidden(_)),
        RequestError::Upstream { status, .. } => matches!(status, 400 | 403 | 404),
        _ => false,
    }
}
