//! Nodes in memory with a seal, for tests of seal, join and lifecycle.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use async_trait::async_trait;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{InitRequest, InitResponse, InitRows, Seal, SealError, SealParts, SealStatus, UnsealRequest, UnsealerSet};
use crate::base::{NodeContext, keys};
use crate::node::identity::NodeIdentity;
use crate::node::seal::join::{JoinClient, JoinHandler, JoinResponse, JoinTarget};
use crate::testing::SingleNodeLog;
use coffer_barrier::Txn;
use coffer_crypto::entropy::{OsEntropy, random_base62};
use coffer_raft::{ApplyObserver, Member, Peer};
use coffer_sdk::EngineError;
use coffer_sdk::external::TestConnector;
use coffer_state_machine::{Batch, Command, Op};
use coffer_storage::{MemStore, StateStore};
use coffer_types::{Clock, KeyPrefix, NodeId, RowKey, Scope, Secret, SystemClock, Timestamp};

/// Writes a separate row for each root token.
struct Rows;

pub fn token_row(token: &str) -> RowKey {
    RowKey::local(format!("test/token/{token}"))
}

impl InitRows for Rows {
    fn mounts(&self, txn: &mut Txn, _: Timestamp) -> Result<(), EngineError> {
        txn.put(RowKey::shared("test/mounts"), Secret::new(b"mounts".to_vec()));
        Ok(())
    }
    fn root_token(&self, txn: &mut Txn, _: Timestamp, id: Option<&Secret<String>>) -> Result<Secret<String>, EngineError> {
        let token = id.map_or_else(|| format!("hvs.{}", random_base62(&OsEntropy, 24)), |id| id.expose().clone());
        txn.put(token_row(&token), Secret::new(b"root".to_vec()));
        Ok(Secret::new(token))
    }
}

/// A node's log and state.
type RaftAndStore = (Arc<SingleNodeLog>, Arc<MemStore>);

/// Connections between nodes in memory, by name. After a correct response, copies the leader's state to the joining node.
#[derive(Default)]
pub struct Net {
    /// Number of leaders that fail after sending their state, and before adding the node.
    pub loses: AtomicU32,
    leaders: Mutex<HashMap<String, Arc<JoinHandler>>>,
    joiners: Mutex<HashMap<String, RaftAndStore>>,
}

#[async_trait]
impl JoinClient for Net {
    async fn post(&self, target: &JoinTarget, path: &str, body: Value) -> Result<Value, String> {
        let joins = self.leaders.lock().get(&target.leader_api_addr).cloned().ok_or("connection refused")?;
        let text = |field: &str| body[field].as_str().unwrap_or_default().to_owned();
        let name = text("server_id");
        let response = if path.ends_with("challenge") {
            joins.challenge(&name)
        } else {
            let member =
                Member { name: name.clone(), cluster_addr: text("cluster_addr"), api_addr: text("api_addr"), ..Default::default() };
            joins.answer(&name, &text("answer"), member, true, Clock::now(&SystemClock)).await
        };
        let response = response.map_err(|error| error.to_string())?;
        if path.ends_with("answer") {
            // The leader sends its state, and fails before the group has the new member.
            self.send_state(&target.leader_api_addr, &name);
            let is_lost = self.loses.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok();
            if !is_lost {
                self.seat(&name, body["non_voter"] != true);
            }
        }
        Ok(json!({ "data": response }))
    }
}

impl Net {
    /// Copies one node's state to another.
    pub fn send_state(&self, from: &str, to: &str) {
        let (from, to) = {
            let joiners = self.joiners.lock();
            (joiners[from].1.clone(), joiners[to].0.clone())
        };
        copy(&from, &to);
    }

    /// Adds `name` to the group that it joined.
    fn seat(&self, name: &str, is_voter: bool) {
        let joiner = self.joiners.lock()[name].0.clone();
        let member = Member { name: name.to_owned(), ..Member::default() };
        joiner.seat(Peer { id: NodeId::of_name(name), member, is_voter });
    }
}

fn copy(from: &MemStore, to: &SingleNodeLog) {
    let reader = from.reader();
    let mut ops = Vec::new();
    for scope in Scope::ALL {
        for path in reader.list(&KeyPrefix::new(scope, ""), None, usize::MAX).unwrap() {
            let key = RowKey::new(scope, path);
            let value = reader.get(&key).unwrap().unwrap().value;
            ops.push(Op::Put { key, value });
        }
    }
    to.apply(&Command::Write(Batch { ops, ..Batch::default() }));
    // As a follower: its state came from another node.
    to.lead(false);
}

/// One node.
pub struct Node {
    pub seal: Arc<Seal>,
    pub ctx: Arc<NodeContext>,
    pub raft: Arc<SingleNodeLog>,
    pub joins: Arc<JoinHandler>,
}

impl Node {
    /// Creates a node without data.
    pub fn new(net: &Arc<Net>, name: &str) -> Self {
        Self::with_seals(net, name, UnsealerSet::default())
    }

    /// Creates a node without data, with these seals in its configuration.
    pub fn with_seals(net: &Arc<Net>, name: &str, seals: UnsealerSet) -> Self {
        let store = Arc::new(MemStore::new());
        let raft = SingleNodeLog::new(store.clone());
        raft.leave_group(NodeId::of_name(name));
        Self::on(net, name, seals, (raft, store))
    }

    /// Restarts the process of this node, with these seals in its configuration.
    pub fn restart(self, net: &Arc<Net>, seals: UnsealerSet) -> Self {
        let name = self.seal.me().name.clone();
        let reached = net.joiners.lock()[&name].clone();
        Self::on(net, &name, seals, reached)
    }

    fn on(net: &Arc<Net>, name: &str, seals: UnsealerSet, (raft, store): RaftAndStore) -> Self {
        let ctx = Arc::new(NodeContext::new(
            store.clone(),
            raft.clone(),
            Arc::new(SystemClock),
            Arc::new(OsEntropy),
            Arc::new(TestConnector::default()),
        ));
        let seal = Seal::new(SealParts {
            context: ctx.clone(),
            me: Member { name: name.into(), cluster_addr: format!("{name}:8201"), api_addr: name.into(), ..Default::default() },
            identity: Arc::new(NodeIdentity::in_memory()),
            cluster_name: Some("test".into()),
            first_rows: Arc::new(Rows),
            join_client: net.clone(),
            root_key_client: Arc::new(UnreachableNodes),
            seals,
        });
        let caches: Arc<dyn ApplyObserver> = ctx.caches.clone();
        raft.watch(Arc::downgrade(&caches));
        let joins = JoinHandler::new(ctx.clone(), seal.clone());
        net.leaders.lock().insert(name.to_owned(), joins.clone());
        net.joiners.lock().insert(name.to_owned(), (raft.clone(), store));
        Self { seal, ctx, raft, joins }
    }

    /// Runs the auto-unseal loop, as a server does, until the returned guard is dropped.
    pub fn keep_unsealed(&self) -> DropGuard {
        let stop = CancellationToken::new();
        tokio::spawn(self.seal.clone().keep_unsealed(stop.clone()));
        stop.drop_guard()
    }

    pub async fn init(&self, shares: i64, threshold: i64) -> InitResponse {
        let request = InitRequest { secret_shares: shares, secret_threshold: threshold, ..InitRequest::default() };
        self.seal.init(request).await.unwrap()
    }

    /// Finds the cluster to join through `addr`.
    pub async fn find(&self, addr: &str) -> Result<JoinResponse, SealError> {
        self.seal.join(serde_json::from_value(json!({ "leader_api_addr": addr })).unwrap()).await
    }

    pub async fn unseal(&self, key: &str) -> Result<SealStatus, String> {
        let request = UnsealRequest { key: Some(key.to_owned()), ..UnsealRequest::default() };
        self.seal.unseal(request).await.map_err(|error| error.to_string())
    }

    pub async fn unseal_all(&self, keys: &[String]) {
        for key in keys {
            self.unseal(key).await.unwrap();
        }
        assert!(!self.ctx.is_sealed());
    }

    pub fn has(&self, key: &RowKey) -> bool {
        self.ctx.store.get(key).unwrap().is_some()
    }

    /// Returns the term of the newest key.
    pub fn term(&self) -> u32 {
        self.ctx.keys().unwrap().keyring.info().term.0
    }

    pub fn can_read(&self) -> bool {
        self.ctx.begin().is_ok_and(|mut txn| txn.get(&keys::cluster_identity()).is_ok_and(|row| row.is_some()))
    }
}

struct UnreachableNodes;

#[async_trait]
impl super::RootKeyClient for UnreachableNodes {
    async fn send(&self, _: &Member, _: Vec<u8>) -> Result<(), String> {
        Err("unreachable".to_owned())
    }
}
