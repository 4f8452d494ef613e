//! Roles: the type of their logins, conditions on principals and instances, and settings of the issued tokens.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::Aws;
use super::config::{Config, is_region};
use super::instance::InstanceConditions;
use super::principals::{BoundPrincipals, PrincipalNames};
use crate::roles::{self, StoredRole};
use crate::token_fields::TokenFields;
use coffer_crypto::entropy::{random_base62, random_uuid};
use coffer_sdk::FieldType::{Flag, Text};
use coffer_sdk::{Call, EngineError, Field, FieldData, Operation, Reply, Storage};
use coffer_types::{fields_of, object};

/// The only value of `inferred_entity_type`.
const EC2_INSTANCE: &str = "ec2_instance";
/// Length of the HMAC key of role tags: 256 bits.
const TAG_SECRET_CHARS: usize = 43;

pub(super) const FIELDS: &[Field] = &[
    Field::new("auth_type", Text, "Type of the login: iam for a signed request, ec2 for an identity document. Cannot be changed.")
        .with_default("iam"),
    Field::new("inferred_entity_type", Text, "For type iam: ec2_instance requires a running instance, and allows conditions on it."),
    Field::new("inferred_aws_region", Text, "Region of the inferred instances. Required with inferred_entity_type."),
    Field::new("allow_instance_migration", Flag, "For type ec2: accepts another nonce after the instance was stopped and started."),
    Field::new("disallow_reauthentication", Flag, "For type ec2: allows one login for each instance."),
    Field::new("role_tag", Text, "For type ec2: key of the instance's tag that must contain a role tag of this role. Empty: none."),
];

/// Type of a login.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum AuthType {
    #[default]
    Iam,
    Ec2,
}

impl AuthType {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Iam => "iam",
            Self::Ec2 => "ec2",
        }
    }
}

/// Stored role.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Role {
    /// Default name of the entity alias.
    pub(super) role_id: String,
    pub(super) auth_type: AuthType,
    #[serde(flatten)]
    pub(super) principals: BoundPrincipals,
    pub(super) instances: InstanceConditions,
    /// Region in which the sessions of logins of type `iam` must be instances.
    pub(super) inferred_region: Option<String>,
    pub(super) allows_migration: bool,
    pub(super) allows_one_login: bool,
    /// Key of the tag that instances must have, or empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) tag_key: String,
    /// HMAC key of role tags. It outlives changes of `tag_key`, so that tags stay valid.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) tag_secret: String,
    pub(super) token: TokenFields,
}

impl Role {
    /// Reports whether the role accepts a principal. A role with conditions on an inferred instance need not name principals.
    pub(super) fn is_for(&self, principal: &PrincipalNames) -> bool {
        self.principals.contains(principal) || self.principals.arns.is_empty() && self.inferred_region.is_some()
    }

    pub(super) fn inferred_entity_type(&self) -> &'static str {
        if self.inferred_region.is_some() { EC2_INSTANCE } else { "" }
    }

    fn update_type(&mut self, call: &Call<'_>) -> Result<(), EngineError> {
        let auth_type = match call.data().text("auth_type")?.as_deref() {
            None | Some("") => self.auth_type,
            Some("iam") => AuthType::Iam,
            Some("ec2") => AuthType::Ec2,
            Some(_) => return Err(EngineError::invalid("auth_type must be iam or ec2")),
        };
        if call.operation != Operation::Create && auth_type != self.auth_type {
            return Err(EngineError::invalid("changing auth_type on a role is not allowed"));
        }
        self.auth_type = auth_type;
        Ok(())
    }

    fn update_inference(&mut self, data: &FieldData) -> Result<(), EngineError> {
        let entity_type = data.text("inferred_entity_type")?.unwrap_or_else(|| self.inferred_entity_type().to_owned());
        let region = data.text("inferred_aws_region")?;
        self.inferred_region = match entity_type.as_str() {
            "" if region.as_deref().is_none_or(str::is_empty) => None,
            "" => return Err(EngineError::invalid("inferred_aws_region requires inferred_entity_type")),
            EC2_INSTANCE => {
                let region = region.or(self.inferred_region.take()).filter(|region| is_region(region));
                Some(region.ok_or_else(|| EngineError::invalid("inferred_entity_type requires inferred_aws_region, such as eu-west-1"))?)
            }
            _ => return Err(EngineError::invalid("inferred_entity_type must be ec2_instance")),
        };
        Ok(())
    }

    /// Refuses settings that logins would ignore: an ignored condition allows more logins than intended.
    fn check(&self) -> Result<(), EngineError> {
        let (is_ec2, has_principals) = (self.auth_type == AuthType::Ec2, !self.principals.arns.is_empty());
        let infers = self.inferred_region.is_some();
        let text = if is_ec2 && (has_principals || infers) {
            "bound_iam_principal_arn and inferred_entity_type require auth_type iam"
        } else if !is_ec2 && (self.allows_migration || self.allows_one_login) {
            "allow_instance_migration and disallow_reauthentication require auth_type ec2"
        } else if !is_ec2 && !self.tag_key.is_empty() {
            "role_tag requires auth_type ec2"
        } else if !is_ec2 && !infers && !self.instances.is_empty() {
            "conditions on instances, such as bound_vpc_id, require auth_type ec2 or inferred_entity_type"
        } else if self.allows_migration && self.allows_one_login {
            "cannot specify both disallow_reauthentication=true and allow_instance_migration=true"
        } else if !has_principals && self.instances.is_empty() {
            "at least one bound parameter should be specified on the role, such as bound_iam_principal_arn"
        } else {
            return Ok(());
        };
        Err(EngineError::invalid(text))
    }
}

impl StoredRole for Role {
    fn update(&mut self, call: &Call<'_>) -> Result<(), EngineError> {
        let data = call.data();
        self.tag_key = data.text("role_tag")?.unwrap_or(std::mem::take(&mut self.tag_key));
        if !self.tag_key.is_empty() && self.tag_secret.is_empty() {
            self.tag_secret = random_base62(call.mount.entropy.as_ref(), TAG_SECRET_CHARS);
        }
        if call.operation == Operation::Create {
            self.role_id = random_uuid(call.mount.entropy.as_ref());
        }
        self.update_type(call)?;
        self.update_inference(data)?;
        self.principals.update(data)?;
        self.instances.update(data)?;
        self.allows_migration = data.flag("allow_instance_migration")?.unwrap_or(self.allows_migration);
        self.allows_one_login = data.flag("disallow_reauthentication")?.unwrap_or(self.allows_one_login);
        self.token.update_by_all_names(data)?;
        self.check()
    }

    fn token(&self) -> &TokenFields {
        &self.token
    }

    fn show(&self) -> Map<String, Value> {
        let mut fields = object(json!({
            "allow_instance_migration": self.allows_migration,
            "auth_type": self.auth_type,
            "disallow_reauthentication": self.allows_one_login,
            "inferred_aws_region": self.inferred_region.as_deref().unwrap_or_default(),
            "inferred_entity_type": self.inferred_entity_type(),
            "role_id": self.role_id,
            "role_tag": self.tag_key,
        }));
        fields.extend(self.principals.show());
        fields.extend(fields_of(&self.instances));
        fields
    }
}

/// Creates or updates a role, and resolves its principals.
pub(super) async fn write(aws: &Aws, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = roles::name(call)?;
    let mut role: Role = roles::load(storage, &name)?.unwrap_or_default();
    role.update(call)?;
    // A role of type `ec2` has no principals, so it has the default of Vault without a lookup.
    let can_resolve = role.auth_type == AuthType::Ec2 || Config::load(storage)?.has_credentials();
    role.principals.resolve(aws, call, storage, can_resolve).await?;
    roles::store(call, storage, &name, &role)
}
