//! Headers and texts with which a client moves between the sites of a set.

/// A random key, with which the repetition of a login gets the same portable token.
pub const IDEMPOTENCY_KEY: &str = "x-coffer-idempotency-key";
/// Marks a request that may have run before. It runs only if it is a read, a renewal or a login.
pub const REPEATED: &str = "x-coffer-repeated";
/// Requests [`INDEX`] in the response of a read too.
pub const WANTS_INDEX: &str = "x-coffer-wants-index";
/// A position in the shared log, which later requests wait for.
pub const INDEX: &str = "x-vault-index";
/// Marks a 403 for a portable token that is invalid at all sites. Only a site that has missed its revocation would accept it.
pub const FINAL: &str = "x-coffer-final";
/// In the response to a removal: the ids of the sites that have not confirmed it, with commas between them.
pub const UNCONFIRMED_SITES: &str = "x-coffer-unconfirmed-sites";
/// Holds the response to a shared write until all sites have confirmed it. Its only value is `true`.
pub const ALL_SITES: &str = "x-coffer-all-sites";

/// In the error of a site that refuses portable tokens. The agent logs in again when it finds this text.
pub const STALENESS_SETTING: &str = "portable_max_staleness";
/// In the warning of a local credential that was meant to be portable. The agent replaces such a token later.
pub const FALLBACK_REASON: &str = "the other sites could not store it";
