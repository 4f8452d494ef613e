//! Role tags: signed values in a tag of an EC2 instance, which a role can require, and which restrict the role for that instance.
//!
//! The format is Vault's, so that instances keep their tags after a move:
//! `v1:NONCE:r=ROLE:d=ONE_LOGIN:m=MIGRATION[:p=POLICIES][:i=INSTANCE][:t=SECONDS]:HMAC`.

use serde_json::json;
use subtle::ConstantTimeEq;

use super::deny_list;
use super::role::Role;
use crate::roles::{self, StoredRole};
use crate::token_fields;
use coffer_crypto::entropy::random;
use coffer_crypto::mac::MacKey;
use coffer_sdk::FieldType::{Duration, Flag, List, Text};
use coffer_sdk::{Call, EngineError, Field, Reply, Storage, base64};
use coffer_types::Ttl;

const VERSION: &str = "v1";
/// Maximum length of a tag's value in EC2.
const VALUE_BYTES_MAX: usize = 255;

pub(super) const FIELDS: &[Field] = &[
    Field::new("policies", List, "Policies of the issued tokens, which the role must have too. Empty: all of the role."),
    Field::new("max_ttl", Duration, "Maximum lifetime of the issued tokens, if it is shorter than the role's. 0: the role's."),
    Field::new("instance_id", Text, "Id of the only instance that can use the tag. Empty: every instance."),
    Field::new("disallow_reauthentication", Flag, "Allows one login for each instance."),
    Field::new("allow_instance_migration", Flag, "Makes the tag valid only while the role has allow_instance_migration."),
];

/// Restrictions in a tag.
#[derive(Default)]
pub(super) struct RoleTag {
    role: String,
    allows_one_login: bool,
    allows_migration: bool,
    policies: Vec<String>,
    instance_id: String,
    max_ttl: Ttl,
}

fn hmac(role: &Role, text: &str) -> String {
    base64::encode(&MacKey::new(role.tag_secret.as_bytes()).sign(text.as_bytes()))
}

impl RoleTag {
    fn encode(&self, nonce: &[u8], role: &Role) -> String {
        let Self { role: name, allows_one_login, allows_migration, .. } = self;
        let mut items = vec![format!("{VERSION}:{}:r={name}:d={allows_one_login}:m={allows_migration}", base64::encode(nonce))];
        items.extend((!self.policies.is_empty()).then(|| format!("p={}", self.policies.join(","))));
        items.extend((!self.instance_id.is_empty()).then(|| format!("i={}", self.instance_id)));
        items.extend((self.max_ttl != Ttl::ZERO).then(|| format!("t={}", self.max_ttl.0)));
        let text = items.join(":");
        format!("{text}:{}", hmac(role, &text))
    }

    /// Parses a value without its HMAC.
    fn parse(text: &str) -> Option<Self> {
        let mut tag = Self::default();
        for item in text.strip_prefix(VERSION)?.strip_prefix(':')?.split(':').skip(1) {
            match item.split_once('=')? {
                ("r", name) => name.clone_into(&mut tag.role),
                ("d", flag) => tag.allows_one_login = flag.parse().ok()?,
                ("m", flag) => tag.allows_migration = flag.parse().ok()?,
                ("p", names) => tag.policies = names.split(',').map(str::to_owned).collect(),
                ("i", id) => id.clone_into(&mut tag.instance_id),
                ("t", seconds) => tag.max_ttl = Ttl(seconds.parse().ok()?),
                _ => return None,
            }
        }
        Some(tag)
    }

    /// Returns the tag in `value` if the role that it names has signed it. The HMAC is compared as text, so that a tag has only one valid
    /// spelling, which the deny list can name.
    pub(super) fn verify(storage: &mut Storage<'_>, value: &str) -> Result<Option<Self>, EngineError> {
        let Some((text, code)) = value.rsplit_once(':').filter(|_| value.len() <= VALUE_BYTES_MAX) else { return Ok(None) };
        let Some(tag) = Self::parse(text) else { return Ok(None) };
        let role = roles::load::<Role>(storage, &tag.role)?.filter(|role| !role.tag_secret.is_empty());
        Ok(role.is_some_and(|role| hmac(&role, text).as_bytes().ct_eq(code.as_bytes()).into()).then_some(tag))
    }

    /// Explains why the tag allows more than the role, if it does.
    fn excess(&self, role: &Role) -> Option<&'static str> {
        if !role.token().includes(&self.policies) {
            return Some("the policies of the role tag are not a subset of those of the role");
        }
        (self.allows_migration && !role.allows_migration).then_some("the role tag allows instance migration, and the role does not")
    }
}

/// Returns the role `name` with the restrictions of the tag `value`, which an instance has.
///
/// # Errors
/// If the tag is invalid, denied, or not one for this role and instance.
pub(super) fn restrict(storage: &mut Storage<'_>, name: &str, role: &Role, value: &str, instance_id: &str) -> Result<Role, EngineError> {
    let refused = |text: &str| Err(EngineError::Forbidden(text.to_owned()));
    let Some(tag) = RoleTag::verify(storage, value)?.filter(|tag| tag.role == name) else {
        return refused("the role tag of the instance was not created for this role");
    };
    if !tag.instance_id.is_empty() && tag.instance_id != instance_id {
        return refused("the role tag was created for another instance");
    }
    if deny_list::contains(storage, value)? {
        return refused("the role tag is in the deny list");
    }
    if let Some(excess) = tag.excess(role) {
        return refused(excess);
    }
    let mut restricted = role.clone();
    restricted.token.restrict(tag.policies, tag.max_ttl);
    restricted.allows_one_login |= tag.allows_one_login;
    Ok(restricted)
}

/// `POST role/:name/tag`. Tags are not stored.
pub(super) fn create(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (name, data) = (roles::name(call)?, call.data());
    let role: Role = roles::load(storage, &name)?.ok_or_else(|| EngineError::Invalid(format!("entry not found for role {name}")))?;
    let tag = RoleTag {
        role: name,
        allows_one_login: data.flag("disallow_reauthentication")?.unwrap_or_default(),
        allows_migration: data.flag("allow_instance_migration")?.unwrap_or_default(),
        policies: token_fields::policies(&data.texts("policies")?.unwrap_or_default())?,
        instance_id: data.text("instance_id")?.unwrap_or_default().to_lowercase(),
        max_ttl: data.ttl("max_ttl")?.unwrap_or_default(),
    };
    let value = tag.encode(&random::<8>(call.mount.entropy.as_ref()), &role);
    let mistakes = [
        (role.tag_key.is_empty(), "tag creation is not enabled for this role"),
        (tag.allows_one_login && tag.allows_migration, "cannot set both disallow_reauthentication and allow_instance_migration"),
        (data.is_negative("max_ttl"), "max_ttl cannot be negative"),
        (
            tag.policies.iter().chain([&tag.instance_id]).any(|text| text.contains([':', ','])),
            "policies and instance_id cannot contain : or ,",
        ),
        (value.len() > VALUE_BYTES_MAX, "the role tag would exceed EC2's limit of 255 characters: name fewer policies"),
    ];
    if let Some((_, text)) = mistakes.into_iter().find(|(is_mistaken, _)| *is_mistaken) {
        return Err(EngineError::invalid(text));
    }
    let mut reply = Reply::json(json!({ "tag_key": role.tag_key, "tag_value": value }));
    if let Some(excess) = tag.excess(&role) {
        reply = reply.warn(format!("{excess}: logins fail until the role is updated"));
    }
    if [call.mount.max_ttl, role.token().grant().max_ttl].iter().any(|limit| *limit != Ttl::ZERO && tag.max_ttl > *limit) {
        reply = reply.warn("max_ttl is greater than the maximum of the role or the mount, which limits the issued tokens");
    }
    Ok(reply)
}
