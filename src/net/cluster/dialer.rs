//! Pools connections to other nodes. A connection is opened on demand, shared, and replaced when it is broken or this node's identity has
//! changed.
//!
//! Traffic of different urgency uses separate connections (lanes), so that heartbeats never queue behind data. Not here: messages on a
//! connection.

use std::collections::HashMap;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::connection::{BRISK, Connection, DialError, KeepAlive, PATIENT};
use coffer_crypto::cert::PeerCredentials;

/// Purpose of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum ConnectionLane {
    /// Votes and other single Raft messages.
    Control,
    /// Streams of append messages. There are two such lanes: a long stream uses one of them, and short ones (heartbeats) the other.
    Append(u8),
    /// Snapshots.
    Bulk,
    /// Forwarded requests.
    Forward,
}

impl ConnectionLane {
    fn keep_alive(self) -> KeepAlive {
        match self {
            Self::Control | Self::Append(_) | Self::Forward => BRISK,
            Self::Bulk => PATIENT,
        }
    }
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Slot {
    addr: String,
    node: Option<String>,
    lane: ConnectionLane,
}

struct DialedConnection {
    as_whom: Arc<PeerCredentials>,
    connection: Shared<BoxFuture<'static, Result<Connection, DialError>>>,
}

impl DialedConnection {
    /// Reports whether the connection is open or being opened, and belongs to `identity`.
    fn serves(&self, identity: &Arc<PeerCredentials>) -> bool {
        let lives = match self.connection.peek() {
            None => true,
            Some(Ok(connection)) => !connection.is_closed(),
            Some(Err(_)) => false,
        };
        lives && self.as_whom == *identity
    }
}

/// Opens and pools connections with this node's identity, which may change. Clones share the pool.
#[derive(Clone)]
pub struct Dialer {
    identity: watch::Receiver<Option<Arc<PeerCredentials>>>,
    dialled: Arc<Mutex<HashMap<Slot, DialedConnection>>>,
}

impl Dialer {
    /// An empty pool that follows `identity`.
    pub fn new(identity: watch::Receiver<Option<Arc<PeerCredentials>>>) -> Self {
        Self { identity, dialled: Arc::default() }
    }

    /// Returns a connection to the node at `addr`. The node must be called `node` if that is given.
    pub(super) async fn connect(&self, addr: &str, node: Option<&str>, lane: ConnectionLane) -> Result<Connection, DialError> {
        let identity = self.identity.borrow().clone().ok_or(DialError::NoIdentity)?;
        let slot = Slot { addr: addr.to_owned(), node: node.map(str::to_owned), lane };
        self.shared(slot, identity).await
    }

    fn shared(&self, slot: Slot, identity: Arc<PeerCredentials>) -> Shared<BoxFuture<'static, Result<Connection, DialError>>> {
        let mut dialled = self.dialled.lock();
        if let Some(connection) = dialled.get(&slot).filter(|connection| connection.serves(&identity)) {
            return connection.connection.clone();
        }
        // Remove broken connections, so that the pool stays small.
        dialled.retain(|_, other| other.serves(&identity));
        let (to, as_whom) = (slot.clone(), identity.clone());
        // Connect in a separate task: callers may repeatedly time out before the connection is open.
        let dialling = tokio::spawn(async move { Connection::dial(&to.addr, &identity, to.node.as_deref(), to.lane.keep_alive()).await });
        let gone = DialError::Timeout(slot.addr.clone());
        let connection = dialling.map(|done| done.unwrap_or(Err(gone))).boxed().shared();
        dialled.insert(slot, DialedConnection { as_whom, connection: connection.clone() });
        connection
    }
}

impl std::fmt::Debug for Dialer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Dialer")
    }
}
