//! Connections between sites. The product's transport pools them, and finds the active node.
//!
//! A handshake takes two round trips. A lost message stalls its connection until the keep-alive ends it. No certificate is verified.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use coffer::cluster::{Lane, NodeReport, SiteConnection, SiteDialer, SiteError};
use coffer::core::set::{CallError, HistoryResponse, PortCheckError, PromotionAck, PromotionNotice, SiteState};
use coffer::core::{BootstrapPackage, PrimaryWriteRequest, PrimaryWriteResponse};
use coffer::crypto::cert::{PeerCredentials, PeerId};
use coffer::failover::{Envelope, Response};
use coffer::shipping::link::{Duplex, FromPrimary, FromSecondary, LinkError};
use coffer::state_machine::WalLog;
use coffer::types::WalIndex;
use futures::StreamExt;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;

use crate::net::{HostId, MessageFate, until};
use crate::pipe::{Connection, pipe};
use crate::talk::{Reply, Request, SecondaryIdentity};
use crate::transport::Wire;

const SYN_RETRANSMISSION: Duration = Duration::from_secs(1);
/// Delay until a stalled connection is detected as broken.
const KEEP_ALIVE: Duration = Duration::from_secs(15);
/// That delay for a replication link.
const LINK_KEEP_ALIVE: Duration = Duration::from_secs(4);

#[async_trait]
impl SiteDialer for Wire {
    async fn dial(&self, addr: &str, identity: &PeerCredentials, _: Lane) -> Result<Arc<dyn SiteConnection>, String> {
        let to = self.resolve_site_addr(addr).ok_or("no such host")?;
        self.open_tcp(to).await?;
        let connection = SimConnection {
            wire: self.clone(),
            to,
            process: self.net.process(to),
            caller: caller(identity),
            tcp: Connection::new(),
            received_bytes: Arc::default(),
        };
        connection.call(Request::Handshake).await.map_err(|error| error.to_string())?;
        Ok(Arc::new(connection))
    }

    async fn probe(&self, addr: &str) -> Result<(), PortCheckError> {
        self.resolve_site_addr(addr).map(drop).ok_or_else(|| PortCheckError::Unreachable("no such host".to_owned()))
    }
}

impl Wire {
    fn resolve_site_addr(&self, addr: &str) -> Option<HostId> {
        self.net.balance(addr).or_else(|| self.host_of(addr).filter(|host| self.net.resolves(self.me, *host)))
    }

    async fn open_tcp(&self, to: HostId) -> Result<(), &'static str> {
        loop {
            match self.net.fate(self.me, to, "syn") {
                MessageFate::Arrives(at) => until(at).await,
                MessageFate::Refused(at) => {
                    until(at).await;
                    return Err("connection refused");
                }
                MessageFate::Lost => {
                    sleep(SYN_RETRANSMISSION).await;
                    continue;
                }
            }
            if let MessageFate::Arrives(at) = self.net.fate(to, self.me, "response") {
                until(at).await;
                return Ok(());
            }
            sleep(SYN_RETRANSMISSION).await;
        }
    }
}

fn caller(identity: &PeerCredentials) -> SecondaryIdentity {
    let described = identity.describe().expect("a generated certificate can be parsed");
    let (id, is_dr) = match described.peer {
        PeerId::DrSecondary(id) => (id, true),
        PeerId::Secondary(id) | PeerId::Node(id) | PeerId::Witness(id) => (id, false),
    };
    SecondaryIdentity { id, certificate: described.fingerprint, is_dr }
}

struct SimConnection {
    wire: Wire,
    to: HostId,
    /// The process that has accepted the connection.
    process: u64,
    caller: SecondaryIdentity,
    tcp: Connection,
    received_bytes: Arc<AtomicU64>,
}

impl SimConnection {
    async fn call(&self, request: Request) -> Result<Reply, SiteError> {
        if self.is_closed() {
            return Err(SiteError::Unreachable("the connection is closed".to_owned()));
        }
        let reply = tokio::select! {
            biased;
            () = self.tcp.broken() => return Err(SiteError::Unknown("the connection broke".to_owned())),
            reply = self.exchange(request) => reply?,
        };
        self.received_bytes.fetch_add(1, Ordering::Relaxed);
        match reply {
            Reply::NotActive => Err(SiteError::Unreachable("this node is not active".to_owned())),
            Reply::Denied(reason) => Err(SiteError::Refused(reason)),
            reply => Ok(reply),
        }
    }

    async fn exchange(&self, request: Request) -> Result<Reply, SiteError> {
        let Wire { net, me, .. } = &self.wire;
        let is_too_large = matches!(&request, Request::Discover(_, state) if state.is_large()) && net.drops_large(*me, self.to);
        let fate = if self.tcp.is_broken() || is_too_large { MessageFate::Lost } else { net.fate(*me, self.to, request.name()) };
        match fate {
            MessageFate::Arrives(at) => {
                net.deliver(*me, self.to, at, request).await.ok_or_else(|| SiteError::Unknown("the connection was reset".to_owned()))
            }
            MessageFate::Refused(at) => {
                until(at).await;
                self.tcp.break_after(Duration::ZERO);
                Err(SiteError::Unknown("the connection was reset".to_owned()))
            }
            MessageFate::Lost => {
                self.tcp.break_after(KEEP_ALIVE);
                std::future::pending().await
            }
        }
    }
}

fn site_error(error: CallError) -> SiteError {
    match error {
        CallError::NotSent(reason) => SiteError::Unreachable(reason),
        CallError::Unknown(reason) => SiteError::Unknown(reason),
        CallError::Rejected(error) => SiteError::Refused(error.to_string()),
    }
}

#[async_trait]
impl SiteConnection for SimConnection {
    fn node_name(&self) -> &str {
        &self.wire.names[self.to.0]
    }

    fn is_closed(&self) -> bool {
        self.tcp.is_detected_as_broken() || self.wire.net.has_reset(self.to, self.process, self.wire.me)
    }

    fn received_bytes(&self) -> u64 {
        self.received_bytes.load(Ordering::Relaxed)
    }

    async fn who_is_active(&self) -> Result<NodeReport, SiteError> {
        let Reply::Active(report) = self.call(Request::WhoIsActive(self.caller.log())).await? else { unreachable!() };
        Ok(report)
    }

    async fn link(&self, _: WalLog) -> Result<Duplex<FromSecondary, FromPrimary>, SiteError> {
        let Wire { net, me, .. } = &self.wire;
        let connection = Connection::new();
        let (up, remote_rx) = pipe(net, (*me, self.to), "link up", &connection, LINK_KEEP_ALIVE);
        let (remote_tx, down) = pipe(net, (self.to, *me), "link down", &connection, LINK_KEEP_ALIVE);
        self.call(Request::Link(self.caller.clone(), remote_rx, remote_tx.sized_by(payload_bytes))).await?;
        let (out, outgoing) = mpsc::channel(8);
        let sending = AbortOnDropHandle::new(tokio::spawn(up.send_all(ReceiverStream::new(outgoing).map(Ok::<_, Infallible>).boxed())));
        let received_bytes = self.received_bytes.clone();
        let incoming = down.stream().map(move |item| {
            let _ = &sending;
            received_bytes.fetch_add(1, Ordering::Relaxed);
            item.map_err(|reason| LinkError::Broken(reason.to_owned()))
        });
        Ok(Duplex { out, incoming: incoming.boxed() })
    }

    async fn bootstrap(&self) -> Result<BootstrapPackage, SiteError> {
        let Reply::Package(package) = self.call(Request::Bootstrap(self.caller.clone())).await? else { unreachable!() };
        package.map_err(SiteError::Unreachable)
    }

    async fn write(&self, request: &PrimaryWriteRequest) -> Result<PrimaryWriteResponse, SiteError> {
        let request = Request::ForPrimary(self.caller.clone(), Box::new(request.clone()));
        let Reply::Primary(response) = self.call(request).await? else { unreachable!() };
        Ok(response)
    }

    async fn fence(&self, notice: &PromotionNotice) -> Result<PromotionAck, SiteError> {
        let Reply::Heard(ack) = self.call(Request::Fence(self.caller.clone(), notice.clone())).await? else { unreachable!() };
        ack.map_err(site_error)
    }

    async fn history(&self, wals: &[WalIndex]) -> Result<HistoryResponse, SiteError> {
        let Reply::History(history) = self.call(Request::History(self.caller.clone(), wals.to_vec())).await? else { unreachable!() };
        history.map_err(SiteError::Unknown)
    }

    async fn discover(&self, state: &SiteState) -> Result<SiteState, SiteError> {
        let Reply::Discovered(state) = self.call(Request::Discover(self.caller.clone(), state.clone())).await? else { unreachable!() };
        state.map_err(site_error)
    }

    async fn deliver(&self, envelope: &Envelope) -> Result<Response, SiteError> {
        let Reply::Voter(response) = self.call(Request::Voter(self.caller.clone(), envelope.clone())).await? else { unreachable!() };
        response.map_err(SiteError::Unreachable)
    }
}

fn payload_bytes(message: &FromPrimary) -> usize {
    match message {
        FromPrimary::Records { records, .. } => records.iter().map(|record| record.len()).sum(),
        FromPrimary::Filtered { records, .. } => records.ops.iter().filter_map(|op| op.value()).map(|value| value.len()).sum(),
        FromPrimary::Rows { rows, .. } => rows.iter().map(|(path, value)| path.len() + value.len()).sum(),
        _ => 0,
    }
}
