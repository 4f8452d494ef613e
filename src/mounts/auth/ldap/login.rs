//! Login and renewal. A user gets the policies of the configuration, the user and the groups.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::{CONFIG, LOGIN, Ldap};
use crate::directory::config::Config;
use crate::directory::{LoginOutcome, unavailable};
use crate::login_name::check_login_name;
use crate::mapping::{self, PolicyMapping, USERS};
use crate::memberships::GRANTING;
use crate::token_fields::check_policies_unchanged;
use crate::{memberships, named};
use coffer_sdk::{Body, Call, EngineError, Grant, RenewalRequest, Reply, Storage};

/// Key of the username in a token's metadata.
const USERNAME: &str = "username";
/// Key in a token's internal data: the username as it was typed, if the metadata has another case. Filters may be case-sensitive.
const TYPED_NAME: &str = "typed_name";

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
    let outcome = directory.log_in(given, &password).await.map_err(|error| unavailable(&call.mount.path, &error))?;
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
    let only_local = &local_groups - &directory_groups;
    groups.extend(local_groups);
    memberships::record(&mut earned, if config.has_account() { &groups } else { &only_local });
    if given != name {
        earned.internal.insert(TYPED_NAME.to_owned(), json!(given));
    }
    let alias = if config.username_as_alias { name.clone() } else { person.name };
    let names = [("name", name.as_str()), ("rawUsername", given), ("effectiveUsername", &alias)];
    let grant = Grant {
        display_name: named(call.mount, &name),
        metadata: [(USERNAME.to_owned(), name.clone())].into(),
        alias_metadata: names.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
        alias,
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

/// Returns the settings for a renewal, which [`check_user`] must allow.
pub(super) fn renew(storage: &mut Storage<'_>) -> Result<Grant, EngineError> {
    let config = Config::load(storage, CONFIG)?.ok_or_else(|| EngineError::invalid("ldap backend not configured"))?;
    Ok(Grant { is_unchecked: !config.has_account(), ..config.token.grant() })
}

/// Checks that the user exists and would get the same policies now. No password is stored, so without an account that searches, the groups
/// of the login apply.
pub(super) async fn check_user(ldap: &Ldap, holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    let open = ldap.directory.open(storage)?;
    let (directory, config) = (&open.1, &open.1.config);
    let username = holder.meta.get(USERNAME).map_or("", String::as_str);
    let groups: BTreeSet<String> = if config.has_account() {
        let typed = holder.internal.get(TYPED_NAME).and_then(Value::as_str).unwrap_or(username);
        let user = directory.look_up(typed).await.map_err(|error| unavailable(&ldap.mount_path, &error))?;
        let user = user.ok_or_else(|| EngineError::invalid("this token's user is no longer in the directory"))?;
        if user.is_disabled {
            return Err(EngineError::invalid("this token's user is disabled or locked in the directory"));
        }
        user.groups.iter().map(|group| config.folded(group)).collect()
    } else {
        memberships::recorded(holder, GRANTING).map(|group| config.folded(group)).collect()
    };
    let name = config.folded(username);
    check_policies_unchanged(&earned(config, storage, &name, &groups)?.policies, holder)?;
    let local_groups = PolicyMapping::load(storage, USERS, &name)?.unwrap_or_default().groups;
    memberships::check_none_lost(holder, groups.iter().chain(&local_groups))
}
