//! Joining node: finds a leader, waits for unseal shares, proves that it has them, and waits for the cluster's state.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{CHALLENGE_CONTEXT, ClusterSeal, IDENTITY_CONTEXT, JoinTarget};
use crate::node::seal::{Seal, SealConfig, SealError, UnsealKey, WRONG_SHARES};
use coffer_crypto::aead::AeadKey;
use coffer_crypto::cert::PeerCredentials;
use coffer_types::limits::{JOIN_RETRY, JOIN_STATE_TIMEOUT};
use coffer_types::release;

/// How long the request with the last share waits for the cluster's state. Afterwards the join continues in the background.
const ANSWER_AFTER: Duration = Duration::from_secs(8);

/// How long a node with auto-unseal waits for the cluster's state before it retries.
const ALONE_MAX: Duration = Duration::from_secs(120);

/// Time limit for the query of the cluster's threshold when a share arrives.
const LOOK_MAX: Duration = Duration::from_secs(3);

const BEGUN: &str =
    "this node has begun to join a cluster and holds some of its data: go on with that one, or stop this node and erase its data";
const KEY_CHANGED: &str = "the cluster's unseal key changed while this node joined: it needs the current one";
const OTHER_CLUSTER: &str = "this node belongs to another cluster already: stop it and erase its data before it joins this one";

/// `POST sys/storage/raft/join`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct JoinRequest {
    /// Nodes of the cluster to join.
    #[serde(flatten)]
    pub target: JoinTarget,
    /// Whether to respond at once and retry in the background.
    pub retry: bool,
    /// Whether to join without a vote.
    pub non_voter: bool,
}

/// Response to `sys/storage/raft/join`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub struct JoinResponse {
    /// Whether a leader was found, or this node is a member already.
    pub joined: bool,
}

/// A cluster that was found. This node accepts its unseal shares now.
#[derive(Debug)]
pub struct PendingJoin {
    /// Nodes of the cluster, any of which may lead.
    targets: Vec<JoinTarget>,
    non_voter: bool,
    /// Seal of the cluster, received from one of its nodes.
    pub(in super::super) seal: ClusterSeal,
    /// Whether this node tried to join through others before, and may hold their entries.
    is_second: bool,
}

/// Parameters of a search for a cluster.
#[derive(Clone)]
struct Search {
    /// Any of them may lead.
    targets: Vec<JoinTarget>,
    non_voter: bool,
    /// Whether an operator requested it: then this cluster replaces one that was found before.
    replaces: bool,
}

impl Seal {
    /// `sys/storage/raft/join`: finds the cluster. The join is completed by its unseal shares, given to this node.
    ///
    /// # Errors
    /// If the request is invalid, or no leader responds.
    pub async fn join(self: &Arc<Self>, request: JoinRequest) -> Result<JoinResponse, SealError> {
        let JoinRequest { target, retry, non_voter } = request;
        if self.ctx().raft.status().borrow().is_removed {
            return Err(SealError::failed("this node was removed from its cluster: erase its data before it joins again"));
        }
        if self.is_initialized() && !self.is_half_joined() {
            match self.pending_join() {
                // A repeated request with another vote is an error, not a success.
                Some(join) if join.targets.contains(&target) && join.non_voter == non_voter => return Ok(JoinResponse { joined: true }),
                // Its log would take another cluster's entries for those that it has.
                Some(_) if self.has_group() => return Err(SealError::failed(BEGUN)),
                // The cluster that was found first may be gone, or the wrong one.
                Some(_) => {}
                None if self.is_foreign(&target).await => return Err(SealError::failed(OTHER_CLUSTER)),
                None => return Ok(JoinResponse { joined: true }),
            }
        }
        target.discovery().map_err(SealError::Failed)?;
        if !self.ctx().is_sealed() {
            return Err(SealError::failed("node must be sealed before joining"));
        }
        let search = Search { targets: vec![target], non_voter, replaces: true };
        if retry {
            self.search(search);
            return Ok(JoinResponse { joined: false });
        }
        let found = self.find(&search, &search.targets[0]).await;
        found.map_err(|text| SealError::Failed(format!("failed to join raft cluster: {text}")))?;
        Ok(JoinResponse { joined: true })
    }

    /// Reports whether `target` belongs to another cluster than this node. Only an unsealed node can tell, because it can open the
    /// challenges of its own cluster.
    async fn is_foreign(&self, target: &JoinTarget) -> bool {
        // One call at a time: unauthenticated clients can request this, and each call occupies a thread.
        let Ok(_one_at_a_time) = self.looking_around.try_lock() else { return false };
        let Ok(key) = self.join_cipher() else { return false };
        match self.fetch_challenge(target).await {
            Ok((challenge, _)) => key.decrypt(CHALLENGE_CONTEXT, &challenge).is_err(),
            Err(_) => false,
        }
    }

    /// `retry_join` of the configuration: queries all `targets` until one responds, or this node has become a member otherwise.
    pub fn join_in_background(self: &Arc<Self>, targets: Vec<JoinTarget>, non_voter: bool) {
        self.search(Search { targets, non_voter, replaces: false });
    }

    fn search(self: &Arc<Self>, search: Search) {
        self.set_retry_join(search.targets.clone(), search.non_voter);
        for target in search.targets.clone() {
            let (seal, search) = (self.clone(), search.clone());
            tokio::spawn(async move {
                let mut logged = String::new();
                while seal.is_open_to(&search) {
                    let Err(reason) = seal.find(&search, &target).await else { return };
                    if reason != logged && seal.is_open_to(&search) {
                        tracing::warn!(leader = target.name(), reason, "cannot join a cluster yet: retrying");
                    }
                    seal.record_join_failure(&target, &reason);
                    logged = reason;
                    sleep(JOIN_RETRY).await;
                }
            });
        }
    }

    /// Reports whether the result of `search` would be joined.
    fn is_open_to(&self, search: &Search) -> bool {
        let is_open = match self.pending_join() {
            Some(join) => {
                let is_same = join.targets == search.targets && join.non_voter == search.non_voter;
                search.replaces && !is_same && !self.has_group()
            }
            None => !self.is_initialized(),
        };
        is_open || self.is_half_joined()
    }

    async fn find(&self, search: &Search, target: &JoinTarget) -> Result<(), String> {
        let (_, seal) = self.fetch_challenge(target).await?;
        if self.is_open_to(search) {
            self.forget_shares();
            let waits_for = if seal.kept.is_some() { "auto-unseal" } else { "unseal keys to be supplied" };
            let is_second = search.replaces && (self.is_joining() || self.has_group());
            let Search { targets, non_voter, .. } = search.clone();
            self.set_pending_join(Some(Arc::new(PendingJoin { targets, non_voter, seal, is_second })));
            tracing::info!(leader = target.name(), waits_for = waits_for, "found the cluster to join");
        }
        Ok(())
    }

    /// Queries the current seal of the cluster to join. If the cluster was rekeyed since it was found, clears the provided shares. If no node
    /// responds in time, keeps the known seal.
    pub(in super::super) async fn refresh_seal_config(&self) {
        let Some(join) = self.pending_join() else { return };
        let now = async {
            for target in &join.targets {
                if let Ok((_, seal)) = self.fetch_challenge(target).await {
                    return Some(seal);
                }
            }
            None
        };
        if let Ok(Some(seal)) = timeout(LOOK_MAX, now).await
            && seal != join.seal
        {
            let SealConfig { secret_shares: shares, secret_threshold: threshold, .. } = seal.config;
            tracing::warn!(shares, threshold, "the seal of the cluster to join has changed");
            let pending = PendingJoin { targets: join.targets.clone(), seal, ..*join };
            self.forget_shares();
            self.set_pending_join(Some(Arc::new(pending)));
        }
    }

    async fn fetch_challenge(&self, target: &JoinTarget) -> Result<(Vec<u8>, ClusterSeal), String> {
        let body = json!({ "server_id": self.me().name });
        let response = self.join_client().post(target, "sys/storage/raft/bootstrap/challenge", body).await?;
        let malformed = || "the leader's challenge is malformed".to_owned();
        let data = response.get("data").unwrap_or(&response);
        let seal = ClusterSeal::read(&data["seal_config"], &self.seals)?;
        let challenge = data["challenge"].as_str().and_then(|text| STANDARD.decode(text).ok()).ok_or_else(malformed)?;
        Ok((challenge, seal))
    }

    /// Proves to the cluster that this node has its key, and waits for the state. If that takes long, it continues in the background.
    ///
    /// # Errors
    /// If the shares are wrong, or no leader responds.
    pub(in super::super) async fn finish_join(self: &Arc<Self>, join: Arc<PendingJoin>, unseal_key: UnsealKey) -> Result<(), SealError> {
        self.prove(&join, &unseal_key).await?;
        let seal = self.clone();
        let mut arrival = tokio::spawn(async move { seal.await_state(&join, &unseal_key).await });
        match tokio::time::timeout(ANSWER_AFTER, &mut arrival).await {
            Ok(Ok(result)) => result,
            // It continues in the background.
            Err(_) => Ok(()),
            Ok(Err(error)) => Err(SealError::Failed(error.to_string())),
        }
    }

    /// Joins as a node that unseals itself. No client waits for the response, so this returns once the node has joined.
    ///
    /// # Errors
    /// If the node has not joined, with the reason.
    pub(in super::super) async fn join_alone(&self, join: &PendingJoin, unseal_key: &UnsealKey) -> Result<(), SealError> {
        self.prove(join, unseal_key).await?;
        let joined = timeout(ALONE_MAX, self.await_state(join, unseal_key)).await;
        joined.map_err(|_| SealError::failed("the cluster to join has not sent its state"))?
    }

    /// Responds to a new challenge of the leader. Fails with [`SealError::Invalid`] only if the key is wrong.
    async fn prove(&self, join: &PendingJoin, unseal_key: &UnsealKey) -> Result<(), SealError> {
        // Its log would take another cluster's entries for those that it has.
        if join.is_second && self.has_keyring() && self.open_root_key(unseal_key)?.is_none() {
            return Err(SealError::failed(BEGUN));
        }
        let key = AeadKey::new(unseal_key.join_key().expose()).map_err(|error| SealError::Failed(error.to_string()))?;
        let mut reasons = Vec::new();
        for target in &join.targets {
            let challenge = match self.fetch_challenge(target).await {
                Ok((challenge, _)) => challenge,
                Err(reason) => {
                    reasons.push(reason);
                    continue;
                }
            };
            // If the challenge can't be opened, the shares are wrong, not the leader.
            let answer = key.decrypt(CHALLENGE_CONTEXT, &challenge).map_err(|_| SealError::invalid(WRONG_SHARES))?;
            match self.send_answer(target, join, &key, &STANDARD.encode(answer.expose())).await {
                Ok(identity) => {
                    return self
                        .identity()
                        .store(identity)
                        .map_err(|error| SealError::Failed(format!("failed to store this node's identity: {error}")));
                }
                Err(reason) => reasons.push(reason),
            }
        }
        Err(SealError::Failed(format!("failed to join raft cluster: {}", reasons.join("; "))))
    }

    async fn send_answer(&self, target: &JoinTarget, join: &PendingJoin, key: &AeadKey, answer: &str) -> Result<PeerCredentials, String> {
        let me = self.me();
        let body = json!({
            "server_id": me.name,
            "redundancy_zone": me.placement.zone,
            "upgrade_version": me.placement.version,
            "answer": answer,
            "cluster_addr": me.cluster_addr,
            "api_addr": me.api_addr,
            "non_voter": join.non_voter,
            "features": release::NAMES,
        });
        let answer: Value = self.join_client().post(target, "sys/storage/raft/bootstrap/answer", body).await?;
        let malformed = || "the leader's response is malformed".to_owned();
        let data = answer.get("data").unwrap_or(&answer);
        let encrypted = data["identity"].as_str().and_then(|text| STANDARD.decode(text).ok()).ok_or_else(malformed)?;
        let identity = key.decrypt(IDENTITY_CONTEXT, &encrypted).map_err(|_| malformed())?;
        serde_json::from_slice(identity.expose()).map_err(|_| malformed())
    }

    /// Reports whether the cluster's state has arrived and the group has committed that this node is a member. A leader sends its state
    /// before that, and if it fails then, the next leader doesn't know this node.
    pub(in super::super) fn has_joined(&self) -> bool {
        self.has_keyring() && self.is_member() && !self.ctx().raft.status().borrow().is_joining
    }

    fn is_member(&self) -> bool {
        let status = self.ctx().raft.status();
        let raft = status.borrow();
        raft.peers.iter().any(|peer| peer.id == raft.id)
    }

    /// Reports whether this node was stopped between the two: it has the state of a group that doesn't know it, and would stay a standby
    /// without an active node.
    fn is_half_joined(&self) -> bool {
        self.has_group() && self.has_keyring() && !self.is_member()
    }

    /// Reports whether this node has entries of a group.
    fn has_group(&self) -> bool {
        !self.ctx().raft.status().borrow().peers.is_empty()
    }

    /// Returns the join that the next unseal key completes, if there is one: a requested one, or the one during which this node was
    /// stopped. The latter continues through the configured targets, or else through the members in its state.
    ///
    /// # Errors
    /// If the seal's configuration cannot be read.
    pub(in super::super) fn join_to_complete(&self) -> Result<Option<Arc<PendingJoin>>, SealError> {
        if self.has_joined() {
            return Ok(None);
        }
        let (Some(seal), None, true) = (ClusterSeal::of(self)?, self.pending_join(), self.is_half_joined()) else {
            return Ok(self.pending_join());
        };
        let (mut targets, non_voter) = self.retry_join();
        if targets.is_empty() {
            let peers = self.ctx().raft.status().borrow().peers.clone();
            let addrs = peers.into_iter().map(|peer| peer.member.api_addr).filter(|addr| !addr.is_empty());
            targets = addrs.map(|leader_api_addr| JoinTarget { leader_api_addr, ..JoinTarget::default() }).collect();
        }
        tracing::warn!("this node was stopped while it joined: joining again");
        let join = Arc::new(PendingJoin { targets, non_voter, seal, is_second: false });
        self.set_pending_join(Some(join.clone()));
        Ok(Some(join))
    }

    /// Waits until this node has joined, and unseals it. Repeats the proof if the leader failed before it had added this node.
    async fn await_state(&self, join: &PendingJoin, unseal_key: &UnsealKey) -> Result<(), SealError> {
        let mut status = self.ctx().raft.status();
        let patience = Instant::now() + JOIN_STATE_TIMEOUT;
        loop {
            let deadline = Instant::now() + JOIN_STATE_TIMEOUT;
            loop {
                if self.has_joined() {
                    let unsealed = self.unseal_with(unseal_key);
                    // The shares were proved to be right: the rekey that created them is among the entries that are not applied yet.
                    if unsealed.is_err() && timeout_at(patience, status.changed()).await.is_ok_and(|changed| changed.is_ok()) {
                        continue;
                    }
                    if let Err(error) = &unsealed {
                        tracing::error!(%error, "joined, but not unsealed");
                    }
                    self.set_pending_join(None);
                    return unsealed;
                }
                match timeout_at(deadline, status.changed()).await {
                    Ok(Ok(())) => {}
                    Ok(Err(_)) => return Err(SealError::failed("Raft has ended")),
                    Err(_) => break,
                }
            }
            if self.pending_join().is_some_and(|now| now.targets != join.targets) {
                return Err(SealError::failed("another cluster to join was requested"));
            }
            tracing::warn!("the cluster has not sent its state yet, or has not agreed on this node: joining again");
            match self.prove(join, unseal_key).await {
                Ok(()) => {}
                // The key was right before, so a rekey, a restore or a move has replaced it. No retry with it can succeed.
                Err(SealError::Invalid(_)) => {
                    tracing::warn!("{KEY_CHANGED}");
                    return Err(SealError::failed(KEY_CHANGED));
                }
                Err(error) => tracing::warn!(%error, "joining again failed"),
            }
        }
    }
}
