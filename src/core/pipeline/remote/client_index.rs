//! `X-Vault-Index`: the position of a client's last write. The client sends it with later requests, so that it reads its own writes in every
//! cluster of a replication set.
//!
//! The format is Vault's. In place of its signature, the index of a shared write names the generation: a forged index only delays or fails the request that contains it.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use arc_swap::Guard;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::forwarder::PrimaryForwarder;
use crate::base::cluster_identity::ClusterIdentity;
use crate::base::{NodeContext, RequestError, Response, RowValue, VersionedValue, keys};
use crate::set::promotions::{self, PromotionRecord};
use coffer_sdk::{EngineError, Request};
use coffer_state_machine::SyncState;
use coffer_state_machine::WalPositions;
use coffer_types::site_headers::{INDEX, WANTS_INDEX};
use coffer_types::{Generation, WalIndex};

/// Length of the first group of a UUID.
const CLUSTER_ID_CHARS: usize = 8;

/// Position of a write in the logs of its cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
struct ClientIndex {
    cluster: String,
    /// Counts all writes of this cluster.
    local: u64,
    /// Counts the shared writes of a replication set.
    replicated: u64,
    /// Of a shared write in a replication set: the primary that committed it.
    writer: Option<Writer>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Writer {
    generation: u64,
    /// Start of the id of the cluster that began the generation; empty if it is unknown.
    cluster: String,
}

impl ClientIndex {
    /// Reports whether the history with these `promotions` lacks the write, and always will.
    fn is_lost(&self, promotions: &[PromotionRecord]) -> bool {
        let Some(Writer { generation, cluster }) = &self.writer else { return false };
        let mut later = promotions.iter().filter(|promotion| promotion.generation > *generation);
        match promotions.iter().find(|promotion| promotion.generation == *generation) {
            Some(own) if !own.cluster_id.starts_with(cluster) => true,
            None if *generation > 1 => later.next().is_some(),
            _ => later.any(|promotion| promotion.wal < self.replicated),
        }
    }

    /// Reports whether the history with these `promotions` has reached the generation of the write.
    fn has_generation(&self, promotions: &[PromotionRecord]) -> bool {
        self.writer.as_ref().is_none_or(|writer| writer.generation <= latest_generation(promotions))
    }

    /// Reports whether a node of `cluster` has applied the write.
    fn is_reached(&self, cluster: &str, applied: &WalPositions) -> bool {
        self.replicated <= applied.performance.wal.0 && (self.cluster != cluster || self.local <= applied.dr.wal.0)
    }
}

fn latest_generation(promotions: &[PromotionRecord]) -> u64 {
    promotions.iter().map(|promotion| promotion.generation).max().unwrap_or(1)
}

impl fmt::Display for ClientIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Vault's client requires hexadecimal there.
        let writer = self.writer.as_ref().map(|writer| format!("{:016x}{}", writer.generation, writer.cluster)).unwrap_or_default();
        f.write_str(&STANDARD.encode(format!("v1:{}:{}:{}:{writer}", self.cluster, self.local, self.replicated)))
    }
}

impl FromStr for ClientIndex {
    type Err = EngineError;

    fn from_str(text: &str) -> Result<Self, EngineError> {
        let parse = || {
            let text = String::from_utf8(STANDARD.decode(text.trim()).ok()?).ok()?;
            let mut parts = text.splitn(5, ':');
            let version = parts.next()?;
            let cluster = parts.next()?;
            let local = parts.next()?.parse().ok()?;
            let replicated = parts.next()?.parse().ok()?;
            let writer = parts.next()?.split_at_checked(16).filter(|(_, cluster)| cluster.len() <= CLUSTER_ID_CHARS);
            let writer = writer.and_then(|(generation, cluster)| {
                Some(Writer { generation: u64::from_str_radix(generation, 16).ok()?, cluster: cluster.to_owned() })
            });
            (version == "v1" && !cluster.is_empty()).then(|| Self { cluster: cluster.to_owned(), local, replicated, writer })
        };
        parse().ok_or_else(|| EngineError::invalid("invalid state header format: send X-Vault-Index as a response contained it"))
    }
}

/// Parses the indexes that a client sends.
fn sent_with(request: &Request) -> Result<Vec<ClientIndex>, EngineError> {
    request.headers.get(INDEX).into_iter().flatten().map(|text| text.parse()).collect()
}

/// Issues and checks the indexes of clients.
pub struct ClientIndexes {
    context: Arc<NodeContext>,
    primary: Arc<PrimaryForwarder>,
    /// The promotions in this cluster's shared history.
    promotions: RowValue<Vec<PromotionRecord>>,
    cluster_id: RowValue<String>,
}

impl ClientIndexes {
    pub fn new(context: Arc<NodeContext>, primary: Arc<PrimaryForwarder>) -> Self {
        let promotions = RowValue::new(&context.caches, "promotions", [keys::promotions().into()]);
        let cluster_id = RowValue::new(&context.caches, "cluster id", [keys::cluster_identity().into()]);
        Self { context, primary, promotions, cluster_id }
    }

    /// Adds the header to the response of a write, and to that of a read if the client requests it.
    pub fn add_client_index(&self, request: &Request, response: &mut Response) {
        if request.headers.contains_key(WANTS_INDEX) && response.generation.is_none() {
            response.generation = Some(Generation(latest_generation(&self.promotions())));
            response.written = Some(self.context.store.positions());
        }
        if let Some(written) = &response.written {
            let writer = response.generation.map(|generation| {
                let promotions = self.promotions();
                let promotion = promotions.iter().find(|promotion| promotion.generation == generation.0);
                let cluster = promotion.and_then(|promotion| promotion.cluster_id.get(..CLUSTER_ID_CHARS)).unwrap_or_default();
                Writer { generation: generation.0, cluster: cluster.to_owned() }
            });
            let index = ClientIndex { cluster: self.cluster_id(), local: written.dr.wal.0, replicated: written.performance.wal.0, writer };
            let index = index.to_string();
            response.headers.push((INDEX, index));
        }
    }

    /// Reports whether this standby has applied the client's own writes.
    pub fn has_client_writes(&self, request: &Request) -> bool {
        let Ok(sent) = sent_with(request) else { return false };
        sent.is_empty() || {
            let cluster = self.cluster_id();
            let applied = self.context.store.positions();
            sent.iter().all(|index| index.is_reached(&cluster, &applied)) && self.check_generations(&sent).is_ok()
        }
    }

    /// Waits for a limited time until this cluster has the client's own writes.
    pub async fn wait_for_client_writes(&self, request: &Request) -> Result<(), RequestError> {
        let sent = sent_with(request)?;
        let Some(newest) = sent.iter().map(|index| index.replicated).max() else { return Ok(()) };
        let is_behind = self.context.store.role().is_secondary() && !self.primary.wait_until_applied(WalIndex(newest)).await;
        self.check_generations(&sent)?;
        if is_behind { Err(RequestError::BehindClient) } else { Ok(()) }
    }

    /// The number of a record means another write in another history.
    fn check_generations(&self, sent: &[ClientIndex]) -> Result<(), RequestError> {
        let role = self.context.store.role();
        let promotions = self.promotions();
        if role.set().is_none() || sent.iter().all(|index| index.writer.is_none()) {
            Ok(())
        } else if sent.iter().any(|index| index.is_lost(&promotions)) {
            Err(RequestError::WriteLost)
        } else if role.sync() == Some(SyncState::Repairing) || !sent.iter().all(|index| index.has_generation(&promotions)) {
            Err(RequestError::BehindClient)
        } else {
            Ok(())
        }
    }

    pub fn promotions(&self) -> Guard<Arc<VersionedValue<Vec<PromotionRecord>>>> {
        let read = || self.context.begin().ok().and_then(|mut txn| promotions::all(&mut txn).ok());
        self.promotions.get(read)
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
    fn a_write_after_the_point_of_a_promotion_is_lost() {
        let promotion = |generation, cluster: &str, wal| PromotionRecord { generation, cluster_id: cluster.to_owned(), wal };
        let history = [promotion(2, "aaaaaaaa-1", 10), promotion(4, "bbbbbbbb-1", 20)];
        for (generation, cluster, replicated, is_lost) in [
            (1, "", 10, false),
            (1, "", 11, true),
            (2, "aaaaaaaa", 20, false),
            (2, "aaaaaaaa", 21, true),
            (2, "cccccccc", 15, true),
            (3, "", 15, true),
            (4, "bbbbbbbb", 99, false),
            (5, "", 99, false),
        ] {
            let writer = Some(Writer { generation, cluster: cluster.to_owned() });
            let index = ClientIndex { cluster: "c".to_owned(), local: 0, replicated, writer };
            assert_eq!(index.to_string().parse::<ClientIndex>().unwrap(), index);
            assert_eq!((index.is_lost(&history), index.has_generation(&history)), (is_lost, generation < 5), "{index:?}");
        }
    }

    #[test]
    fn an_index_is_parsed_as_written() {
        let index = ClientIndex { cluster: "c1".to_owned(), local: 7, replicated: 3, writer: None };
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
            let index = ClientIndex { cluster: cluster.to_owned(), local, replicated, writer: None };
            assert_eq!(index.is_reached("c1", &applied), expected, "{index:?}");
        }
    }
}
