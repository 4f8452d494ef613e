//! Drives an [`Applier`] over one stream from the primary: passes messages to it, and sends or proposes the results.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, OptionFuture};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tokio::sync::mpsc::Sender;
use tokio::time::Instant;

use super::applier::{Applier, ApplyAction, ApplyEvent, Phase};
use crate::link::{Duplex, FromPrimary, FromSecondary, LinkError};
use crate::rows::copied_rows;
use crate::{ActiveServices, AuditProbe, AuditReport, AuditTrial, AuditTrialResult, Shared, StreamDeps};
use coffer_raft::CommitError;
use coffer_state_machine::{ApplyOutcome, Command, ReplicationRole, SyncState, WalLog, page_of};
use coffer_storage::StorageError;
use coffer_types::{SetId, Timestamp, WalIndex};

/// Time without a byte after which the stream is closed. A primary sends a heartbeat each second.
const SILENCE_MAX: Duration = Duration::from_secs(15);

/// Time without a complete message after which the secondary sends heartbeats unasked. On a thin line, those of the primary queue behind
/// records, and the primary would take the missing responses for silence.
const KEEP_ALIVE_AFTER: Duration = Duration::from_secs(1);

/// Time for a replaced primary to read the greeting and close the stream. If the secondary closed it at once, that primary might never
/// learn of its successor.
const STALE_MAX: Duration = Duration::from_secs(3);

/// Maximum number of audit devices that are tested at the same time. The primary's operator is notified of others.
const TRIALS_MAX: usize = 8;

type Proposal = BoxFuture<'static, ApplyEvent>;

/// One stream from the primary, with its state machine.
pub(crate) struct ApplySession<'s> {
    shared: &'s Shared,
    services: &'s ActiveServices,
    applier: Applier,
    outbox: VecDeque<FromSecondary>,
    proposal: Option<Proposal>,
    closing: Option<String>,
    /// The reason why the stream is of no use, and when it was found.
    stale: Option<(Instant, String)>,
    learned: Option<Vec<String>>,
    /// The filter that the primary reported last, and one that must still be stored.
    filter: Option<Bytes>,
    learned_filter: Option<Bytes>,
    /// Tests of audit devices that the primary has requested.
    trials: FuturesUnordered<BoxFuture<'static, AuditReport>>,
    /// Whether records were streamed: the link worked.
    pub streamed: bool,
}

impl<'s> ApplySession<'s> {
    pub fn new(shared: &'s Shared, services: &'s ActiveServices) -> Self {
        let set = shared.role().set().cloned().unwrap_or_else(|| SetId::new(""));
        let applier = Applier::new(shared.parts.log, set, services.control.priority_rows().iter().map(|key| page_of(&key.path)).collect());
        Self {
            shared,
            services,
            applier,
            outbox: VecDeque::new(),
            proposal: None,
            closing: None,
            stale: None,
            learned: None,
            filter: None,
            learned_filter: None,
            trials: FuturesUnordered::new(),
            streamed: false,
        }
    }

    fn parts(&self) -> &'s StreamDeps {
        &self.shared.parts
    }

    /// Serves the stream until it ends, and returns the reason.
    pub async fn run(&mut self, stream: Duplex<FromSecondary, FromPrimary>) -> String {
        if let Err(why) = self.services.control.admit_primary().await {
            return why;
        }
        let ended = self.serve(stream).await;
        self.stale.take().map_or(ended, |(_, why)| why)
    }

    async fn serve(&mut self, stream: Duplex<FromSecondary, FromPrimary>) -> String {
        let Duplex { out, mut incoming } = stream;
        let mut last_message_at = Instant::now();
        let mut last_byte_at = Instant::now();
        let mut received_bytes = self.parts().link.received_bytes();
        let mut tick = tokio::time::interval(Duration::from_secs(1));
        let mut event = Some(ApplyEvent::Connected);
        loop {
            if let Some(ApplyEvent::Received(message)) = &event
                && let Err(why) = prepare(self.services, message).await
            {
                return why;
            }
            if let Some(event) = event.take()
                && let Err(error) = self.handle_event(event)
            {
                tracing::error!(%error, "failed to read the storage for replication");
                return "this node failed to read its storage".to_owned();
            }
            if let Some(addrs) = self.learned.take() {
                self.services.control.store_primary_addrs(addrs).await;
                self.shared.status.known_addrs(self.services.control.primary_addrs());
            }
            if let Some(filter) = self.learned_filter.take() {
                self.services.control.store_own_filter(filter.clone()).await;
                self.filter = Some(filter);
            }
            if let Some(why) = self.closing.take() {
                return why;
            }
            event = tokio::select! {
                sent = send_next(&out, &mut self.outbox) => {
                    if !sent {
                        return LinkError::Broken("the primary stopped receiving".to_owned()).to_string();
                    }
                    None
                }
                Some(outcome) = OptionFuture::from(self.proposal.as_mut()) => {
                    self.proposal = None;
                    Some(outcome)
                }
                Some(report) = self.trials.next() => {
                    let heartbeat = self.heartbeat(report);
                    self.outbox.push_back(heartbeat);
                    None
                }
                message = incoming.next(), if self.applier.has_capacity() => match message {
                    None => return LinkError::Broken("the primary closed the stream".to_owned()).to_string(),
                    Some(Err(error)) => return error.to_string(),
                    Some(Ok(message)) => {
                        last_message_at = Instant::now();
                        self.update_status(&message);
                        Some(ApplyEvent::Received(message))
                    }
                },
                _ = tick.tick() => {
                    if !self.applier.has_capacity() {
                        last_message_at = Instant::now();
                        let now = self.parts().clock.now();
                        self.shared.status.of_primary(|primary| primary.listened = now);
                    }
                    if std::mem::replace(&mut received_bytes, self.parts().link.received_bytes()) != received_bytes {
                        last_byte_at = Instant::now();
                        self.record_progress(last_message_at.elapsed());
                    }
                    if last_message_at.max(last_byte_at).elapsed() > SILENCE_MAX {
                        return "received nothing from the primary for too long".to_owned();
                    }
                    if self.stale.as_ref().is_some_and(|(since, _)| since.elapsed() > STALE_MAX) {
                        return "the primary does not close the stream".to_owned();
                    }
                    None
                }
            };
        }
    }

    /// Handles bytes that have arrived since the last tick.
    fn record_progress(&mut self, since_last_message: Duration) {
        if since_last_message < KEEP_ALIVE_AFTER {
            return;
        }
        let now = self.parts().clock.now();
        self.shared.status.of_primary(|primary| primary.listened = now);
        let heartbeat = self.heartbeat(self.services.audit.report());
        self.outbox.push_back(heartbeat);
    }

    fn handle_event(&mut self, event: ApplyEvent) -> Result<(), StorageError> {
        let mut events = VecDeque::from([event]);
        let mut actions = Vec::new();
        while let Some(event) = events.pop_front() {
            if let ApplyEvent::Committed(_) = &event {
                let (now, log) = (self.parts().store.positions(), self.parts().log);
                let (wal, at) = (now.of(log).wal, now.committed_at(log));
                self.shared.status.of_primary(|primary| primary.freshness.set_local_position_at(wal, at));
            }
            self.applier.step(event, &mut actions);
            for action in actions.drain(..) {
                match action {
                    ApplyAction::Greet => match self.services.control.site_report() {
                        Ok(site) => {
                            let hello = self.hello(site);
                            self.outbox.push_back(hello);
                        }
                        Err(why) => self.closing = Some(why),
                    },
                    ApplyAction::Send(message) => self.outbox.push_back(message),
                    ApplyAction::ReadOwnSums(scope) => {
                        events.push_back(ApplyEvent::OwnSums(self.parts().store.reader().pages(scope).to_vec()));
                    }
                    ApplyAction::ReadOwnRows(scope, page) => {
                        let rows = copied_rows(self.parts().store.reader().as_ref(), scope, page)?;
                        events.push_back(ApplyEvent::OwnRows(rows.into_iter().map(|(path, stored)| (path, stored.value)).collect()));
                    }
                    ApplyAction::Propose(command) => self.propose(command),
                    ApplyAction::Beat { now, echo, position, cluster_addrs, api_addr, cluster_addr, is_demoted, filter } => {
                        self.beat(now, echo, position, (api_addr, cluster_addr));
                        self.shared.status.of_primary(|primary| primary.is_demoted = is_demoted);
                        self.learn(cluster_addrs);
                        self.learned_filter = (self.filter.as_ref() != Some(&filter)).then_some(filter);
                    }
                    ApplyAction::Close(why) => self.closing = Some(why),
                }
            }
        }
        let phase = self.applier.phase();
        self.streamed |= phase == Phase::Streaming;
        self.shared.status.phase(phase, self.parts().clock.now());
        Ok(())
    }

    fn propose(&mut self, command: Command) {
        let (raft, control) = (self.parts().raft.clone(), self.services.control.clone());
        let after = Some(self.shared.position()).filter(|after| after.is_filtered() && self.applier.phase() == Phase::Streaming);
        let log = self.parts().log;
        self.proposal = Some(Box::pin(async move {
            if let Err(reason) = control.prepare_apply(&command).await {
                return ApplyEvent::ProposalFailed(reason);
            }
            // Both entries are committed together.
            let journal = OptionFuture::from(after.map(|after| control.journal(after, &command)));
            settle(futures::future::join(journal, raft.propose(&command)).await.1, log)
        }));
    }

    /// The greeting, with position, role and generation of one read view.
    fn hello(&self, site: Bytes) -> FromSecondary {
        let reader = self.parts().store.reader();
        let (have, role) = (reader.positions().of(self.parts().log), reader.role_in(self.parts().log));
        self.shared.status.of_primary(|primary| primary.freshness.reach(have.wal));
        let me = &self.parts().me;
        let cluster_addr = match self.parts().log {
            WalLog::Performance => me.cluster_addr.clone(),
            // The primary's performance secondaries must find any node of this cluster after its promotion.
            WalLog::Dr if let Some(outer_addrs) = self.services.control.configured_addrs() => outer_addrs.join(","),
            WalLog::Dr => {
                let status = self.parts().raft.status();
                let others: Vec<String> = status.borrow().peers.iter().map(|peer| peer.member.cluster_addr.clone()).collect();
                let others = others.into_iter().filter(|addr| *addr != me.cluster_addr && !addr.is_empty());
                [me.cluster_addr.clone()].into_iter().chain(others).collect::<Vec<_>>().join(",")
            }
        };
        FromSecondary::Hello {
            have,
            generation: role.generation(),
            filling: matches!(role, ReplicationRole::Secondary { sync: SyncState::Initial, .. }),
            api_addr: me.api_addr.clone(),
            cluster_addr,
            site,
        }
    }

    fn heartbeat(&self, audit: AuditReport) -> FromSecondary {
        FromSecondary::Heartbeat { sent: self.parts().clock.now(), audit, diverged_writes: self.services.control.diverged_writes() }
    }

    fn beat(&mut self, theirs: Timestamp, echo: Timestamp, position: coffer_types::Position, (api_addr, cluster_addr): (String, String)) {
        let now = self.parts().clock.now();
        if echo == Timestamp(0) {
            let heartbeat = self.heartbeat(self.services.audit.report());
            self.outbox.push_back(heartbeat);
        }
        self.shared.status.of_primary(|primary| {
            primary.api_addr = api_addr;
            primary.cluster_addr = coffer_types::url_of(&cluster_addr);
            primary.last_heartbeat = now;
            primary.freshness.mark(theirs, position.wal);
            if echo != Timestamp(0) {
                primary.heartbeat_ms = now.0.saturating_sub(echo.0);
                primary.skew_ms = theirs.0.abs_diff(echo.0 + primary.heartbeat_ms / 2);
            }
        });
    }

    /// Stores the primary's addresses if any is new.
    fn learn(&mut self, addrs: Vec<String>) {
        let existing = self.services.control.primary_addrs();
        if addrs.iter().any(|addr| !existing.contains(addr)) {
            self.learned = Some(addrs);
        }
    }

    fn update_status(&mut self, message: &FromPrimary) {
        let now = self.parts().clock.now();
        self.shared.status.of_primary(|primary| {
            primary.heard = now;
            primary.generation = primary.generation.max(message.generation().unwrap_or_default());
        });
        match message {
            FromPrimary::Streaming { position, .. } => {
                tracing::info!(primary_wal = %position.wal, "streaming records from the primary");
                self.shared.status.of_primary(|primary| primary.freshness.mark(self.parts().clock.now(), position.wal));
            }
            FromPrimary::Resync { why, snapshot, .. } => {
                let have = self.shared.position().wal;
                tracing::warn!(why, %have, snapshot = %snapshot.wal, "comparing with the primary, writes that it lacks are set aside first");
            }
            FromPrimary::Records { after, records, .. } => {
                let last = WalIndex(after.wal.0 + records.len() as u64);
                self.shared.status.of_primary(|primary| primary.freshness.set_primary_position(last));
            }
            FromPrimary::Filtered { records, .. } => {
                self.shared.status.of_primary(|primary| primary.freshness.set_primary_position(records.upto.wal));
            }
            FromPrimary::Heartbeat { generation, trial, .. } => {
                if let Some(trial) = trial.clone().filter(|_| self.trials.len() < TRIALS_MAX) {
                    self.trials.push(try_audit(self.services.audit.clone(), trial).boxed());
                }
                let ours = self.shared.role().generation();
                if *generation < ours {
                    let why = format!(
                        "the primary was replaced: its generation is {generation}, the latest is {ours}; use secondary/update-primary"
                    );
                    self.stale.get_or_insert_with(|| (Instant::now(), why));
                }
            }
            _ => {}
        }
    }
}

/// Tests an audit device for the primary.
async fn try_audit(probe: Arc<dyn AuditProbe>, trial: AuditTrial) -> AuditReport {
    let problem = match probe.run_trial(&trial).await {
        AuditTrialResult::Works => None,
        AuditTrialResult::Fails(why) | AuditTrialResult::Unknown(why) => Some(why),
    };
    AuditReport { tried: Some((trial.id, problem)), ..probe.report() }
}

/// Stores what must be durable before this copy acts on the first response of its primary.
async fn prepare(services: &ActiveServices, message: &FromPrimary) -> Result<(), String> {
    let (FromPrimary::Streaming { timelines, .. } | FromPrimary::Resync { timelines, .. }) = message else { return Ok(()) };
    if let FromPrimary::Resync { promotions, history_start, .. } = message {
        let prepared = services.control.prepare_resync(promotions.clone(), timelines.clone(), *history_start).await;
        prepared.map_err(|why| format!("failed to set aside writes that the primary lacks: {why}"))?;
    }
    let stored = services.control.store_timelines(timelines.clone()).await;
    stored.map_err(|why| format!("failed to store the primary's timelines: {why}"))
}

fn settle(settled: Result<ApplyOutcome, CommitError>, log: WalLog) -> ApplyEvent {
    match settled {
        Ok(ApplyOutcome::Committed(positions)) => ApplyEvent::Committed(positions.of(log)),
        Ok(ApplyOutcome::Refused(refusal)) => ApplyEvent::Refused(refusal),
        // These commands have no preconditions.
        Ok(ApplyOutcome::Conflict(key)) => ApplyEvent::ProposalFailed(format!("a conflict at {key:?}")),
        Err(error) => ApplyEvent::ProposalFailed(error.to_string()),
    }
}

/// Sends the next message once the link has capacity; returns false if the link is broken. Cancel-safe: takes nothing before the last
/// await.
async fn send_next(out: &Sender<FromSecondary>, outbox: &mut VecDeque<FromSecondary>) -> bool {
    if outbox.is_empty() {
        return std::future::pending().await;
    }
    let Ok(permit) = out.reserve().await else { return false };
    if let Some(message) = outbox.pop_front() {
        permit.send(message);
    }
    true
}
