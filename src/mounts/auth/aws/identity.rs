//! `config/identity`: entity aliases and metadata of the issued tokens.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::login_metadata::{ChosenMetadata, MetadataNames};
use coffer_sdk::{Call, EngineError, Field, FieldData, FieldType, Reply, Storage};

const ROW: &str = "config/identity";

pub(super) const FIELDS: &[Field] = &[
    Field::new("iam_alias", FieldType::Text, "Name of the entity alias for type iam: role_id, unique_id, canonical_arn or full_arn.")
        .with_default("role_id"),
    Field::new("iam_metadata", FieldType::List, "Metadata of tokens of type iam: a list of names, or default."),
    Field::new("ec2_alias", FieldType::Text, "Name of the entity alias for type ec2: role_id, instance_id or image_id.")
        .with_default("role_id"),
    Field::new("ec2_metadata", FieldType::List, "Metadata of tokens of type ec2: a list of names, or default."),
];

/// Names of metadata for logins of type `iam`.
pub(super) const METADATA: MetadataNames = MetadataNames {
    usual: &["account_id", "auth_type"],
    more: &["canonical_arn", "client_arn", "client_user_id", "inferred_aws_region", "inferred_entity_id", "inferred_entity_type"],
};

/// Names of metadata for logins of type `ec2`.
pub(super) const OF_INSTANCES: MetadataNames =
    MetadataNames { usual: &["account_id", "auth_type"], more: &["ami_id", "instance_id", "region"] };

/// Name of the entity alias for IAM principals.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Alias {
    /// All principals of a role are one user.
    #[default]
    RoleId,
    /// A recreated IAM user or role is a new user.
    UniqueId,
    /// All sessions of an IAM role are one user.
    CanonicalArn,
    /// Each session name is a user.
    FullArn,
}

/// Name of the entity alias for EC2 instances.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum InstanceAlias {
    #[default]
    #[serde(rename = "role_id")]
    Role,
    #[serde(rename = "instance_id")]
    Instance,
    #[serde(rename = "image_id")]
    Image,
}

/// Stored configuration of aliases and metadata.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct IdentityConfig {
    pub(super) alias: Alias,
    pub(super) metadata: ChosenMetadata,
    pub(super) ec2_alias: InstanceAlias,
    pub(super) ec2_metadata: ChosenMetadata,
}

impl IdentityConfig {
    /// Loads the configuration, or the default.
    pub(super) fn load(storage: &mut Storage<'_>) -> Result<Self, EngineError> {
        Ok(storage.get_json(ROW)?.unwrap_or_default())
    }
}

pub(super) fn read(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let config = IdentityConfig::load(storage)?;
    Ok(Reply::json(json!({
        "ec2_alias": config.ec2_alias,
        "ec2_metadata": config.ec2_metadata.show(&OF_INSTANCES),
        "iam_alias": config.alias,
        "iam_metadata": config.metadata.show(&METADATA),
    })))
}

pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let mut config = IdentityConfig::load(storage)?;
    choose(&mut config.alias, call.data(), "iam_alias", "role_id unique_id full_arn canonical_arn")?;
    choose(&mut config.ec2_alias, call.data(), "ec2_alias", "role_id instance_id image_id")?;
    config.metadata.update(call.data(), "iam_metadata", &METADATA)?;
    config.ec2_metadata.update(call.data(), "ec2_metadata", &OF_INSTANCES)?;
    storage.put_json(ROW, &config);
    Ok(Reply::empty())
}

fn choose<T: DeserializeOwned>(alias: &mut T, data: &FieldData, field: &str, available: &str) -> Result<(), EngineError> {
    if let Some(given) = data.text(field)?.filter(|given| !given.is_empty()) {
        let error = |_| EngineError::invalid(format!("{field} of {given:?} not in set of allowed values: [{available}]"));
        *alias = serde_json::from_value(given.as_str().into()).map_err(error)?;
    }
    Ok(())
}
