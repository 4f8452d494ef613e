//! Token creation, as rows in the caller's transaction.

use super::entry::{TokenEntry, read_entry, write_entry};
use super::spec::{CreatedToken, TokenSpec};
use super::{TokenStore, id};
use crate::access::StoredLease;
use crate::access::entity_epoch;
use crate::access::policy::{RESPONSE_WRAPPING, sanitize};
use crate::access::ttl;
use crate::access::ttl::{TtlLimits, TtlTerms};
use crate::base::keys;
use coffer_barrier::Txn;
use coffer_sdk::{EngineError, Grant, Mount, TokenKind};
use coffer_types::limits::TOKEN_ROW_BYTES_MAX;
use coffer_types::{Timestamp, Ttl};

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
        let mut entry = TokenEntry {
            accessor: if is_batch { String::new() } else { id::accessor(self.ctx.entropy.as_ref(), &spec.namespace) },
            parent: spec.parent.unwrap_or_default(),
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
        let token = spec.id.unwrap_or_else(|| id::service_token(self.ctx.entropy.as_ref(), &entry.namespace));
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

    /// Creates the token of a login. `path` is the complete path of the login.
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
        now: Timestamp,
    ) -> Result<CreatedToken, EngineError> {
        let kind = grant.kind.unwrap_or_default();
        // The mount may issue batch tokens although the user's settings are for service tokens. They aren't renewed, so the method's data for
        // renewals would only make them longer.
        let grant = match kind {
            TokenKind::Batch => Grant { num_uses: 0, period: Ttl::ZERO, internal: serde_json::Map::new(), ..grant },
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
        let spec = TokenSpec {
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
        self.activity.record(&made.entry, now);
        Ok(made)
    }
}
