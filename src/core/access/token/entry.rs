//! Stored tokens. The token itself isn't stored.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::access::Origin;
use crate::access::ttl::TtlTerms;
use crate::base::keys;
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::uses::CountedCredential;
use coffer_types::{NamespaceId, Timestamp, Ttl};

/// Token entry, as stored at [`keys::token`], or inside a batch token.
///
/// Every field has a default. Defaults are not stored, which keeps the row small.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TokenEntry {
    /// Accessor: identifies the token without authenticating it. Empty for batch tokens.
    #[serde(skip_serializing_if = "is_default")]
    pub accessor: String,
    /// Key of the parent token; empty for an orphan.
    #[serde(skip_serializing_if = "is_default")]
    pub parent: String,
    /// For batch tokens: accessor of the parent. Unlike the key, it differs between two tokens with the same custom id.
    #[serde(skip_serializing_if = "is_default")]
    pub parent_accessor: String,
    /// Whether a client chose the id, which an earlier token may have had.
    #[serde(skip_serializing_if = "is_default")]
    pub has_custom_id: bool,
    /// Request path that created it.
    #[serde(skip_serializing_if = "is_default")]
    pub path: String,
    /// Id of the auth method that the login used. Disabling the method revokes the token. Empty for tokens that another token created.
    #[serde(skip_serializing_if = "is_default")]
    pub mount_id: String,
    /// Namespace that created it, which has its policies.
    #[serde(skip_serializing_if = "is_default")]
    pub namespace: NamespaceId,
    /// Names of policies, sorted.
    #[serde(skip_serializing_if = "is_default")]
    pub policies: Vec<String>,
    /// Metadata, which lookups return.
    #[serde(skip_serializing_if = "is_default")]
    pub meta: BTreeMap<String, String>,
    /// Display name in audit records.
    #[serde(skip_serializing_if = "is_default")]
    pub display_name: String,
    /// Remaining uses; zero for unlimited.
    #[serde(skip_serializing_if = "is_default")]
    pub num_uses: u32,
    /// Whether the number of uses is limited. Then the token can't create child tokens.
    #[serde(skip_serializing_if = "is_default")]
    pub is_limited: bool,
    /// Whether the token is revoked. Its row remains until the sweep.
    #[serde(skip_serializing_if = "is_default")]
    pub is_revoked: bool,
    /// Whether its children become orphans when it is swept, instead of being revoked.
    #[serde(skip_serializing_if = "is_default")]
    pub spares_children: bool,
    /// Whether it is a batch token.
    #[serde(skip_serializing_if = "is_default")]
    pub is_batch: bool,
    /// Whether it can be renewed.
    #[serde(skip_serializing_if = "is_default")]
    pub renewable: bool,
    /// Creation time, in milliseconds since the epoch.
    #[serde(skip_serializing_if = "is_default")]
    pub issued_ms: u64,
    /// Expiration time, in milliseconds since the epoch. `None` for a root token that doesn't expire.
    #[serde(skip_serializing_if = "is_default")]
    pub expires_ms: Option<u64>,
    /// Time of the last renewal, in milliseconds since the epoch.
    #[serde(skip_serializing_if = "is_default")]
    pub renewed_ms: Option<u64>,
    /// TTL at creation, in seconds.
    #[serde(skip_serializing_if = "is_default")]
    pub creation_ttl_secs: u64,
    /// TTL settings for renewals.
    #[serde(skip_serializing_if = "is_default")]
    pub terms: TtlTerms,
    /// For tokens of a role: the settings that the request had. Each renewal combines them with the role's current ones.
    #[serde(skip_serializing_if = "is_default")]
    pub own_terms: Option<TtlTerms>,
    /// Name of the token role that created it; empty for none.
    #[serde(skip_serializing_if = "is_default")]
    pub role: String,
    /// Role that lease count quotas count it for, after the path of its mount; empty for none.
    #[serde(skip_serializing_if = "is_default")]
    pub counted_role: String,
    /// CIDRs that may use it; empty for any.
    #[serde(skip_serializing_if = "is_default")]
    pub bound_cidrs: Vec<String>,
    /// Id of the entity; empty for none.
    #[serde(skip_serializing_if = "is_default")]
    pub entity_id: String,
    /// Epoch of the entity at the creation. The token is invalid in a later one.
    #[serde(skip_serializing_if = "is_default")]
    pub entity_epoch: u64,
    /// Data that the auth method needs for renewals.
    #[serde(skip_serializing_if = "is_default")]
    pub internal: serde_json::Map<String, serde_json::Value>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl CountedCredential for TokenEntry {
    fn uses_mut(&mut self) -> &mut u32 {
        &mut self.num_uses
    }

    fn equals_except_uses(&self, other: &Self) -> bool {
        *self == Self { num_uses: self.num_uses, ..other.clone() }
    }
}

impl TokenEntry {
    /// Returns the role or user of the login, or the token role.
    pub(crate) fn login_role(&self) -> &str {
        let of_login = ["role_name", "role", "cert_name", "username"].iter().find_map(|name| self.meta.get(*name));
        of_login.filter(|_| !self.path.contains("auth/token/create")).unwrap_or(&self.role)
    }

    /// Reports whether the token is valid at `now`.
    pub fn is_live(&self, now: Timestamp) -> bool {
        !self.is_revoked && self.expires_ms.is_none_or(|expires| now.0 < expires)
    }

    /// Returns where and when the token was issued.
    pub fn origin(&self) -> Origin<'_> {
        Origin { mount_id: &self.mount_id, path: &self.path, issued_ms: self.issued_ms }
    }

    /// Reports whether the token has the root policy.
    pub fn is_root(&self) -> bool {
        self.namespace.is_root() && self.policies.iter().any(|policy| policy == "root")
    }

    /// Returns the remaining TTL at `now`; zero if the token doesn't expire.
    pub fn ttl_left(&self, now: Timestamp) -> Ttl {
        Ttl(self.expires_ms.map_or(0, |expires| expires.saturating_sub(now.0) / 1000))
    }

    /// Returns the id of the token's lease. `key` is the key of its row.
    pub fn lease_id(&self, key: &str) -> String {
        format!("{}/h{key}", self.path.trim_end_matches('/'))
    }

    /// Returns `service` or `batch`.
    pub fn kind_name(&self) -> &'static str {
        if self.is_batch { "batch" } else { "service" }
    }
}

/// Reads the entry of the token `key`.
pub(crate) fn read_entry(txn: &mut Txn, key: &str) -> Result<Option<TokenEntry>, BarrierError> {
    txn.get_json(&keys::token(key))
}

/// Writes the entry of the token `key`.
pub(crate) fn write_entry(txn: &mut Txn, key: &str, entry: &TokenEntry) {
    txn.put_json(keys::token(key), entry);
}
