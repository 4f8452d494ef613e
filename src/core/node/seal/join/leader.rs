//! Active node's side of a join: sends challenges to joining nodes, and adds those that respond correctly.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::challenges::{ChallengeResult, Challenges};
use super::{CHALLENGE_CONTEXT, ClusterSeal, IDENTITY_CONTEXT};
use crate::base::{NodeContext, keys};
use crate::node::seal::Seal;
use coffer_crypto::cert::{ClusterCa, PeerId};
use coffer_crypto::entropy;
use coffer_raft::{Member, MembershipError};
use coffer_sdk::EngineError;
use coffer_types::limits::{JOIN_ADD_MAX, JOIN_NAME_BYTES_MAX, JOIN_REMOVE_MAX};
use coffer_types::{NodeId, Timestamp, explain_json_error};

const CHALLENGE_BYTES: usize = 16;

/// A member that responded within this time has not lost its data.
const ALIVE: Duration = Duration::from_secs(1);

/// Handles joining nodes on the active node. Its state is in memory only.
#[derive(Debug)]
pub struct JoinHandler {
    ctx: Arc<NodeContext>,
    seal: Arc<Seal>,
    challenges: Mutex<Challenges>,
}

impl JoinHandler {
    /// Creates the handler without any challenges.
    pub fn new(ctx: Arc<NodeContext>, seal: Arc<Seal>) -> Arc<Self> {
        Arc::new(Self { ctx, seal, challenges: Mutex::default() })
    }

    /// Handles `sys/storage/raft/bootstrap/challenge`: returns random bytes, encrypted with a key that only the cluster's shares or its
    /// unsealer lead to.
    ///
    /// # Errors
    /// If the name is missing or too long.
    pub fn challenge(&self, server_id: &str) -> Result<Value, EngineError> {
        if server_id.is_empty() {
            return Err(EngineError::invalid("no server_id provided"));
        }
        if server_id.len() > JOIN_NAME_BYTES_MAX {
            return Err(EngineError::invalid("server_id is too long"));
        }
        let seal = ClusterSeal::of(&self.seal).map_err(|error| EngineError::Internal(error.to_string()))?;
        let seal = seal.ok_or_else(|| EngineError::Unavailable("Vault is not initialized".to_owned()))?;
        let source = self.ctx.entropy.as_ref();
        let (answer, cipher) = (entropy::random_secret(source, CHALLENGE_BYTES), self.seal.join_cipher()?);
        let mut challenges = self.challenges.lock();
        let challenge = cipher.encrypt(source, CHALLENGE_CONTEXT, challenges.expect(server_id, answer, Instant::now()).expose());
        Ok(json!({
            "challenge": STANDARD.encode(challenge),
            "seal_config": seal.to_json(),
        }))
    }

    /// Handles `sys/storage/raft/bootstrap/answer`: returns a certificate to a node that responded correctly, and adds the node to the group.
    ///
    /// # Errors
    /// If a field is missing, the answer is wrong, or the node is still a voter and cannot be removed now.
    pub async fn answer(
        &self,
        server_id: &str,
        answer: &str,
        member: Member,
        is_voter: bool,
        now: Timestamp,
    ) -> Result<Value, EngineError> {
        if server_id.is_empty() {
            return Err(EngineError::invalid("no server_id provided"));
        }
        if answer.is_empty() {
            return Err(EngineError::invalid("no answer provided"));
        }
        if member.cluster_addr.is_empty() {
            return Err(EngineError::invalid("no cluster_addr provided"));
        }
        let answer = STANDARD.decode(answer).map_err(|_| EngineError::invalid("could not base64 decode answer"))?;
        let verdict = self.challenges.lock().verify(server_id, &answer, Instant::now());
        match verdict {
            ChallengeResult::Right => {}
            ChallengeResult::Wrong => return Err(EngineError::invalid("invalid answer given")),
            ChallengeResult::Unexpected => return Err(EngineError::invalid("no expected answer for the server id provided")),
        }
        let cipher = self.seal.join_cipher()?;
        let id = NodeId::of_name(&member.name);
        let status = self.ctx.raft.status().borrow().clone();
        if status.peers.iter().any(|peer| peer.id == id && peer.member.name != member.name) {
            return Err(EngineError::invalid("the server id collides with that of another peer: choose another one"));
        }
        let answered = self.ctx.raft.contacts().peers.get(&id).and_then(|contact| contact.answered);
        if id == status.id || answered.is_some_and(|ago| ago < ALIVE) {
            return Err(EngineError::Unavailable(format!(
                "a node called {:?} is in this cluster and answers: give this one another node_id, or stop that one first",
                member.name
            )));
        }
        if status.peers.iter().any(|peer| peer.id == id && (peer.is_voter || status.is_halfway)) {
            self.remove_voter(id, &member.name).await?;
        }
        let internal = |error: String| EngineError::Internal(error);
        let row = self.ctx.begin().map_err(|error| internal(error.to_string()))?.get(&keys::cluster_ca())?;
        let row = row.ok_or_else(|| internal("this cluster has no authority".to_owned()))?;
        let authority: ClusterCa = serde_json::from_slice(row.expose()).map_err(|error| internal(explain_json_error(&error)))?;
        let identity = authority.issue(&PeerId::Node(member.name.clone()), now, self.seal.identity().life());
        let identity = identity.map_err(|error| EngineError::Invalid(error.to_string()))?;
        let identity = zeroize::Zeroizing::new(serde_json::to_vec(&identity).expect("texts are JSON"));
        let identity = cipher.encrypt(self.ctx.entropy.as_ref(), IDENTITY_CONTEXT, &identity);
        let peers: Vec<Value> = status
            .peers
            .iter()
            .map(|peer| json!({ "id": peer.member.name, "address": peer.member.cluster_addr, "suffrage": u8::from(!peer.is_voter) }))
            .collect();
        tracing::info!(node = member.name, cluster_addr = member.cluster_addr, "a node joins");
        // The joiner serves Raft only once it has this response, so the node is added in the background.
        tokio::spawn(add(self.ctx.clone(), id, member, is_voter));
        Ok(json!({ "peers": peers, "identity": STANDARD.encode(identity) }))
    }

    /// A voter that joins again has lost its data, and with it entries that it had acknowledged. It must not be part of a quorum before it
    /// has caught up, so it is removed before it gets the certificate that lets it serve Raft. A leader whose follower lost entries stops.
    async fn remove_voter(&self, id: NodeId, name: &str) -> Result<(), EngineError> {
        let removed = tokio::time::timeout(JOIN_REMOVE_MAX, self.ctx.raft.remove_peer(id)).await;
        let why = match removed {
            Ok(Ok(()) | Err(MembershipError::Unknown)) => {
                tracing::warn!(node = name, "a voter joins again: removed it from the group first");
                return Ok(());
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => "no majority confirmed the change in time".to_owned(),
        };
        Err(EngineError::Unavailable(format!(
            "{name} votes in this cluster and cannot be removed now, which is required before it joins again: {why}"
        )))
    }
}

/// Adds a node to the group, and retries while another change is in progress. If this node no longer leads, the joiner calls the next
/// leader.
async fn add(ctx: Arc<NodeContext>, id: NodeId, member: Member, is_voter: bool) {
    let deadline = Instant::now() + JOIN_ADD_MAX;
    loop {
        match ctx.raft.add_peer(id, member.clone(), is_voter).await {
            Ok(()) => return tracing::info!(node = member.name, "a node has joined"),
            Err(MembershipError::Busy(reason)) if Instant::now() < deadline => {
                tracing::debug!(node = member.name, reason, "a node could not be added yet, retrying");
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
            Err(error) => return tracing::error!(node = member.name, %error, "a node could not be added"),
        }
    }
}
