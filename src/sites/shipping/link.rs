//! Messages between a primary and a secondary. `cluster` implements the link with gRPC.
//!
//! The secondary opens one bidirectional stream and reports its position. The primary responds with records, and the secondary acknowledges
//! positions that its own Raft group has committed. Anti-entropy requests pages and rows on the same stream. They are read from the
//! stream's read view, so concurrent writes cannot overtake them.

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;

use super::audit::{AuditReport, AuditTrial};
use super::page_hashes::{Differences, PageHashes};
use coffer_state_machine::{DrState, Op, PageId};
use coffer_types::{Generation, Position, Scope, Timestamp, WalIndex};

/// A message from the secondary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FromSecondary {
    /// The first message: the secondary's position.
    Hello {
        /// Position in the shared log.
        have: Position,
        /// The latest generation that the secondary has accepted.
        generation: Generation,
        /// Whether the first synchronization has not finished.
        filling: bool,
        /// API address of the secondary's active node, for the primary's status.
        api_addr: String,
        /// Cluster address of the secondary's active node, for the primary's status.
        cluster_addr: String,
        /// The secondary's description, as encoded by the layer above.
        site: Bytes,
    },
    /// Acknowledges that all records up to a position are committed in the secondary's Raft group.
    Ack {
        /// Position in the shared log.
        upto: Position,
    },
    /// Anti-entropy: requests the pages that differ.
    ComparePages {
        /// The scope of the pages. Only DR secondaries compare others than shared rows.
        scope: Scope,
        /// The secondary's hashes.
        hashes: PageHashes,
    },
    /// Anti-entropy: requests the rows of some pages.
    FetchPages {
        /// The scope of the pages. Rows of the scope `Node` have no pages: page zero contains all of them.
        scope: Scope,
        /// The requested pages.
        pages: Vec<PageId>,
    },
    /// A heartbeat, or the response to one.
    Heartbeat {
        /// The secondary's wall time.
        sent: Timestamp,
        /// State of the secondary's audit devices.
        audit: AuditReport,
        /// Number of writes that the primary lacked and that wait for an operator.
        diverged_writes: u64,
    },
}

/// The writes of some records that a filter selects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FilteredRecords {
    /// The position before the first record.
    pub after: Position,
    /// The position after the last record: the remaining writes do not yield its hash.
    pub upto: Position,
    /// Commit time of the last record.
    pub at: Timestamp,
    /// Writes of shared rows, in order.
    pub ops: Vec<Op>,
}

/// A message from the primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FromPrimary {
    /// First response: records follow from the secondary's position.
    Streaming {
        /// The primary's generation.
        generation: Generation,
        /// The primary's current position.
        position: Position,
        /// The primary's timelines, as encoded by the layer above.
        timelines: Bytes,
    },
    /// First response: records cannot follow, so the secondary must compare its rows with the stream's read view.
    Resync {
        /// The reason, for the log.
        why: String,
        /// The primary's generation.
        generation: Generation,
        /// The position of the read view.
        snapshot: Position,
        /// Promotions in the replication set, as encoded by the layer above.
        promotions: Bytes,
        /// As in [`Self::Streaming`].
        timelines: Bytes,
        /// Of a DR primary: its state besides rows at the snapshot.
        state: Option<Box<DrState>>,
        /// The oldest position of the stream's log that the primary retains.
        history_start: WalIndex,
        /// Number of pages with shared rows. Zero for a secondary with a filter.
        used_pages: usize,
    },
    /// Complete records, in order.
    Records {
        /// The primary's generation.
        generation: Generation,
        /// The position before the first record.
        after: Position,
        /// Encoded `state_machine::WalRecord`s, or `ShippedDrRecord`s of a DR primary.
        records: Vec<Bytes>,
    },
    /// Instead of [`Self::Records`], for a secondary with a filter.
    Filtered {
        /// The primary's generation.
        generation: Generation,
        /// The writes.
        records: FilteredRecords,
    },
    /// Anti-entropy: the pages that differ.
    Differing(Differences),
    /// Anti-entropy: rows of one page in the read view. A page may take several messages.
    Rows {
        /// The page.
        page: PageId,
        /// Paths and ciphertexts.
        rows: Vec<(String, Bytes)>,
        /// Whether the page is complete.
        is_last: bool,
    },
    /// A heartbeat with the primary's time and position, at least once a second. So the lag is known even without writes.
    Heartbeat {
        /// The primary's wall time.
        now: Timestamp,
        /// The time in the secondary's heartbeat, if this is the response; else zero.
        echo: Timestamp,
        /// The primary's current position.
        position: Position,
        /// The primary's generation.
        generation: Generation,
        /// `https://host:port` of each node of the primary, for reconnects.
        cluster_addrs: Vec<String>,
        /// The active node's API address.
        api_addr: String,
        /// The active node's cluster address.
        cluster_addr: String,
        /// An audit device that the secondary should test.
        trial: Option<AuditTrial>,
        /// Whether the sender accepts no shared writes, because it was demoted or replaced.
        is_demoted: bool,
        /// The filter of the secondary, as encoded by the layer above; empty if it gets all shared rows.
        filter: Bytes,
    },
}

impl FromPrimary {
    /// The primary's generation, if the message contains it.
    pub fn generation(&self) -> Option<Generation> {
        match self {
            Self::Streaming { generation, .. }
            | Self::Resync { generation, .. }
            | Self::Records { generation, .. }
            | Self::Filtered { generation, .. }
            | Self::Heartbeat { generation, .. } => Some(*generation),
            Self::Differing(_) | Self::Rows { .. } => None,
        }
    }
}

/// The reason why there is no link.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkError {
    /// No node responded at any known address. Retry later.
    #[error("failed to connect to the primary: {0}")]
    Unreachable(String),
    /// The primary does not admit this secondary, or no longer.
    #[error("the primary rejects this secondary: {0}")]
    Refused(String),
    /// The stream is broken.
    #[error("lost the link: {0}")]
    Broken(String),
}

/// One side of an open stream. Both directions have flow control: sending waits while the receiver is slow.
pub struct Duplex<Out, In> {
    /// Messages to the other side.
    pub out: tokio::sync::mpsc::Sender<Out>,
    /// Messages from the other side, until the stream ends.
    pub incoming: BoxStream<'static, Result<In, LinkError>>,
}

/// Connects a secondary to the primary's active node.
#[async_trait]
pub trait Link: Send + Sync + 'static {
    /// Finds the primary's active node among `addrs` and opens a stream to it.
    ///
    /// # Errors
    /// See [`LinkError`].
    async fn connect(&self, addrs: &[String]) -> Result<Duplex<FromSecondary, FromPrimary>, LinkError>;

    /// Bytes that have arrived on the open stream, also of a message that is incomplete. Zero if messages arrive at once.
    fn received_bytes(&self) -> u64 {
        0
    }
}

/// The primary's side. `cluster` passes each accepted stream to it, with the id in the client certificate.
#[async_trait]
pub trait StreamAcceptor: Send + Sync + 'static {
    /// Serves one secondary until the stream ends.
    async fn accept(&self, secondary_id: String, stream: Duplex<FromPrimary, FromSecondary>);
}
