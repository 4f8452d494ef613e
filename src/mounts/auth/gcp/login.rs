//! Login of service accounts and instances with a signed token. Google's services are called only for data that the token lacks.

use serde_json::{Map, json};
use tokio::time::timeout;

use super::api::Api;
use super::config::{OF_ACCOUNTS, OF_INSTANCES};
use super::identity::{Account, Instance, is_of_google, metadata};
use super::role::{Role, RoleType};
use super::{Gcp, LoadedConfig};
use crate::roles::{LOGIN_ROLE, ROLE, StoredRole, load_from_login_request};
use crate::validity::{Leeways, audiences, check_times, ends_within};
use crate::verification_error::VerificationError;
use crate::{CLOUD_PATIENCE, named};
use coffer_crypto::jws::{Claims, JwtError};
use coffer_sdk::external::ExternalError;
use coffer_sdk::{Body, Call, EngineError, Field, FieldType, Grant, Reply, Storage};

pub(super) const FIELDS: &[Field] = &[
    LOGIN_ROLE,
    Field::new(
        "jwt",
        FieldType::Text,
        "JWT that the service account signed, or the identity token of the instance. The audience must be vault/ROLE. Required.",
    ),
];

/// Error for all tokens that are not verified or not valid for the role.
const UNTRUSTED: &str = "error validating token: its signature, issuer, audience, subject or time is not accepted; see the server's log";
const UNREACHABLE: &str = "error validating token: Google cannot be reached; see the server's log";

/// Maximum time in seconds until a token expires.
const EXP_MAX: u64 = 60 * 60;
/// Tokens that service accounts sign can lack `iat` and `nbf`.
const LEEWAYS: Leeways = Leeways { expiration: 0, not_before: 60 * 60, clock_skew: 0 };

/// Key of the service account in a token's internal data.
pub(super) const ACCOUNT: &str = "account";

pub(super) async fn login(gcp: &Gcp, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let token = call.data().required_text("jwt")?;
    let (name, role): (String, Role) = load_from_login_request(call, storage)?;
    let opened = gcp.open(storage)?;
    let refused =
        |refusal: VerificationError| refusal.into_client_error(&call.mount.path, &name, EngineError::invalid(UNTRUSTED), UNREACHABLE);
    let claims = vouched_for(&opened, call, &name, &role, token.trim()).await.map_err(refused)?;
    let instance = Instance::of(&claims);
    if role.kind == RoleType::Iam && !is_of_google(&claims) {
        ends_within(&claims, role.max_jwt_exp, call.now).map_err(|_| {
            EngineError::Invalid(format!("role requires that service account JWTs expire within {} seconds", role.max_jwt_exp))
        })?;
    }
    match (&instance, role.kind) {
        (None, RoleType::Gce) => return Err(EngineError::invalid("expected JWT to have claims with GCE metadata: ask for format=full")),
        (Some(_), RoleType::Iam) if role.refuses_instances => {
            return Err(EngineError::Invalid(format!("Got GCE token but IAM role {name:?} does not allow GCE inference")));
        }
        (Some(instance), RoleType::Gce) => role.check_place(instance).map_err(EngineError::Forbidden)?,
        _ => {}
    }
    let api = Api { opened: &opened, login: &gcp.login, connector: gcp.connector.as_ref(), now: call.now };
    let details = timeout(CLOUD_PATIENCE, more(&api, &role, &claims, instance.as_ref())).await;
    let late = || refused(ExternalError::new("Google's services timed out").into());
    let (account, groups) = details.map_err(|_| late())?.map_err(refused)?;
    role.check_account(&account).map_err(EngineError::Forbidden)?;
    let instance = instance.filter(|_| role.kind == RoleType::Gce);
    let values = metadata(&name, &account, instance.as_ref());
    let config = &opened.config;
    let (metadata, alias) = match &instance {
        Some(instance) => {
            (config.gce_metadata.of(values, &OF_INSTANCES), config.names_instances().then(|| format!("gce-{}", instance.instance_id)))
        }
        None => (config.iam_metadata.of(values, &OF_ACCOUNTS), config.names_accounts().then(|| account.unique_id.clone())),
    };
    let alias = alias.unwrap_or_else(|| role.role_id.clone());
    if alias.is_empty() {
        return Err(refused(ExternalError::new("the account's unique_id can't be read: credentials are not configured").into()));
    }
    let grant = Grant {
        display_name: named(call.mount, instance.as_ref().map_or(account.name(), |instance| instance.instance_name.as_str())),
        alias,
        alias_metadata: metadata.clone(),
        metadata,
        groups,
        internal: Map::from_iter([(ROLE.to_owned(), name.into()), (ACCOUNT.to_owned(), json!(account))]),
        ..role.token().grant()
    };
    Ok(Body::Login(Box::new(grant)).into())
}

/// Verifies signature, times and audience, and returns the claims.
async fn vouched_for(opened: &LoadedConfig, call: &Call<'_>, name: &str, role: &Role, token: &str) -> Result<Claims, VerificationError> {
    let claims = opened.keys.verify(token, |account| role.may_be_for(account), call.now).await?;
    check_times(&claims, LEEWAYS, call.now)?;
    ends_within(&claims, EXP_MAX, call.now)?;
    // Clients choose the prefix, such as the server's address or http://vault.
    let is_for_role = |audience: &&str| audience.to_lowercase().ends_with(&format!("vault/{name}"));
    let audiences = audiences(&claims);
    if audiences.is_empty() || !audiences.iter().all(is_for_role) {
        return Err(JwtError(format!("aud does not end in \"vault/{name}\"")).into());
    }
    Ok(claims)
}

/// Reads what the token lacks: the account's other names, labels and groups of the instance, and parents of the project.
async fn more(
    api: &Api<'_>,
    role: &Role,
    claims: &Claims,
    instance: Option<&Instance>,
) -> Result<(Account, Vec<String>), VerificationError> {
    let mut account = Account::of(claims)?;
    // The server's identity may lack the rights, so it is used only if the login would fail otherwise.
    let config = &api.opened.config;
    let needs_id = config.names_accounts() && account.unique_id.is_empty();
    if role.kind == RoleType::Iam && (config.credentials.is_some() || config.federation.is_enabled() || needs_id) {
        account = api.account(account.name()).await?;
    }
    let instance = instance.filter(|_| role.kind == RoleType::Gce);
    if let Some(instance) = instance.filter(|_| !role.labels.is_empty() || !role.instance_groups.is_empty()) {
        api.check_instance(role, instance).await?;
    }
    let project = instance.map_or(&account.project_id, |instance| &instance.project_id);
    let groups = if role.adds_groups { api.groups(project).await? } else { Vec::new() };
    Ok((account, groups))
}
