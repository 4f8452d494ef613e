//! `sys/tools`: generates random bytes and hashes. Not here: the handlers (`sdk::tools`).

use std::sync::Arc;

use crate::base::SystemHandler::SyncHandler;
use crate::base::{SystemApi, SystemEndpoint};
use coffer_crypto::Entropy;
use coffer_sdk::{Operation, WriteScope, tools};

/// `sys/tools`.
pub struct ToolsApi(pub Arc<dyn Entropy>);

type Endpoint = SystemEndpoint<ToolsApi>;

const fn random(pattern: &'static str) -> Endpoint {
    Endpoint::new(pattern, &[Operation::Update], "Returns random bytes.", SyncHandler(|api, call, _| tools::random(call, api.0.as_ref())))
        .fields(tools::OF_RANDOM)
        .writes(WriteScope::Nothing)
}

const fn hash(pattern: &'static str) -> Endpoint {
    Endpoint::new(pattern, &[Operation::Update], "Returns the hash of the input.", SyncHandler(|_, call, _| tools::hash(call)))
        .fields(tools::OF_HASH)
        .writes(WriteScope::Nothing)
}

static ENDPOINTS: &[Endpoint] = &[
    random("tools/random").id("generate-random"),
    random("tools/random/:urlbytes").id("generate-random-with-bytes"),
    random("tools/random/:source/:urlbytes").id("generate-random-with-source-and-bytes"),
    hash("tools/hash").id("generate-hash"),
    hash("tools/hash/:urlalgorithm").id("generate-hash-with-algorithm"),
];

impl SystemApi for ToolsApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}
