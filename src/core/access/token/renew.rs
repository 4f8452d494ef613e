//! Token renewal.

use std::sync::Arc;

use super::entry::write_entry;
use super::role::TokenRole;
use super::{TokenEntry, TokenStore, ValidToken};
use crate::access::ttl;
use crate::access::ttl::TtlLimits;
use crate::base::keys;
use coffer_barrier::Txn;
use coffer_plugin::TokenRenewal;
use coffer_sdk::{ClientConnection, EngineError, Grant};
use coffer_types::{Timestamp, Ttl};

impl TokenEntry {
    /// Describes a renewal to the external plugin that has issued the token.
    pub fn renewal<'a>(&'a self, increment: Ttl, client: &'a ClientConnection) -> TokenRenewal<'a> {
        let token = Grant {
            display_name: self.display_name.clone(),
            policies: self.policies.clone(),
            metadata: self.meta.clone(),
            ttl: Ttl(self.terms.default_secs),
            max_ttl: Ttl(self.terms.max_secs),
            explicit_max_ttl: Ttl(self.terms.explicit_max_secs),
            period: Ttl(self.terms.period_secs),
            bound_cidrs: self.bound_cidrs.clone(),
            internal: self.internal.clone(),
            ..Grant::default()
        };
        TokenRenewal { token, accessor: &self.accessor, entity_id: &self.entity_id, issued: Timestamp(self.issued_ms), increment, client }
    }
}

impl TokenStore {
    /// Renews a valid token within the mount's `limits` and its own settings. Returns warnings.
    ///
    /// # Errors
    /// If it can't be renewed, with a text for the client.
    pub fn renew(
        &self,
        txn: &mut Txn,
        token: &mut ValidToken,
        increment: Ttl,
        limits: TtlLimits,
        now: Timestamp,
    ) -> Result<Vec<String>, EngineError> {
        let (entry, key) = (Arc::make_mut(&mut token.entry), &token.key);
        if entry.is_batch {
            return Err(EngineError::invalid("batch tokens cannot be renewed"));
        }
        let Some(expires) = entry.expires_ms else {
            // Root token that doesn't expire.
            return Err(EngineError::invalid("lease is not renewable"));
        };
        if !entry.renewable {
            return Err(EngineError::invalid("lease is not renewable"));
        }
        if !entry.role.is_empty() {
            let role: TokenRole = txn
                .get_json(&keys::token_role(&entry.namespace, &entry.role))?
                .ok_or_else(|| EngineError::invalid(format!("original token role {:?} could not be found, not renewing", entry.role)))?;
            entry.terms = match entry.own_terms {
                Some(own) => own.within(role.terms()),
                // Stored by 0.1.0: tokens whose own settings are merged with those of their role.
                None => entry.terms.or(role.terms()),
            };
        }
        if entry.mount_id.is_empty() && entry.terms.default_secs == 0 {
            entry.terms.default_secs = entry.creation_ttl_secs;
        }
        let now = self.ctx.renewal_time(key, entry.renewed_ms, now)?;
        let given = ttl::grant(limits, &entry.terms, increment, Timestamp(entry.issued_ms), now)
            .map_err(|past| EngineError::invalid(past.to_string()))?;
        if entry.mount_id.is_empty() && entry.terms.period_secs == 0 {
            // Renewals without an increment use this TTL from now on.
            entry.terms.default_secs = given.ttl.0;
            entry.own_terms.iter_mut().for_each(|own| own.default_secs = given.ttl.0);
        }
        let what = format!("token/{key}");
        txn.delete(keys::expiration(expires, &what));
        txn.put_json(keys::expiration(given.expires.0, &what), &true);
        entry.expires_ms = Some(given.expires.0);
        entry.renewed_ms = Some(now.0);
        write_entry(txn, key, entry);
        Ok(given.warnings)
    }
}
