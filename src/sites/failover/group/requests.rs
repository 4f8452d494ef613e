//! Operations that the leader runs for any voter, and the handlers of all requests.

use std::error::Error;
use std::time::Duration;

use futures::future::select_ok;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::{AppendEntriesRequest, AppendError, SnapshotResponse};
use openraft::{ChangeMembers, ReadPolicy};
use tokio::time::timeout;

use super::Group;
use crate::message::{AppendResponse, Operation, Reply, Request, last_log_id};
use crate::store::Store;
use crate::{Envelope, GroupState, Response, Types};
use coffer_rules::VoterId;
use coffer_types::limits::CLOCK_TOLERANCE;

type HandlerResult = Result<Reply, Box<dyn Error + Send + Sync>>;

const NO_LEADER: &str = "the failover group has no leader that this site reaches";

impl Group {
    /// Commits `next`, which a rule of [`GroupState`] has returned.
    ///
    /// # Errors
    /// If the state has changed since, or the outcome is unknown.
    pub async fn propose(&self, next: GroupState) -> Result<(), String> {
        self.submit(Operation::Propose(next)).await
    }

    /// Makes Raft's membership equal to the configured voters. A new one is added once it responds, or it would weaken the quorum.
    ///
    /// # Errors
    /// Without a quorum of the former and of the new voters.
    pub async fn update_membership(&self) -> Result<(), String> {
        let members = self.voters();
        let mut intended = self.network.directory.lock().config.voters.clone();
        intended.retain(|id, _| members.contains_key(id) || self.reaches(id));
        let is_joint = self.raft.metrics().borrow_watched().membership_config.get_joint_config().len() > 1;
        let is_current = intended == members && !is_joint;
        if members.is_empty() || is_current {
            return Ok(());
        }
        self.submit(Operation::SetVoters(intended)).await
    }

    pub(super) async fn submit(&self, operation: Operation) -> Result<(), String> {
        let submitted = async {
            if self.raft.current_leader().await.is_some_and(|leader| self.reaches(&leader)) {
                // The leader of a voter that is cut off from the present one is outdated.
                if let Ok(reply) = self.send_to_leader(operation.clone()).await {
                    return Ok(reply);
                }
            }
            let peers = Vec::from_iter(self.voters().into_keys().filter(|id| *id != self.id && self.reaches(id)));
            let relays =
                Vec::from_iter(peers.iter().map(|id| Box::pin(self.network.send(id, Request::Relay(operation.clone()), self.timeout))));
            if relays.is_empty() { Err(NO_LEADER.to_owned()) } else { Ok(select_ok(relays).await?.0) }
        };
        let Reply::Executed { is_applied, state } = submitted.await? else { return Err("unexpected response".to_owned()) };
        self.detector().observe(&state);
        let is_duplicate = matches!(operation, Operation::Propose(next) if next == state);
        if is_applied || is_duplicate { Ok(()) } else { Err("the state of the failover group has changed concurrently".to_owned()) }
    }

    async fn send_to_leader(&self, operation: Operation) -> HandlerResult {
        match self.raft.current_leader().await.ok_or(NO_LEADER)? {
            leader if leader == self.id => timeout(self.network.stretch(self.timeout / 2), self.execute(operation)).await?,
            leader => Ok(self.network.send(&leader, Request::Execute(operation), self.timeout / 2).await?),
        }
    }

    async fn execute(&self, operation: Operation) -> HandlerResult {
        let is_applied = match operation {
            Operation::Read => self.raft.ensure_linearizable(ReadPolicy::ReadIndex).await.map(|_| true)?,
            Operation::Propose(next) => self.raft.client_write(next).await?.data,
            Operation::SetVoters(voters) => {
                let ids = ChangeMembers::ReplaceAllVoters(voters.keys().cloned().collect());
                self.raft.change_membership(ChangeMembers::Batch(vec![ChangeMembers::SetNodes(voters), ids]), false).await?.data
            }
        };
        Ok(Reply::Executed { is_applied, state: self.store.state() })
    }

    /// Handles a message from the holder of the certificate with this `fingerprint`.
    ///
    /// # Errors
    /// With a text for the sender's operator.
    pub async fn handle(&self, fingerprint: &str, envelope: Envelope) -> Result<Response, String> {
        if !self.knows_certificate(fingerprint) {
            return Err("the sender is not a voter of this failover group".to_owned());
        }
        if envelope.to != self.id || envelope.group != self.network.directory.lock().config.id {
            return Err("the message is for another voter or failover group".to_owned());
        }
        self.network.guard.lock().record_request();
        if let Some((sender, time_ms)) = envelope.clock {
            self.compare_clock(sender, time_ms);
        }
        let reply = self.dispatch(*envelope.request, envelope.known_status).await;
        Ok(Response(Box::new(reply.unwrap_or_else(|error| Reply::Failed(error.to_string())))))
    }

    /// The response to the same probe has the result, so a primary has no lease before its clock was compared.
    fn compare_clock(&self, sender: VoterId, time_ms: u64) {
        let differs = Duration::from_millis(self.host.now().0.abs_diff(time_ms)) > CLOCK_TOLERANCE;
        let mut detector = self.detector.lock();
        if differs && detector.voters.contains(&sender) {
            detector.other_clocks.insert(sender);
        } else {
            detector.other_clocks.remove(&sender);
        }
    }

    async fn dispatch(&self, request: Request, known_status: Option<u64>) -> HandlerResult {
        if let Request::PreVote(vote) | Request::Vote(vote) = &request {
            self.network.guard.lock().check_vote(vote.last_log_id)?;
        }
        if matches!(request, Request::Vote(_) | Request::Append(_)) {
            self.network.guard.lock().record_progress();
        }
        match request {
            Request::Probe => Ok(match self.status() {
                status if known_status == Some(status.digest()) => Reply::Unchanged(status.failover_age),
                status => Reply::Status(status),
            }),
            Request::PreVote(request) => {
                self.network.guard.lock().check_rival(&request)?;
                Ok(Reply::Vote(self.raft.pre_vote(request).await?))
            }
            Request::Vote(request) => Ok(Reply::Vote(self.raft.vote(request).await?)),
            Request::Append(heartbeat) if heartbeat.entries.is_empty() => append(&self.raft, heartbeat).await,
            Request::Execute(operation) => timeout(self.network.stretch(self.timeout), self.execute(operation)).await?,
            Request::Relay(operation) => self.send_to_leader(operation).await,
            request => {
                // A task, so that the gate stays closed if the sender disconnects.
                let guard = self.install_gate.clone().lock_owned().await;
                let raft = self.raft.clone();
                let store = self.store.clone();
                tokio::spawn(async move { (replicate(&raft, &store, request).await, guard).0 }).await?
            }
        }
    }
}

async fn append(raft: &openraft::Raft<Types, Store>, request: AppendEntriesRequest<Types>) -> HandlerResult {
    let request_end = last_log_id(&request);
    Ok(Reply::Append(AppendResponse::new(request_end, raft.append_entries(request).await?)))
}

async fn replicate(raft: &openraft::Raft<Types, Store>, store: &Store, request: Request) -> HandlerResult {
    match request {
        Request::Append(request) => append(raft, request).await,
        // Installing a snapshot within the log would move openraft's progress backwards.
        Request::Snapshot(vote, applied) if store.contains(applied.meta.last_log_id) => {
            let last = applied.meta.last_log_id;
            let commit = AppendEntriesRequest { vote: vote.clone(), prev_log_id: last, entries: Vec::new(), leader_commit: last };
            let vote = if let Err(AppendError::HigherVote(higher)) = raft.append_entries(commit).await? { higher } else { vote };
            Ok(Reply::Snapshot(SnapshotResponse::new(vote)))
        }
        Request::Snapshot(vote, applied) => Ok(Reply::Snapshot(raft.install_full_snapshot(vote, applied.into_snapshot()).await?)),
        _ => Err("this voter is not a witness".into()),
    }
}
