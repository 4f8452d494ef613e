//! Operators' calls on a primary, and responses of a primary to its secondaries.

use std::collections::HashSet;
use std::time::Duration;

use serde_json::{Map, Value, json};

use super::activation::adopt::raw_rows;
use super::activation::bundle::ActivationBundle;
use super::activation::public_key;
use super::divergence::OwnWrites;
use super::dr::own_writes;
use super::failover::promotions;
use super::record::{RoleRecord, SecondaryRecord};
use super::secondary::told_addrs;
use super::{BootstrapPackage, Replication, cannot, dry_run};
use crate::base::keys;
use coffer_barrier::Txn;
use coffer_crypto::cert::{ClusterCa, PeerId, SECONDARY_LIFE};
use coffer_crypto::entropy::random_uuid;
use coffer_raft::DR_REPLICATION;
use coffer_sdk::{Body, Call, EngineError, Reply};
use coffer_state_machine::{ReplicationRole, WalLog};
use coffer_types::limits::SECONDARIES_MAX;
use coffer_types::{Generation, Secret, SetId, Ttl, explain_json_error, host_and_port};

const ENABLED: &str = "This cluster is being enabled as a primary for replication. Vault will be unavailable for a brief period and \
                       will resume service shortly.";
const DEMOTED: &str = "This cluster is being demoted to a replication secondary. Vault will be unavailable for a brief period and \
                       will resume service shortly.";
pub(super) const DISABLED: &str = "This cluster is having replication disabled. Vault will be unavailable for a brief period and \
                                   will resume service shortly.";
const NO_ADDRESS: &str = "No redirect address set in Vault so none could be encoded in the token. You may need to supply Vault's API \
                          address when unwrapping the token.";

const NO_SHARED_WRITES: &str = "No cluster of this set takes shared writes until one of them is promoted. Its secondaries need activation tokens \
                                of the new primary.";
const SERVES_NO_CLIENTS: &str = "This cluster serves no clients until it is promoted again. Operations on it need a DR operation token \
                                 (operator generate-root -dr-token), a batch token, or a root token.";
const REVOKED: &str = "this secondary was revoked: get a new activation token from primary/secondary-token and hand it to \
                       secondary/update-primary, or end replication with secondary/disable";
const DR_REVOKED: &str = "this DR secondary was revoked: get a new activation token from sys/replication/dr/primary/secondary-token and hand \
                          it to sys/replication/dr/secondary/update-primary, or end replication with sys/replication/dr/secondary/disable";
const EXPIRED: &str = "the activation token of this secondary has expired before it was used: get a new one";
const REPLACED: &str = "this cluster is a DR secondary, or was replaced by one: the promoted cluster is the primary";
const NO_LONGER_PRIMARY: &str = "that cluster is not a performance primary: point this secondary to the one that is, with \
                                 secondary/update-primary";
const NO_LONGER_DR_PRIMARY: &str = "that cluster is not a DR primary: point this DR secondary to the one that is, with \
                                    sys/replication/dr/secondary/update-primary";

const ONE_WAY_IN: &str = "Secondaries are told this one address: it must lead to whichever node is active, as a load balancer does. Where it leads to \
                          one node, name that of each node, with commas between.";

/// Default lifetime of an activation token.
const TOKEN_TTL: Ttl = Ttl(30 * 60);
/// Time limit for connected secondaries to catch up before a demotion, and interval of the checks.
const DRAIN_MAX: Duration = Duration::from_secs(5);
const DRAIN_EVERY: Duration = Duration::from_millis(10);
const ID_BYTES_MAX: usize = 128;

/// A warning for each secondary that lacks acknowledged records.
fn lacking(links: &Map<String, Value>) -> Vec<String> {
    let secondaries = links.get("secondaries").and_then(Value::as_array).cloned().unwrap_or_default();
    let lacks = |secondary: &Value| Some((secondary["node_id"].as_str()?.to_owned(), secondary["lag_records"].as_u64()?));
    let behind = secondaries.iter().filter_map(lacks).filter(|(_, records)| *records > 0);
    behind
        .map(|(id, records)| {
            format!(
                "The secondary {id:?} lacks {records} records of this primary: promoted now, it would be without them. It still gets them from \
                 here, until this cluster follows another: wait until its lag_records is 0."
            )
        })
        .collect()
}

/// Warns of writes that the successor of this cluster lacks. `saves`: whether the cluster can save a snapshot of itself.
pub(super) fn only_here_text(writes: OwnWrites, saves: bool) -> String {
    let OwnWrites { total, expired } = writes;
    let text = format!(
        "This cluster has {total} shared writes that its successor lacks. They are set aside when it follows that one: then \
         sys/replication/performance/divergence lists them, exports them, hands them over or discards them."
    );
    match (expired, saves) {
        (0, _) => text,
        (_, true) => format!(
            "{text} This holds for {} of them. The records of the other {expired} have expired: the cluster saves a snapshot of itself before \
             it gives them up.",
            total - expired
        ),
        (_, false) => format!(
            "{text} This holds for {} of them. The records of the other {expired} have expired, and this node saves no snapshots: save one first \
             (operator raft snapshot save), or they are lost.",
            total - expired
        ),
    }
}

impl Replication {
    /// Checks that every secondary supports `feature`.
    ///
    /// # Errors
    /// With a text for the operator that names one that has not reported it.
    pub(crate) fn require_feature_of_secondaries(&self, feature: &str) -> Result<(), EngineError> {
        let known: Vec<String> = serde_json::from_value(self.known_secondaries()).unwrap_or_default();
        match known.iter().find(|id| self.role().is_primary() && !self.links.has_feature(id, feature)) {
            Some(id) => Err(EngineError::Unavailable(format!(
                "the secondary {id:?} is not connected, or runs an earlier version without support for this ({feature}): connect or upgrade it first"
            ))),
            None => Ok(()),
        }
    }

    pub(crate) async fn enable_primary(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        match self.role() {
            ReplicationRole::Alone => {}
            ReplicationRole::Primary { .. } => return Err(self.wrong_role("this cluster is a performance primary already")),
            ReplicationRole::Secondary { .. } => {
                return Err(self.wrong_role("this cluster is a performance secondary: use secondary/promote, or secondary/disable first"));
            }
        }
        let primary_cluster_addr = told_addrs(call)?;
        let reply = self.warn_of_one_way_in(Reply::empty().warn(ENABLED), &primary_cluster_addr);
        if dry_run::is_asked(call)? {
            return Ok(dry_run::instead_of(reply));
        }
        if self.is_dr() {
            self.ctx.raft.require_feature(DR_REPLICATION).await.map_err(EngineError::Unavailable)?;
        }
        let set = SetId::new(random_uuid(self.ctx.entropy.as_ref()));
        let role = ReplicationRole::Primary { set, generation: Generation(1), fenced_by: None };
        self.change_role(role, &RoleRecord { primary_cluster_addr, ..RoleRecord::default() }, false).await?;
        Ok(reply)
    }

    pub(crate) async fn demote(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let (set, generation, latest) = match self.role() {
            // A replaced primary must not return to an earlier generation than its successor's.
            ReplicationRole::Primary { set, generation, fenced_by } => (set, generation, fenced_by.unwrap_or(generation)),
            ReplicationRole::Secondary { .. } => {
                return Err(
                    self.wrong_role("this cluster is a performance secondary already: use secondary/update-primary to follow another")
                );
            }
            ReplicationRole::Alone => return Err(self.wrong_role("performance replication is disabled: there is no primary to demote")),
        };
        let current = self.known_record()?;
        let only_here = self.writes_only_here();
        let answer = |lacking: Vec<String>| {
            let effect = if self.is_dr() { SERVES_NO_CLIENTS } else { NO_SHARED_WRITES };
            let reply = lacking.into_iter().fold(Reply::empty().warn(DEMOTED).warn(effect), Reply::warn);
            self.warn_of_own_writes(reply, only_here)
        };
        if dry_run::is_asked(call)? {
            return Ok(dry_run::instead_of(answer(lacking(&self.links.describe()))));
        }
        // Reject shared writes first, so that connected secondaries receive all acknowledged ones before one of them is promoted. If this
        // node fails here, the operator repeats the call.
        self.change_role(ReplicationRole::Primary { set: set.clone(), generation, fenced_by: Some(latest) }, &current, false).await?;
        let drained = async {
            while !self.links.is_drained() {
                tokio::time::sleep(DRAIN_EVERY).await;
            }
        };
        if tokio::time::timeout(DRAIN_MAX, drained).await.is_err() {
            tracing::warn!("demoted before all connected secondaries had caught up");
        }
        let lacking = lacking(&self.links.describe());
        // Keep admitting secondaries: those that lack records receive them from here until this cluster follows another.
        let RoleRecord { last_common, latest_primary, promotions, .. } = self.known_record()?;
        let record = RoleRecord { replaced: current.replaced, last_common, latest_primary, promotions, ..RoleRecord::default() };
        let role = ReplicationRole::Secondary { set, generation: latest, filling: false, mixed: false };
        if self.is_dr() {
            self.demote_dr(role, &record).await?;
        } else {
            self.change_role(role, &record, false).await?;
        }
        Ok(answer(lacking))
    }

    pub(crate) async fn disable_primary(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        match self.role() {
            ReplicationRole::Primary { .. } => {}
            ReplicationRole::Secondary { .. } => {
                return Err(self.wrong_role("this cluster is a performance secondary: use secondary/disable"));
            }
            ReplicationRole::Alone => return Err(self.wrong_role("performance replication is disabled already")),
        }
        let known: Vec<String> = serde_json::from_value(self.known_secondaries()).unwrap_or_default();
        let cut_off = format!(
            "The {} secondaries that it knows ({}) are cut off: they serve what they hold, and their shared writes fail until they are disabled \
             or follow another primary. Whichever of them is activated anew is wiped first.",
            known.len(),
            known.join(", "),
        );
        let reply = Reply::empty().warn(DISABLED);
        let reply = if known.is_empty() { reply } else { reply.warn(cut_off) };
        if dry_run::is_asked(call)? {
            return Ok(dry_run::instead_of(reply));
        }
        self.change_role(ReplicationRole::Alone, &RoleRecord::default(), true).await?;
        Ok(reply)
    }

    /// Creates an activation token. The request's transaction also admits the secondary, so both happen or neither.
    pub(crate) fn secondary_token(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let set = match txn.reader().role_in(self.log) {
            ReplicationRole::Primary { set, fenced_by: None, .. } => set,
            ReplicationRole::Primary { fenced_by: Some(by), .. } => {
                return Err(cannot(&format!("this primary was replaced: generation {by} took over, its secondaries belong to that one")));
            }
            ReplicationRole::Alone | ReplicationRole::Secondary { .. } => return Err(self.no_primary()),
        };
        let id = call.data().required_text("id")?;
        if id.len() > ID_BYTES_MAX || id.contains('/') || id.chars().any(char::is_control) {
            return Err(cannot("id must be at most 128 bytes without slashes and control characters"));
        }
        let public_key = call.data().text("secondary_public_key")?.filter(|key| !key.is_empty());
        let ttl = call.data().ttl("ttl")?.filter(|ttl| ttl.0 > 0).unwrap_or(TOKEN_TTL);
        let known = SecondaryRecord::read(txn, self.log, &id)?;
        if known.as_ref().is_some_and(|known| !known.is_void(call.now)) {
            return Err(cannot(&format!("a secondary with the id {id:?} is known already: revoke it first, or choose another id")));
        }
        if known.is_none() && txn.children(&keys::secondaries(self.log), None, SECONDARIES_MAX)?.len() >= SECONDARIES_MAX {
            return Err(cannot(&format!("a primary serves at most {SECONDARIES_MAX} secondaries: revoke one first")));
        }
        let authority = txn.get(&keys::cluster_ca())?.ok_or_else(|| EngineError::Internal("this cluster has no authority".to_owned()))?;
        let authority: ClusterCa =
            serde_json::from_slice(authority.expose()).map_err(|error| EngineError::Internal(explain_json_error(&error)))?;
        let internal = |error: coffer_crypto::cert::CertError| EngineError::Internal(error.to_string());
        let peer = if self.is_dr() { PeerId::DrSecondary(id.clone()) } else { PeerId::Secondary(id.clone()) };
        let identity = authority.issue(&peer, call.now, SECONDARY_LIFE).map_err(internal)?;
        let fingerprint = identity.describe().map_err(internal)?.fingerprint;
        let expires_ms = call.now.0.saturating_add(ttl.0.saturating_mul(1000));
        txn.put(keys::secondary(self.log, &id), SecondaryRecord { fingerprint, created_ms: call.now.0, expires_ms, is_used: false }.row());
        let promotions = Some(if self.is_dr() { RoleRecord::read(txn, self.log)?.promotions } else { promotions::all(txn)? });
        let (set, cluster_addrs, is_dr) = (set.to_string(), self.cluster_addrs(), self.is_dr());
        let bundle = ActivationBundle { secondary_id: id, set, identity, cluster_addrs, promotions, is_dr };
        if let Some(public_key) = public_key {
            return Ok(Reply::json(json!({ "token": public_key::encrypt(&public_key, bundle, expires_ms)? })));
        }
        let reply: Reply = Body::Wrap { data: bundle.into_data(), ttl, jwt: true }.into();
        Ok(if self.api_addr.is_empty() { reply.warn(NO_ADDRESS) } else { reply })
    }

    pub(super) fn no_primary(&self) -> EngineError {
        self.wrong_role(match self.role() {
            ReplicationRole::Secondary { .. } => {
                "this cluster is a performance secondary: call its primary, or use secondary/promote first"
            }
            ReplicationRole::Alone | ReplicationRole::Primary { .. } => "performance replication is disabled: use primary/enable first",
        })
    }

    /// Revokes a secondary. Deleting its row closes its stream: see [`Replication::on_applied`].
    pub(crate) fn revoke_secondary(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        if !txn.reader().role_in(self.log).is_primary() {
            return Err(self.no_primary());
        }
        let id = call.data().required_text("id")?;
        if SecondaryRecord::read(txn, self.log, &id)?.is_none() {
            let known = txn.children(&keys::secondaries(self.log), None, SECONDARIES_MAX)?;
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            return Err(cannot(&format!("no secondary has the id {id:?}; those that are known: {known}")));
        }
        txn.delete(keys::secondary(self.log, &id));
        if !self.is_dr() && txn.exists(&keys::paths_filter(&id))? {
            txn.delete(keys::paths_filter(&id));
        }
        Ok(Reply::empty())
    }

    /// Checks whether the secondary with this certificate is admitted. A demoted cluster admits its secondaries until it follows another
    /// one, so that they receive the records that they lack.
    ///
    /// # Errors
    /// The reason, for the secondary's operator.
    pub fn admits(&self, secondary_id: &str, fingerprint: &str) -> Result<(), &'static str> {
        let role = self.role();
        if !self.is_in_service() {
            return Err(REPLACED);
        }
        let mut txn = self.ctx.begin().map_err(|_| "this node is sealed")?;
        match SecondaryRecord::read(&mut txn, self.log, secondary_id) {
            Ok(Some(record)) if record.fingerprint == fingerprint && record.is_void(self.ctx.now()) => Err(EXPIRED),
            Ok(Some(record)) if record.fingerprint == fingerprint => Ok(()),
            Ok(_) if !role.is_primary() => Err(if self.is_dr() { NO_LONGER_DR_PRIMARY } else { NO_LONGER_PRIMARY }),
            Ok(_) => Err(if self.is_dr() { DR_REVOKED } else { REVOKED }),
            Err(_) => Err("what is known of this secondary cannot be read"),
        }
    }

    /// Returns what a new secondary needs to open the primary's data.
    ///
    /// # Errors
    /// With a text for the secondary's operator.
    pub fn bootstrap(&self, secondary_id: &str) -> Result<BootstrapPackage, String> {
        let reader = self.ctx.store.reader();
        let ReplicationRole::Primary { set, generation, .. } = reader.role_in(self.log) else {
            return Err(format!("this cluster is no {} primary", self.name()));
        };
        let held = self.ctx.keys().map_err(|error| error.to_string())?;
        let mut rows = Vec::new();
        for (name, key) in raw_rows() {
            let stored = reader.get(&key).map_err(|error| error.to_string())?.ok_or_else(|| format!("{name} is missing"))?;
            rows.push((name.to_owned(), stored.value));
        }
        tracing::info!(secondary = secondary_id, "a secondary requests this cluster's keys");
        Ok(BootstrapPackage {
            set,
            generation,
            root_key: held.root.secret.clone(),
            raw_rows: rows,
            cluster_addrs: self.cluster_addrs(),
            dev_root_token: self.dev_root_token.get().cloned(),
        })
    }

    /// Sets the root token in dev mode, so that one token works on both clusters.
    pub fn set_dev_root_token(&self, token: Secret<String>) {
        let _ = self.dev_root_token.set(token);
    }

    /// The addresses for secondaries, if the operator configured some, because secondaries may not reach the nodes' own addresses. If one
    /// of them is a node's own address, the other nodes' addresses are added, or secondaries could not find the next active node. A sealed
    /// node cannot read the configuration and returns none; secondaries know the other nodes.
    pub fn configured_cluster_addrs(&self) -> Option<Vec<String>> {
        if let Some(successor) = self.dr_successor_addrs() {
            return Some(successor);
        }
        let Some(record) = self.ctx.begin().ok().and_then(|mut txn| RoleRecord::read(&mut txn, self.log).ok()) else {
            return Some(Vec::new());
        };
        let mut named: Vec<String> = record.primary_cluster_addr.split(',').filter(|addr| !addr.is_empty()).map(str::to_owned).collect();
        let dr_secondaries = self.dr_secondary_addrs();
        if self.is_any_a_nodes_own(&named) || named.is_empty() && !dr_secondaries.is_empty() {
            named.extend(self.node_addrs());
            let mut seen = HashSet::new();
            named.retain(|addr| seen.insert(host_and_port(addr).to_owned()));
        }
        named.extend(dr_secondaries);
        (!named.is_empty()).then_some(named)
    }

    fn is_any_a_nodes_own(&self, addrs: &[String]) -> bool {
        let own = self.node_addrs();
        addrs.iter().any(|addr| own.iter().any(|own| host_and_port(own) == host_and_port(addr)))
    }

    /// Adds a warning if this cluster has writes that its successor lacks.
    pub(super) fn warn_of_own_writes(&self, reply: Reply, writes: OwnWrites) -> Reply {
        let saves = self.snapshots.announced().is_some();
        match writes.total {
            0 => reply,
            total if self.is_dr() => reply.warn(own_writes::text(total, saves)),
            _ => reply.warn(only_here_text(writes, saves)),
        }
    }

    /// Adds a warning if secondaries would get a single address that may not lead to the next active node.
    pub(super) fn warn_of_one_way_in(&self, reply: Reply, told: &str) -> Reply {
        let is_fine = told.is_empty() || told.contains(',') || self.node_addrs().len() < 2 || self.is_any_a_nodes_own(&[told.to_owned()]);
        if is_fine { reply } else { reply.warn(ONE_WAY_IN) }
    }

    /// The addresses for secondaries: the configured ones, or those of the nodes.
    pub(super) fn cluster_addrs(&self) -> Vec<String> {
        self.configured_cluster_addrs().unwrap_or_else(|| self.node_addrs())
    }

    /// `https://host:port` of each node of this cluster, the active one first.
    fn node_addrs(&self) -> Vec<String> {
        let raft = self.ctx.raft.status().borrow().clone();
        let mut peers = raft.peers.clone();
        peers.sort_by_key(|peer| Some(peer.id) != raft.leader);
        peers.iter().filter(|peer| !peer.member.cluster_addr.is_empty()).map(|peer| super::url_of(&peer.member.cluster_addr)).collect()
    }

    /// The ids of secondaries that are admitted.
    pub(super) fn known_secondaries(&self) -> Value {
        let known = self.ctx.begin().ok().and_then(|txn| txn.children(&keys::secondaries(self.log), None, SECONDARIES_MAX).ok());
        Value::from(known.unwrap_or_default())
    }
}

/// Deletes the rows of all secondaries, which then need new activation tokens.
pub(super) fn forget_secondaries(txn: &mut Txn, log: WalLog) -> Result<(), EngineError> {
    for id in txn.children(&keys::secondaries(log), None, usize::MAX)? {
        txn.delete(keys::secondary(log, &id));
    }
    if log == WalLog::Performance {
        for id in txn.children(&keys::paths_filters(), None, usize::MAX)? {
            txn.delete(keys::paths_filter(&id));
        }
    }
    Ok(())
}
