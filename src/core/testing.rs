//! Test fixture: a core in memory, with a single-node log that applies entries immediately, and without other nodes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::api::{CoreOptions, StandbyReads};
use crate::base::{NodeContext, NodeState, RequestError, Response, RootKey, UnsealedKeys};
use crate::node::identity::NodeIdentity;
use crate::node::seal::join::{JoinClient, JoinTarget};
use crate::node::seal::{InitRequest, UnsealRequest};
use crate::replication::failover::fence::{FenceError, PromotionAck, PromotionNotice};
use crate::replication::{
    ForwardError, PortCheckError, PrimaryClient, PrimaryWriteRequest, PrimaryWriteResponse, RawRequest, RawResponse, ReplicationLinks,
    Upstream,
};
use crate::snapshots::auto::{Bucket, ObjectStorage, SnapshotFile};
use crate::{Core, CoreDeps};
use coffer_barrier::Keyring;
use coffer_crypto::Entropy;
use coffer_crypto::entropy::SeededEntropy;
use coffer_raft::{
    ApplyObserver, CommitError, Consensus, Member, MembershipError, Peer, PeerContact, PeerContacts, RaftStatus, StaleReadError,
};
use coffer_sdk::external::{ConnectionStream, Connector, ExternalError, TlsTrust};
use coffer_sdk::{ClientConnection, EngineError, EngineKind, FieldData, Operation, Request, Route};
use coffer_state_machine::{ApplyOutcome, Command, ReplicationRole, StateOverlay, apply};
use coffer_storage::restore::restore;
use coffer_storage::{MemStore, StateStore, StoreStateReader};
use coffer_types::limits::BATCH_BYTES_MAX;
use coffer_types::{ApiPath, Clock, Generation, Index, NodeId, RequestId, Secret, Timestamp};

/// A single-node log: entries are committed and applied when they are proposed.
pub struct SingleNodeLog {
    store: Arc<dyn StateStore>,
    observer: Mutex<Option<Weak<dyn ApplyObserver>>>,
    applying: Mutex<u64>,
    status: watch::Sender<RaftStatus>,
    /// The next proposal is applied but returns [`CommitError::Unknown`], as if the response was lost.
    pub loses_next_response: AtomicBool,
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
            proposed: AtomicU64::new(0),
            commit_ms: AtomicU64::new(0),
            removed: Mutex::default(),
            rejects_removals: AtomicBool::new(false),
            has_peer_contact: AtomicBool::new(false),
        })
    }

    /// Notifies only `observer` of every entry from now on. Doesn't keep it alive.
    pub fn watch(&self, observer: Weak<dyn ApplyObserver>) {
        *self.observer.lock().unwrap() = Some(observer);
    }

    fn observer(&self) -> Option<Arc<dyn ApplyObserver>> {
        self.observer.lock().unwrap().as_ref().and_then(Weak::upgrade)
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
        let mut index = self.applying.lock().unwrap();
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
    async fn propose(&self, command: &Command) -> Result<ApplyOutcome, CommitError> {
        // Yield to other requests, as a real log does.
        match self.commit_ms.load(Ordering::Relaxed) {
            0 => tokio::task::yield_now().await,
            commit_ms => tokio::time::sleep(Duration::from_millis(commit_ms)).await,
        }
        if !self.status.borrow().is_leader {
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
    async fn read_barrier(&self) -> Result<(), StaleReadError> {
        if self.status.borrow().is_leader { Ok(()) } else { Err(StaleReadError) }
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
        self.removed.lock().unwrap().push(id);
        Err(MembershipError::Unknown)
    }
    async fn hand_over(&self) -> Result<(), MembershipError> {
        Err(MembershipError::Busy("one node".to_owned()))
    }
    async fn all_know_restore(&self) -> Result<(), String> {
        Ok(())
    }
    async fn shutdown(&self) {}
}

/// A clock that only advances manually.
pub struct ManualClock(AtomicU64);

impl ManualClock {
    /// Advances the clock.
    pub fn advance(&self, secs: u64) {
        self.0.fetch_add(secs * 1000, Ordering::Relaxed);
    }
}

impl Clock for ManualClock {
    fn now(&self) -> Timestamp {
        Timestamp(self.0.load(Ordering::Relaxed))
    }
}

/// Connections to other nodes and the primary. Unreachable, unless a test sets a response.
#[derive(Default)]
pub struct FakeUpstream {
    /// Response of the primary.
    pub primary: Mutex<Option<PrimaryWriteResponse>>,
    /// The primary rejects this cluster.
    pub is_revoked: AtomicBool,
    /// Requests to the primary.
    pub requests: Mutex<Vec<PrimaryWriteRequest>>,
    /// Another node is active, and crashes before it responds.
    pub active_crashes: AtomicBool,
}

#[async_trait]
impl Upstream for FakeUpstream {
    async fn to_active(&self, _: RawRequest) -> Result<RawResponse, ForwardError> {
        Err(if self.active_crashes.load(Ordering::Relaxed) {
            ForwardError::Unknown("no response".to_owned())
        } else {
            ForwardError::NoActive
        })
    }
    async fn to_primary(&self, call: PrimaryWriteRequest) -> Result<PrimaryWriteResponse, ForwardError> {
        self.requests.lock().unwrap().push(call);
        if self.is_revoked.load(Ordering::Relaxed) {
            return Err(ForwardError::Refused("this secondary was revoked".to_owned()));
        }
        self.primary.lock().unwrap().clone().ok_or_else(|| ForwardError::Unreachable("no primary".to_owned()))
    }
    async fn find_primary(&self) -> Result<(), ForwardError> {
        let is_reachable = self.primary.lock().unwrap().is_some();
        is_reachable.then_some(()).ok_or_else(|| ForwardError::Unreachable("no primary".to_owned()))
    }
}

/// The parts below a core in memory: log, state, clock and entropy.
pub struct TestNode {
    /// Context that all parts of a core share. Unsealed.
    pub context: Arc<NodeContext>,
    /// Log of the node.
    pub raft: Arc<SingleNodeLog>,
    /// State of the node.
    pub store: Arc<dyn StateStore>,
    /// Clock of the node. Starts at 2026-01-01.
    pub clock: Arc<ManualClock>,
    /// Deterministic entropy.
    pub entropy: Arc<dyn Entropy>,
    /// Routes that every node serves itself, for the API description.
    pub node_routes: Vec<&'static Route>,
}

#[allow(clippy::new_without_default, reason = "tests call it explicitly")]
impl TestNode {
    /// Creates an unsealed node, the only one of its cluster.
    pub fn new() -> Self {
        Self::seeded(7)
    }

    /// Like [`Self::new`], with another seed: the cluster has other keys.
    pub fn seeded(seed: u64) -> Self {
        Self::over(Arc::new(MemStore::new()), seed)
    }

    /// Like [`Self::seeded`], with another store.
    pub fn over(store: Arc<dyn StateStore>, seed: u64) -> Self {
        Self::of_parts(store, seed, Arc::new(NoExternalServers))
    }

    /// Like [`Self::new`], with external servers.
    pub fn connected(connector: Arc<dyn Connector>) -> Self {
        Self::of_parts(Arc::new(MemStore::new()), 7, connector)
    }

    fn of_parts(store: Arc<dyn StateStore>, seed: u64, connector: Arc<dyn Connector>) -> Self {
        let raft = SingleNodeLog::new(store.clone());
        let start = Timestamp::parse_rfc3339("2026-01-01T00:00:00Z").unwrap();
        let clock = Arc::new(ManualClock(AtomicU64::new(start.0)));
        let entropy: Arc<dyn Entropy> = Arc::new(SeededEntropy::new(seed));
        let context = Arc::new(NodeContext::new(store.clone(), raft.clone(), clock.clone(), entropy.clone(), connector));
        let root = RootKey::new(Secret::new(vec![7; 32])).unwrap();
        let caches: Arc<dyn ApplyObserver> = context.caches.clone();
        raft.watch(Arc::downgrade(&caches));
        context.set_keys(UnsealedKeys { root, keyring: Arc::new(Keyring::first(entropy.as_ref(), start)) });
        #[cfg(test)]
        let node_routes = coffer_http::node_routes();
        // `http` depends on this crate, so its tests and those above pass them.
        #[cfg(not(test))]
        let node_routes = Vec::new();
        Self { context, raft, store, clock, entropy, node_routes }
    }

    /// Creates an uninitialized node, which has no keys.
    pub fn sealed() -> Self {
        let node = Self::new();
        node.context.drop_keys();
        node
    }

    /// Changes the role of the cluster in replication.
    pub fn set_role(&self, role: ReplicationRole) {
        let outcome = self.raft.apply(&Command::SetRole { role, batch: coffer_state_machine::Batch::default() });
        assert!(matches!(outcome, ApplyOutcome::Committed(_)), "{outcome:?}");
    }
}

/// A core in memory, initialized, unsealed and active.
pub struct TestCore {
    /// The core.
    pub core: Arc<Core>,
    /// Log, state and clock of the core.
    pub node: TestNode,
    /// Other nodes, and the primary.
    pub upstream: Arc<FakeUpstream>,
    /// The initial root token.
    pub root: Secret<String>,
    /// The only unseal key.
    pub unseal_key: String,
    shutdown: CancellationToken,
}

impl Drop for TestCore {
    fn drop(&mut self) {
        self.shutdown.cancel();
    }
}

/// External servers: none can be reached.
struct NoExternalServers;

#[async_trait]
impl Connector for NoExternalServers {
    async fn connect(&self, host: &str, port: u16) -> Result<Box<dyn ConnectionStream>, ExternalError> {
        Err(ExternalError::new(format!("{host}:{port}: there is no network")))
    }
    async fn secure(&self, stream: Box<dyn ConnectionStream>, _: &str, _: &TlsTrust) -> Result<Box<dyn ConnectionStream>, ExternalError> {
        Ok(stream)
    }
}

/// A join client without a reachable leader.
struct NoLeader;

#[async_trait]
impl JoinClient for NoLeader {
    async fn post(&self, _: &JoinTarget, _: &str, _: Value) -> Result<Value, String> {
        Err("there is no leader".to_owned())
    }
}

/// No replication streams.
pub struct NoLinks;

#[async_trait]
impl ReplicationLinks for NoLinks {
    fn start(&self) {}
    async fn stop(&self) {}
    fn look_again(&self) {}
    fn cut(&self, _: &str) {}
    fn describe(&self) -> serde_json::Map<String, Value> {
        serde_json::Map::new()
    }
    fn wholeness(&self) -> crate::replication::SyncStatus {
        crate::replication::SyncStatus::default()
    }
}

/// No object storage.
struct NoObjects;

impl ObjectStorage for NoObjects {
    fn put(&self, _: &Bucket, _: &str, _: &mut dyn std::io::Read) -> Result<u64, String> {
        Err("there is no storage".to_owned())
    }
    fn list(&self, _: &Bucket, _: &str) -> Result<Vec<SnapshotFile>, String> {
        Err("there is no storage".to_owned())
    }
    fn delete(&self, _: &Bucket, _: &str) -> Result<(), String> {
        Err("there is no storage".to_owned())
    }
}

/// A client without a reachable primary.
pub struct NoPrimary;

#[async_trait]
impl PrimaryClient for NoPrimary {
    async fn unwrap(&self, _: &JoinTarget, _: &Secret<String>, _: &Secret<String>) -> Result<Value, String> {
        Err("there is no primary".to_owned())
    }
    async fn bootstrap(
        &self,
        _: &[String],
        _: &coffer_crypto::cert::PeerCredentials,
    ) -> Result<crate::replication::BootstrapPackage, String> {
        Err("there is no primary".to_owned())
    }
    async fn look(&self, _: &JoinTarget, _: &str, _: Option<&Secret<String>>) -> Result<Value, String> {
        Err("there is no primary".to_owned())
    }
    async fn probe(&self, _: &str) -> Result<(), PortCheckError> {
        Err(PortCheckError::Unreachable("there is no primary".to_owned()))
    }
    async fn fence(&self, _: &[String], _: &coffer_crypto::cert::PeerCredentials, _: &PromotionNotice) -> Result<PromotionAck, FenceError> {
        Err(FenceError::Unreachable("there is no primary".to_owned()))
    }
    async fn greet(&self, _: &[String], _: &coffer_crypto::cert::PeerCredentials, _: Generation) -> Result<(), String> {
        Err("there is no primary".to_owned())
    }
}

/// Maps errors to the statuses that tests of the core distinguish.
fn error_status(error: &RequestError) -> (u16, Vec<String>) {
    let status = match error {
        RequestError::Denied | RequestError::BadToken => 403,
        RequestError::Engine(EngineError::Invalid(_)) => 400,
        RequestError::NoRoute(_) => 404,
        _ => 500,
    };
    (status, vec![error.to_string()])
}

/// Creates a request without a token and fields.
pub fn bare_request(operation: Operation, path: &str) -> Request {
    Request {
        id: RequestId::new(uuid::Uuid::new_v4().to_string()),
        operation,
        namespace: String::new(),
        path: ApiPath::parse(path).unwrap(),
        headers_only: false,
        data: FieldData::default(),
        token: None,
        wrap_ttl: None,
        headers: BTreeMap::new(),
        connection: ClientConnection::default(),
        upload: None,
        snapshot: None,
    }
}

impl TestCore {
    /// Creates a core with these kinds of engines, and all audit devices.
    pub async fn new(kinds: &'static [&'static EngineKind]) -> Self {
        Self::linked(kinds, 7, Arc::new(NoLinks), Arc::new(NoPrimary)).await
    }

    /// Like [`Self::new`], with another seed, replication streams and primary.
    pub async fn linked(
        kinds: &'static [&'static EngineKind],
        seed: u64,
        links: Arc<dyn ReplicationLinks>,
        primary_client: Arc<dyn PrimaryClient>,
    ) -> Self {
        Self::on(TestNode::seeded(seed), kinds, links, primary_client).await
    }

    /// Like [`Self::linked`], on an existing node.
    pub async fn on(
        node: TestNode,
        kinds: &'static [&'static EngineKind],
        links: Arc<dyn ReplicationLinks>,
        primary_client: Arc<dyn PrimaryClient>,
    ) -> Self {
        node.context.drop_keys();
        let upstream = Arc::new(FakeUpstream::default());
        let core = Core::new(CoreDeps {
            context: node.context.clone(),
            kinds,
            audit_kinds: coffer_audit::ALL,
            upstream: upstream.clone(),
            me: Member { name: "node".to_owned(), ..Member::default() },
            identity: Arc::new(NodeIdentity::in_memory()),
            join_client: Arc::new(NoLeader),
            links,
            dr: (Arc::new(NoLinks), watch::Sender::new(None)),
            primary_client,
            objects: Arc::new(NoObjects),
            primary_contact: watch::Sender::new(None),
            error_status,
            node_routes: node.node_routes.clone(),
            options: CoreOptions { standby_reads: StandbyReads::Linearizable, ..CoreOptions::default() },
        });
        let observer: Arc<dyn ApplyObserver> = core.clone();
        node.raft.watch(Arc::downgrade(&observer));
        let shutdown = CancellationToken::new();
        tokio::spawn(core.clone().run(shutdown.clone()));
        let init = core.seal().init(InitRequest { secret_shares: 1, secret_threshold: 1, ..InitRequest::default() }).await.unwrap();
        core.seal().unseal(UnsealRequest { key: Some(init.keys[0].clone()), ..UnsealRequest::default() }).await.unwrap();
        let mut node_state = core.lifecycle().follow_node_state();
        let active = node_state.wait_for(|node_state| *node_state == NodeState::Active);
        tokio::time::timeout(std::time::Duration::from_secs(20), active).await.unwrap().unwrap();
        Self { core, node, upstream, root: Secret::new(init.root_token), unseal_key: init.keys[0].clone(), shutdown }
    }

    /// Creates a request with the root token.
    pub fn request(&self, operation: Operation, path: &str, data: Value) -> Request {
        let data = match data {
            Value::Object(map) => FieldData(map),
            _ => FieldData::default(),
        };
        Request { data, token: Some(self.root.clone()), ..bare_request(operation, path) }
    }

    /// Changes the role of the cluster in replication, and waits until the core is active again.
    pub async fn take_role(&self, role: ReplicationRole) {
        let mut node_state = self.core.lifecycle().follow_node_state();
        node_state.mark_unchanged();
        self.node.set_role(role);
        let again = async {
            node_state.changed().await.expect("the core is running");
            node_state.wait_for(|node_state| *node_state == NodeState::Active).await.expect("the core is running");
        };
        tokio::time::timeout(Duration::from_secs(10), again).await.expect("the core is active again");
    }

    /// Sends a request with the root token.
    pub async fn call(&self, operation: Operation, path: &str, data: Value) -> Result<Response, RequestError> {
        self.core.serve(self.request(operation, path, data)).await
    }

    /// Sends a request with the root token, which must succeed. Returns the `data` of the response.
    pub async fn data(&self, operation: Operation, path: &str, data: Value) -> Value {
        self.call(operation, path, data).await.unwrap().data.map_or(Value::Null, Value::Object)
    }

    /// Creates a token with these policies.
    pub async fn token(&self, policies: &[&str]) -> Secret<String> {
        let response = self.call(Operation::Update, "auth/token/create", json!({ "policies": policies })).await.unwrap();
        response.auth.unwrap().client_token
    }

    /// Sends a request with `token`.
    pub async fn call_as(&self, token: &Secret<String>, operation: Operation, path: &str, data: Value) -> Result<Response, RequestError> {
        self.core.serve(Request { token: Some(token.clone()), ..self.request(operation, path, data) }).await
    }
}
