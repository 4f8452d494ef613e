//! `role/:name`: dynamic roles, which create accounts.

use ldap3_proto::proto::LdapOp;
use serde::{Deserialize, Serialize};

use super::template::TemplateValues;
use super::{fields, ldif};
use coffer_sdk::toolkit::username_template::{self, UsernameContext};
use coffer_sdk::toolkit::{FromRequest, StoredObject, with_fields};
use coffer_sdk::{Call, EngineError, Storage, base64};

/// Default of `username_template`.
const USERNAME: &str = "v_{{.DisplayName}}_{{.RoleName}}_{{random 10}}_{{unix_time}}";
/// Longest name of an account, in characters.
const USERNAME_MAX: usize = 255;

/// Stored role. Times are in seconds. Zero: the mount's default.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Role {
    pub(super) creation_ldif: String,
    pub(super) deletion_ldif: String,
    pub(super) rollback_ldif: String,
    username_template: String,
    pub(super) default_ttl: u64,
    pub(super) max_ttl: u64,
}

impl Role {
    /// Generates a unique name.
    pub(super) fn username(&self, naming: UsernameContext<'_>) -> Result<String, EngineError> {
        let template = Some(self.username_template.as_str()).filter(|template| !template.is_empty()).unwrap_or(USERNAME);
        username_template::generate(template, USERNAME_MAX, naming).map_err(EngineError::Invalid)
    }

    fn check(&self) -> Result<(), String> {
        let example = TemplateValues::example(Some("password"));
        let (created, _) = ldif::read(&self.creation_ldif, &example).map_err(|error| format!("invalid creation_ldif: {error}"))?;
        let is_anybodys =
            |record: &&ldif::LdifChange| matches!(record.asked, LdapOp::AddRequest(_)) && !record.dn.contains(&example.username);
        if let Some(record) = created.iter().find(is_anybodys) {
            let text = "must have {{.Username}} in its dn, or several leases would share an entry";
            return Err(format!("invalid creation_ldif: {:?} {text}", record.dn));
        }
        // Rendered when the lease is revoked, when the password is no longer stored.
        ldif::read(&self.deletion_ldif, &TemplateValues::example(None)).map_err(|error| format!("invalid deletion_ldif: {error}"))?;
        if !self.rollback_ldif.is_empty() {
            ldif::read(&self.rollback_ldif, &example).map_err(|error| format!("invalid rollback_ldif: {error}"))?;
        }
        Ok(())
    }
}

impl StoredObject for Role {
    const PREFIX: &'static str = "role/";

    fn name(call: &Call<'_>) -> Result<String, EngineError> {
        super::name(call)
    }
}

impl FromRequest for Role {
    /// Omitted fields keep their values.
    fn from_request(existing: Option<Self>, call: &Call<'_>, _: &mut Storage<'_>) -> Result<Self, EngineError> {
        let mut role = with_fields(&existing.unwrap_or_default(), fields::ROLE, call.data())?;
        // LDIF may be sent in base64, which has no colon.
        for ldif in [&mut role.creation_ldif, &mut role.deletion_ldif, &mut role.rollback_ldif] {
            if let Some(decoded) = base64::decode(ldif).ok().and_then(|bytes| String::from_utf8(bytes).ok()) {
                *ldif = decoded;
            }
        }
        for (field, ldif) in [("creation_ldif", &role.creation_ldif), ("deletion_ldif", &role.deletion_ldif)] {
            if ldif.is_empty() {
                return Err(EngineError::invalid(format!("missing {field}")));
            }
        }
        role.check().map_err(EngineError::Invalid)?;
        role.username(UsernameContext { display_name: "token-app", ..UsernameContext::new(call, &super::name(call)?) })?;
        Ok(role)
    }
}
