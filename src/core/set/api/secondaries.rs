//! Operators' calls about the secondaries of a primary: activation tokens and revocation.

use serde_json::json;

use super::removal::Removal;
use crate::base::NodeCheck;
use crate::base::keys;
use crate::set::activation::{ActivationBundle, public_key};
use crate::set::record::{RoleRecord, SecondaryRecord, is_valid_id, promotions};
use crate::set::site::cannot;
use crate::set::{Replication, dry_run};
use coffer_barrier::Txn;
use coffer_crypto::cert::{ClusterCa, SECONDARY_LIFE};
use coffer_sdk::{Body, Call, EngineError, Reply};
use coffer_state_machine::{PrimaryState, ReplicationRole};
use coffer_types::limits::SECONDARIES_MAX;
use coffer_types::{SetId, Timestamp, Ttl, explain_json_error};

const NO_ADDRESS: &str = "No redirect address set in Vault so none could be encoded in the token. You may need to supply Vault's API \
                          address when unwrapping the token.";
/// Default lifetime of an activation token.
pub(super) const TOKEN_TTL: Ttl = Ttl(30 * 60);

const ENDS_BATCH_TOKENS: &str = "The key of the batch tokens that are valid at all sites is replaced. Their holders must log in again.";

impl Replication {
    /// Creates an activation token. The request's transaction also admits the secondary, so both happen or neither.
    pub(crate) fn secondary_token(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        self.set_of_active_primary(txn)?;
        let id = call.data().required_text("id")?;
        if !is_valid_id(&id) {
            return Err(cannot("id must be at most 128 bytes without slashes and control characters"));
        }
        let public_key = call.data().text("secondary_public_key")?.filter(|key| !key.is_empty());
        let ttl = call.data().ttl("ttl")?.filter(|ttl| ttl.0 > 0).unwrap_or(TOKEN_TTL);
        let existing = SecondaryRecord::read(txn, self.log, &id)?;
        if existing.is_some_and(|existing| !existing.is_void(call.now) && !existing.is_inherited) {
            return Err(cannot(&format!("a secondary with the id {id:?} is known already: revoke it first, or choose another id")));
        }
        let expires_ms = call.now.plus(ttl).0;
        let bundle = self.admit_secondary(txn, id, call.now, expires_ms)?;
        if let Some(public_key) = public_key {
            return Ok(Reply::json(json!({ "token": public_key::encrypt(&public_key, bundle, expires_ms)? })));
        }
        let reply: Reply = Body::Wrap { data: bundle.into_data(), ttl, jwt: true }.into();
        Ok(if self.site.api_addr.is_empty() { reply.warn(NO_ADDRESS) } else { reply })
    }

    /// Returns the id of the set, if this cluster can admit secondaries.
    pub(super) fn set_of_active_primary(&self, txn: &Txn) -> Result<SetId, EngineError> {
        match txn.reader().role_in(self.log) {
            ReplicationRole::Primary { set, state: PrimaryState::Active, .. } => Ok(set),
            ReplicationRole::Primary { state: PrimaryState::Fenced(by), .. } => {
                Err(cannot(&format!("this primary was replaced: generation {by} took over. Get the token from its successor")))
            }
            ReplicationRole::Primary { state: PrimaryState::Demoting, .. } => {
                Err(cannot("this primary is being demoted. Get the token from the next primary"))
            }
            ReplicationRole::Alone | ReplicationRole::Secondary { .. } => Err(self.site.no_primary()),
        }
    }

    /// Admits the secondary `id` with a new certificate, which it must use before `expires_ms`.
    pub(super) fn admit_secondary(
        &self,
        txn: &mut Txn,
        id: String,
        now: Timestamp,
        expires_ms: u64,
    ) -> Result<ActivationBundle, EngineError> {
        let set = self.set_of_active_primary(txn)?;
        Self::check_not_exposed(txn)?;
        let existing = SecondaryRecord::read(txn, self.log, &id)?;
        if existing.is_none() && txn.children(&keys::secondaries(self.log), None, SECONDARIES_MAX)?.len() >= SECONDARIES_MAX {
            return Err(cannot(&format!("a primary serves at most {SECONDARIES_MAX} secondaries: revoke one first")));
        }
        let authority = txn.get(&keys::cluster_ca())?.ok_or_else(|| EngineError::Internal("this cluster has no authority".to_owned()))?;
        let authority: ClusterCa =
            serde_json::from_slice(authority.expose()).map_err(|error| EngineError::Internal(explain_json_error(&error)))?;
        let internal = |error: coffer_crypto::cert::CertError| EngineError::Internal(error.to_string());
        let peer = self.site.peer_id(&id);
        let identity = authority.issue(&peer, now, SECONDARY_LIFE).map_err(internal)?;
        let fingerprint = identity.describe().map_err(internal)?.fingerprint;
        txn.put(
            keys::secondary(self.log, &id),
            SecondaryRecord {
                fingerprint,
                created_ms: now.0,
                expires_ms,
                is_used: false,
                member: existing.and_then(|existing| existing.member),
                is_inherited: false,
                is_absent: false,
            }
            .row(),
        );
        let promotions = if self.site.is_dr() { RoleRecord::read(txn, self.log)?.promotions } else { promotions::all(txn)? };
        let set = set.to_string();
        let cluster_addrs = self.site.cluster_addrs();
        let is_dr = self.site.is_dr();
        Ok(ActivationBundle { secondary_id: id, set, identity, cluster_addrs, promotions, is_dr })
    }

    /// Revokes a secondary, and keeps its paths filter. Deleting its row closes its stream: see `Replication::on_applied`.
    pub(crate) async fn revoke_secondary(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        if !txn.reader().role_in(self.log).is_primary() {
            return Err(self.site.no_primary());
        }
        self.site.check_no_switchover(txn)?;
        let id = call.data().required_text("id")?;
        let Some(record) = SecondaryRecord::read(txn, self.log, &id)? else {
            let ids = txn.children(&keys::secondaries(self.log), None, SECONDARIES_MAX)?;
            let ids = if ids.is_empty() { "none".to_owned() } else { ids.join(", ") };
            return Err(cannot(&format!("no secondary has the id {id:?}; those that are known: {ids}")));
        };
        let mut reply = Reply::empty();
        let replaces_key = call.data().flag("replace_batch_token_key")? == Some(true);
        reply.warnings.extend(self.check_removal(call, &id, Removal::Revocation).await?);
        reply.warnings.extend(replaces_key.then(|| ENDS_BATCH_TOKENS.to_owned()));
        if let Some(member) = &record.member {
            reply.warnings.extend(self.voters_warning(txn, &id, member)?);
        }
        if dry_run::is_requested(call)? {
            let stolen = if self.site.is_dr() { "treat this cluster as stolen too" } else { "use `site remove -compromised` instead" };
            return Ok(dry_run::instead_of(reply.warn(format!(
                "The secondary {id:?} receives no more updates, and keeps its current data and keys. Connecting it again needs a new \
                 activation token. If it was stolen, {stolen}."
            ))));
        }
        txn.delete(keys::secondary(self.log, &id));
        if replaces_key {
            self.revoke_shared_key(txn)?;
        }
        if let Some(member) = record.member
            && !self.site.is_dr()
        {
            txn.put_json(keys::revoked_member(&id), &member.fingerprint);
        }
        Ok(reply)
    }

    /// Runs `check` at the performance and DR secondaries of this cluster.
    pub(crate) async fn require_of_secondaries(&self, check: NodeCheck) -> Result<(), EngineError> {
        self.supervisor.dr.peers.require_of_secondaries(check).await?;
        self.peers.require_of_secondaries(check).await
    }
}
