//! Login and renewal: GitHub returns the user, the organizations and the teams.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use super::GitHub;
use super::api::Api;
use super::config::Config;
use super::map::{TEAMS, USERS, policies_of};
use crate::token_fields::check_policies_unchanged;
use crate::{memberships, named};
use coffer_sdk::{Body, Call, ClientConnection, EngineError, Grant, RenewalRequest, Reply, Storage};
use coffer_types::Secret;

/// Key of the personal access token in a token's internal data.
const TOKEN: &str = "token";

pub(super) async fn login(github: &GitHub, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let token = Secret::new(call.data().required_text(TOKEN)?);
    let (mut grant, warning) = verify(github, &token, &call.request.connection, storage).await?;
    grant.display_name = named(call.mount, &grant.alias);
    let teams = grant.groups.iter().cloned().collect();
    memberships::record(&mut grant, &teams);
    let reply = Reply::from(Body::Login(Box::new(grant)));
    Ok(warning.into_iter().fold(reply, Reply::warn))
}

/// Verifies the user again, so that a former member can't renew a token.
pub(super) async fn ask_renewal(github: &GitHub, holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    let token = holder.internal.get(TOKEN).and_then(Value::as_str).unwrap_or_default();
    let (grant, _) = verify(github, &Secret::new(token.to_owned()), holder.connection, storage).await?;
    check_policies_unchanged(&grant.policies, holder)?;
    memberships::check_none_lost(holder, &grant.groups)
}

async fn verify(
    github: &GitHub,
    token: &Secret<String>,
    connection: &ClientConnection,
    storage: &mut Storage<'_>,
) -> Result<(Grant, Option<String>), EngineError> {
    let config = Config::required(storage)?;
    if !config.token.is_address_allowed(connection.remote.map(|remote| remote.ip())) {
        return Err(EngineError::Denied);
    }
    let api = Api::new(github, &config, Some(token));
    let user = api.user().await?.login;
    let organization = api.organizations().await?.into_iter().find(|organization| organization.id == config.organization_id);
    let organization = organization.ok_or_else(|| EngineError::invalid_as_failure("user is not part of required org"))?.login;
    let teams = api.teams().await?.into_iter().filter(|team| team.organization.id == config.organization_id);
    let groups: BTreeSet<String> = teams.flat_map(|team| [team.name, team.slug]).collect();
    let groups: Vec<String> = groups.into_iter().collect();
    let mut grant = config.token.grant();
    let mut policies: BTreeSet<String> = std::mem::take(&mut grant.policies).into_iter().collect();
    policies.extend(policies_of(TEAMS, &groups, storage)?);
    policies.extend(policies_of(USERS, std::slice::from_ref(&user), storage)?);
    let is_renamed = !organization.eq_ignore_ascii_case(&config.organization);
    let warning = is_renamed.then(|| {
        let id = config.organization_id;
        format!("the organization name has changed to {organization:?}: update it in the config, which has organization_id={id}")
    });
    let grant = Grant {
        policies: policies.into_iter().collect(),
        metadata: [("username".to_owned(), user.clone()), ("org".to_owned(), organization)].into(),
        alias: user,
        groups,
        internal: Map::from_iter([(TOKEN.to_owned(), Value::from(token.expose().as_str()))]),
        ..grant
    };
    Ok((grant, warning))
}
