//! `sys/capabilities`, `-self` and `-accessor`, and `sys/internal/ui/resultant-acl`: permissions of tokens.

use std::sync::Arc;

use serde_json::{Map, json};

use crate::access::identity::IdentityStore;
use crate::access::policy::{PolicyStore, resultant};
use crate::access::token::{TokenError, TokenStore, ValidToken};
use crate::base::SystemHandler::SyncHandler;
use crate::base::{SystemApi, SystemEndpoint};
use coffer_barrier::Txn;
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::{Call, Caller, CatchUp, EngineError, Field, FieldType, Fields, ReadScope, Reply, WriteScope};
use coffer_types::Secret;

type Endpoint = SystemEndpoint<CapabilitiesApi>;

const PATHS: &[Field] = &[
    Field::refused("namespace", FieldType::Text, "Not supported: send the header X-Vault-Namespace."),
    Field::new("paths", FieldType::List, "Paths to check. Required."),
    Field::new("path", FieldType::List, "The older name of paths."),
];
const TOKEN: &[Field] = &[Field::new("token", FieldType::Text, "Token. Required.")];
const ACCESSOR: &[Field] = &[Field::new("accessor", FieldType::Text, "Accessor of the token. Required.")];

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new("capabilities", &[Update], "Returns a token's capabilities on paths.", SyncHandler(of_token))
        .reads(ReadScope::StoredRows)
        .catch_up(CatchUp::AfterRejection)
        .fields(Fields::Typed(&[PATHS, TOKEN]))
        .writes(WriteScope::Nothing)
        .id("query-token-capabilities"),
    Endpoint::new("capabilities-self", &[Update], "Returns the capabilities of the caller's token on paths.", SyncHandler(of_own))
        .reads(ReadScope::StoredRows)
        .catch_up(CatchUp::AfterRejection)
        .fields(Fields::Typed(&[PATHS, TOKEN]))
        .writes(WriteScope::Nothing)
        .id("query-token-self-capabilities"),
    Endpoint::new(
        "capabilities-accessor",
        &[Update],
        "Returns the capabilities of the token with an accessor on paths.",
        SyncHandler(of_accessor),
    )
    .reads(ReadScope::StoredRows)
    .catch_up(CatchUp::AfterRejection)
    .fields(Fields::Typed(&[PATHS, ACCESSOR]))
    .writes(WriteScope::Nothing)
    .id("query-token-accessor-capabilities"),
    Endpoint::new("internal/ui/resultant-acl", &[Read], "Returns all policy rules of the caller's token.", SyncHandler(all_of_own))
        .reads(ReadScope::StoredRows)
        .catch_up(CatchUp::AfterError)
        .id("internal-ui-read-resultant-acl"),
];

/// `sys/capabilities*`, `sys/internal/ui/resultant-acl`.
#[derive(Debug)]
pub struct CapabilitiesApi {
    tokens: Arc<TokenStore>,
    policies: Arc<PolicyStore>,
    identities: Arc<IdentityStore>,
}

impl CapabilitiesApi {
    /// Creates the API.
    pub fn new(tokens: Arc<TokenStore>, policies: Arc<PolicyStore>, identities: Arc<IdentityStore>) -> Self {
        Self { tokens, policies, identities }
    }

    /// Returns the capabilities of the token `found`: none if its entity is disabled.
    fn of(&self, call: &Call<'_>, found: &ValidToken) -> Result<Reply, EngineError> {
        match self.identities.resolve_caller(found.caller()) {
            Err(EngineError::Denied) => self.capabilities_of(call, &Caller::default()),
            caller => self.capabilities_of(call, &caller?),
        }
    }

    /// Returns the capabilities of `caller` on the request's paths.
    fn capabilities_of(&self, call: &Call<'_>, caller: &Caller) -> Result<Reply, EngineError> {
        let paths = paths(call)?;
        let acl = self.policies.acl_for_caller(caller)?;
        let mut data = Map::new();
        let capabilities = |path: &str| acl.capabilities(&[call.mount.namespace.path.as_str(), path.trim_start_matches('/')].concat());
        for path in &paths {
            data.insert(path.clone(), json!(capabilities(path)));
        }
        if let [only] = paths.as_slice() {
            data.insert("capabilities".to_owned(), json!(capabilities(only)));
        }
        Ok(Reply::data(data))
    }
}

impl SystemApi for CapabilitiesApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

fn paths(call: &Call<'_>) -> Result<Vec<String>, EngineError> {
    let paths = match call.data().texts("paths")?.filter(|paths| !paths.is_empty()) {
        Some(paths) => Some(paths),
        None => call.data().texts("path")?.filter(|paths| !paths.is_empty()),
    };
    paths.ok_or_else(|| EngineError::invalid("paths must be supplied"))
}

fn of_token(api: &CapabilitiesApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    paths(call)?;
    let token = call.data().text("token")?.filter(|token| !token.is_empty());
    let token = Secret::new(token.ok_or_else(|| EngineError::AsFailure("no token found".to_owned()))?);
    match api.tokens.find(txn, &token, call.now) {
        Ok(found) => api.of(call, &found),
        Err(TokenError::Unknown) => Err(EngineError::invalid("invalid token")),
        Err(error) => Err(error.into()),
    }
}

fn of_own(api: &CapabilitiesApi, call: &Call<'_>, _: &mut Txn) -> Result<Reply, EngineError> {
    api.capabilities_of(call, call.caller)
}

fn of_accessor(api: &CapabilitiesApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    paths(call)?;
    let accessor = call.data().text("accessor")?.filter(|accessor| !accessor.is_empty());
    let accessor = accessor.ok_or_else(|| EngineError::invalid("missing accessor"))?;
    let found = api.tokens.by_accessor(txn, &call.mount.namespace.id, &accessor, call.now)?;
    api.of(call, &found.ok_or_else(|| EngineError::invalid("invalid accessor"))?)
}

fn all_of_own(api: &CapabilitiesApi, call: &Call<'_>, _: &mut Txn) -> Result<Reply, EngineError> {
    Ok(Reply::data(resultant::to_response_data(api.policies.acl_for_caller(call.caller)?.as_ref())))
}
