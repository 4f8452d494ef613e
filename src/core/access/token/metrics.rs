//! Counters of token operations.
//!
//! Vault times these operations, and dashboards query the `_count` of its summaries. Counters have the same series at a fraction of the
//! cost: one atomic addition on a stored handle.

use std::sync::LazyLock;

use metrics::{Counter, counter};

/// Created tokens.
pub(super) static CREATED: LazyLock<Counter> = LazyLock::new(|| counter!("vault.token.create.count"));
/// Lookups of a token by its value.
pub(super) static LOOKED_UP: LazyLock<Counter> = LazyLock::new(|| counter!("vault.token.lookup.count"));
/// Updates of a stored token: a counted use, the revocation, or the loss of the parent.
pub(super) static UPDATED: LazyLock<Counter> = LazyLock::new(|| counter!("vault.token.store.count"));
