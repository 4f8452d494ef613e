//! Test helpers: real ports on loopback, with services that record their calls.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};

use super::{Dialer, Handle, Options, ReplicationServices, Services, start};
use coffer_core::set::{CallError, HistoryResponse, PromotionAck, PromotionNotice, SiteState};
use coffer_core::{
    AuditTrialResult, BootstrapPackage, NodeState, PeerNodeService, PrimaryWriteRequest, PrimaryWriteResponse, RawRequest, RawResponse,
    RequestServer, SecondaryService,
};
use coffer_crypto::cert::{ClusterCa, NODE_LIFE, PeerCredentials, PeerId, SECONDARY_LIFE};
use coffer_raft::transport::{RaftRpc, Receiver};
use coffer_raft::{self as raft, Member, RaftStatus};
use coffer_shipping::link::{Duplex, FromPrimary, FromSecondary, StreamAcceptor};
use coffer_state_machine::HistoryRange;
use coffer_types::{Clock, Generation, NodeId, Position, Secret, SetId, SystemClock, Timestamp, Ttl, WalIndex};

/// Creates a certificate authority that is valid from now on.
pub fn authority() -> ClusterCa {
    ClusterCa::create("test", SystemClock.now()).unwrap()
}

/// Creates a valid identity of the node `name`.
pub fn node(authority: &ClusterCa, name: &str) -> Arc<PeerCredentials> {
    Arc::new(authority.issue(&PeerId::Node(name.to_owned()), SystemClock.now(), NODE_LIFE).unwrap())
}

/// Creates a valid identity of the secondary `id`.
pub fn secondary(authority: &ClusterCa, id: &str) -> Arc<PeerCredentials> {
    Arc::new(authority.issue(&PeerId::Secondary(id.to_owned()), SystemClock.now(), SECONDARY_LIFE).unwrap())
}

/// Creates a dialer with a fixed identity.
pub fn dialer(identity: &Arc<PeerCredentials>) -> Dialer {
    Dialer::new(watch::Sender::new(Some(identity.clone())).subscribe())
}

/// The services of one port. They record calls and return fixed responses.
pub struct Fakes {
    pub authority: ClusterCa,
    pub folder: tempfile::TempDir,
    pub is_active: AtomicBool,
    pub admits: AtomicBool,
    pub hangs: AtomicBool,
    pub heard: Mutex<Vec<String>>,
    /// The configured addresses for secondaries.
    pub told: Mutex<Option<Vec<String>>>,
    pub kept: mpsc::UnboundedSender<PeerCredentials>,
    pub links: mpsc::UnboundedSender<(String, Duplex<FromPrimary, FromSecondary>)>,
}

impl Fakes {
    fn hear(&self, what: impl Into<String>) {
        self.heard.lock().push(what.into());
    }
}

/// A running port with access to its state.
pub struct ListenerFixture {
    pub handle: Handle,
    pub addr: String,
    pub fakes: Arc<Fakes>,
    pub identity: watch::Sender<Option<Arc<PeerCredentials>>>,
    pub status: watch::Sender<RaftStatus>,
    pub node_state: watch::Sender<NodeState>,
    pub kept: mpsc::UnboundedReceiver<PeerCredentials>,
    pub links: mpsc::UnboundedReceiver<(String, Duplex<FromPrimary, FromSecondary>)>,
}

impl ListenerFixture {
    /// Starts an active node called `name`, the only one in its cluster.
    pub async fn active(authority: &ClusterCa, name: &str) -> Self {
        let rig = Self::with(authority, Some(node(authority, name)), Arc::new(SystemClock)).await;
        rig.fakes.is_active.store(true, Ordering::SeqCst);
        rig.status.send_replace(status(name, true, &[rig.member(name)]));
        rig
    }

    pub async fn with(authority: &ClusterCa, identity: Option<Arc<PeerCredentials>>, clock: Arc<dyn Clock>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (kept_tx, kept) = mpsc::unbounded_channel();
        let (links_tx, links) = mpsc::unbounded_channel();
        let fakes = Arc::new(Fakes {
            authority: authority.clone(),
            folder: tempfile::tempdir().unwrap(),
            is_active: AtomicBool::new(false),
            admits: AtomicBool::new(true),
            hangs: AtomicBool::new(false),
            heard: Mutex::default(),
            told: Mutex::default(),
            kept: kept_tx,
            links: links_tx,
        });
        let identity = watch::Sender::new(identity);
        let status = watch::Sender::new(RaftStatus::default());
        let services = Services {
            raft: fakes.clone(),
            requests: fakes.clone(),
            node: fakes.clone(),
            voter: fakes.clone(),
            performance: ReplicationServices { secondaries: fakes.clone(), links: fakes.clone() },
            dr: ReplicationServices { secondaries: fakes.clone(), links: fakes.clone() },
        };
        let node_state = watch::Sender::new(NodeState::Sealed);
        let options = Options {
            silence: Default::default(),
            name: "rig".to_owned(),
            life: NODE_LIFE,
            node_state: node_state.subscribe(),
            listener,
            identity: identity.subscribe(),
            dialer: Dialer::new(identity.subscribe()),
            status: status.subscribe(),
            clock,
        };
        let handle = start(options, services).unwrap();
        let addr = handle.local_addr().to_string();
        Self { handle, addr, fakes, identity, status, node_state, kept, links }
    }

    /// Returns this port as a member of a group.
    pub fn member(&self, name: &str) -> Member {
        Member { name: name.to_owned(), cluster_addr: self.addr.clone(), api_addr: String::new(), ..Default::default() }
    }
}

/// Returns the Raft status of node `me` in a group of `members`, with the first one as leader.
pub fn status(me: &str, is_leader: bool, members: &[Member]) -> RaftStatus {
    RaftStatus {
        id: NodeId::of_name(me),
        leader: members.first().map(|member| NodeId::of_name(&member.name)),
        is_leader,
        peers: members
            .iter()
            .map(|member| raft::Peer { id: NodeId::of_name(&member.name), member: member.clone(), is_voter: true })
            .collect(),
        ..RaftStatus::default()
    }
}

#[async_trait]
impl Receiver for Fakes {
    async fn call(&self, call: RaftRpc, message: Bytes) -> Result<Bytes, String> {
        Ok([format!("{call:?} ").as_bytes(), &message].concat().into())
    }
    async fn append(&self, messages: BoxStream<'static, Bytes>) -> Result<BoxStream<'static, Result<Bytes, String>>, String> {
        Ok(messages.map(|message| if message == "bad" { Err("refused".to_owned()) } else { Ok(message) }).boxed())
    }
    fn leader_disconnected(&self) {
        self.hear("broke");
    }
    async fn stage(&self) -> Result<PathBuf, String> {
        let stage = self.folder.path().join("stage");
        std::fs::create_dir(&stage).map_err(|_| "a snapshot is being installed".to_owned())?;
        Ok(stage)
    }
    async fn install(&self, head: Bytes, folder: PathBuf) -> Result<Bytes, String> {
        std::fs::rename(folder, self.folder.path().join("installed")).map_err(|error| error.to_string())?;
        Ok(head)
    }
}

#[async_trait]
impl RequestServer for Fakes {
    async fn serve(&self, request: RawRequest) -> Option<RawResponse> {
        let certificates: String = request.certificates.iter().map(|der| format!(" {}", String::from_utf8_lossy(der))).collect();
        let certificates = if certificates.is_empty() { certificates } else { format!(", who showed{certificates}") };
        self.hear(format!("{} {} of {}{certificates}", request.method, request.uri, request.remote));
        if self.hangs.load(Ordering::SeqCst) {
            std::future::pending::<()>().await;
        }
        Some(RawResponse { status: 207, headers: request.headers, body: request.body, streamed: None })
    }
}

#[async_trait]
impl coffer_failover::VoterService for Fakes {
    fn knows_certificate(&self, _: &str) -> bool {
        false
    }

    async fn handle(&self, _: &str, _: coffer_failover::Envelope) -> Result<coffer_failover::Response, String> {
        Err("automatic failover is off".to_owned())
    }
}

#[async_trait]
impl PeerNodeService for Fakes {
    fn is_active(&self) -> bool {
        self.is_active.load(Ordering::SeqCst)
    }
    async fn issue(&self, name: &str) -> Result<PeerCredentials, String> {
        self.hear(format!("issue {name}"));
        let later = Timestamp(SystemClock.now().0 + 1000);
        self.authority.issue(&PeerId::Node(name.to_owned()), later, NODE_LIFE).map_err(|error| error.to_string())
    }
    async fn try_audit(&self, kind: String, options: BTreeMap<String, String>) -> AuditTrialResult {
        if kind == "file" { AuditTrialResult::Works } else { AuditTrialResult::Fails(format!("{kind} with {options:?}")) }
    }
    async fn keep(&self, identity: PeerCredentials) -> Result<(), String> {
        self.kept.send(identity).map_err(|error| error.to_string())
    }
}

#[async_trait]
impl SecondaryService for Fakes {
    fn admits(&self, _: &str, certificate: &str) -> Result<(), &'static str> {
        let admits = certificate.len() == 64 && self.admits.load(Ordering::SeqCst);
        admits.then_some(()).ok_or("this secondary was revoked")
    }
    async fn note_use(&self, _: &str) -> Result<(), String> {
        Ok(())
    }
    fn is_secondary(&self) -> bool {
        false
    }
    fn is_in_service(&self) -> bool {
        true
    }
    async fn serve_call(&self, secondary_id: &str, call: PrimaryWriteRequest) -> Option<PrimaryWriteResponse> {
        Some(PrimaryWriteResponse {
            status: 200,
            errors: vec![secondary_id.to_owned()],
            data: Some(call.data),
            warnings: call.policies,
            retained_until: None,
            delegation: None,
            position: Position { wal: WalIndex(7), ..Position::default() },
        })
    }
    async fn bootstrap(&self, secondary_id: &str, _: coffer_types::release::Release) -> Result<BootstrapPackage, String> {
        Ok(BootstrapPackage {
            set: SetId::new(secondary_id),
            generation: Generation(3),
            root_key: Secret::new(vec![1, 2, 3]),
            raw_rows: vec![("keyring".to_owned(), Bytes::from_static(b"\0raw"))],
            cluster_addrs: vec!["a:1".to_owned()],
            dev_root_token: None,
        })
    }
    fn outer_addrs(&self) -> Option<Vec<String>> {
        self.configured_cluster_addrs()
    }
    fn configured_cluster_addrs(&self) -> Option<Vec<String>> {
        self.told.lock().clone()
    }
    async fn fence(&self, secondary_id: &str, certificate: &str, said: PromotionNotice) -> Result<PromotionAck, CallError> {
        self.hear(format!("{secondary_id} tells of {:?}", said.successor));
        self.admits(secondary_id, certificate).map_err(CallError::not_admitted)?;
        Ok(PromotionAck {
            latest: said.generation,
            is_accepted: true,
            is_settled: false,
            position: Position { wal: WalIndex(7), ..Position::default() },
            last_common_wal: Some(5),
        })
    }
    fn knows_certificate(&self, id: &str, certificate: &str) -> bool {
        id == "member" && certificate.len() == 64
    }
    async fn discover(&self, id: &str, certificate: &str, state: SiteState) -> Result<SiteState, CallError> {
        self.admits(id, certificate).map_err(CallError::not_admitted)?;
        Ok(SiteState { generation: state.generation + 1, ..state })
    }
    fn history(&self, wals: &[WalIndex]) -> Result<HistoryResponse, String> {
        let at = |wal: u64| Position { wal: WalIndex(wal), ..Position::default() };
        Ok(HistoryResponse {
            is_dr: false,
            range: HistoryRange { first: at(2), last: at(7) },
            positions: wals.iter().map(|wal| at(wal.0)).collect(),
        })
    }
}

#[async_trait]
impl StreamAcceptor for Fakes {
    async fn accept(&self, secondary_id: String, stream: Duplex<FromPrimary, FromSecondary>) {
        let _ = self.links.send((secondary_id, stream));
        std::future::pending::<()>().await;
    }
}

/// A clock with a fixed time.
pub struct FixedClock(pub Timestamp);

impl Clock for FixedClock {
    fn now(&self) -> Timestamp {
        self.0
    }
}

/// Returns an expired identity of a node.
pub fn expired(authority: &ClusterCa, name: &str) -> Arc<PeerCredentials> {
    let long_ago = Timestamp(SystemClock.now().0 - 10 * 24 * 3600 * 1000);
    Arc::new(authority.issue(&PeerId::Node(name.to_owned()), long_ago, Ttl(3600)).unwrap())
}
