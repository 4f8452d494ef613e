//! Login and renewal with the token of a service account.
//!
//! The role is compared with the token's claims first, so that the Kubernetes API reviews only tokens that could log in.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::account::Account;
use super::api::Api;
use super::config::Config;
use super::role::Role;
use crate::named;
use crate::roles::{ROLE, load, load_from_login_request};
use crate::validity::{Leeways, audiences, check_audience, check_is, check_times};
use crate::verification_error::VerificationError;
use coffer_crypto::jws::{Claims, JwtError, UnverifiedToken};
use coffer_sdk::entity::check_metadata;
use coffer_sdk::{Body, Call, EngineError, Grant, Mount, RenewalRequest, Reply, Storage};
use coffer_types::Timestamp;

const UNREACHABLE: &str = "the Kubernetes API cannot be reached; see the server's log";

/// Key in a token's internal data: the service account's token that logged in.
const JWT: &str = "jwt";

/// Error if a service account's token is refused.
enum Rejection {
    /// The role is not bound to this account.
    NotBound(&'static str),
    /// The token is not valid, or the Kubernetes API cannot be reached.
    Unverified(VerificationError),
}

impl<E: Into<VerificationError>> From<E> for Rejection {
    fn from(error: E) -> Self {
        Self::Unverified(error.into())
    }
}

impl Rejection {
    fn into_client_error(self, mount_path: &str, role: &str) -> EngineError {
        match self {
            Self::NotBound(what) => EngineError::Forbidden(format!("{what} not authorized")),
            Self::Unverified(error) => error.into_client_error(mount_path, role, EngineError::Denied, UNREACHABLE),
        }
    }
}

pub(super) async fn login(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let jwt = call.data().required_text(JWT)?.trim().to_owned();
    let (name, role): (String, Role) = load_from_login_request(call, storage)?;
    let config = Config::load(storage)?;
    let account = verify(&config, &role, call.mount, &jwt, call.now).await;
    let account = account.map_err(|rejection| rejection.into_client_error(&call.mount.path, &name))?;
    let mut alias_metadata = BTreeMap::new();
    if config.uses_annotations {
        let annotations = Api { config: &config, mount: call.mount, token: &jwt }.alias_annotations(&account).await;
        alias_metadata = annotations.map_err(|error| Rejection::from(error).into_client_error(&call.mount.path, &name))?;
        check_metadata("annotations", &alias_metadata)?;
    }
    let (display_name, alias) = (named(call.mount, &format!("{}-{}", account.namespace, account.name)), role.alias(&account));
    let metadata = [
        (ROLE, name),
        ("service_account_name", account.name),
        ("service_account_namespace", account.namespace),
        ("service_account_secret_name", account.secret),
        ("service_account_uid", account.uid),
    ];
    let metadata: BTreeMap<String, String> = metadata.map(|(name, text)| (name.to_owned(), text)).into();
    // An annotation must not replace a verified value.
    alias_metadata.extend(metadata.clone());
    let internal = Map::from_iter([(JWT.to_owned(), Value::from(jwt))]);
    let grant = Grant { display_name, alias, alias_metadata, metadata, internal, ..role.token.grant() };
    Ok(Body::Login(Box::new(grant)).into())
}

/// Verifies the service account's token again, so that a token can't be renewed after the account or its pod was deleted.
///
/// Stored by 0.1.0: tokens without the service account's token. They are renewed while the role exists.
pub(super) async fn check_renewal(mount: &Mount, holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    let Some(jwt) = holder.internal.get(JWT).and_then(Value::as_str) else { return Ok(()) };
    let name = holder.meta.get(ROLE).map_or("", String::as_str);
    let (config, role): (_, Role) = (Config::load(storage)?, load(storage, name)?.unwrap_or_default());
    let account = verify(&config, &role, mount, jwt, holder.now).await;
    account.map(drop).map_err(|rejection| rejection.into_client_error(&mount.path, name))
}

/// Returns the account that `jwt` belongs to, if the role is bound to the account and the Kubernetes API accepts the token.
async fn verify(config: &Config, role: &Role, mount: &Mount, jwt: &str, now: Timestamp) -> Result<Account, Rejection> {
    let claims = claims(config, role, jwt, now)?;
    let account = Account::of(&claims)?;
    if !role.names(&account) {
        return Err(Rejection::NotBound("service account name"));
    }
    let selector = role.selector().filter(|_| !role.names_namespace(&account));
    if selector.is_none() && !role.names_namespace(&account) {
        return Err(Rejection::NotBound("namespace"));
    }
    let api = Api { config, mount, token: jwt };
    let accepted_audiences = if role.audience.is_empty() { audiences(&claims) } else { vec![role.audience.as_str()] };
    api.review(&accepted_audiences, &account).await?;
    match selector {
        Some(selector) if !selector.selects(&api.labels(&account.namespace).await?) => Err(Rejection::NotBound("namespace")),
        _ => Ok(account),
    }
}

/// Returns the claims of a token if configuration and role accept them. Without configured keys, the signature is not verified yet.
fn claims(config: &Config, role: &Role, jwt: &str, now: Timestamp) -> Result<Claims, JwtError> {
    let (token, keys) = (UnverifiedToken::parse(jwt, &[])?, config.keys());
    let claims = match keys.is_empty() {
        true => token.unverified(),
        false => token.verified(&keys).map_err(|token| token.no_matching_key(&keys))?,
    };
    // Tokens in secrets do not expire.
    if ["iat", "nbf", "exp"].iter().any(|name| claims.contains_key(*name)) {
        check_times(&claims, Leeways::default(), now)?;
    }
    if let Some(issuer) = config.issuer() {
        check_is(&claims, "iss", issuer)?;
    }
    if !role.audience.is_empty() {
        check_audience(&claims, std::slice::from_ref(&role.audience))?;
    }
    Ok(claims)
}
