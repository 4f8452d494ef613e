//! Login of type `iam`. The server forwards a signed request to AWS, which returns the principal that signed it. The server never sees the
//! secret key.

use super::api::{AwsApi, login_error};
use super::caller::AwsPrincipal;
use super::config::Config;
use super::identity::{Alias, IdentityConfig, METADATA};
use super::instance::{InstanceId, is_instance_id};
use super::principals::PrincipalNames;
use super::renewal::LoginFacts;
use super::request::SignedRequest;
use super::role::{AuthType, Role};
use super::{Aws, load_role};
use crate::roles::StoredRole;
use crate::verification_error::VerificationError;
use crate::{CLOUD_PATIENCE, named};
use coffer_crypto::jws::JwtError;
use coffer_sdk::external::{self, Connector, ExternalError, ExternalRequest, TlsTrust};
use coffer_sdk::{Body, Call, EngineError, Field, FieldType, Grant, Reply, Storage};
use coffer_types::fields_of;

pub(super) const FIELDS: &[Field] = &[
    Field::new("iam_http_request_method", FieldType::Text, "HTTP method of the signed request: POST. Required for type iam."),
    Field::new("iam_request_url", FieldType::Text, "URL of the signed request, in base64. Required for type iam."),
    Field::new("iam_request_body", FieldType::Text, "Body of the signed request, in base64. Required for type iam."),
    Field::new(
        "iam_request_headers",
        FieldType::Json,
        "Headers of the signed request: a JSON object, or the base64 encoding of one. Required for type iam.",
    ),
];

const UNTRUSTED: &str = "error making upstream request: AWS does not accept the signed request; see the server's log";
const UNREACHABLE: &str = "error making upstream request: AWS cannot be reached; see the server's log";

/// Maximum size of AWS's response in bytes. Usually it has a few hundred.
const ANSWER_BYTES_MAX: usize = 64 * 1024;

pub(super) async fn login(aws: &Aws, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let config = Config::load(storage)?;
    let request = SignedRequest::of(call.data(), &config).map_err(EngineError::Invalid)?;
    let named_role = call.data().text("role")?.unwrap_or_default().to_lowercase();
    // Check the role before calling AWS.
    let role = if named_role.is_empty() { None } else { Some(load_role(call, storage, &named_role, AuthType::Iam)?) };
    let refused =
        |refusal: VerificationError| refusal.into_client_error(&call.mount.path, &named_role, EngineError::invalid(UNTRUSTED), UNREACHABLE);
    let caller = caller(aws.connector.as_ref(), request).await.map_err(refused)?;
    let (name, role) = match role {
        Some(role) => (named_role, role),
        None => {
            let name = caller.name.to_lowercase();
            let role = load_role(call, storage, &name, AuthType::Iam)?;
            (name, role)
        }
    };
    let facts = check_role(aws, call, storage, name, &role, &caller).await?;
    let identity = IdentityConfig::load(storage)?;
    let values = [
        ("account_id", caller.account.clone()),
        ("auth_type", "iam".to_owned()),
        ("canonical_arn", caller.canonical_arn.clone()),
        ("client_arn", caller.arn.clone()),
        ("client_user_id", caller.unique_id.clone()),
        ("inferred_aws_region", facts.region.clone()),
        ("inferred_entity_id", facts.instance_id.clone()),
        ("inferred_entity_type", role.inferred_entity_type().to_owned()),
    ];
    let mut metadata = identity.metadata.of(values.into(), &METADATA);
    let alias_metadata = metadata.clone();
    metadata.insert("role_id".to_owned(), role.role_id.clone());
    let grant = Grant {
        display_name: named(call.mount, &caller.name),
        alias: match identity.alias {
            Alias::RoleId => role.role_id.clone(),
            Alias::UniqueId => caller.unique_id,
            Alias::CanonicalArn => caller.canonical_arn,
            Alias::FullArn => caller.arn,
        },
        alias_metadata,
        metadata,
        internal: fields_of(&facts),
        ..role.token().grant()
    };
    Ok(Body::Login(Box::new(grant)).into())
}

/// Checks that the principal, and its instance if the role infers one, meet the conditions of the role.
async fn check_role(
    aws: &Aws,
    call: &Call<'_>,
    storage: &mut Storage<'_>,
    name: String,
    role: &Role,
    caller: &AwsPrincipal,
) -> Result<LoginFacts, EngineError> {
    let api = AwsApi::load(aws, storage, &caller.account, call.now)?;
    let failed = |error| login_error(error, &call.mount.path, &name);
    let mut principal = PrincipalNames { canonical_arn: caller.canonical_arn.clone(), unique_id: caller.unique_id.clone(), full_arn: None };
    if role.principals.needs_full_arn(&principal) {
        principal.full_arn = Some(aws.full_arn(&api, &principal).await.map_err(failed)?);
    }
    if !role.is_for(&principal) {
        return Err(EngineError::Forbidden(format!("IAM Principal {:?} does not belong to the role {name:?}", caller.arn)));
    }
    let mut facts = LoginFacts { principal, account_id: caller.account.clone(), ..LoginFacts::default() };
    if let Some(region) = &role.inferred_region {
        let no_instance = || EngineError::Forbidden(format!("IAM Principal {:?} is not an EC2 instance", caller.arn));
        let id = caller.session().filter(|session| is_instance_id(session)).ok_or_else(no_instance)?;
        role.instances.check(&api, InstanceId { id, region }).await.map_err(failed)?;
        (facts.instance_id, facts.region) = (id.to_owned(), region.clone());
    }
    Ok(LoginFacts { role: name, ..facts })
}

/// Forwards the request to AWS, and returns the principal. Redirects are not followed.
async fn caller(connector: &dyn Connector, request: SignedRequest) -> Result<AwsPrincipal, VerificationError> {
    let call = ExternalRequest {
        method: http::Method::POST,
        url: format!("{}/", request.endpoint),
        headers: request.headers,
        body: request.body.into(),
        patience: CLOUD_PATIENCE,
        longest: ANSWER_BYTES_MAX,
        ..ExternalRequest::default()
    };
    let response = external::call(connector, call, &TlsTrust::default()).await?;
    let text = String::from_utf8_lossy(&response.body);
    match response.status {
        200 => AwsPrincipal::of(&text).ok_or_else(|| JwtError::new("AWS returned neither an IAM user nor a role").into()),
        400..=499 => {
            let message: String = text.chars().filter(|c| !c.is_control()).take(512).collect();
            Err(JwtError(format!("AWS returned status {}: {message}", response.status)).into())
        }
        status => Err(ExternalError(format!("{} returned status {status}", request.endpoint)).into()),
    }
}
