//! Batches concurrent proposals for openraft.
//!
//! Each request wakes the task that receives its command, and a task that was just woken runs next. If openraft's core were that task,
//! every command would be appended, synced and sent alone, even under load. So a task in between lets all other ready tasks run first, and
//! then forwards all commands that have arrived. A single command doesn't wait.
//!
//! Every batch costs each node an fsync, several messages and their context switches. So under load, a batch also waits until it is as
//! large as the batches in flight together: one half of the commands is replicated while the other half is collected.
//!
//! Shipped records are a batch already, and skip that task: it would only add to the lag.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use openraft::alias::CommittedLeaderIdOf;
use tokio::sync::{Notify, mpsc};

use super::apply::adapter::StateMachine;
use super::config::LOAD_ENTRIES;
use super::types::{Payload, Types};
use coffer_types::Term;

/// openraft's response to a proposal.
pub type ProposalResult = openraft::raft::ClientWriteResult<Types>;
/// Receives the response.
type Responder = openraft::raft::responder::ProgressResponder<Types, ProposalResult>;

struct Proposal {
    payload: Payload,
    /// The only term in which the command may be appended.
    term: Option<Term>,
    responder: Responder,
}

impl Proposal {
    async fn submit(self, raft: &openraft::Raft<Types, StateMachine>) -> Result<(), RaftStopped> {
        let mut write = raft.write(self.payload).responder(self.responder);
        if let Some(term) = self.term {
            write = write.with_leader(CommittedLeaderIdOf::<Types>::new(term.0));
        }
        write.await.map_err(|_| RaftStopped)
    }
}

/// Capacity of the queue. Further proposals wait in their own tasks.
const QUEUE_LEN_MAX: usize = 1024;
/// Longest wait of a batch, for clusters whose commits take long because of their network or disks.
const LINGER_MAX: Duration = Duration::from_millis(3);

/// Forwards commands to openraft.
pub struct Proposals {
    raft: openraft::Raft<Types, StateMachine>,
    queue: mpsc::Sender<Proposal>,
    pending: Arc<PendingCommands>,
}

/// Counts the commands without a response, queued or in flight.
#[derive(Default)]
struct PendingCommands {
    count: AtomicUsize,
    decreased: Notify,
}

/// Counts a command as pending until it is dropped.
struct PendingGuard<'p>(&'p PendingCommands);

impl PendingCommands {
    fn add(&self) -> PendingGuard<'_> {
        self.count.fetch_add(1, Ordering::Relaxed);
        PendingGuard(self)
    }

    fn should_linger(&self, batch_len: usize) -> bool {
        let in_flight = self.count.load(Ordering::Relaxed).saturating_sub(batch_len);
        in_flight >= LOAD_ENTRIES && batch_len < in_flight.min(QUEUE_LEN_MAX)
    }
}

impl Drop for PendingGuard<'_> {
    fn drop(&mut self) {
        self.0.count.fetch_sub(1, Ordering::Relaxed);
        self.0.decreased.notify_one();
    }
}

/// Raft has stopped: it is unknown whether the command was appended.
#[derive(Debug)]
pub struct RaftStopped;

impl Proposals {
    /// Starts the task that forwards to `raft`. It stops when this value is dropped or `raft` has stopped.
    pub fn to(raft: openraft::Raft<Types, StateMachine>) -> Self {
        let (queue, receiver) = mpsc::channel(QUEUE_LEN_MAX);
        let pending = Arc::<PendingCommands>::default();
        tokio::spawn(forward(raft.clone(), receiver, pending.clone()));
        Self { raft, queue, pending }
    }

    /// Proposes a command. Returns openraft's response once the command is applied or rejected.
    ///
    /// # Errors
    /// If Raft has stopped.
    pub async fn write(&self, payload: Payload, term: Option<Term>, is_batch: bool) -> Result<ProposalResult, RaftStopped> {
        let (responder, response) = Responder::complete_only();
        let proposal = Proposal { payload, term, responder };
        let _pending = self.pending.add();
        if is_batch {
            proposal.submit(&self.raft).await?;
        } else {
            self.queue.send(proposal).await.map_err(|_| RaftStopped)?;
        }
        response.await.map_err(|_| RaftStopped)
    }
}

async fn forward(raft: openraft::Raft<Types, StateMachine>, mut queue: mpsc::Receiver<Proposal>, pending: Arc<PendingCommands>) {
    let mut batch = Vec::new();
    while collect(&mut queue, &pending, LINGER_MAX, &mut batch).await {
        for proposal in batch.drain(..) {
            if proposal.submit(&raft).await.is_err() {
                return;
            }
        }
    }
}

/// Waits for the next batch. Returns false if the queue is closed and empty.
async fn collect<T>(queue: &mut mpsc::Receiver<T>, pending: &PendingCommands, linger_max: Duration, batch: &mut Vec<T>) -> bool {
    if queue.recv_many(batch, QUEUE_LEN_MAX).await == 0 {
        return false;
    }
    let mut deadline = pin!(tokio::time::sleep(linger_max));
    loop {
        tokio::task::yield_now().await;
        while let Ok(command) = queue.try_recv() {
            batch.push(command);
        }
        if !pending.should_linger(batch.len()) {
            return true;
        }
        tokio::select! {
            biased;
            () = &mut deadline => return true,
            () = pending.decreased.notified() => {}
            received = queue.recv_many(batch, QUEUE_LEN_MAX) => if received == 0 {
                return true;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    /// Returns the length of a batch, or `None` if it still waits. The batch has one command. Then `arriving` more are queued, and
    /// `finishing` commands in flight get their responses.
    async fn batch_len(in_flight: usize, arriving: usize, finishing: usize) -> Option<usize> {
        let (pending, mut batch) = (PendingCommands::default(), Vec::new());
        let (sender, mut queue) = mpsc::channel(QUEUE_LEN_MAX);
        let mut guards: Vec<_> = (0..in_flight).map(|_| pending.add()).collect();
        let propose = || assert!(sender.try_send(pending.add()).is_ok());
        propose();
        let is_ready = {
            let mut collecting = pin!(collect(&mut queue, &pending, Duration::from_secs(3600), &mut batch));
            let mut is_ready = || (0..10).any(|_| collecting.as_mut().now_or_never().is_some());
            is_ready() || {
                guards.truncate(in_flight - finishing);
                (0..arriving).for_each(|_| propose());
                is_ready()
            }
        };
        is_ready.then_some(batch.len())
    }

    #[tokio::test]
    async fn a_batch_waits_only_while_it_is_smaller_than_many_commands_in_flight() {
        assert_eq!(batch_len(LOAD_ENTRIES - 1, 5, 0).await, Some(1));
        assert_eq!(batch_len(20, 18, 0).await, None);
        assert_eq!(batch_len(20, 19, 0).await, Some(20));
        assert_eq!(batch_len(20, 0, 20 - LOAD_ENTRIES).await, None);
        assert_eq!(batch_len(20, 0, 21 - LOAD_ENTRIES).await, Some(1));
    }

    #[tokio::test]
    async fn a_batch_is_sent_although_the_commands_in_flight_get_no_response() {
        let (pending, mut batch) = (PendingCommands::default(), Vec::new());
        let (sender, mut queue) = mpsc::channel(1);
        let _in_flight: Vec<_> = (0..20).map(|_| pending.add()).collect();
        assert!(sender.try_send(pending.add()).is_ok());
        assert!(collect(&mut queue, &pending, LINGER_MAX, &mut batch).await);
        assert_eq!(batch.len(), 1);
    }
}
