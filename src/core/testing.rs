//! Test fixture: a core in memory, with a single-node log that applies entries immediately, and without other nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::api::{CoreOptions, StandbyReads};
use crate::base::{NodeContext, NodeState, RequestError, Response, RootKey, UnsealedKeys, keys};
use crate::node::identity::NodeIdentity;
use crate::node::seal::join::{JoinClient, JoinTarget};
use crate::node::seal::{InitRequest, UnsealRequest, UnsealerSet};
use crate::set::{
    CallError, ForwardError, HistoryResponse, MemberClient, PortCheckError, PrimaryWriteRequest, PrimaryWriteResponse, PromotionAck,
    PromotionNotice, RawRequest, RawResponse, SiteState, Upstream,
};
use crate::snapshots::auto::{Bucket, ObjectStorage, SnapshotFile};
use crate::{Core, CoreDeps};
use coffer_barrier::Keyring;
use coffer_crypto::Entropy;
use coffer_crypto::entropy::SeededEntropy;
pub use coffer_raft::SingleNodeLog;
use coffer_raft::{ApplyObserver, Member};
use coffer_sdk::external::{ConnectionStream, Connector, ExternalError, TlsTrust};
use coffer_sdk::{ClientConnection, EngineError, EngineKind, FieldData, Operation, Request, Route};
use coffer_shipping::link::{Duplex, FromPrimary, FromSecondary, Link, LinkError};
use coffer_shipping::{Feed, ReplicationHandle, RetentionPolicy, StreamDeps};
use coffer_state_machine::{ApplyOutcome, Command, ReplicationRole, WalLog};
use coffer_storage::{MemStore, StateStore};
use coffer_types::{ApiPath, Clock, RequestId, Secret, Timestamp, WalIndex};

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
    /// The primary's next response is lost.
    pub loses_response: AtomicBool,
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
        self.requests.lock().push(call);
        if self.is_revoked.load(Ordering::Relaxed) {
            return Err(ForwardError::Refused("this secondary was revoked".to_owned()));
        }
        if self.loses_response.swap(false, Ordering::Relaxed) {
            return Err(ForwardError::Unknown("no response".to_owned()));
        }
        self.primary.lock().clone().ok_or_else(|| ForwardError::Unreachable("no primary".to_owned()))
    }
    async fn find_primary(&self) -> Result<(), ForwardError> {
        let is_reachable = self.primary.lock().is_some();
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
        context.set_keys(UnsealedKeys { root, keyring: Arc::new(Keyring::first(entropy.as_ref(), start)), next_root: None });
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

/// Streams that never reach a primary.
fn unconnected_streams(node: &TestNode, log: WalLog) -> ReplicationHandle {
    let deps = StreamDeps {
        log,
        store: node.store.clone(),
        raft: node.raft.clone(),
        link: Arc::new(NoPrimary),
        clock: node.clock.clone(),
        me: Member::default(),
        role_key: keys::replication_role(log),
        keep: RetentionPolicy::default(),
    };
    ReplicationHandle::new(deps, Feed::new(node.store.clone(), log))
}

#[async_trait]
impl Link for NoPrimary {
    async fn connect(&self, _: &[String]) -> Result<Duplex<FromSecondary, FromPrimary>, LinkError> {
        Err(LinkError::Unreachable("there is no primary".to_owned()))
    }
}

/// No object storage.
struct NoObjects;

impl ObjectStorage for NoObjects {
    fn put(&self, _: &Bucket, _: &str, _: &mut dyn std::io::Read) -> Result<u64, String> {
        Err("there is no storage".to_owned())
    }
    fn get(&self, _: &Bucket, _: &str) -> std::io::Result<Box<dyn std::io::Read>> {
        Err(std::io::Error::other("there is no storage"))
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
impl coffer_failover::VoterClient for NoPrimary {
    async fn send(
        &self,
        _: &[String],
        _: &coffer_crypto::cert::PeerCredentials,
        _: &coffer_failover::Envelope,
        _: std::time::Duration,
    ) -> Result<coffer_failover::Response, String> {
        Err("this node has no network".to_owned())
    }
}

#[async_trait]
impl MemberClient for NoPrimary {
    async fn check_addr(&self, _: &str, _: &coffer_crypto::cert::PeerCredentials) -> Result<(), String> {
        Err("there is no primary".to_owned())
    }
    async fn connect(&self, _: &[String], _: &coffer_crypto::cert::PeerCredentials) -> Result<(), String> {
        Err("there is no primary".to_owned())
    }
    async fn unwrap(&self, _: &JoinTarget, _: &Secret<String>, _: &Secret<String>) -> Result<Value, String> {
        Err("there is no primary".to_owned())
    }
    async fn bootstrap(&self, _: &[String], _: &coffer_crypto::cert::PeerCredentials) -> Result<crate::set::BootstrapPackage, String> {
        Err("there is no primary".to_owned())
    }
    async fn look(&self, _: &JoinTarget, _: &str, _: Option<&Secret<String>>) -> Result<Value, String> {
        Err("there is no primary".to_owned())
    }
    async fn probe(&self, _: &str) -> Result<(), PortCheckError> {
        Err(PortCheckError::Unreachable("there is no primary".to_owned()))
    }
    async fn fence(&self, _: &[String], _: &coffer_crypto::cert::PeerCredentials, _: &PromotionNotice) -> Result<PromotionAck, CallError> {
        Err(CallError::NotSent("there is no primary".to_owned()))
    }
    async fn history(&self, _: &[String], _: &coffer_crypto::cert::PeerCredentials, _: &[WalIndex]) -> Result<HistoryResponse, CallError> {
        Err(CallError::NotSent("there is no primary".to_owned()))
    }
    async fn discover(
        &self,
        _: &[String],
        _: &coffer_crypto::cert::PeerCredentials,
        _: &SiteState,
        _: crate::set::Delivery,
    ) -> Result<SiteState, CallError> {
        Err(CallError::NotSent("there is no primary".to_owned()))
    }
    async fn call(
        &self,
        _: &[String],
        _: &coffer_crypto::cert::PeerCredentials,
        _: PrimaryWriteRequest,
    ) -> Result<PrimaryWriteResponse, ForwardError> {
        Err(ForwardError::Unreachable("there is no DR primary".to_owned()))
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
        exact_numbers: None,
    }
}

impl TestCore {
    /// Creates a core with these kinds of engines, and all audit devices.
    pub async fn new(kinds: &'static [&'static EngineKind]) -> Self {
        Self::linked(kinds, 7, Arc::new(NoPrimary)).await
    }

    /// Like [`Self::new`], with another seed and primary.
    pub async fn linked(kinds: &'static [&'static EngineKind], seed: u64, member_client: Arc<dyn MemberClient>) -> Self {
        Self::on(TestNode::seeded(seed), kinds, member_client).await
    }

    /// Like [`Self::linked`], on an existing node.
    pub async fn on(node: TestNode, kinds: &'static [&'static EngineKind], member_client: Arc<dyn MemberClient>) -> Self {
        Self::sealed_with(UnsealerSet::default(), node, kinds, member_client).await
    }

    /// Like [`Self::on`], with other unsealers.
    pub async fn sealed_with(
        seals: UnsealerSet,
        node: TestNode,
        kinds: &'static [&'static EngineKind],
        member_client: Arc<dyn MemberClient>,
    ) -> Self {
        let init = match seals.current.is_auto() {
            true => InitRequest { recovery_shares: Some(1), recovery_threshold: Some(1), ..InitRequest::default() },
            false => InitRequest { secret_shares: 1, secret_threshold: 1, ..InitRequest::default() },
        };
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
            streams: unconnected_streams(&node, WalLog::Performance),
            dr: (unconnected_streams(&node, WalLog::Dr), watch::Sender::new(None)),
            member_client,
            voter_client: Arc::new(NoPrimary),
            objects: Arc::new(NoObjects),
            primary_contact: watch::Sender::new(None),
            error_status,
            node_routes: node.node_routes.clone(),
            options: CoreOptions { standby_reads: StandbyReads::Linearizable, seals, ..CoreOptions::default() },
        });
        let observer: Arc<dyn ApplyObserver> = core.clone();
        node.raft.watch(Arc::downgrade(&observer));
        let shutdown = CancellationToken::new();
        tokio::spawn(core.clone().run(shutdown.clone()));
        let init = core.seal().init(init).await.unwrap();
        let unseal_key = [init.keys, init.recovery_keys].concat().remove(0);
        core.seal().unseal(UnsealRequest { key: Some(unseal_key.clone()), ..UnsealRequest::default() }).await.unwrap();
        let mut node_state = core.lifecycle().follow_node_state();
        let active = node_state.wait_for(|node_state| *node_state == NodeState::Active);
        tokio::time::timeout(std::time::Duration::from_secs(20), active).await.unwrap().unwrap();
        Self { core, node, upstream, root: Secret::new(init.root_token), unseal_key, shutdown }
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

/// Lets background tasks run until `condition` holds.
///
/// # Panics
/// If it doesn't within five minutes.
pub async fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    for _ in 0..30_000 {
        if condition() {
            return;
        }
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    panic!("timed out waiting until {what}");
}
