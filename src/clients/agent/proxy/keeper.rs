//! Renews tokens and leases of cached responses, and drops those that cannot be renewed.

use std::sync::Arc;

use futures::stream::{self, StreamExt};
use serde_json::Value;

use super::NamespacePrefix;
use super::cache::{Cache, Renewal};
use crate::auth::{ask, until};
use coffer_cli::Client;

/// Most calls at a time.
const CONCURRENT_CALLS_MAX: usize = 8;

/// Runs until the agent stops. `client` has no token.
pub async fn run(cache: Arc<Cache>, client: Client, prefix: NamespacePrefix) {
    loop {
        let due = cache.next_due().map(tokio::time::Instant::from_std);
        tokio::select! {
            () = until(due) => {}
            () = cache.has_more.notified() => continue,
        }
        let renewals = cache.due(std::time::Instant::now());
        stream::iter(renewals).for_each_concurrent(CONCURRENT_CALLS_MAX, |renewal| renew(&cache, &client, &prefix, renewal)).await;
    }
}

async fn renew(cache: &Cache, client: &Client, prefix: &NamespacePrefix, renewal: Renewal) {
    let client = client.clone().with_token(renewal.token).in_namespace(&prefix.join(&renewal.namespace));
    // An unreachable server also drops the response: the next request gets a new one.
    let response = ask(&client, renewal.call).await.ok().flatten();
    let terms = response.as_ref().and_then(|response| {
        let terms = response.get("auth").filter(|auth| auth.is_object());
        let of = |name: &str| terms.map_or_else(|| response.get(name), |terms| terms.get(name));
        Some((of("lease_duration")?.as_u64()?, of("renewable").and_then(Value::as_bool).unwrap_or(false)))
    });
    cache.renewed(&renewal.key, terms);
}
