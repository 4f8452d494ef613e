//! Login with an existing token, for roles of type `jwt`.
//!
//! The response to an invalid token does not contain the reason, which is logged. Only if the signature was verified does the client learn why the
//! role refuses the token.

use std::fmt::Display;

use super::claims;
use super::role::Role;
use super::{Jwt, LoadedConfig};
use crate::roles::ROLE;
use crate::verification_error::VerificationError;
use crate::{named, validity};
use coffer_crypto::jws::Claims;
use coffer_sdk::{Body, Call, EngineError, Grant, Reply, Storage};

pub(super) const NO_CONFIGURATION: &str = "could not load configuration";

/// Error for all tokens that are not verified or not valid for this login.
const UNTRUSTED: &str = "error validating token: its signature, issuer, audience, subject or time is not accepted; see the server's log";
const UNREACHABLE: &str = "error validating token: the identity provider cannot be reached; see the server's log";

/// Returns the role that a login names, or the default role.
pub(super) fn role(call: &Call<'_>, storage: &mut Storage<'_>, opened: &LoadedConfig) -> Result<(String, Role), EngineError> {
    let named = call.data().text("role")?.filter(|name| !name.is_empty()).unwrap_or_else(|| opened.config.default_role.clone());
    let name = named.to_lowercase();
    if name.is_empty() {
        return Err(EngineError::invalid("missing role"));
    }
    let role = Role::load(storage, &name)?.ok_or_else(|| EngineError::Invalid(format!("role {name:?} could not be found")))?;
    Ok((name, role))
}

/// Checks the client's address.
pub(super) fn check_address(call: &Call<'_>, role: &Role) -> Result<(), EngineError> {
    match role.token.is_address_allowed(call.request.connection.remote.map(|remote| remote.ip())) {
        true => Ok(()),
        false => Err(EngineError::Denied),
    }
}

/// Logs why a login was refused.
pub(super) fn note(call: &Call<'_>, role: &str, reason: &dyn Display) {
    tracing::info!(mount = %call.mount.path, role, %reason, "refused a login");
}

pub(super) async fn login(engine: &Jwt, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let opened = engine.open(storage)?.ok_or_else(|| EngineError::invalid(NO_CONFIGURATION))?;
    let (name, role) = role(call, storage, &opened)?;
    if !role.is_jwt() {
        return Err(EngineError::invalid("role with oidc role_type is not allowed"));
    }
    let token = call.data().text("jwt")?.filter(|token| !token.is_empty()).ok_or_else(|| EngineError::invalid("missing token"))?;
    check_address(call, &role)?;
    let refused =
        |refusal: VerificationError| refusal.into_client_error(&call.mount.path, &name, EngineError::invalid(UNTRUSTED), UNREACHABLE);
    let claims = vouched_for(&opened, call, &role, token.trim()).await.map_err(refused)?;
    if role.bound_audiences.iter().flatten().next().is_none() && !validity::audiences(&claims).is_empty() {
        return Err(EngineError::invalid("audience claim found in JWT but no audiences bound to the role"));
    }
    grant(call, &opened, &name, &role, &claims).inspect_err(|error| note(call, &name, error))
}

/// Verifies signature, times, issuer, subject and audience, and returns the claims.
async fn vouched_for(opened: &LoadedConfig, call: &Call<'_>, role: &Role, token: &str) -> Result<Claims, VerificationError> {
    let claims = opened.provider.verify(token, opened.config.algorithms(), call.now).await?;
    validity::check_times(&claims, role.leeways, call.now)?;
    if let Some(issuer) = opened.issuer(call.now).await? {
        validity::check_is(&claims, "iss", &issuer)?;
    }
    if !role.bound_subject.is_empty() {
        validity::check_is(&claims, "sub", &role.bound_subject)?;
    }
    if let Some(expected) = role.bound_audiences.as_deref().filter(|expected| !expected.is_empty()) {
        validity::check_audience(&claims, expected)?;
    }
    Ok(claims)
}

/// Issues a token for verified claims.
///
/// # Errors
/// If the role refuses the claims.
pub(super) fn grant(call: &Call<'_>, opened: &LoadedConfig, name: &str, role: &Role, claims: &Claims) -> Result<Reply, EngineError> {
    claims::check_bound(role, claims).map_err(|why| EngineError::Invalid(format!("error validating claims: {why}")))?;
    let mut identity = claims::identify(role, claims).map_err(EngineError::Invalid)?;
    if let Some(separator) = opened.config.provider_config.group_separator() {
        let names = identity.groups.iter().flat_map(|groups| groups.split(separator));
        identity.groups = names.filter(|name| !name.is_empty()).map(str::to_owned).collect();
    }
    let mut metadata = identity.metadata;
    metadata.insert(ROLE.to_owned(), name.to_owned());
    let grant = Grant {
        display_name: named(call.mount, &identity.name),
        alias_metadata: metadata.clone(),
        metadata,
        alias: identity.name,
        groups: identity.groups,
        ..role.token.grant()
    };
    Ok(Body::Login(Box::new(grant)).into())
}
