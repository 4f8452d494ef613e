//! `sys/internal/counters`: numbers of tokens and entities.

use std::sync::Arc;

use crate::base::SystemHandler::AsyncHandler;
use crate::base::{SystemApi, SystemEndpoint, identity_keys, keys, portable};
use crate::node::usage::count;
use coffer_barrier::Txn;
use coffer_pool::run_blocking;
use coffer_sdk::Operation::Read;
use coffer_sdk::{EngineError, Reply};
use coffer_types::{KeyPrefix, NamespaceId};

type Endpoint = SystemEndpoint<CountersApi>;

/// `sys/internal/counters`.
#[derive(Clone, Copy, Debug, Default)]
pub struct CountersApi;

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        "internal/counters/tokens",
        &[Read],
        "Returns the number of service tokens in this cluster.",
        AsyncHandler(|_, _, txn| {
            Box::pin(counter(txn, "service_tokens", portable::SCOPES.map(|scope| keys::token_accessors(scope, &NamespaceId::ROOT))))
        }),
    )
    .id("internal-count-tokens"),
    Endpoint::new(
        "internal/counters/entities",
        &[Read],
        "Returns the number of entities.",
        AsyncHandler(|_, _, txn| Box::pin(counter(txn, "entities", [identity_keys::entities(&NamespaceId::ROOT)]))),
    )
    .id("internal-count-entities"),
];

impl SystemApi for CountersApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

/// Counts rows on a thread of its own: a count reads every key, but no value.
async fn counter<const N: usize>(txn: &mut Txn, name: &str, folders: [KeyPrefix; N]) -> Result<Reply, EngineError> {
    let reader = Arc::clone(txn.reader());
    let total = run_blocking(move || folders.iter().try_fold(0, |total, rows| count(reader.as_ref(), rows).map(|more| total + more))).await;
    let total = total.map_err(|_| EngineError::Unavailable("the count was cancelled".to_owned()))?;
    let total = total.map_err(|error| EngineError::Barrier(error.into()))?;
    Ok(Reply::json(serde_json::json!({ "counters": { name: { "total": total } } })))
}
