//! Login. A user gets the policies of the configuration and of the groups in the directory. Tokens are not renewable.

use std::collections::BTreeSet;
use std::fmt::Display;

use serde_json::json;

use super::config::{self, Config, primary_name};
use super::{Kerberos, replay, ticket};
use crate::directory::unavailable;
use crate::{mapping, named};
use coffer_sdk::{Body, Call, EngineError, Field, FieldType, Grant, RawBody, Reply, Storage, base64};

/// Maximum length of an encoded token. Windows limits tokens to 48,000 bytes, which are 64,000 in base64.
const TOKEN_BYTES_MAX: usize = 64 * 1024;

pub(super) const AUTHORIZATION: Field =
    Field::new("authorization", FieldType::Text, "Negotiate, a space, and the SPNEGO token in base64. Default: the header Authorization.");

/// Returns the response to which clients send their ticket.
pub(super) fn challenge() -> Reply {
    let bytes = json!({ "errors": ["authentication required: POST a Kerberos ticket with Authorization: Negotiate"] }).to_string().into();
    let body = Body::Raw(RawBody { content_type: "application/json", bytes, is_missing: false });
    Reply::from(body).with_status(401).with_header("www-authenticate", "Negotiate")
}

pub(super) async fn login(kerberos: &Kerberos, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let config: Config = storage.get_json(config::ROW)?.ok_or_else(|| EngineError::invalid("backend kerberos not configured"))?;
    let open = kerberos.directory.open(storage)?;
    let (directory, settings) = (&open.1, &open.1.config);
    let address = call.request.connection.remote.map(|remote| remote.ip());
    if !settings.token.is_address_allowed(address) {
        return Err(EngineError::Denied);
    }
    let Some(token) = token_of(call)? else { return Ok(challenge()) };
    let client = ticket::verify(&token, &config.keys()?, address, call.now).map_err(|error| refusal(call, error))?;
    // With cross-realm trust, another realm could have a user with the name of one in the directory.
    let realm = if settings.upndomain.is_empty() { &client.service_realm } else { &settings.upndomain };
    if !client.realm.eq_ignore_ascii_case(realm) {
        return Err(EngineError::Forbidden(format!("the realm {:?} is not that of the directory, {realm:?}", client.realm)));
    }
    if !replay::record(storage, &client)? {
        return Err(refusal(call, "the authenticator was used before"));
    }

    let name = if config.remove_instance_name { primary_name(&client.principal) } else { &client.principal };
    let user = directory.look_up(name).await.map_err(|error| unavailable(&call.mount.path, &error))?;
    let groups = user.ok_or_else(|| EngineError::Forbidden(format!("the directory has no user {name:?}")))?.groups;
    let folded: BTreeSet<String> = groups.iter().map(|group| settings.folded(group)).collect();
    let (mut policies, _) = mapping::resolve_policies(storage, &settings.folded(name), &folded)?;
    let grant = settings.token.grant();
    policies.extend(grant.policies.iter().cloned());
    let grant = Grant {
        display_name: named(call.mount, &client.principal),
        policies: policies.into_iter().collect(),
        metadata: [("domain".to_owned(), client.realm), ("user".to_owned(), client.principal.clone())].into(),
        alias: client.principal,
        groups: if config.add_group_aliases { groups.into_iter().collect() } else { Vec::new() },
        renewable: false,
        ..grant
    };
    Ok(Body::Login(Box::new(grant)).into())
}

/// Returns the decoded token of the request, if it has one.
fn token_of(call: &Call<'_>) -> Result<Option<Vec<u8>>, EngineError> {
    let field = call.data().text(AUTHORIZATION.name)?;
    let credentials = call.header(AUTHORIZATION.name).or(field.as_deref()).and_then(|text| text.split_once(' '));
    let Some((_, token)) = credentials.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("negotiate")) else { return Ok(None) };
    if token.len() > TOKEN_BYTES_MAX {
        return Err(EngineError::Invalid(format!("the SPNEGO token has more than {TOKEN_BYTES_MAX} bytes")));
    }
    base64::decode(token.trim()).map(Some).map_err(|_| EngineError::invalid("failed to base64 decode the SPNEGO token"))
}

/// Logs why a ticket is refused, and returns the error for the client, which is the same for all reasons.
fn refusal(call: &Call<'_>, reason: impl Display) -> EngineError {
    tracing::info!(mount = call.mount.path, %reason, "refused a login");
    EngineError::Forbidden("Kerberos authentication failed; see the server's log".to_owned())
}
