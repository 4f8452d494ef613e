//! Login of type `ec2`: a signed identity document of a running instance, and the nonce of its first login.

use super::api::{AwsApi, login_error};
use super::document::IdentityDocument;
use super::identity::{IdentityConfig, InstanceAlias, OF_INSTANCES};
use super::instance::InstanceId;
use super::renewal::LoginFacts;
use super::role::AuthType;
use super::{Aws, access_list, load_role, role_tag};
use crate::named;
use crate::roles::{ROLE, StoredRole};
use coffer_sdk::{Body, Call, EngineError, Grant, Reply, Storage};
use coffer_types::fields_of;

pub(super) async fn login(aws: &Aws, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let document = IdentityDocument::verify(call.data(), storage).await?;
    let name = call.data().text(ROLE)?.filter(|name| !name.is_empty()).unwrap_or_else(|| document.image_id.clone()).to_lowercase();
    let mut role = load_role(call, storage, &name, AuthType::Ec2)?;
    // Before the lookup, so that a copied document causes no calls of AWS.
    let checked_login = access_list::admit(call, storage, &document, &role)?;
    let api = AwsApi::load(aws, storage, &document.account_id, call.now)?;
    let instance = InstanceId { id: &document.instance_id, region: &document.region };
    let instance = role.instances.check(&api, instance).await.map_err(|error| login_error(error, &call.mount.path, &name))?;
    let mut tag = None;
    if !role.tag_key.is_empty() {
        let missing = || EngineError::Forbidden(format!("the instance has no tag {:?}, which the role requires", role.tag_key));
        let value = tag.insert(instance.tag(&role.tag_key).ok_or_else(missing)?);
        role = role_tag::restrict(storage, &name, &role, value, &document.instance_id)?;
    }
    let nonce = access_list::record(call, storage, checked_login, &document, &name, &role);
    let IdentityDocument { account_id, image_id, instance_id, region, .. } = document;

    let identity = IdentityConfig::load(storage)?;
    let values = [
        ("account_id", account_id.clone()),
        ("ami_id", image_id.clone()),
        ("auth_type", AuthType::Ec2.name().to_owned()),
        ("instance_id", instance_id.clone()),
        ("region", region.clone()),
    ];
    let alias_metadata = identity.ec2_metadata.of(values.into(), &OF_INSTANCES);
    let mut metadata = alias_metadata.clone();
    metadata.insert(ROLE.to_owned(), name.clone());
    metadata.extend(nonce.map(|nonce| (access_list::NONCE.name.to_owned(), nonce)));
    let grant = Grant {
        display_name: named(call.mount, &instance_id),
        alias: match identity.ec2_alias {
            InstanceAlias::Role => role.role_id.clone(),
            InstanceAlias::Instance => instance_id.clone(),
            InstanceAlias::Image => image_id,
        },
        alias_metadata,
        metadata,
        internal: fields_of(&LoginFacts { role: name, account_id, instance_id, region, tag, ..LoginFacts::default() }),
        ..role.token().grant()
    };
    Ok(Body::Login(Box::new(grant)).into())
}
