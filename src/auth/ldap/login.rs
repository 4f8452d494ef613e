//! Login and renewal. A user gets the policies of the configuration, the user and the groups.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::{CONFIG, LOGIN, Ldap};
use crate::directory::config::Config;
use crate::directory::{LoginOutcome, unavailable};
use crate::login_name::check_login_name;
use crate::mapping::{self, PolicyMapping, USERS};
use crate::token_fields::check_policies_unchanged;
use crate::{memberships, named};
use coffer_sdk::{Body, Call, EngineError, Grant, RenewalRequest, Reply, Storage};

/// Key of the username in a token's metadata.
const USERNAME: &str = "username";
/// Key in a token's internal data: groups in the directory that the token has policies of.
const GRANTING: &str = "groups";

pub(super) async fn login(ldap: &Ldap, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let open = ldap.directory.open(storage)?;
    let (directory, config) = (&open.1, &open.1.config);
    let given = call.captures.get("username");
    check_login_name(given)?;
    let password = call.data().required_text("password")?;
    if !config.token.is_address_allowed(call.request.connection.remote.map(|remote| remote.ip())) {
        return Err(EngineError::Denied);
    }
    let name = config.folded(given);
    let outcome = directory.log_in(given, &password).await.map_err(|error| unavailable(call.mount, &error))?;
    let person = match outcome {
        LoginOutcome::Right(person) => person,
        LoginOutcome::Wrong(is_known) => {
            let is_known = is_known.map_or_else(|| Ok(PolicyMapping::load(storage, USERS, &name)?.is_some()), Ok::<_, EngineError>)?;
            return Err(EngineError::BadLogin { is_known, refusal: LOGIN.refusal });
        }
    };
    let mut groups = person.groups;
    let directory_groups = groups.iter().map(|group| config.folded(group)).collect();
    let local_groups = PolicyMapping::load(storage, USERS, &name)?.unwrap_or_default().groups;
    let mut earned = earned(config, storage, &name, &directory_groups)?;
    memberships::record(&mut earned, &(&local_groups - &directory_groups));
    groups.extend(local_groups);
    let grant = Grant {
        display_name: named(call.mount, &name),
        metadata: [(USERNAME.to_owned(), name.clone())].into(),
        alias_metadata: [("name".to_owned(), name.clone())].into(),
        alias: if config.username_as_alias { name } else { person.name },
        groups: groups.into_iter().collect(),
        ..earned
    };
    Ok(Body::Login(Box::new(grant)).into())
}

/// Computes the grant of a user with these groups in the directory.
fn earned(config: &Config, storage: &mut Storage<'_>, name: &str, groups: &BTreeSet<String>) -> Result<Grant, EngineError> {
    let mut grant = config.token.grant();
    let local_groups = PolicyMapping::load(storage, USERS, name)?.unwrap_or_default().groups;
    let all_groups = local_groups.iter().map(|group| config.folded(group)).chain(groups.iter().cloned()).collect();
    let (mut policies, mut granting) = mapping::resolve_policies(storage, name, &all_groups)?;
    granting.retain(|group| groups.contains(*group));
    policies.extend(std::mem::take(&mut grant.policies));
    grant.policies = policies.into_iter().collect();
    grant.internal = Map::from_iter([(GRANTING.to_owned(), json!(granting))]);
    Ok(grant)
}

/// Checks that the user would get the same policies now, with the groups of the login. The directory is not called, because no password is stored.
pub(super) fn renew(holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<Grant, EngineError> {
    let config = Config::load(storage, CONFIG)?.ok_or_else(|| EngineError::invalid("ldap backend not configured"))?;
    let name = config.folded(holder.meta.get(USERNAME).map_or("", String::as_str));
    let groups = holder.internal.get(GRANTING).and_then(Value::as_array).into_iter().flatten();
    let grant = earned(&config, storage, &name, &groups.filter_map(|group| Some(config.folded(group.as_str()?))).collect())?;
    check_policies_unchanged(&grant.policies, holder)?;
    memberships::check_none_lost(holder, &PolicyMapping::load(storage, USERS, &name)?.unwrap_or_default().groups)?;
    Ok(grant)
}
