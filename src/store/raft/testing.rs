//! Test group: several nodes in one process, over an in-memory network with failures.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use openraft::EntryPayload;
use parking_lot::Mutex;
use tempfile::TempDir;

use super::apply::adapter::stored_state;
use super::network::transport::{RaftRpc, Receiver, Transport, TransportError};
use super::network::wire::{RELEASE_REQUEST, decode_vote_request, encode};
use super::types::{AppendRequest, Entry, Vote, index_of, log_id};
use super::{ApplyObserver, Consensus, Member, Raft, RaftConfig, start};
use coffer_state_machine::{AppliedEntry, ApplyOutcome, Batch, Command, Op, PageSum};
use coffer_storage::{MemStore, RocksOptions, RocksStore, StateStore};
use coffer_types::{NodeId, RowKey, Scope};

/// State of the network.
#[derive(Default)]
pub struct Wires {
    receivers: HashMap<NodeId, Arc<dyn Receiver>>,
    down: HashSet<NodeId>,
    slow: HashSet<NodeId>,
    /// Delayed connections, as (sender, receiver).
    held: HashSet<(NodeId, NodeId, MessageDirection)>,
    /// Delay of every message.
    pub all_take: Duration,
    /// Number of messages that requested the read index.
    pub read_index_requests: usize,
    /// Number of messages that requested a latency measurement.
    pub latency_requests: usize,
    /// Duration of sending a snapshot.
    pub snapshots_take: Duration,
    /// Nodes that report these names as their release, and none in their vote requests.
    pub releases: HashMap<NodeId, &'static [&'static str]>,
}

/// Kinds of delayed messages.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum MessageDirection {
    Requests,
    Answers,
    /// Responses to requests for a vote.
    Votes,
}

/// Returns the delay of a message from or to a slow node.
const SLOW: Duration = Duration::from_millis(40);

/// Network transport of one node.
#[derive(Clone)]
pub struct MemTransport {
    me: NodeId,
    wires: Arc<Mutex<Wires>>,
}

impl MemTransport {
    pub fn new(me: NodeId, wires: Arc<Mutex<Wires>>) -> Self {
        Self { me, wires }
    }

    fn is_cut(&self, to: NodeId) -> bool {
        let wires = self.wires.lock();
        wires.down.contains(&to) || wires.down.contains(&self.me)
    }

    async fn travel(&self, to: NodeId) {
        let takes = {
            let wires = self.wires.lock();
            let is_slow = wires.slow.contains(&to) || wires.slow.contains(&self.me);
            if is_slow { SLOW.max(wires.all_take) } else { wires.all_take }
        };
        if !takes.is_zero() {
            tokio::time::sleep(takes).await;
        }
        self.pass(self.me, to, MessageDirection::Requests).await;
    }

    async fn pass(&self, from: NodeId, to: NodeId, what: MessageDirection) {
        while self.wires.lock().held.contains(&(from, to, what)) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    fn reach(&self, to: NodeId) -> Result<Arc<dyn Receiver>, TransportError> {
        let receiver = self.wires.lock().receivers.get(&to).cloned();
        receiver.filter(|_| !self.is_cut(to)).ok_or_else(|| TransportError::Unreachable("it is down".to_owned()))
    }
}

#[async_trait]
impl Transport for MemTransport {
    async fn call(&self, to: NodeId, _: &Member, call: RaftRpc, message: Bytes) -> Result<Bytes, TransportError> {
        let receiver = self.reach(to)?;
        match call {
            RaftRpc::ReadIndex => self.wires.lock().read_index_requests += 1,
            RaftRpc::Reach => self.wires.lock().latency_requests += 1,
            _ => {}
        }
        self.travel(to).await;
        let releases = self.wires.lock().releases.clone();
        let message = match call {
            RaftRpc::Ping if message == RELEASE_REQUEST && releases.contains_key(&to) => return Ok(encode(&releases[&to])),
            RaftRpc::Vote | RaftRpc::PreVote if releases.contains_key(&self.me) => encode(&decode_vote_request(&message).unwrap().0),
            _ => message,
        };
        let response = receiver.call(call, message).await.map_err(TransportError::Broken);
        if matches!(call, RaftRpc::Vote | RaftRpc::PreVote) {
            self.pass(to, self.me, MessageDirection::Votes).await;
        }
        response
    }

    async fn append(
        &self,
        to: NodeId,
        _: &Member,
        messages: BoxStream<'static, Bytes>,
    ) -> Result<BoxStream<'static, Result<Bytes, TransportError>>, TransportError> {
        let there = self.clone();
        let on_its_way = self.clone();
        let messages = messages.take_while(move |_| std::future::ready(!there.is_cut(to))).then(move |message| {
            let line = on_its_way.clone();
            async move {
                line.travel(to).await;
                message
            }
        });
        let responses = self.reach(to)?.append(messages.boxed()).await.map_err(TransportError::Broken)?;
        let back = self.clone();
        let responses = responses.then(move |response| {
            let line = back.clone();
            async move {
                line.pass(to, line.me, MessageDirection::Answers).await;
                if line.is_cut(to) {
                    return Err(TransportError::Broken("it was cut".to_owned()));
                }
                response.map_err(TransportError::Broken)
            }
        });
        Ok(responses.boxed())
    }

    async fn snapshot(&self, to: NodeId, _: &Member, head: Bytes, folder: PathBuf) -> Result<Bytes, TransportError> {
        let receiver = self.reach(to)?;
        let takes = self.wires.lock().snapshots_take;
        tokio::time::sleep(takes).await;
        let staged = receiver.stage().await.map_err(TransportError::Unreachable)?;
        for file in std::fs::read_dir(&folder).unwrap() {
            let file = file.unwrap();
            std::fs::copy(file.path(), staged.join(file.file_name())).unwrap();
        }
        receiver.install(head, staged).await.map_err(TransportError::Unreachable)
    }
}

/// Store of a node's state.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum StateLocation {
    Memory,
    Disk,
}

/// Blocks the apply loop on request, after the first entry that is applied then. Owns the node's folder, because a node may still replay
/// its log when a test is over.
pub struct ApplyGate(pub AtomicBool, #[expect(dead_code, reason = "dropped with the last that applies")] Arc<TempDir>);

impl ApplyObserver for ApplyGate {
    fn applied(&self, _: &AppliedEntry) {
        // Limited, so that a failed test ends.
        for _ in (0..20_000).take_while(|_| self.0.load(Ordering::Acquire)) {
            tokio::task::block_in_place(|| std::thread::sleep(Duration::from_millis(1)));
        }
    }
    fn replaced(&self) {}
}

/// A node. Its folder remains when it stops.
pub struct Node {
    pub held: Arc<ApplyGate>,
    pub id: NodeId,
    pub folder: Arc<TempDir>,
    pub store: Arc<dyn StateStore>,
    pub raft: Option<Raft>,
    location: StateLocation,
}

/// A group of nodes.
pub struct Group {
    pub wires: Arc<Mutex<Wires>>,
    pub nodes: Vec<Node>,
    pub tune: fn(&mut RaftConfig),
}

pub fn member(id: NodeId) -> Member {
    Member { name: format!("node-{}", id.0), cluster_addr: format!("node-{}:8201", id.0), api_addr: String::new(), ..Default::default() }
}

pub fn options(id: NodeId, folder: &Path) -> RaftConfig {
    RaftConfig {
        heartbeat_interval: Duration::from_millis(50),
        election_timeout: (Duration::from_millis(300), Duration::from_millis(600)),
        ..RaftConfig::new(id, folder.join("raft"))
    }
}

impl Node {
    fn open_store(location: StateLocation, folder: &Path) -> Arc<dyn StateStore> {
        match location {
            StateLocation::Memory => Arc::new(MemStore::new()),
            StateLocation::Disk => Arc::new(RocksStore::open(RocksOptions::new(folder.join("state"))).unwrap()),
        }
    }

    pub fn raft(&self) -> &Raft {
        self.raft.as_ref().unwrap()
    }

    /// Returns the hashes of all pages, which are equal for equal states.
    pub fn sums(&self) -> Vec<PageSum> {
        let reader = self.store.reader();
        [Scope::Shared, Scope::Local].iter().flat_map(|scope| reader.pages(*scope).to_vec()).collect()
    }

    pub fn has(&self, path: &str) -> bool {
        self.store.get(&RowKey::new(Scope::Local, path)).unwrap().is_some()
    }
}

impl Group {
    /// Starts three voters.
    pub async fn of_three(location: StateLocation, tune: fn(&mut RaftConfig)) -> Self {
        let mut group = Self { wires: Arc::default(), nodes: Vec::new(), tune };
        group.form(location).await;
        group
    }

    /// Starts three voters in an empty group.
    pub async fn form(&mut self, location: StateLocation) {
        for number in 1..=3 {
            self.add_node(NodeId(number), location).await;
        }
        self.nodes[0].raft().bootstrap(member(NodeId(1))).await.unwrap();
        for number in 2..=3 {
            self.nodes[0].raft().add_peer(NodeId(number), member(NodeId(number)), true).await.unwrap();
        }
        for node in &self.nodes {
            wait_until(node, |status| status.peers.iter().filter(|peer| peer.is_voter).count() == 3).await;
        }
    }

    pub async fn add_node(&mut self, id: NodeId, location: StateLocation) {
        let folder = Arc::new(tempfile::tempdir().unwrap());
        let store = Node::open_store(location, folder.path());
        self.nodes.push(Node {
            held: Arc::new(ApplyGate(AtomicBool::new(false), folder.clone())),
            id,
            folder,
            store,
            raft: None,
            location,
        });
        let at = self.nodes.len() - 1;
        self.start(at).await;
    }

    /// Starts a node with the data in its folder.
    pub async fn start(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        let mut options = options(node.id, node.folder.path());
        (self.tune)(&mut options);
        let transport = Arc::new(MemTransport { me: node.id, wires: self.wires.clone() });
        let raft = start(options, node.store.clone(), transport, node.held.clone()).await.unwrap();
        // Test nodes have no seal, and leadership moves only to unsealed nodes.
        raft.set_sealed(false);
        self.wires.lock().receivers.insert(node.id, raft.receiver());
        node.raft = Some(raft);
    }

    /// Stops a node cleanly.
    pub async fn stop(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        self.wires.lock().receivers.remove(&node.id);
        node.raft.take().unwrap().shutdown().await;
    }

    /// Stops a node like a power loss: the log loses unsynced writes, and an in-memory state is lost completely.
    pub async fn crash(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        self.wires.lock().receivers.remove(&node.id);
        node.raft.take().unwrap().crash().await;
        if node.location == StateLocation::Memory {
            node.store = Arc::new(MemStore::new());
        }
    }

    pub fn cut(&self, at: usize, is_cut: bool) {
        let mut wires = self.wires.lock();
        if is_cut {
            wires.down.insert(self.nodes[at].id)
        } else {
            wires.down.remove(&self.nodes[at].id)
        };
    }

    /// Delays or releases messages from one node to another.
    pub fn hold(&self, from: usize, to: usize, what: MessageDirection, is_held: bool) {
        let (line, mut wires) = ((self.nodes[from].id, self.nodes[to].id, what), self.wires.lock());
        if is_held {
            wires.held.insert(line)
        } else {
            wires.held.remove(&line)
        };
    }

    /// Makes all connections of a node slow.
    pub fn slow_down(&self, at: usize) {
        self.wires.lock().slow.insert(self.nodes[at].id);
    }

    /// Returns the leader that all running nodes agree on, ignoring the node `but`.
    pub async fn leader(&self, but: Option<usize>) -> usize {
        let leader = async {
            loop {
                let running = || self.nodes.iter().enumerate().filter(|(at, node)| Some(*at) != but && node.raft.is_some());
                let leads = running().find(|(_, node)| node.raft().status().borrow().is_leader);
                if let Some((at, _)) = leads
                    && running().all(|(_, node)| node.raft().status().borrow().leader == Some(self.nodes[at].id))
                {
                    return at;
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(20), leader).await.expect("a leader is elected")
    }

    /// Waits until all running nodes have applied the same entries, and checks that their states are equal.
    pub async fn check_same(&self) {
        let same = async {
            loop {
                let running: Vec<&Node> = self.nodes.iter().filter(|node| node.raft.is_some()).collect();
                // Read the positions from the stores, because the status may lag behind responses.
                let applied: Vec<_> = running.iter().map(|node| stored_state(&*node.store).unwrap().0).collect();
                if applied.windows(2).all(|pair| pair[0] == pair[1]) {
                    return running.iter().map(|node| node.sums()).collect::<Vec<_>>();
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        let sums = tokio::time::timeout(Duration::from_secs(20), same).await.expect("all nodes catch up");
        assert!(sums.windows(2).all(|pair| pair[0] == pair[1]), "states differ");
    }
}

pub async fn wait_until(node: &Node, is_so: impl FnMut(&super::RaftStatus) -> bool) {
    wait_for(node.raft(), is_so).await;
}

pub async fn wait_for(raft: &Raft, is_so: impl FnMut(&super::RaftStatus) -> bool) {
    let mut status = raft.status();
    let waited = tokio::time::timeout(Duration::from_secs(20), status.wait_for(is_so)).await;
    if waited.is_err() {
        panic!("waited in vain; status is {:?}", *raft.status().borrow());
    }
}

/// Returns a command that writes one row.
pub fn put(path: &str, value: &str) -> Command {
    let op = Op::Put { key: RowKey::new(Scope::Local, path), value: Bytes::copy_from_slice(value.as_bytes()) };
    Command::Write(Batch { ops: vec![op], ..Batch::default() })
}

pub async fn write(node: &Node, path: &str) {
    let outcome = node.raft().propose(&put(path, path)).await.unwrap();
    assert!(matches!(outcome, ApplyOutcome::Committed(_)));
}

/// Returns a request of the leader of term 1, with blank entries.
pub fn append_request(entries: Range<u64>, commit: u64) -> AppendRequest {
    AppendRequest {
        vote: Vote::new_committed(1, 1),
        prev_log_id: Some(log_id(1, entries.start - 1)),
        entries: entries.map(|index| Entry { log_id: log_id(1, index), payload: EntryPayload::Blank }).collect(),
        leader_commit: Some(log_id(1, commit)),
    }
}

/// Reverses [`append_request`], and checks that the entries are consecutive.
pub fn entries_and_commit(request: &AppendRequest) -> (Range<u64>, u64) {
    let first = index_of(request.prev_log_id) + 1;
    let entries = first..first + request.entries.len() as u64;
    assert!(request.entries.iter().map(|entry| entry.log_id.index).eq(entries.clone()));
    (entries, index_of(request.leader_commit))
}
