//! Login with a Microsoft Entra token.
//!
//! If the role is bound to resources, the login also names the resource that the identity runs on. The token must have been issued to that resource,
//! and Azure Resource Manager must confirm that the resource has the identity.

use std::collections::BTreeMap;

use serde_json::Map;
use tokio::time::timeout;

use super::api::Api;
use super::identity::ManagedIdentity;
use super::resource::{Resource, is_subscription};
use super::role::Role;
use super::{Azure, LoadedConfig};
use crate::roles::{LOGIN_ROLE, ROLE, StoredRole, load_from_login_request};
use crate::validity::{Leeways, check_audience, check_is, check_times};
use crate::verification_error::VerificationError;
use crate::{CLOUD_PATIENCE, named};
use coffer_crypto::jws::JwtError;
use coffer_sdk::external::ExternalError;
use coffer_sdk::{Body, Call, EngineError, Field, FieldType, Grant, Reply, Storage};

pub(super) const FIELDS: &[Field] = &[
    LOGIN_ROLE,
    Field::new("jwt", FieldType::Text, "Access token of the identity, a JWT. Required."),
    Field::new(
        "subscription_id",
        FieldType::Text,
        "Subscription id of the resource that logs in. Required if the role is bound to resources.",
    ),
    Field::new(
        "resource_group_name",
        FieldType::Text,
        "Resource group of the resource that logs in. Required if the role is bound to resources.",
    ),
    Field::new(
        "vm_name",
        FieldType::Text,
        "Name of the virtual machine that logs in. Required if the role is bound to resources, unless vmss_name or resource_id is set.",
    ),
    Field::new("vmss_name", FieldType::Text, "Name of the scale set that the virtual machine belongs to. vm_name is ignored if it is set."),
    Field::new("resource_id", FieldType::Text, "Resource id of the resource that logs in, if it is not a virtual machine."),
];

/// Error for all tokens that are not verified or not valid for this server.
const UNTRUSTED: &str = "error validating token: its signature, issuer, audience or time is not accepted; see the server's log";
const UNREACHABLE: &str = "error validating token: Azure cannot be reached; see the server's log";
const NOT_THERE: &str = "the resource does not have this identity; see the server's log";

/// Resource that a login names.
struct LoginResource {
    resource: Resource,
    /// Fields of the login, for the token's metadata.
    named: Vec<(&'static str, String)>,
}

impl LoginResource {
    /// Reads the resource from the fields of a login.
    fn of(call: &Call<'_>) -> Result<Self, EngineError> {
        let text = |name: &str| call.data().text(name).map(Option::unwrap_or_default);
        let (subscription, group) = (text("subscription_id")?, text("resource_group_name")?);
        if subscription.is_empty() || group.is_empty() {
            return Err(EngineError::invalid("subscription_id and resource_group_name are required"));
        }
        if !is_subscription(&subscription) {
            return Err(EngineError::Invalid(format!("invalid subscription id {subscription:?}")));
        }
        let fields = [("vmss_name", text("vmss_name")?), ("vm_name", text("vm_name")?), ("resource_id", text("resource_id")?)];
        let (name, given) = fields
            .into_iter()
            .find(|(_, given)| !given.is_empty())
            .ok_or_else(|| EngineError::invalid("one of vm_name, vmss_name or resource_id is required"))?;
        let resource = match name {
            "vmss_name" => Resource::scale_set(&subscription, &group, &given),
            "vm_name" => Resource::machine(&subscription, &group, &given),
            _ => Resource::parse(&given).filter(|result| result.is_in(&subscription, &group)),
        };
        let error = || EngineError::Invalid(format!("invalid {name} {given:?} in resource group {group:?}"));
        let resource = resource.ok_or_else(error)?;
        Ok(Self { resource, named: vec![("subscription_id", subscription), ("resource_group_name", group), (name, given)] })
    }
}

pub(super) async fn login(azure: &Azure, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let token = call.data().required_text("jwt")?;
    let (name, role): (String, Role) = load_from_login_request(call, storage)?;
    let opened = azure.open(storage)?.ok_or_else(|| EngineError::invalid_as_failure("could not load backend configuration"))?;
    let refused = |refusal: VerificationError, untrusted: &str| {
        refusal.into_client_error(&call.mount.path, &name, EngineError::invalid(untrusted), UNREACHABLE)
    };
    let identity = identify(&opened, call, token.trim()).await.map_err(|refusal| refused(refusal, UNTRUSTED))?;
    let forbidden = |why: &str| EngineError::Forbidden(why.to_owned());
    role.check_identity(&identity).map_err(forbidden)?;
    let mut metadata: BTreeMap<&str, String> = [(ROLE, name.clone())].into();
    if !identity.app_id.is_empty() {
        metadata.insert("app_id", identity.app_id.clone());
    }
    if role.is_bound_to_resources() {
        let place = LoginResource::of(call)?;
        let resource = &place.resource;
        role.check_place(&resource.subscription, &resource.group, resource.scale_set_name()).map_err(forbidden)?;
        let location = location(azure, &opened, call, &identity, resource).await.map_err(|refusal| refused(refusal, NOT_THERE))?;
        role.check_location(&location).map_err(forbidden)?;
        metadata.extend(place.named);
    }
    let metadata: BTreeMap<String, String> = metadata.into_iter().map(|(name, text)| (name.to_owned(), text)).collect();
    let grant = Grant {
        display_name: named(call.mount, &identity.object_id),
        alias: identity.object_id,
        alias_metadata: metadata.clone(),
        metadata,
        groups: identity.groups,
        internal: Map::from_iter([(ROLE.to_owned(), name.into())]),
        ..role.token().grant()
    };
    Ok(Body::Login(Box::new(grant)).into())
}

/// Verifies a token, and returns the identity.
async fn identify(opened: &LoadedConfig, call: &Call<'_>, token: &str) -> Result<ManagedIdentity, VerificationError> {
    let claims = opened.provider.verify(token, &["RS256".to_owned()], call.now).await?;
    check_times(&claims, Leeways::default(), call.now)?;
    let document = opened.provider.document(call.now).await?;
    check_is(&claims, "iss", document.as_ref().map_or("", |document| &document.issuer))?;
    check_audience(&claims, std::slice::from_ref(&opened.config.resource))?;
    Ok(ManagedIdentity::of(&claims)?)
}

/// Returns the location of `resource`, after checking that the token was issued there and that the resource has the identity.
async fn location(
    azure: &Azure,
    opened: &LoadedConfig,
    call: &Call<'_>,
    identity: &ManagedIdentity,
    resource: &Resource,
) -> Result<String, VerificationError> {
    // Only tokens of virtual machines always contain the resource.
    if resource.is_computer() && !identity.runs_on(resource) {
        return Err(JwtError::new("the token was not issued to the resource (xms_mirid, xms_az_rid)").into());
    }
    let api = Api { opened, login: &azure.login, connector: azure.connector.as_ref(), now: call.now };
    let result =
        timeout(CLOUD_PATIENCE, api.find(resource)).await.map_err(|_| ExternalError::new("Azure Resource Manager timed out"))??;
    match result.has(identity) {
        true => Ok(result.location),
        false => Err(JwtError::new("the resource has other identities").into()),
    }
}
