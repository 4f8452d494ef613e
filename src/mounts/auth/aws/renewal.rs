//! Renewal of tokens: the role must still accept the principal, and the instance must be running and meet the role's conditions.
//! A role tag must still be valid, and on the instance.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::api::{AwsApi, login_error};
use super::instance::InstanceId;
use super::principals::PrincipalNames;
use super::role::{AuthType, Role};
use super::{Aws, access_list, role_tag};
use crate::roles::{self, ROLE, StoredRole};
use coffer_sdk::{EngineError, Grant, RenewalRequest, Storage};

/// Internal data of a token. The aliases are the keys in tokens that were moved in from Vault.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct LoginFacts {
    #[serde(alias = "role_name")]
    pub(super) role: String,
    /// Empty for logins of type `ec2`.
    #[serde(flatten)]
    pub(super) principal: PrincipalNames,
    pub(super) account_id: String,
    /// Empty without an instance, as is the region.
    #[serde(alias = "inferred_entity_id")]
    pub(super) instance_id: String,
    #[serde(alias = "inferred_aws_region")]
    pub(super) region: String,
    /// Role tag of the login.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) tag: Option<String>,
}

fn load(holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<(LoginFacts, Role), EngineError> {
    let mut facts = LoginFacts::deserialize(Value::Object(holder.internal.clone())).unwrap_or_default();
    if facts.role.is_empty() {
        facts.role = holder.meta.get(ROLE).cloned().unwrap_or_default();
    }
    let missing = || EngineError::AsFailure(format!("role {:?} does not exist during renewal", facts.role));
    let role = roles::load(storage, &facts.role.to_lowercase())?.ok_or_else(missing)?;
    Ok((facts, role))
}

fn no_longer_bound(principal: &PrincipalNames) -> EngineError {
    EngineError::invalid(format!("the role is no longer bound to ARN {:?}", principal.canonical_arn))
}

/// Checks the token against the stored role, and extends the entry of an instance in the access list.
pub(super) fn check(holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<Grant, EngineError> {
    let (facts, role) = load(holder, storage)?;
    let principal = &facts.principal;
    let is_accepted = match role.auth_type {
        AuthType::Ec2 => principal.canonical_arn.is_empty(),
        // `check_external` looks up a path that the login didn't need.
        AuthType::Iam => !principal.canonical_arn.is_empty() && (role.is_for(principal) || role.principals.needs_full_arn(principal)),
    };
    if !is_accepted {
        return Err(no_longer_bound(principal));
    }
    if role.inferred_region.as_ref().is_some_and(|region| *region != facts.region) {
        return Err(EngineError::invalid("the role now requires an instance that the login did not prove: log in again"));
    }
    let role = match &facts.tag {
        Some(tag) => role_tag::restrict(storage, &facts.role, &role, tag, &facts.instance_id)?,
        None if role.tag_key.is_empty() => role,
        None => return Err(EngineError::invalid("the role now requires a role tag that the login did not prove: log in again")),
    };
    let grant = role.token().renewed(holder)?;
    if role.auth_type == AuthType::Ec2 {
        access_list::extend(storage, &facts.instance_id, holder.now)?;
    }
    Ok(grant)
}

/// Checks the path of the token's IAM role and the token's instance, if the role requires them.
pub(super) async fn check_external(aws: &Aws, holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    let (mut facts, role) = load(holder, storage)?;
    let failed = |error| login_error(error, &aws.mount_path, &facts.role);
    if role.principals.needs_full_arn(&facts.principal) {
        let api = AwsApi::load(aws, storage, &facts.account_id, holder.now)?;
        facts.principal.full_arn = Some(aws.full_arn(&api, &facts.principal).await.map_err(failed)?);
        if !role.is_for(&facts.principal) {
            return Err(no_longer_bound(&facts.principal));
        }
    }
    if role.auth_type == AuthType::Iam && role.inferred_region.is_none() {
        return Ok(());
    }
    let api = AwsApi::load(aws, storage, &facts.account_id, holder.now)?;
    let instance = InstanceId { id: &facts.instance_id, region: &facts.region };
    let instance = role.instances.check(&api, instance).await.map_err(failed)?;
    if !role.tag_key.is_empty() && instance.tag(&role.tag_key) != facts.tag {
        return Err(EngineError::Forbidden("the instance no longer has the role tag of the login".to_owned()));
    }
    Ok(())
}
