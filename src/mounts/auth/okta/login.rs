//! Login and renewal: Okta verifies the user and returns the groups.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::api::{Api, Step};
use super::config::Config;
use super::factor::{self, MfaInput, wrong_password};
use super::{Okta, folded};
use crate::mapping::{self, PolicyMapping, USERS};
use crate::token_fields::check_policies_unchanged;
use crate::{memberships, named};
use coffer_sdk::{Body, Call, EngineError, Grant, RenewalRequest, Reply, Storage};
use coffer_types::limits::LOGIN_NAME_BYTES_MAX;

/// Key of the username in a token's metadata.
const USERNAME: &str = "username";
/// Key of Okta's user id in a token's internal data.
const ID: &str = "id";

pub(super) async fn login(okta: &Okta, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (config, username) = (Config::required(storage)?, folded(call.captures.get("username")));
    if username.len() > LOGIN_NAME_BYTES_MAX {
        return Err(EngineError::Invalid(format!("invalid username: use at most {LOGIN_NAME_BYTES_MAX} bytes")));
    }
    let (password, given) = (call.data().required_text("password")?, MfaInput::read(call.data())?);
    if !config.token.is_address_allowed(call.request.connection.remote.map(|remote| remote.ip())) {
        return Err(EngineError::Denied);
    }
    let api = Api(config.client(okta.connector.as_ref()));
    let Step::Next(step) = api.authenticate(&username, &password).await? else {
        return Err(wrong_password(PolicyMapping::load(storage, USERS, &username)?.is_some()));
    };
    let stopped = |why: &str| Err(EngineError::Invalid(format!("okta auth failed: {why}")));
    let id = step["_embedded"]["user"]["id"].as_str();
    let approval = (call.request.id.clone(), call.now, id.unwrap_or_default().to_owned());
    match step["status"].as_str().unwrap_or_default() {
        "SUCCESS" | "PASSWORD_WARN" => {}
        "LOCKED_OUT" => return stopped("the account is locked"),
        "MFA_REQUIRED" | "MFA_ENROLL" | "MFA_ENROLL_ACTIVATE" if config.bypasses_mfa => {}
        "MFA_REQUIRED" if okta.approvals.contains_key(&approval) => {}
        "MFA_REQUIRED" => {
            factor::check(okta, &api, &given, &step).await?;
            okta.approvals.insert(approval, ());
        }
        "PASSWORD_EXPIRED" => return stopped("the password has expired: change it in Okta"),
        "MFA_ENROLL" | "MFA_ENROLL_ACTIVATE" => return stopped("set up a second factor in Okta first"),
        other => return stopped(&format!("Okta requires another step first ({other})")),
    }
    let Some(id) = id else { return stopped("Okta returned no user id") };
    let earned = earned(&config, &api, storage, &username, id).await?;
    let groups = earned.groups.iter().cloned().collect();
    let mut grant = Grant {
        display_name: named(call.mount, &username),
        metadata: [(USERNAME.to_owned(), username.clone()), ("policies".to_owned(), earned.policies.join(","))].into(),
        alias: username,
        internal: Map::from_iter([(ID.to_owned(), json!(id))]),
        ..earned
    };
    memberships::record(&mut grant, &groups);
    Ok(Body::Login(Box::new(grant)).into())
}

/// Computes the grant of a user: the policies of the configuration, the user and the groups.
async fn earned(config: &Config, api: &Api<'_>, storage: &mut Storage<'_>, username: &str, id: &str) -> Result<Grant, EngineError> {
    let mut groups = if config.api_token.is_empty() { BTreeSet::new() } else { api.groups(id).await? };
    groups.extend(PolicyMapping::load(storage, USERS, username)?.unwrap_or_default().groups);
    let mut grant = config.token.grant();
    let (mut policies, _) = mapping::resolve_policies(storage, username, &groups.iter().map(|group| folded(group)).collect())?;
    policies.extend(std::mem::take(&mut grant.policies));
    Ok(Grant { policies: policies.into_iter().collect(), groups: groups.into_iter().collect(), ..grant })
}

/// Checks that the user is active and would get the same policies. Without `api_token`, only the policies are checked.
pub(super) async fn ask_renewal(okta: &Okta, holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    let config = Config::required(storage)?;
    let api = Api(config.client(okta.connector.as_ref()));
    let username = holder.meta.get(USERNAME).map_or("", String::as_str);
    // A token from Vault has no id. Okta finds a user by the login too.
    let id = holder.internal.get(ID).and_then(Value::as_str).unwrap_or(username);
    if !config.api_token.is_empty() && !api.is_active(id).await? {
        return Err(EngineError::invalid("the user is no longer active in Okta"));
    }
    let earned = earned(&config, &api, storage, username, id).await?;
    check_policies_unchanged(&earned.policies, holder)?;
    memberships::check_none_lost(holder, &earned.groups)
}
