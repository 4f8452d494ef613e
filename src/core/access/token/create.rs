//! Token creation, as rows in the caller's transaction.

use super::entry::{TokenEntry, read_entry, write_entry};
use super::spec::{CreatedToken, TokenSpec};
use super::{TokenStore, id};
use crate::access::StoredLease;
use crate::access::entity_epoch;
use crate::access::policy::{RESPONSE_WRAPPING, sanitize};
use crate::access::ttl;
use crate::access::ttl::{TtlLimits, TtlTerms};
use crate::base::{Placement, keys, portable};
use coffer_barrier::Txn;
use coffer_sdk::{EngineError, Grant, Mount, TokenKind, TokenScope};
use coffer_types::limits::TOKEN_ROW_BYTES_MAX;
use coffer_types::{Secret, Timestamp, Ttl};

/// Writes a service token with its indexes and its lease.
pub(crate) fn write_token(txn: &mut Txn, key: &str, entry: &TokenEntry) {
    write_entry(txn, key, entry);
    txn.put_json(keys::token_accessor(&entry.accessor), &key);
    if !entry.parent.is_empty() {
        txn.put_json(keys::token_child(&entry.parent, key), &true);
    }
    if let Some(expires) = entry.expires_ms {
        txn.put_json(keys::lease(&entry.lease_id(key)), &StoredLease::Token { key: key.to_owned() });
        txn.put_json(keys::expiration(expires, &format!("token/{key}")), &true);
    }
}

impl TokenStore {
    /// Creates a token. It is valid once `txn` is committed.
    ///
    /// # Errors
    /// If its id is in use, a batch token has settings that batch tokens don't support, or storage cannot be read.
    pub fn create(&self, txn: &mut Txn, spec: TokenSpec, now: Timestamp) -> Result<CreatedToken, EngineError> {
        super::metrics::CREATED.increment(1);
        let is_batch = spec.kind == TokenKind::Batch;
        let home_mount = spec.parent.as_deref().map_or(spec.home_mount.as_deref(), portable::home_mount);
        if spec.id.as_ref().is_some_and(|id| id::home_mount(id.expose()) != home_mount) {
            return Err(EngineError::invalid("a child of a portable token cannot have a custom ID: create an orphan"));
        }
        let mut entry = TokenEntry {
            accessor: if is_batch { String::new() } else { id::accessor(self.ctx.entropy.as_ref(), home_mount, &spec.namespace) },
            parent: spec.parent.clone().unwrap_or_default(),
            has_custom_id: spec.id.is_some() && !is_batch,
            path: spec.path,
            mount_id: spec.mount_id,
            namespace: spec.namespace,
            policies: sanitize(spec.policies),
            meta: spec.meta,
            display_name: spec.display_name,
            num_uses: spec.num_uses,
            is_limited: spec.num_uses > 0,
            is_batch,
            renewable: spec.renewable && !is_batch,
            issued_ms: now.0,
            expires_ms: (spec.ttl.0 > 0).then(|| now.plus(spec.ttl).0),
            creation_ttl_secs: spec.ttl.0,
            terms: spec.terms,
            own_terms: spec.own_terms,
            role: spec.role,
            bound_cidrs: spec.bound_cidrs,
            entity_epoch: entity_epoch::current(txn, &spec.entity_id)?,
            entity_id: spec.entity_id,
            internal: spec.internal,
            ..TokenEntry::default()
        };
        if entry.expires_ms.is_none() && !entry.is_root() {
            return Err(EngineError::Internal("only root tokens live for ever".to_owned()));
        }
        if is_batch {
            if entry.is_root() {
                return Err(EngineError::invalid("batch tokens cannot be root tokens"));
            }
            (entry.terms, entry.own_terms) = (TtlTerms::default(), None);
            if !entry.parent.is_empty() {
                entry.parent_accessor = read_entry(txn, &entry.parent)?.ok_or(EngineError::Denied)?.accessor;
            }
            let token = self.seal_batch(txn, &entry)?;
            let key = self.hash_token(txn, &token)?;
            return Ok(CreatedToken { token, key, entry, warnings: Vec::new() });
        }
        let token = spec.id.unwrap_or_else(|| id::service_token(self.ctx.entropy.as_ref(), home_mount, &entry.namespace));
        let key = self.hash_token(txn, &token)?;
        if let Some(existing) = read_entry(txn, &key)? {
            return Err(match existing.is_revoked {
                true => EngineError::Unavailable("a token with this ID is being revoked: try again".to_owned()),
                false => EngineError::invalid("cannot create a token with a duplicate ID"),
            });
        }
        let before = txn.bytes_written();
        write_token(txn, &key, &entry);
        if txn.bytes_written() - before > TOKEN_ROW_BYTES_MAX {
            return Err(EngineError::Invalid(format!("a token, with its metadata and policies, has at most {TOKEN_ROW_BYTES_MAX} bytes")));
        }
        Ok(CreatedToken { token, key, entry, warnings: Vec::new() })
    }

    /// Makes an orphan of a root token or of a portable token portable, if `token_mount` is. Returns a warning for the client.
    pub fn place_orphan(&self, txn: &Txn, spec: &mut TokenSpec, creator: &TokenEntry, token_mount: &Mount) -> Option<String> {
        let is_always_local = spec.id.is_some() || spec.policies.iter().any(|policy| policy == "root");
        if spec.parent.is_some() || spec.kind == TokenKind::Batch || is_always_local {
            return None;
        }
        let mount_id = if creator.is_root() { portable::NO_MOUNT } else { portable::home_mount(&creator.accessor)? };
        let placement = self.ctx.placement(txn, token_mount);
        spec.home_mount = placement.home_mount(mount_id).map(str::to_owned);
        placement.warning("token")
    }

    /// Decides where the token of a login is stored.
    ///
    /// # Errors
    /// If the token can't have the `scope` of its role.
    pub fn login_placement(&self, txn: &Txn, mount: &Mount, kind: TokenKind, scope: Option<TokenScope>) -> Result<Placement, EngineError> {
        match (kind, scope, self.ctx.placement(txn, mount)) {
            (TokenKind::Batch, Some(_), _) => Err(EngineError::invalid("token_scope applies to service tokens, and this is a batch token")),
            (TokenKind::Batch, ..) | (_, Some(TokenScope::Local), _) => Ok(Placement::Local),
            (_, Some(TokenScope::Portable), Placement::Local) => {
                Err(EngineError::invalid("token_scope is portable, but this mount is not: see sys/replication/config"))
            }
            (_, Some(TokenScope::Portable), Placement::Fallback) => {
                Err(EngineError::Unavailable("token_scope is portable, and this site has no primary: use another site".to_owned()))
            }
            (.., placement) => Ok(placement),
        }
    }

    /// Creates the token of a login. `path` is the complete path of the login. `repeatable_id` is the id of a portable token.
    ///
    /// # Errors
    /// As [`TokenStore::create`], or if the login would create a root token.
    pub fn login(
        &self,
        txn: &mut Txn,
        mount: &Mount,
        path: &str,
        grant: Grant,
        entity_id: &str,
        repeatable_id: Option<Secret<String>>,
        now: Timestamp,
    ) -> Result<CreatedToken, EngineError> {
        let kind = grant.kind.unwrap_or_default();
        // The mount may issue batch tokens although the user's settings are for service tokens. They aren't renewed, so the method's data for
        // renewals would only make them longer.
        let grant = match kind {
            TokenKind::Batch => Grant { num_uses: 0, internal: serde_json::Map::new(), ..grant },
            TokenKind::Service => grant,
        };
        let terms = TtlTerms::from(&grant);
        let mut policies = sanitize(grant.policies);
        if policies.iter().any(|policy| policy == "root") {
            return Err(EngineError::invalid("auth methods cannot create root tokens"));
        }
        if policies.iter().any(|policy| policy == RESPONSE_WRAPPING) {
            return Err(EngineError::invalid(format!("cannot assign policy {RESPONSE_WRAPPING:?}")));
        }
        if !grant.no_default_policy {
            policies.push("default".to_owned());
        }
        let given =
            ttl::grant(TtlLimits::from(mount), &terms, Ttl::ZERO, now, now).map_err(|past| EngineError::invalid(past.to_string()))?;
        let placement = self.login_placement(txn, mount, kind, grant.scope)?;
        let spec = TokenSpec {
            id: repeatable_id,
            home_mount: placement.home_mount(mount.id.as_str()).map(str::to_owned),
            kind,
            path: path.to_owned(),
            mount_id: mount.id.as_str().to_owned(),
            namespace: mount.namespace.id.clone(),
            display_name: grant.display_name,
            policies,
            meta: grant.metadata,
            num_uses: grant.num_uses,
            ttl: given.ttl,
            terms,
            renewable: grant.renewable,
            bound_cidrs: grant.bound_cidrs,
            entity_id: entity_id.to_owned(),
            internal: grant.internal,
            ..TokenSpec::default()
        };
        let mut made = self.create(txn, spec, now)?;
        made.warnings = given.warnings;
        made.warnings.extend(placement.warning("token"));
        self.activity.record(&made.entry, now);
        Ok(made)
    }
}
