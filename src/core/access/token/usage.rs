//! Number of valid tokens by policy, auth method and TTL, for metrics.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::TokenStore;
use super::entry::TokenEntry;
use crate::base::{SealedError, keys, portable};
use coffer_barrier::BarrierError;
use coffer_types::limits::PAGE_NAMES_MAX;
use coffer_types::{NamespaceId, RowKey, Scope};

/// Number of tokens for each namespace and value of a label.
pub type CountByLabel = BTreeMap<(NamespaceId, String), u32>;

/// Numbers of valid service tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TokenCounts {
    /// By policy. A token counts for each of its policies.
    pub by_policy: CountByLabel,
    /// By type of the auth method.
    pub by_auth: CountByLabel,
    /// By TTL at creation: see [`ttl_range`].
    pub by_ttl: CountByLabel,
}

/// Error of a count.
#[derive(Debug, thiserror::Error)]
pub enum TokenCountError {
    /// The node was sealed.
    #[error(transparent)]
    Sealed(#[from] SealedError),
    /// A row cannot be read.
    #[error(transparent)]
    Barrier(#[from] BarrierError),
}

impl TokenStore {
    /// Counts the tokens. Decrypts every one, so call it on a blocking thread, and never for a request.
    ///
    /// # Errors
    /// If the node is sealed, or a row cannot be read.
    pub fn count_tokens(&self) -> Result<TokenCounts, TokenCountError> {
        portable::SCOPES.into_iter().try_fold(TokenCounts::default(), |counts, scope| self.count_scope(counts, scope))
    }

    fn count_scope(&self, mut counts: TokenCounts, scope: Scope) -> Result<TokenCounts, TokenCountError> {
        let (mut after, now) = (None::<Arc<str>>, self.ctx.now());
        let tokens = keys::tokens(scope);
        loop {
            // A transaction remembers what it read, so each page has its own.
            let mut txn = self.ctx.begin()?;
            let page = txn.stored_paths(&tokens, after.as_deref(), PAGE_NAMES_MAX)?;
            for path in &page {
                let entry: Option<TokenEntry> = txn.get_json(&RowKey::new(scope, path.clone()))?;
                let Some(entry) = entry.filter(|entry| entry.is_live(now)) else { continue };
                let mount = self.mounts.facts(&entry.mount_id);
                let method = mount.map_or_else(|| "token".to_owned(), |mount| mount.kind);
                let add = |counts: &mut CountByLabel, value| *counts.entry((entry.namespace.clone(), value)).or_default() += 1;
                add(&mut counts.by_auth, method);
                add(&mut counts.by_ttl, ttl_range(entry.creation_ttl_secs).to_owned());
                for policy in entry.policies {
                    add(&mut counts.by_policy, policy);
                }
            }
            match page.last() {
                Some(last) if page.len() == PAGE_NAMES_MAX => after = Some(last.clone()),
                _ => return Ok(counts),
            }
        }
    }
}

/// Returns Vault's label for a range of TTLs: the upper bound, or `+Inf`.
pub fn ttl_range(secs: u64) -> &'static str {
    const RANGES: [(u64, &str); 9] = [
        (60, "1m"),
        (600, "10m"),
        (1200, "20m"),
        (3600, "1h"),
        (7200, "2h"),
        (86_400, "1d"),
        (2 * 86_400, "2d"),
        (7 * 86_400, "7d"),
        (30 * 86_400, "30d"),
    ];
    // A TTL of zero never expires.
    RANGES.iter().find(|(longest, _)| secs > 0 && secs <= *longest).map_or("+Inf", |(_, label)| label)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ttls_have_the_ranges_of_vault() {
        assert_eq!([0, 1, 60, 61, 2_764_800].map(ttl_range), ["+Inf", "1m", "1m", "10m", "+Inf"]);
    }
}
