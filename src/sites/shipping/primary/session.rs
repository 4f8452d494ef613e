//! Drives a [`Shipper`] over one accepted stream: reads the store, runs timers, and sends as the link has capacity.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::future::OptionFuture;
use futures::{FutureExt, StreamExt};
use tokio::sync::mpsc::Sender;
use tokio::sync::{broadcast, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::filter::{self, RowFilter};
use super::hold::HeldMessages;
use super::records::{self, Frame};
use super::retention::Pin;
use super::shipper::{ShipAction, ShipEvent, Shipper};
use crate::audit::{AuditReport, AuditTrial, AuditTrialRequest, PendingAuditTrials};
use crate::link::{Duplex, FilteredRecords, FromPrimary, FromSecondary};
use crate::metrics;
use crate::page_hashes::{Differences, PageHashes, count_used};
use crate::{Acknowledgement, ActiveServices, Shared, StreamDeps, rows};
use coffer_chaos::failpoint;
use coffer_pool::run_blocking;
use coffer_state_machine::{PageId, PageSum, WalLog};
use coffer_storage::{ReadView, StorageError};
use coffer_types::limits::FRAME_BYTES_MAX;
use coffer_types::{Generation, Position, Scope, Timestamp, WalIndex};

/// Interval of heartbeats.
pub(crate) const HEARTBEAT: Duration = Duration::from_secs(1);

/// Silence of the secondary after which the stream is closed. A secondary responds to each heartbeat.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(30);

/// Back-pressure: the secondary's messages are not read while more than this number of responses waits for the link.
const OUTBOX_MAX: usize = 256;

/// The stream of one secondary.
pub(crate) struct Session<'s> {
    pub shared: &'s Shared,
    services: &'s ActiveServices,
    pub id: String,
    shipper: Shipper,
    /// Current position of the shared log.
    position: watch::Receiver<Position>,
    next_round: Option<Instant>,
    outbox: VecDeque<FromPrimary>,
    held: HeldMessages,
    snapshot: Option<(Arc<dyn ReadView>, Pin)>,
    /// Keeps the records after the last read view until the secondary has applied them; and how many there were.
    surplus: Option<(Pin, u64)>,
    /// When the last heartbeat that is no response was sent.
    beat: Timestamp,
    closing: Option<String>,
    fence: Option<Generation>,
    /// Selects the rows that the secondary gets; `None` if it gets all.
    filter: Option<Arc<dyn RowFilter>>,
    /// No mount has crossed the filter up to this record.
    moves_checked: WalIndex,
    /// A comparison that reads all rows, in the background.
    comparison: Option<JoinHandle<Result<(Differences, Vec<PageSum>), String>>>,
    /// Page sums of the rows in the read view that the filter selects, for the following rounds of the comparison.
    filtered_sums: Option<Vec<PageSum>>,
    audit_trials: broadcast::Receiver<AuditTrialRequest>,
    pending_trials: PendingAuditTrials,
}

impl<'s> Session<'s> {
    pub fn new(
        shared: &'s Shared,
        services: &'s ActiveServices,
        id: String,
        generation: Generation,
        filter: Option<Arc<dyn RowFilter>>,
    ) -> Self {
        // Mark the position as seen, so that the stream is notified of each later change.
        let mut position = shared.feed.position();
        let now = *position.borrow_and_update();
        Self {
            shared,
            services,
            id,
            shipper: Shipper::new(shared.parts.log, generation, now),
            position,
            next_round: None,
            outbox: VecDeque::new(),
            held: HeldMessages::default(),
            snapshot: None,
            surplus: None,
            beat: Timestamp(0),
            closing: None,
            fence: None,
            filter,
            moves_checked: WalIndex(0),
            comparison: None,
            filtered_sums: None,
            audit_trials: shared.audit_trials.subscribe(),
            pending_trials: PendingAuditTrials::default(),
        }
    }

    fn parts(&self) -> &'s StreamDeps {
        &self.shared.parts
    }

    /// Serves the stream until it ends, `stop` is cancelled, or the secondary is silent for too long. Returns the reason.
    pub async fn run(mut self, stream: Duplex<FromPrimary, FromSecondary>, stop: CancellationToken) -> String {
        let Duplex { out, mut incoming } = stream;
        let mut tick = tokio::time::interval(HEARTBEAT);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let (id, mut last_message_at) = (self.id.clone(), Instant::now());
        loop {
            if let Some(by) = self.fence.take() {
                self.services.control.observe_generation(by).await;
            }
            if let Some(why) = self.closing.take() {
                // Send the remaining messages if the link accepts them immediately.
                self.outbox.drain(..).all(|message| out.try_send(message).is_ok());
                return why;
            }
            let shippable = self.held.first().map(|shipment| self.services.control.until_shippable(&id, shipment));
            let event = tokio::select! {
                Some(()) = OptionFuture::from(shippable) => {
                    self.release_held();
                    continue;
                }
                () = stop.cancelled() => return "this node no longer serves secondaries, or this one was revoked".to_owned(),
                sent = send_next(&out, &mut self.outbox) => match sent {
                    SendOutcome::Gone => return "lost the link".to_owned(),
                    SendOutcome::Last if self.held.has_capacity() => ShipEvent::Drained,
                    SendOutcome::More | SendOutcome::Last => continue,
                },
                message = incoming.next(), if self.outbox.len() < OUTBOX_MAX => match message {
                    None => return "the secondary closed the link".to_owned(),
                    Some(Err(error)) => return error.to_string(),
                    Some(Ok(message)) => {
                        last_message_at = Instant::now();
                        self.update_status(&message);
                        ShipEvent::Received(message)
                    }
                },
                Some(compared) = OptionFuture::from(self.comparison.as_mut()) => {
                    self.comparison = None;
                    match compared {
                        Ok(Ok((differences, sums))) => {
                            self.filtered_sums = Some(sums);
                            ShipEvent::Differing(differences)
                        }
                        Ok(Err(why)) => return why,
                        Err(error) => return error.to_string(),
                    }
                }
                Ok(request) = self.audit_trials.recv() => {
                    let trial = self.pending_trials.register(request);
                    let beat = self.heartbeat(Timestamp(0), Some(trial));
                    self.outbox.push_back(beat);
                    continue;
                }
                position = next_position(&mut self.position, self.next_round) => match position {
                    Some(position) => ShipEvent::LogAdvanced(self.join_round(position)),
                    None => return "this node stops".to_owned(),
                },
                _ = tick.tick() => {
                    if last_message_at.elapsed() > SILENCE_MAX {
                        return "received nothing from the secondary for too long".to_owned();
                    }
                    ShipEvent::Tick
                }
            };
            if let Err(error) = self.handle_event(event) {
                return self.unreadable(&error);
            }
        }
    }

    fn unreadable(&self, error: &StorageError) -> String {
        tracing::error!(%error, secondary = self.id, "failed to read the storage for a secondary");
        "the primary failed to read its storage".to_owned()
    }

    /// Handles an event, and all events that result from it.
    fn handle_event(&mut self, event: ShipEvent) -> Result<(), StorageError> {
        let mut events = VecDeque::from([event]);
        let mut actions = Vec::new();
        while let Some(event) = events.pop_front() {
            self.shipper.step(event, &mut actions);
            for action in actions.drain(..) {
                let follows = match action {
                    ShipAction::Send(mut message) => {
                        failpoint!("shipper-send.before");
                        if let FromPrimary::Streaming { timelines, .. } | FromPrimary::Resync { timelines, .. } = &mut message {
                            *timelines = self.services.control.encoded_timelines();
                        }
                        if let FromPrimary::Resync { promotions, state, history_start, used_pages, .. } = &mut message {
                            *history_start = self.parts().store.history_range(self.parts().log)?.first.wal;
                            *promotions = self.services.control.encoded_promotions();
                            let reader = self.snapshot.as_ref().map(|(reader, _)| reader).filter(|_| self.filter.is_none());
                            *used_pages = reader.map_or(0, |reader| count_used(&reader.pages(Scope::Shared)));
                            *state =
                                reader.filter(|_| self.parts().log == WalLog::Dr).map(|reader| Box::new(rows::state_of(reader.as_ref())));
                        }
                        self.count(&message);
                        self.held.push(message, self.parts().store.positions().dr.wal);
                        self.release_held();
                        // Reading continues while earlier records wait, or each would add a round trip.
                        (self.outbox.is_empty() && self.held.has_capacity()).then_some(ShipEvent::Drained)
                    }
                    ShipAction::Beat { echo } => {
                        let beat = self.heartbeat(echo, None);
                        self.outbox.push_back(beat);
                        None
                    }
                    ShipAction::LookUp(wal) => {
                        let found = records::stream_start(self.parts().store.as_ref(), self.parts().log, wal)?;
                        Some(ShipEvent::Found(found.map(|position| self.filtered(position))))
                    }
                    ShipAction::ReadRecords { after, bytes_max } => Some(match self.filter.clone() {
                        Some(filter) => ShipEvent::ReadFiltered(self.read_filtered(filter.as_ref(), after, bytes_max)?),
                        None => ShipEvent::Read(self.read(after, bytes_max)?),
                    }),
                    ShipAction::TakeSnapshot => Some(ShipEvent::Snapshot(self.take_snapshot())),
                    ShipAction::DropSnapshot => {
                        (self.comparison, self.filtered_sums) = (None, None);
                        if let Some((_, pin)) = self.snapshot.take() {
                            let records = self.behind(pin.after());
                            self.surplus = Some((pin, records));
                        }
                        None
                    }
                    ShipAction::Compare(scope, theirs) => self.compare(scope, theirs).map(ShipEvent::Differing),
                    ShipAction::SendPage(scope, page) => {
                        self.send_page(scope, page)?;
                        None
                    }
                    ShipAction::Acked(upto) => {
                        self.shared.status.of_secondary(&self.id, |peer| peer.freshness.reach(upto.wal));
                        self.release(upto.wal);
                        None
                    }
                    ShipAction::Fence(by) => {
                        self.fence = Some(by);
                        None
                    }
                    ShipAction::Close(why) => {
                        self.closing = Some(why);
                        None
                    }
                };
                events.extend(follows);
            }
        }
        let word = self.shipper.state_name();
        self.shared.status.of_secondary(&self.id, |peer| peer.word = word);
        self.publish_acknowledgement();
        Ok(())
    }

    fn release_held(&mut self) {
        let may_ship = |shipment| self.services.control.until_shippable(&self.id, shipment).now_or_never().is_some();
        self.outbox.extend(std::iter::from_fn(|| self.held.pop_if(may_ship)));
    }

    fn publish_acknowledgement(&self) {
        let Some((generation, wal)) = self.shipper.committed() else { return };
        let (ack, mut before) = (Acknowledgement { generation, wal, is_complete: self.filter.is_none(), is_streaming: true }, None);
        self.shared.status.of_secondary(&self.id, |peer| before = peer.acknowledgement.replace(ack));
        if before != Some(ack) {
            self.shared.acknowledgements.send_replace(());
        }
    }

    /// Number of records after `wal`.
    fn behind(&self, wal: WalIndex) -> u64 {
        self.shared.feed.position().borrow().wal.0.saturating_sub(wal.0)
    }

    /// Releases kept records as the secondary applies them. A secondary that falls behind instead loses the pin, or records would be kept
    /// indefinitely.
    fn release(&mut self, upto: WalIndex) {
        let behind = self.behind(upto);
        self.surplus = self.surplus.take().filter(|(_, records)| behind > 0 && behind <= records * 2);
        if let Some((pin, _)) = &self.surplus {
            pin.move_to(upto);
        }
    }

    /// Returns the position up to which records are shipped now, when the log has reached `latest`.
    fn join_round(&mut self, latest: Position) -> Position {
        let streams = self.shared.sessions().len();
        let round = self.shipper.committed().and_then(|_| self.shared.fan_out.round(streams, latest, Instant::now()));
        self.next_round = round.map(|round| round.ends);
        let position = round.map_or(latest, |round| round.position);
        if position != latest {
            self.position.mark_changed();
        }
        position
    }

    fn read(&self, after: Position, bytes_max: usize) -> Result<Option<Frame>, StorageError> {
        let (store, log) = (self.parts().store.as_ref(), self.parts().log);
        let is_alone = self.shared.sessions().len() == 1;
        if is_alone { records::read(store, log, after, bytes_max) } else { self.shared.fan_out.read(store, log, after, bytes_max) }
    }

    fn read_filtered(
        &mut self,
        filter: &dyn RowFilter,
        after: Position,
        bytes_max: usize,
    ) -> Result<Result<FilteredRecords, &'static str>, StorageError> {
        let store = self.parts().store.as_ref();
        let records = filter::read(store, filter, after, bytes_max)?;
        let Ok(FilteredRecords { upto, .. }) = &records else { return Ok(records) };
        Ok(filter::check_later_moves(store, filter, upto.wal.max(self.moves_checked))?.and_then(|checked| {
            self.moves_checked = checked;
            records
        }))
    }

    /// The position of the secondary's copy when this cluster is at `position`.
    fn filtered(&self, position: Position) -> Position {
        self.filter.as_ref().map_or(position, |filter| position.filtered(&filter.id()))
    }

    fn take_snapshot(&mut self) -> Position {
        // Pin all kept records first, so that none is trimmed before the position is known.
        let everything = self.shared.pins.pin(coffer_types::WalIndex(0));
        let reader = self.parts().store.reader();
        let position = reader.positions().of(self.parts().log);
        self.snapshot = Some((reader, self.shared.pins.pin(position.wal)));
        drop(everything);
        self.filtered(position)
    }

    /// Returns the pages that differ; `None` if the comparison continues in the background.
    fn compare(&mut self, scope: Scope, theirs: PageHashes) -> Option<Differences> {
        let Some((reader, _)) = &self.snapshot else { return Some(theirs.compare(&[])) };
        let reader = reader.clone();
        match (self.filter.clone(), &self.filtered_sums) {
            (None, _) => Some(differing(&reader.pages(scope), &theirs)),
            (Some(_), Some(sums)) => Some(differing(sums, &theirs)),
            (Some(filter), None) => {
                let sums = run_blocking(move || filter::page_sums(&reader, filter.as_ref()));
                self.comparison = Some(tokio::spawn(async move {
                    let ours = sums.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
                    Ok((differing(&ours, &theirs), ours))
                }));
                None
            }
        }
    }

    fn send_page(&mut self, scope: Scope, page: PageId) -> Result<(), StorageError> {
        let Some((reader, _)) = &self.snapshot else { return Ok(()) };
        let mut part = Vec::new();
        let mut bytes = 0;
        let rows = rows::rows_to_copy(reader.as_ref(), scope, page)?.into_iter();
        for (path, stored) in rows.filter(|(path, _)| self.filter.as_ref().is_none_or(|filter| filter.selects(path))) {
            let size = path.len() + stored.value.len();
            if bytes + size > FRAME_BYTES_MAX && !part.is_empty() {
                self.outbox.push_back(FromPrimary::Rows { page, rows: std::mem::take(&mut part), is_last: false });
                bytes = 0;
            }
            bytes += size;
            part.push(((*path).to_owned(), stored.value));
        }
        self.outbox.push_back(FromPrimary::Rows { page, rows: part, is_last: true });
        Ok(())
    }

    fn heartbeat(&mut self, echo: Timestamp, trial: Option<AuditTrial>) -> FromPrimary {
        let now = self.parts().clock.now();
        let position = *self.shared.feed.position().borrow();
        if echo == Timestamp(0) {
            self.beat = now;
            self.shared.status.of_secondary(&self.id, |peer| peer.freshness.mark(now, position.wal));
        }
        let me = &self.parts().me;
        FromPrimary::Heartbeat {
            now,
            echo,
            position,
            generation: self.shared.role().generation(),
            cluster_addrs: self.shared.cluster_addrs(),
            api_addr: me.api_addr.clone(),
            cluster_addr: coffer_types::url_of(&me.cluster_addr),
            trial,
            is_demoted: !self.shared.role().is_active_primary(),
            filter: self.filter.as_ref().map(|filter| filter.encoded()).unwrap_or_default(),
        }
    }

    /// Updates status and metrics for a received message.
    fn update_status(&mut self, message: &FromSecondary) {
        let now = self.parts().clock.now();
        match message {
            FromSecondary::Heartbeat { audit, diverged_writes, .. } => {
                self.update_diverged_writes(*diverged_writes);
                self.pending_trials.handle_report(&self.id, audit);
                self.update_audit_report(audit.clone());
            }
            FromSecondary::ComparePages { .. } | FromSecondary::FetchPages { .. } => {
                ::metrics::counter!(metrics::COMPARISON_ROUNDS).increment(1);
            }
            _ => {}
        }
        self.shared.status.of_secondary(&self.id, |peer| {
            (peer.heard, peer.last_heartbeat) = (now, now);
            match message {
                FromSecondary::Hello { have, api_addr, cluster_addr, .. } => {
                    peer.api_addr.clone_from(api_addr);
                    peer.cluster_addrs = cluster_addr.split(',').map(coffer_types::url_of).collect();
                    peer.cluster_addr = peer.cluster_addrs.first().cloned().unwrap_or_default();
                    peer.freshness.reach(have.wal);
                }
                // A heartbeat with the result of an audit device test is no response to ours.
                FromSecondary::Heartbeat { sent, audit, .. } if audit.tried.is_none() => {
                    peer.heartbeat_ms = now.0.saturating_sub(self.beat.0);
                    ::metrics::histogram!(metrics::ECHO).record(f64::from(u32::try_from(peer.heartbeat_ms).unwrap_or(u32::MAX)));
                    // The secondary sent it about halfway between our heartbeat and now.
                    peer.skew_ms = sent.0.abs_diff(self.beat.0 + peer.heartbeat_ms / 2);
                }
                _ => {}
            }
        });
    }

    /// Logs when the secondary has set aside writes that this cluster lacks.
    fn update_diverged_writes(&self, writes: u64) {
        let mut before = 0;
        self.shared.status.of_secondary(&self.id, |peer| before = std::mem::replace(&mut peer.diverged_writes, writes));
        if writes > before {
            let api = if self.parts().log == WalLog::Dr { "dr/secondary" } else { "performance" };
            tracing::warn!(
                secondary = self.id,
                writes,
                "a secondary has set aside writes that this primary lacks, see sys/replication/{api}/divergence there"
            );
        }
    }

    /// Logs when audit devices of the secondary begin to fail, and when all of them work again.
    fn update_audit_report(&self, report: AuditReport) {
        let mut before = AuditReport::default();
        let (failing, is_blocked) = (report.failing.clone(), report.is_blocked);
        self.shared.status.of_secondary(&self.id, |peer| before = std::mem::replace(&mut peer.audit, report));
        if failing.keys().eq(before.failing.keys()) && is_blocked == before.is_blocked {
            return;
        }
        if failing.is_empty() {
            tracing::info!(secondary = self.id, "all audit devices of a secondary work again");
        } else {
            tracing::warn!(secondary = self.id, ?failing, refuses_requests = is_blocked, "audit devices of a secondary failed");
        }
    }

    fn count(&self, message: &FromPrimary) {
        match message {
            FromPrimary::Streaming { .. } => {
                tracing::info!(secondary = self.id, "streaming records to a secondary");
                ::metrics::counter!(metrics::GUARD_FOUND).increment(1);
            }
            FromPrimary::Records { after, records, .. } => {
                self.count_records(after.wal, WalIndex(after.wal.0 + records.len() as u64));
            }
            FromPrimary::Filtered { records: FilteredRecords { after, upto, .. }, .. } => self.count_records(after.wal, upto.wal),
            FromPrimary::Resync { why, .. } => {
                tracing::warn!(secondary = self.id, why, "a secondary must compare its rows with this primary");
                ::metrics::counter!(metrics::MISSING_GUARD).increment(1);
            }
            _ => {}
        }
    }

    fn count_records(&self, after: WalIndex, last: WalIndex) {
        ::metrics::counter!(metrics::RECORDS_SENT).increment(last.0 - after.0);
        // Records that are shipped as they are committed update the lag between heartbeats. Older ones must not.
        if last >= self.shared.feed.position().borrow().wal {
            let now = self.parts().clock.now();
            self.shared.status.of_secondary(&self.id, |peer| peer.freshness.mark(now, last));
        }
    }
}

fn differing(ours: &[PageSum], theirs: &PageHashes) -> Differences {
    let begun = Instant::now();
    let differences = theirs.compare(ours);
    ::metrics::histogram!(metrics::MERKLE_DIFF).record(begun.elapsed().as_secs_f64() * 1000.0);
    differences
}

/// Waits for `next_round`, and then until the log has advanced. Cancel-safe.
async fn next_position(position: &mut watch::Receiver<Position>, next_round: Option<Instant>) -> Option<Position> {
    OptionFuture::from(next_round.map(tokio::time::sleep_until)).await;
    position.changed().await.ok()?;
    Some(*position.borrow_and_update())
}

enum SendOutcome {
    Gone,
    More,
    Last,
}

/// Sends the next message once the link has capacity. Cancel-safe: takes nothing before the last await.
async fn send_next(out: &Sender<FromPrimary>, outbox: &mut VecDeque<FromPrimary>) -> SendOutcome {
    if outbox.is_empty() {
        return std::future::pending().await;
    }
    let Ok(permit) = out.reserve().await else { return SendOutcome::Gone };
    if let Some(message) = outbox.pop_front() {
        permit.send(message);
    }
    if outbox.is_empty() { SendOutcome::Last } else { SendOutcome::More }
}
