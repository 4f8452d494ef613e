//! Test fixture for the layers above: a log without disks and peers.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::{ApplyObserver, CommitError, Consensus, Member, MembershipError, Peer, PeerContact, PeerContacts, RaftStatus, StaleReadError};
use coffer_state_machine::{ApplyOutcome, Command, StateOverlay, apply};
use coffer_storage::restore::restore;
use coffer_storage::{StateStore, StoreStateReader};
use coffer_types::limits::BATCH_BYTES_MAX;
use coffer_types::release::Release;
use coffer_types::{Index, NodeId, Term};

/// A single-node log: entries are committed and applied when they are proposed.
pub struct SingleNodeLog {
    store: Arc<dyn StateStore>,
    observer: Mutex<Option<Weak<dyn ApplyObserver>>>,
    applying: Mutex<u64>,
    status: watch::Sender<RaftStatus>,
    /// The next proposal is applied but returns [`CommitError::Unknown`], as if the response was lost.
    pub loses_next_response: AtomicBool,
    /// Another node leads, and this one has not noticed.
    pub is_deposed: AtomicBool,
    /// Number of read barriers.
    pub barriers: AtomicU64,
    /// Number of proposed entries.
    pub proposed: AtomicU64,
    /// Duration of a commit, in milliseconds.
    pub commit_ms: AtomicU64,
    /// Peers whose removal was requested.
    pub removed: Mutex<Vec<NodeId>>,
    /// Removals are rejected.
    pub rejects_removals: AtomicBool,
    /// All peers report recent contact.
    pub has_peer_contact: AtomicBool,
}

impl SingleNodeLog {
    /// Creates a log that applies entries to `store`.
    pub fn new(store: Arc<dyn StateStore>) -> Arc<Self> {
        let me = Peer { id: NodeId(1), member: Member::default(), is_voter: true };
        let status = RaftStatus { id: NodeId(1), leader: Some(NodeId(1)), is_leader: true, peers: vec![me], ..RaftStatus::default() };
        Arc::new(Self {
            store,
            observer: Mutex::default(),
            applying: Mutex::new(0),
            status: watch::Sender::new(status),
            loses_next_response: AtomicBool::new(false),
            is_deposed: AtomicBool::new(false),
            barriers: AtomicU64::new(0),
            proposed: AtomicU64::new(0),
            commit_ms: AtomicU64::new(0),
            removed: Mutex::default(),
            rejects_removals: AtomicBool::new(false),
            has_peer_contact: AtomicBool::new(false),
        })
    }

    /// Notifies only `observer` of every entry from now on. Doesn't keep it alive.
    pub fn watch(&self, observer: Weak<dyn ApplyObserver>) {
        *self.observer.lock() = Some(observer);
    }

    fn observer(&self) -> Option<Arc<dyn ApplyObserver>> {
        self.observer.lock().as_ref().and_then(Weak::upgrade)
    }

    /// Adds a member to the group.
    pub fn seat(&self, peer: Peer) {
        self.status.send_modify(|status| status.peers.push(peer));
    }

    /// Gains or loses leadership.
    pub fn lead(&self, leads: bool) {
        self.status.send_modify(|status| {
            status.is_leader = leads;
            status.leader = leads.then_some(NodeId(1));
        });
    }

    /// Makes another node the leader.
    pub fn follow(&self, leader: NodeId) {
        self.status.send_modify(|status| (status.is_leader, status.leader) = (false, Some(leader)));
    }

    /// Sets the target of a leadership transfer.
    pub fn name_transfer_target(&self, target: Option<NodeId>) {
        self.status.send_modify(|status| status.transfer_target = target);
    }

    /// Changes the id of this node.
    pub fn call_it(&self, id: NodeId) {
        self.status.send_modify(|status| status.id = id);
    }

    /// Sets the id of this node, and removes it from its group.
    pub fn leave_group(&self, id: NodeId) {
        self.call_it(id);
        self.status.send_modify(|status| status.peers.clear());
    }

    /// Applies `command` as if it came from the log.
    pub fn apply(&self, command: &Command) -> ApplyOutcome {
        let mut index = self.applying.lock();
        *index += 1;
        let view = StoreStateReader(self.store.as_ref());
        if let Command::Restore(named) = command {
            let applied = apply(&view, Index(*index), command).unwrap();
            let scratch = tempfile::tempdir().unwrap();
            let restored = restore(self.store.as_ref(), &named.upload, &applied, &Vec::new(), scratch.path()).unwrap();
            assert!(restored.is_some(), "the upload was validated before");
            if let Some(observer) = self.observer() {
                observer.replaced();
            }
            return applied.outcome;
        }
        let mut stage = StateOverlay::new(&view);
        let outcome = stage.apply(Index(*index), command).unwrap().outcome.clone();
        let applied = stage.into_applied();
        self.store.commit(&applied, &Vec::new()).unwrap();
        if let Some(observer) = self.observer() {
            applied.iter().for_each(|applied| observer.applied(applied));
        }
        outcome
    }
}

/// Returns the approximate size of an entry, which is limited as in a real log.
fn size(command: &Command) -> usize {
    let Command::Write(batch) = command else { return 0 };
    batch.ops.iter().map(|op| op.key().path.len() + op.value().map_or(0, |value| value.len())).sum()
}

#[async_trait]
impl Consensus for SingleNodeLog {
    async fn propose_in(&self, term: Option<Term>, command: &Command) -> Result<ApplyOutcome, CommitError> {
        // Yield to other requests, as a real log does.
        match self.commit_ms.load(Ordering::Relaxed) {
            0 => tokio::task::yield_now().await,
            commit_ms => tokio::time::sleep(Duration::from_millis(commit_ms)).await,
        }
        if self.is_deposed.load(Ordering::Relaxed) || self.leading_term().is_none_or(|own| term.is_some_and(|term| term != own)) {
            return Err(CommitError::NotLeader { leader: None });
        }
        let bytes = size(command);
        if bytes > BATCH_BYTES_MAX {
            return Err(CommitError::TooLarge { bytes });
        }
        self.proposed.fetch_add(1, Ordering::Relaxed);
        let outcome = self.apply(command);
        if self.loses_next_response.swap(false, Ordering::Relaxed) { Err(CommitError::Unknown) } else { Ok(outcome) }
    }
    fn leading_term(&self) -> Option<Term> {
        let status = self.status.borrow();
        status.is_leader.then_some(status.term)
    }
    async fn read_barrier(&self) -> Result<(), StaleReadError> {
        self.barriers.fetch_add(1, Ordering::Relaxed);
        if self.status.borrow().is_leader && !self.is_deposed.load(Ordering::Relaxed) { Ok(()) } else { Err(StaleReadError) }
    }
    async fn read_index(&self) -> Result<(), StaleReadError> {
        if self.status.borrow().leader.is_some() { Ok(()) } else { Err(StaleReadError) }
    }
    fn status(&self) -> watch::Receiver<RaftStatus> {
        self.status.subscribe()
    }
    fn contacts(&self) -> PeerContacts {
        let contact =
            PeerContact { answered: self.has_peer_contact.load(Ordering::Relaxed).then_some(Duration::ZERO), ..PeerContact::default() };
        PeerContacts { peers: self.status.borrow().peers.iter().map(|peer| (peer.id, contact)).collect(), ..PeerContacts::default() }
    }
    async fn bootstrap(&self, member: Member) -> Result<(), MembershipError> {
        // Yield to other tasks, as a real bootstrap does.
        tokio::task::yield_now().await;
        let id = self.status.borrow().id;
        if !self.status.borrow().peers.iter().any(|peer| peer.id == id) {
            self.seat(Peer { id, member, is_voter: true });
        }
        Ok(())
    }
    async fn add_peer(&self, _: NodeId, _: Member, _: bool) -> Result<(), MembershipError> {
        Err(MembershipError::Busy("one node".to_owned()))
    }
    async fn remove_peer(&self, id: NodeId) -> Result<(), MembershipError> {
        if self.rejects_removals.load(Ordering::Relaxed) {
            return Err(MembershipError::Busy("removals are rejected".to_owned()));
        }
        self.removed.lock().push(id);
        Err(MembershipError::Unknown)
    }
    async fn hand_over(&self) -> Result<(), MembershipError> {
        Err(MembershipError::Busy("one node".to_owned()))
    }
    async fn releases_of_others(&self, _: Duration) -> Vec<(String, Option<Release>)> {
        Vec::new()
    }
    async fn shutdown(&self) {}
}
