//! `sys/mfa/validate`: second step of a login with MFA.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value;

use crate::access::identity::IdentityStore;
use crate::access::mfa::pending::PendingMfaLogin;
use crate::access::mfa::{Mfa, MfaLogin, SubmittedCodes};
use crate::access::token::TokenStore;
use crate::base::SystemHandler::AsyncHandler;
use crate::base::{SystemApi, SystemEndpoint};
use crate::mounts::MountTable;
use coffer_barrier::Txn;
use coffer_sdk::Operation::Update;
use coffer_sdk::{Access, Body, Call, EngineError, Field, FieldType, Fields, Reply, WriteScope};

type Endpoint = SystemEndpoint<MfaApi>;

const CODES: Fields = Fields::Typed(&[&[
    Field::new("mfa_request_id", FieldType::Text, "The mfa_request_id that the login returned. Required."),
    Field::new(
        "mfa_payload",
        FieldType::Json,
        "Object with a list of passcodes for each id or name of an MFA method; an empty list for a push notification. Required.",
    ),
]]);

static ENDPOINTS: &[Endpoint] = &[Endpoint::new(
    "mfa/validate",
    &[Update],
    "Validates the second factors of a login and issues its token.",
    AsyncHandler(|api, call, txn| Box::pin(validate(api, call, txn))),
)
.fields(CODES)
.access(Access::Unauthenticated)
.writes(WriteScope::Local)
.id("mfa-validate")];

/// `sys/mfa`.
pub struct MfaApi {
    pub(crate) mfa: Arc<Mfa>,
    pub(crate) tokens: Arc<TokenStore>,
    pub(crate) mounts: Arc<MountTable>,
    pub(crate) identities: Arc<IdentityStore>,
}

impl SystemApi for MfaApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

/// Reads lists of passcodes, or single passcodes.
fn submitted_codes(call: &Call<'_>) -> Result<SubmittedCodes, EngineError> {
    let invalid = || EngineError::invalid("mfa_payload must map ids of methods to lists of passcodes");
    let Some(payload) = call.data().get("mfa_payload") else { return Ok(BTreeMap::new()) };
    let codes = payload.as_object().ok_or_else(invalid)?.iter().map(|(method, codes)| {
        let codes = match codes {
            Value::Null => Vec::new(),
            Value::String(code) => vec![code.clone()],
            Value::Array(codes) => codes.iter().map(|code| code.as_str().map(str::to_owned)).collect::<Option<_>>().ok_or_else(invalid)?,
            _ => return Err(invalid()),
        };
        Ok((method.clone(), codes))
    });
    codes.collect()
}

async fn validate(api: &MfaApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let id = call.data().text("mfa_request_id")?.filter(|id| !id.is_empty()).ok_or_else(|| EngineError::invalid("missing request ID"))?;
    let submitted_codes = submitted_codes(call)?;
    let PendingMfaLogin { grant, mount_id, path, entity, rules } =
        PendingMfaLogin::take(&api.tokens, txn, &call.mount.namespace, &id, call.now)?;
    let resolved = api.identities.entity(&entity)?.filter(|resolved| !resolved.is_disabled).ok_or(EngineError::Denied)?;
    let login = MfaLogin { namespace: &call.mount.namespace, entity: &resolved.entity, rules, submitted: submitted_codes };
    let verdicts = api.mfa.query_providers(txn, &login, call.request).await?;
    api.mfa.check(txn, &login, &verdicts, call.now)?;
    let router = api.mounts.cached_router();
    let mounted = router.by_id(&mount_id).filter(|mounted| mounted.mount.namespace.id == call.mount.namespace.id);
    let mounted = mounted.ok_or_else(|| EngineError::invalid("the auth method of this login was disabled"))?;
    let token = api.tokens.login(txn, &mounted.mount, &path, grant, &entity, None, call.now)?;
    Ok(Reply { body: Body::Auth(Box::new(token.auth(Some(&resolved.entity), call.now))), warnings: token.warnings, ..Reply::default() })
}
