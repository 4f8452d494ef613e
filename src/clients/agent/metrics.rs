//! Counters of the agent, with the names of Vault's.

/// Successful logins.
pub const AUTH_SUCCESS: &str = "vault.agent.auth.success";
/// Logins that failed.
pub const AUTH_FAILURE: &str = "vault.agent.auth.failure";
/// Client requests that succeeded.
pub const PROXY_SUCCESS: &str = "vault.agent.proxy.success";
/// Client requests with an error status.
pub const PROXY_CLIENT_ERROR: &str = "vault.agent.proxy.client_error";
/// Client requests without a response of the server.
pub const PROXY_ERROR: &str = "vault.agent.proxy.error";
/// Cache hits.
pub const CACHE_HIT: &str = "vault.agent.cache.hit";
/// Cache misses.
pub const CACHE_MISS: &str = "vault.agent.cache.miss";

/// Increments a counter.
pub fn count(name: &'static str) {
    ::metrics::counter!(name).increment(1);
}
