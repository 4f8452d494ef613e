//! Tokens by their accessors, and leases of credentials: policies, metadata and expiration.

use serde_json::json;

use super::servers::Servers;
use crate::call::ApiCall;
use crate::commands::operator::parallel::in_parallel;
use crate::failure::Failure;

/// Folder of the leases of tokens, which are compared by their accessors.
const OF_TOKENS: &str = "auth/";

/// An accessor or lease can be missing on one server, because clients use it.
pub(super) fn compare(servers: &Servers) -> Result<(), Failure> {
    in_parallel(servers.list("auth/token/accessors")?.into_iter(), |accessor| {
        let call = ApiCall::put("auth/token/lookup-accessor", json!({ "accessor": accessor }));
        servers.compare_calls(&format!("auth/token/accessors/{accessor}"), &call)
    })?;
    let compare_lease = |id: String| servers.compare_calls(&id, &ApiCall::put("sys/leases/lookup", json!({ "lease_id": id })));
    servers.walk("sys/leases/lookup/", |folder| folder != OF_TOKENS, compare_lease)
}
