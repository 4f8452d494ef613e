//! Configuration and result of the load generator.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use coffer_testkit::Postgres;

/// Address of a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Target {
    /// Vault API over HTTP/1.1, optionally with TLS.
    Vault { address: String, token: String, tls: Option<Tls> },
    /// etcd API over gRPC.
    Etcd { address: String },
    /// The superuser of a PostgreSQL server.
    Postgres { address: String, password: String },
}

impl Target {
    pub fn of(server: &Postgres) -> Self {
        Self::Postgres { address: format!("127.0.0.1:{}", server.port), password: Postgres::PASSWORD.into() }
    }

    pub fn address(&self) -> &str {
        match self {
            Self::Vault { address, .. } | Self::Etcd { address } | Self::Postgres { address, .. } => address,
        }
    }
}

/// TLS settings of the clients.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Tls {
    /// Certificate authority of the server, as PEM.
    pub authority: String,
}

/// Kind of requests.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Work {
    /// Write keys: a KV secret of version 2, or etcd's put.
    Write,
    /// All clients write the same key, which no other work uses.
    WriteOne,
    /// Read existing keys.
    Read,
    /// Write every key once.
    Fill,
    /// Write every key once, in this folder of the KV store.
    FillFolder(String),
    /// Read everything in the ledger once, and compare.
    ReadBack,
    /// Send any request of the Vault API without a key.
    Call { method: String, path: String, body: String },
}

impl Work {
    /// Returns a request of the Vault API.
    pub fn call(method: &str, path: &str, body: impl ToString) -> Self {
        Self::Call { method: method.into(), path: path.into(), body: body.to_string() }
    }
}

/// Timing of requests.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum LoadModel {
    /// Each client sends the next request after a response.
    Closed,
    /// Requests have a constant rate per second.
    Open { rate: f64 },
}

/// Configuration of the load generator.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Plan {
    /// Targets, divided among the clients.
    pub targets: Vec<Target>,
    pub work: Work,
    pub pace: LoadModel,
    /// Number of connections.
    pub clients: u32,
    /// Number of keys. The keys `0..keys` are divided among the clients, so that no two clients write the same key.
    pub keys: u32,
    pub value_bytes: usize,
    pub warm_up_seconds: f64,
    pub seconds: f64,
    /// After measuring, continue until the connections break, because the servers are killed.
    pub until_killed: bool,
    /// File with the ledger, which is read before and written after the run.
    pub ledger: Option<PathBuf>,
}

/// Event on standard output.
#[derive(Debug, Serialize, Deserialize)]
pub enum Event {
    /// The warm-up has ended, and measuring starts.
    Measuring,
    /// Measuring has ended.
    Measured,
    /// The plan has ended.
    Outcome(Box<Outcome>),
}

/// Result of a plan.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Outcome {
    /// Measured time in seconds.
    pub seconds: f64,
    /// Successful requests in the measured time.
    pub completed: u64,
    /// Failed requests by status or error, including the warm-up.
    pub failed: BTreeMap<String, u64>,
    /// Open loop: scheduled requests in the measured time.
    pub intended: u64,
    /// Latencies of successful requests: (microseconds, count).
    pub latencies_us: Vec<(u64, u64)>,
    /// CPU time of the generator in the measured time.
    pub own_cpu_us: f64,
    /// Number of compared objects, and their differences.
    pub compared: u64,
    pub differences: Vec<String>,
}
