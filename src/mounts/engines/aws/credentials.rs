//! `creds/:name` and `sts/:name`: keys of a dynamic user, or of a temporary session.

use serde_json::{Map, Value, json};

use super::client::{AwsError, AwsRequest, AwsResponse, Client};
use super::config::{NO_KEY, Root};
use super::naming::{self, NameTarget, USER_MAX};
use super::role::{CredentialType, Role};
use super::{Aws, name, session_policy, users};
use coffer_sdk::toolkit::StoredObject;
use coffer_sdk::{Body, Call, EngineError, LeaseSpec, Reply, Storage};
use coffer_types::{Timestamp, Ttl};

/// Default duration of a session.
const SESSION: Ttl = Ttl(3600);

/// Returns the duration of a session, in seconds.
fn duration(role: &Role, call: &Call<'_>) -> Result<u64, EngineError> {
    let usual = if role.default_sts_ttl > 0 { role.default_sts_ttl } else { SESSION.0 };
    let expected = call.data().ttl("ttl")?.filter(|ttl| *ttl != Ttl::ZERO).map_or(usual, |ttl| ttl.0);
    Ok(expected.min(if role.max_sts_ttl > 0 { role.max_sts_ttl } else { call.mount.max_ttl.0 }))
}

/// Returns the AWS role to assume: the requested one, or the only one.
fn role_arn<'r>(role: &'r Role, role_name: &str, requested: &str) -> Result<&'r str, EngineError> {
    match (requested, role.role_arns.as_slice()) {
        ("", [only]) => Ok(only),
        ("", _) => Err(EngineError::invalid("did not supply a role_arn parameter and unable to determine one")),
        (requested, arns) => {
            arns.iter().find(|arn| *arn == requested).map(String::as_str).ok_or_else(|| {
                EngineError::invalid(format!("role_arn {requested:?} not in allowed role arns for Vault role {role_name:?}"))
            })
        }
    }
}

/// `GET creds/:name`.
pub(super) async fn create(engine: &Aws, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (role_name, data) = (name(call)?, call.data());
    let role = Role::load(storage, role_name)?.ok_or_else(|| EngineError::invalid(format!("Role {role_name:?} not found")))?;
    let root = Root::required(engine, storage)?;
    let name_of = |named| naming::name(&root.username_template, named, role_name, call);
    let seconds = duration(&role, call)?.to_string();
    let text = |field: &str| data.text(field).map(Option::unwrap_or_default);
    let client = Client::new(engine, &root, call.now).await.map_err(|error| root.federation.login_error(NO_KEY, error))?;
    if role.credential_type == CredentialType::IamUser {
        return users::create(role_name, role, name_of(NameTarget::User)?, call, storage);
    }
    let policy = session_policy::load(&role, &client).await?;
    let request = || -> Result<AwsRequest, EngineError> {
        let request = match role.credential_type {
            CredentialType::AssumedRole => {
                let requested = text("role_session_name")?;
                let session = if requested.is_empty() { name_of(NameTarget::User)? } else { requested.chars().take(USER_MAX).collect() };
                AwsRequest::new("AssumeRole")
                    .with("RoleArn", role_arn(&role, role_name, &text("role_arn")?)?)
                    .with("RoleSessionName", &session)
                    .with("ExternalId", &role.external_id)
                    .with_tags(&role.session_tags)
            }
            CredentialType::FederationToken => AwsRequest::new("GetFederationToken").with("Name", &name_of(NameTarget::Federated)?),
            CredentialType::IamUser => return Err(EngineError::Internal("a user is no session".to_owned())),
            CredentialType::SessionToken => {
                AwsRequest::new("GetSessionToken").with("SerialNumber", &role.mfa_serial_number).with("TokenCode", &text("mfa_code")?)
            }
        };
        Ok(policy.limit(request).with("DurationSeconds", &seconds))
    };
    let response = client.sts(request).await?;
    session(&response, call.now)
}

/// Returns the keys of a session. AWS cannot revoke it, so the lease has the same duration and is not renewable.
fn session(response: &AwsResponse, now: Timestamp) -> Result<Reply, EngineError> {
    let mut data = keys(&response.one("AccessKeyId")?, &response.one("SecretAccessKey")?, json!(response.one("SessionToken")?));
    if let Some(arn) = response.all("Arn").into_iter().next() {
        data.insert("arn".to_owned(), json!(arn));
    }
    let end = response.one("Expiration")?;
    let end = Timestamp::parse_rfc3339(&end).ok_or_else(|| AwsError::Away(format!("AWS returned the invalid expiration {end:?}")))?;
    let ttl = Ttl(end.since(now).as_secs().max(1));
    data.insert("ttl".to_owned(), json!(ttl.0));
    Ok(Body::Leased(data, LeaseSpec { ttl, max_ttl: ttl, ..LeaseSpec::default() }).into())
}

/// Builds the response. The token has two names, the second for older clients.
pub(super) fn keys(access_key: &str, secret_key: &str, token: Value) -> Map<String, Value> {
    let fields =
        [("access_key", json!(access_key)), ("secret_key", json!(secret_key)), ("session_token", token.clone()), ("security_token", token)];
    fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}
