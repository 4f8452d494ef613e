//! Invitations: a secret with which the named nodes get certificates for their API, and a new site gets one activation token.
//!
//! A machine proves its identity with a claim, which it derives from its private key. The first claim for an address is stored, so that
//! this machine can repeat its calls and no other machine can make them.

use serde_json::{Map, json};

use super::secondaries::TOKEN_TTL;
use crate::base::{RowVersion, WriteError, keys};
use crate::set::activation::public_key;
use crate::set::record::{Exposure, InvitationRecord, InvitedNode, SecondaryRecord, StoredAuthority, is_valid_id, read_all};
use crate::set::site::cannot;
use crate::set::{Replication, dry_run};
use coffer_authority::{Authority, AuthorityError, INVITED_NODES_MAX, NodeAddress, REMOVAL_NOTES_MAX, RemovalNote, check_site_id};
use coffer_barrier::Txn;
use coffer_crypto::entropy::random_base62;
use coffer_crypto::mac::sha256;
use coffer_sdk::{Call, EngineError, Reply};
use coffer_types::limits::SECONDARIES_MAX;
use coffer_types::{Secret, Timestamp, Ttl, object};

const TTL_DEFAULT: Ttl = Ttl(3600);
const TTL_MAX: Ttl = Ttl(7 * 24 * 3600);
const SECRET_LEN: usize = 43;
/// Maximum length of a certificate or key in PEM.
const PEM_BYTES_MAX: usize = 16 * 1024;
/// Maximum number of hosts for which a cluster stores an authority.
const AUTHORITIES_MAX: usize = 1024;

const UNKNOWN: &str = "the invitation is unknown: it was revoked, was replaced by a later one, or has expired";

impl Replication {
    /// Creates the invitation of a site, which replaces an earlier one.
    pub(crate) fn create_invitation(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        if dry_run::is_requested(call)? {
            return self.store_invitation(call, &mut txn.fork()).map(|_| dry_run::instead_of(Reply::empty()));
        }
        self.store_invitation(call, txn)
    }

    fn store_invitation(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let site = call.captures.get("site");
        let nodes = addresses(call)?;
        let ttl = call.data().ttl("ttl")?.unwrap_or(TTL_DEFAULT);
        if !(1..=TTL_MAX.0).contains(&ttl.0) {
            return Err(cannot(&format!("ttl must be between 1s and {TTL_MAX}")));
        }
        let is_new_site = call.data().flag("add_nodes")? != Some(true);
        let set = txn.reader().role_in(self.log).set().map(ToString::to_string).ok_or_else(|| self.site.no_primary())?;
        Self::check_not_exposed(txn)?;
        self.withdraw_invitation(txn, site)?;
        if is_new_site {
            check_site_id(site).map_err(EngineError::Invalid)?;
            self.check_name_is_free(txn, site, call.now)?;
        } else if self.site.own_id(txn)? != site {
            return Err(cannot(&format!("this cluster is not the site {site:?}: call that site to add nodes to it")));
        }
        if txn.children(&keys::invitations(), None, SECONDARIES_MAX)?.len() >= SECONDARIES_MAX {
            return Err(cannot(&format!("a cluster stores at most {SECONDARIES_MAX} invitations: revoke one first")));
        }
        let secret = Secret::new(random_base62(self.ctx.entropy.as_ref(), SECRET_LEN));
        let expires = call.now.plus(ttl);
        let record = InvitationRecord {
            secret_hash: hash(secret.expose()),
            expires_ms: expires.0,
            root_key_epoch: Some(self.root_key_epoch()?),
            is_new_site,
            nodes: nodes.iter().map(|node| InvitedNode { url: node.api_url(), claim_hash: None }).collect(),
            authority: authority(call, &nodes)?,
            first_node: None,
            activation: None,
        };
        if let Some(authority) = record.authority.as_ref().filter(|_| !is_new_site) {
            nodes.iter().try_for_each(|node| put_authority(txn, node, authority))?;
        }
        txn.put_json(keys::invitation(site), &record);
        Ok(Reply::json(json!({
            "secret": secret.expose(),
            "set": set,
            "expire_time": expires.rfc3339(),
            "api_addresses": self.api_addrs(),
        })))
    }

    pub(crate) fn list_invitations(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let mut details = Map::new();
        let own_nodes = self.api_addrs();
        for (site, record) in read_all::<InvitationRecord>(txn, &keys::invitations())? {
            if self.is_revoked_by_theft(txn, &record)? {
                continue;
            }
            let unused = record.nodes.iter().filter(|node| node.claim_hash.is_none() && !own_nodes.contains(&node.url));
            let detail = json!({
                "expire_time": Timestamp(record.expires_ms).rfc3339(),
                "expired": record.is_expired(call.now),
                "add_nodes": !record.is_new_site,
                "addresses": Vec::from_iter(record.nodes.iter().map(|node| &node.url)),
                "unused_addresses": Vec::from_iter(unused.map(|node| &node.url)),
            });
            details.insert(site, detail);
        }
        if details.is_empty() {
            return Ok(Reply::not_found());
        }
        Ok(Reply::json(json!({ "keys": Vec::from_iter(details.keys()), "key_info": details })))
    }

    /// Deletes the invitation of `site`, and invalidates an activation token of it that is unused.
    pub(crate) fn withdraw_invitation(&self, txn: &mut Txn, site: &str) -> Result<(), EngineError> {
        let Some(invitation) = txn.get_json::<InvitationRecord>(&keys::invitation(site))? else { return Ok(()) };
        if self.pending_secondary(txn, site, &invitation)?.is_some_and(|secondary| !secondary.was_activated()) {
            txn.delete(keys::secondary(self.log, site));
        }
        txn.delete(keys::invitation(site));
        Ok(())
    }

    /// Reports whether a theft or a new root key has ended `invitation`. That needs no message, so it also holds at a site that was away.
    fn is_revoked_by_theft(&self, txn: &mut Txn, invitation: &InvitationRecord) -> Result<bool, EngineError> {
        Ok(Exposure::read(txn)?.is_some() || invitation.precedes(self.root_key_epoch()?))
    }

    fn root_key_epoch(&self) -> Result<usize, EngineError> {
        Ok(self.ctx.keys().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?.root.epoch())
    }

    /// Deletes expired and revoked invitations, which contain the keys of other sites' authorities.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn delete_expired_invitations(&self) -> Result<(), WriteError> {
        let deleted = self.ctx.write(|txn| {
            for (site, invitation) in read_all::<InvitationRecord>(txn, &keys::invitations())? {
                if invitation.is_expired(self.ctx.now()) || self.is_revoked_by_theft(txn, &invitation)? {
                    self.withdraw_invitation(txn, &site)?;
                }
            }
            Ok(())
        });
        deleted.await
    }

    /// Redeems an invitation for one node. Idempotent for the machine that has made the first call for that address.
    pub(crate) fn redeem_invitation(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let site = call.captures.get("site");
        let mut invitation = self.authenticate(call, txn, site)?;
        let node = NodeAddress::parse(&call.data().required_text("address")?).map_err(EngineError::Invalid)?;
        let url = node.api_url();
        let mut peers = Vec::from_iter(invitation.nodes.iter().map(|invited| invited.url.clone()));
        let Some(invited) = invitation.nodes.iter_mut().find(|invited| invited.url == url) else {
            return Err(cannot(&format!("the invitation does not name {url}, only {}", peers.join(", "))));
        };
        let claim_hash = hash(&call.data().required_text("claim")?);
        if *invited.claim_hash.get_or_insert_with(|| claim_hash.clone()) != claim_hash {
            return Err(cannot(&format!("the invitation is spent: a machine with another key has used it for {url}")));
        }
        if invitation.is_new_site && invitation.first_node.is_none() {
            self.check_name_is_free(txn, site, call.now)?;
            invitation.first_node = Some(url.clone());
        }
        if !invitation.is_new_site {
            peers.extend(self.api_addrs());
        }
        peers.sort();
        peers.dedup();
        let is_activated = invitation.activation.is_some() && self.pending_secondary(txn, site, &invitation)?.is_none();
        let mut data = object(json!({ "first_node": invitation.first_node, "activated": is_activated, "api_addresses": peers }));
        if dry_run::is_requested(call)? {
            return Ok(dry_run::instead_of(Reply::data(data)));
        }
        if let Some(key) = pem_field(call, "public_key")? {
            let stored = invitation.authority.as_ref().ok_or_else(|| cannot("the invitation has no authority that issues certificates"))?;
            let certificate = stored.open().and_then(|authority| authority.issue(node.host(), &key, call.now)).map_err(invalid)?;
            data.insert("certificate".to_owned(), certificate.into());
        }
        if let Some(key) = call.data().text("secondary_public_key")? {
            if invitation.first_node.as_ref() != Some(&url) {
                return Err(cannot("only the first node of a new site gets an activation token"));
            }
            data.insert("token".to_owned(), self.activation_token(txn, site, &mut invitation, &key, call.now)?.into());
            data.insert("authority".to_owned(), json!(invitation.authority));
        }
        txn.put_json(keys::invitation(site), &invitation);
        Ok(Reply::data(data))
    }

    /// Returns the invitation whose secret the call has. Without the secret, errors reveal only the id of the set, which is public.
    fn authenticate(&self, call: &Call<'_>, txn: &mut Txn, site: &str) -> Result<InvitationRecord, EngineError> {
        if !self.site.belongs_to(&call.data().required_text("set")?) {
            return Err(cannot("the invitation is of another set than this cluster"));
        }
        let secret_hash = Secret::new(hash(&call.data().required_text("secret")?));
        let stored: Option<InvitationRecord> = if is_valid_id(site) { txn.get_json(&keys::invitation(site))? } else { None };
        match stored.filter(|stored| secret_hash.ct_eq(stored.secret_hash.as_bytes())) {
            Some(invitation) if self.is_revoked_by_theft(txn, &invitation)? => Err(cannot(UNKNOWN)),
            Some(invitation) if !invitation.is_expired(call.now) => Ok(invitation),
            Some(invitation) => Err(cannot(&format!("the invitation has expired at {}", Timestamp(invitation.expires_ms).rfc3339()))),
            None => Err(cannot(UNKNOWN)),
        }
    }

    /// Issues the activation token of an invitation. Until the site has streamed, a further token replaces the earlier one.
    fn activation_token(
        &self,
        txn: &mut Txn,
        site: &str,
        invitation: &mut InvitationRecord,
        secondary_public_key: &str,
        now: Timestamp,
    ) -> Result<String, EngineError> {
        if invitation.activation.is_none() {
            self.check_name_is_free(txn, site, now)?;
        } else if self.pending_secondary(txn, site, invitation)?.is_none() {
            return Err(cannot(&format!("the invitation is spent: it has activated the site {site:?} before")));
        }
        let expires_ms = invitation.expires_ms.min(now.plus(TOKEN_TTL).0);
        let bundle = self.admit_secondary(txn, site.to_owned(), now, expires_ms)?;
        invitation.activation = SecondaryRecord::read(txn, self.log, site)?.map(|secondary| secondary.fingerprint);
        public_key::encrypt(secondary_public_key, bundle, expires_ms)
    }

    /// Returns the secondary that `invitation` has admitted, unless it has streamed.
    fn pending_secondary(&self, txn: &mut Txn, site: &str, invitation: &InvitationRecord) -> Result<Option<SecondaryRecord>, EngineError> {
        let is_pending =
            |secondary: &SecondaryRecord| secondary.member.is_none() && invitation.activation.as_ref() == Some(&secondary.fingerprint);
        Ok(SecondaryRecord::read(txn, self.log, site)?.filter(is_pending))
    }

    fn check_name_is_free(&self, txn: &mut Txn, site: &str, now: Timestamp) -> Result<(), EngineError> {
        self.set_of_active_primary(txn)?;
        let is_secondary =
            SecondaryRecord::read(txn, self.log, site)?.is_some_and(|record| record.member.is_some() || !record.is_void(now));
        if is_secondary || self.site.own_id(txn)? == site {
            return Err(cannot(&format!("the name {site:?} is taken by a site of this set")));
        }
        Ok(())
    }

    /// Returns the API URL of each node of this cluster.
    fn api_addrs(&self) -> Vec<String> {
        let peers = self.ctx.raft.status().borrow().peers.clone();
        peers.iter().map(|peer| peer.member.api_addr.clone()).filter(|addr| !addr.is_empty()).collect()
    }

    /// Stores the authority that renews the API certificates of some nodes of this cluster.
    pub(crate) fn store_api_authority(call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let nodes = addresses(call)?;
        let authority = authority(call, &nodes)?.ok_or_else(|| cannot("certificate and private_key are required"))?;
        nodes.iter().try_for_each(|node| put_authority(txn, node, &authority))?;
        Ok(Reply::empty())
    }

    /// Replaces the notes of removed sites. The server lacks the root, so clients verify them.
    pub(crate) fn store_removal_notes(call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let notes = call.data().texts("notes")?.unwrap_or_default();
        if !(1..=REMOVAL_NOTES_MAX).contains(&notes.len()) {
            return Err(cannot(&format!("notes must have between 1 and {REMOVAL_NOTES_MAX} items")));
        }
        let notes = notes.iter().map(|text| RemovalNote::parse(text).map(|note| note.pem()));
        txn.put_json(keys::site_removals(), &notes.collect::<Result<Vec<_>, _>>().map_err(invalid)?);
        txn.mark_critical();
        Ok(Reply::empty())
    }

    /// Returns the notes of removed sites, in PEM.
    ///
    /// # Errors
    /// If the node is sealed, or the row is damaged.
    pub fn removal_notes(&self) -> Result<Vec<String>, EngineError> {
        Ok(self.site.begin()?.get_json(&keys::site_removals())?.unwrap_or_default())
    }

    /// Returns a version that changes with the authorities of [`Self::api_authority`].
    pub fn watch_api_authorities(&self) -> RowVersion {
        RowVersion::new(&self.ctx.caches, "API authorities", [keys::api_authorities().into()])
    }

    /// Returns the authority that renews the API certificate of `host`.
    ///
    /// # Errors
    /// If the node is sealed, or the row is damaged.
    pub fn api_authority(&self, host: &str) -> Result<Option<Authority>, EngineError> {
        let stored: Option<StoredAuthority> = self.site.begin()?.get_json(&keys::api_authority(host))?;
        stored.map(|stored| stored.open()).transpose().map_err(|error| EngineError::Internal(error.to_string()))
    }
}

fn put_authority(txn: &mut Txn, node: &NodeAddress, authority: &StoredAuthority) -> Result<(), EngineError> {
    let key = keys::api_authority(node.host());
    let earlier = txn.get_json::<StoredAuthority>(&key)?;
    if earlier.as_ref().is_some_and(|earlier| !authority.open().is_ok_and(|opened| opened.shares_root_with(&earlier.certificate))) {
        let host = node.host();
        return Err(cannot(&format!("the authority is of another root than the present one of {host}: use `site replace-authority`")));
    }
    if earlier.is_none() && txn.children(&keys::api_authorities(), None, AUTHORITIES_MAX)?.len() >= AUTHORITIES_MAX {
        return Err(cannot(&format!("a cluster stores authorities for at most {AUTHORITIES_MAX} hosts")));
    }
    txn.put_json(key, authority);
    Ok(())
}

fn addresses(call: &Call<'_>) -> Result<Vec<NodeAddress>, EngineError> {
    let texts = call.data().texts("addresses")?.unwrap_or_default();
    if !(1..=INVITED_NODES_MAX).contains(&texts.len()) {
        return Err(cannot(&format!("addresses must name between 1 and {INVITED_NODES_MAX} nodes")));
    }
    let mut nodes = Vec::new();
    for text in texts {
        let node = NodeAddress::parse(&text).map_err(EngineError::Invalid)?;
        if nodes.contains(&node) {
            return Err(cannot(&format!("addresses names {node} twice")));
        }
        nodes.push(node);
    }
    Ok(nodes)
}

/// Returns the authority of the request, which must be valid for all `nodes`.
fn authority(call: &Call<'_>, nodes: &[NodeAddress]) -> Result<Option<StoredAuthority>, EngineError> {
    match (pem_field(call, "certificate")?, pem_field(call, "private_key")?) {
        (None, None) => Ok(None),
        (Some(certificate), Some(private_key)) => {
            let stored = StoredAuthority { certificate, private_key };
            let opened = stored.open().map_err(invalid)?;
            nodes.iter().try_for_each(|node| opened.check_host(node.host(), call.now)).map_err(invalid)?;
            Ok(Some(stored))
        }
        _ => Err(cannot("certificate and private_key require each other")),
    }
}

fn pem_field(call: &Call<'_>, name: &str) -> Result<Option<String>, EngineError> {
    match call.data().text(name)? {
        Some(text) if text.len() > PEM_BYTES_MAX => Err(cannot(&format!("{name} has {} bytes, the limit is {PEM_BYTES_MAX}", text.len()))),
        text => Ok(text),
    }
}

fn invalid(error: AuthorityError) -> EngineError {
    EngineError::Invalid(error.to_string())
}

fn hash(secret: &str) -> String {
    hex::encode(sha256(secret.as_bytes()))
}
