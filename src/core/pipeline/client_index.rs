//! `X-Vault-Index`: the position of a client's last write. The client sends it with later requests, so that it reads its own writes in every
//! cluster of a replication set.
//!
//! The format is Vault's, without its signature: a forged index only delays or fails the request that contains it.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::Pipeline;
use crate::base::cluster_identity::ClusterIdentity;
use crate::base::{RequestError, Response};
use coffer_sdk::{EngineError, Request};
use coffer_state_machine::WalPositions;
use coffer_types::WalIndex;

const HEADER: &str = "x-vault-index";

/// Position of a write in the logs of its cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
struct ClientIndex {
    cluster: String,
    /// Counts all writes of this cluster.
    local: u64,
    /// Counts the shared writes of a replication set.
    replicated: u64,
}

impl ClientIndex {
    /// Reports whether a node of `cluster` has applied the write.
    fn is_reached(&self, cluster: &str, applied: &WalPositions) -> bool {
        self.replicated <= applied.performance.wal.0 && (self.cluster != cluster || self.local <= applied.dr.wal.0)
    }
}

impl fmt::Display for ClientIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&STANDARD.encode(format!("v1:{}:{}:{}:", self.cluster, self.local, self.replicated)))
    }
}

impl FromStr for ClientIndex {
    type Err = EngineError;

    fn from_str(text: &str) -> Result<Self, EngineError> {
        let parse = || {
            let text = String::from_utf8(STANDARD.decode(text.trim()).ok()?).ok()?;
            let mut parts = text.splitn(5, ':');
            let (version, cluster) = (parts.next()?, parts.next()?);
            let (local, replicated) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
            let _signature = parts.next()?;
            (version == "v1" && !cluster.is_empty()).then(|| Self { cluster: cluster.to_owned(), local, replicated })
        };
        parse().ok_or_else(|| EngineError::invalid("invalid state header format: send X-Vault-Index as a response contained it"))
    }
}

/// Parses the indexes that a client sends.
fn sent_with(request: &Request) -> Result<Vec<ClientIndex>, EngineError> {
    request.headers.get(HEADER).into_iter().flatten().map(|text| text.parse()).collect()
}

impl Pipeline {
    /// Adds the header to the response of a write.
    pub(super) fn add_client_index(&self, response: &mut Response) {
        if let Some(written) = &response.written {
            let index =
                ClientIndex { cluster: self.cluster_id(), local: written.dr.wal.0, replicated: written.performance.wal.0 }.to_string();
            response.headers.push((HEADER, index));
        }
    }

    /// Reports whether this standby has applied the client's own writes.
    pub(super) fn has_client_writes(&self, request: &Request) -> bool {
        let Ok(sent) = sent_with(request) else { return false };
        sent.is_empty() || {
            let (cluster, applied) = (self.cluster_id(), self.context.store.positions());
            sent.iter().all(|index| index.is_reached(&cluster, &applied))
        }
    }

    /// Waits for a limited time until this cluster has the client's own writes. The active node of a primary has all that exist.
    pub(super) async fn wait_for_client_writes(&self, request: &Request) -> Result<(), RequestError> {
        let Some(newest) = sent_with(request)?.iter().map(|index| index.replicated).max() else { return Ok(()) };
        if self.context.store.role().is_secondary() && !self.primary.wait_until_applied(WalIndex(newest)).await {
            return Err(RequestError::BehindClient);
        }
        Ok(())
    }

    /// Returns the id of this cluster.
    pub fn cluster_id(&self) -> String {
        let read = || ClusterIdentity::of(&self.context).map(|cluster| cluster.id);
        (**self.cluster_id.get(read)).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_index_is_parsed_as_written() {
        let index = ClientIndex { cluster: "c1".to_owned(), local: 7, replicated: 3 };
        assert_eq!(index.to_string().parse::<ClientIndex>().unwrap(), index);
        assert_eq!(STANDARD.encode("v1:c1:7:3:0a1b").parse::<ClientIndex>().unwrap(), index, "Vault's, with a signature");
        for text in ["v1:c1:7:3", "v1::7:3:", "v2:c1:7:3:", "v1:c1:-7:3:", "v1:c1:7:99999999999999999999:", ""] {
            assert!(STANDARD.encode(text).parse::<ClientIndex>().is_err(), "{text}");
        }
        assert!("?".parse::<ClientIndex>().is_err());
    }

    #[test]
    fn local_writes_count_in_their_own_cluster_only() {
        let mut applied = WalPositions::default();
        (applied.dr.wal.0, applied.performance.wal.0) = (7, 3);
        for (cluster, local, replicated, expected) in [("c1", 7, 3, true), ("c1", 8, 3, false), ("c2", 8, 3, true), ("c2", 0, 4, false)] {
            let index = ClientIndex { cluster: cluster.to_owned(), local, replicated };
            assert_eq!(index.is_reached("c1", &applied), expected, "{index:?}");
        }
    }
}
