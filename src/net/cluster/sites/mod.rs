//! The one transport between sites: calls of members, forwarded writes, replication links, and the messages of voters.
//!
//! | Layer | File |
//! | --- | --- |
//! | the interfaces of `core`, `shipping` and `failover` | `client`, `link` |
//! | a call on the active node, with its retry and its time limit | `channel` |
//! | finding the active node | `search` |
//! | pooled connections, and their round trips | `pool`, `route`, `round_trip` |
//! | one connection | `connection`, `grpc` |
//!
//! The simulator replaces only `grpc`. Not here: the serving side (`link_service`, `voter`).

mod channel;
mod client;
mod connection;
mod grpc;
mod link;
mod pool;
mod round_trip;
mod route;
mod search;

use std::sync::Arc;

pub use client::{PrimaryApi, SiteClient};
pub use connection::{Lane, NodeReport, SiteConnection, SiteDialer, SiteError};
pub use grpc::GrpcDialer;
pub use link::PrimaryLink;

use pool::Pool;

const NO_RESPONSE: &str = "no response in time";

/// The connections of one node or witness to other sites. Clones share them.
#[derive(Clone)]
pub struct SiteTransport {
    pool: Pool,
}

impl SiteTransport {
    /// A transport without connections.
    pub fn new(dialer: Arc<dyn SiteDialer>) -> Self {
        Self { pool: Pool::new(dialer) }
    }
}

impl std::fmt::Debug for SiteTransport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SiteTransport")
    }
}
