//! Stored leases.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::ttl::TtlTerms;
use coffer_sdk::LeaseSpec;
use coffer_types::{Timestamp, Ttl};

/// Row of a lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StoredLease {
    /// Lease of a token. Everything else is in the token's row.
    Token {
        /// Key of the token's row.
        key: String,
    },
    /// Lease of a secret that an engine issued.
    Secret(Box<Lease>),
}

/// Lease of a secret that an engine issued.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Lease {
    /// Lease id: the request path that issued it, and random characters.
    pub id: String,
    /// Request path that issued it.
    pub path: String,
    /// Id of the mount that issued it, which may have moved since.
    pub mount_id: String,
    /// Accessor of that mount.
    pub mount_accessor: String,
    /// Key of the token that the lease belongs to: revoking the token revokes the lease.
    pub token_key: String,
    /// Id and epoch of that token's entity.
    ///
    /// Stored by 0.1.0: `None` in every lease. Then only the token names the entity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub entity: Option<(String, u64)>,
    /// Issue time, in milliseconds since the epoch.
    pub issued_ms: u64,
    /// Expiration time, in milliseconds since the epoch.
    pub expires_ms: u64,
    /// Time of the next action, in milliseconds: the expiration, or the next attempt to revoke it.
    pub due_ms: u64,
    /// Time of the last renewal, in milliseconds since the epoch.
    pub renewed_ms: Option<u64>,
    /// TTL settings for renewals.
    pub terms: TtlTerms,
    /// Whether the lease can be renewed.
    pub renewable: bool,
    /// Data that the engine needs to revoke it.
    pub internal: Map<String, Value>,
    /// Number of failed revocations.
    pub failures: u32,
    /// Error of the last failed revocation; at most `ERROR_CHARS_MAX` characters.
    pub revoke_error: String,
    /// Whether the lease is irrevocable: no more revocations are attempted.
    pub is_irrevocable: bool,
    /// Of a portable lease: the site that has issued or last renewed it, and revokes it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub owner: String,
    /// Of a portable lease: whether a site may have revoked its secret. That is final.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_revoking: bool,
}

/// The mount, path and issue time of a token or a lease.
#[derive(Clone, Copy, Debug)]
pub struct Origin<'a> {
    /// Id of the mount.
    pub mount_id: &'a str,
    /// Complete path of the request.
    pub path: &'a str,
    /// Time in milliseconds since the epoch.
    pub issued_ms: u64,
}

/// Maximum length of a stored error.
pub(super) const ERROR_CHARS_MAX: usize = 240;

impl Lease {
    /// Returns the lease as its engine sees it.
    pub fn spec(&self) -> LeaseSpec {
        LeaseSpec {
            ttl: Ttl(self.expires_ms.saturating_sub(self.issued_ms) / 1000),
            max_ttl: Ttl(self.terms.max_secs),
            renewable: self.renewable,
            internal: self.internal.clone(),
        }
    }

    /// Returns where and when the lease was issued.
    pub fn origin(&self) -> Origin<'_> {
        Origin { mount_id: &self.mount_id, path: &self.path, issued_ms: self.issued_ms }
    }

    /// Returns the remaining TTL at `now`.
    pub fn ttl_left(&self, now: Timestamp) -> Ttl {
        Ttl(self.expires_ms.saturating_sub(now.0) / 1000)
    }

    /// Name of the lease's row in the expiration queue.
    pub(super) fn due_name(&self) -> String {
        format!("lease/{}", self.id)
    }
}
