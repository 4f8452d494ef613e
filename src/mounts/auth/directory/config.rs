//! Configuration of a directory: connection, searches, and settings of the issued tokens. `settings` interprets the fields.

use serde::{Deserialize, Serialize};

use super::DirectoryCache;
use super::rotation::RotationConfig;
use crate::token_fields::TokenFields;
use coffer_sdk::FieldType::{Flag, Integer, Text};
use coffer_sdk::external::ldap;
use coffer_sdk::toolkit::with_fields;
use coffer_sdk::{BarrierError, Call, EngineError, Field, FieldData, Reply, Storage};
use coffer_types::fields_of;

/// Fields that are never returned.
const SECRETS: [&str; 3] = ["bindpass", "next_bindpasses", "client_tls_key"];

pub(super) const USER_FILTER: &str = "({{.UserAttr}}={{.Username}})";

/// Fields, in addition to those of the servers and of the issued tokens.
pub(crate) const FIELDS: &[Field] = &[
    Field::new(
        "binddn",
        Text,
        "DN of the account that searches for users and groups. Empty: searches are anonymous or use the user's own account.",
    ),
    Field::new("bindpass", Text, "Password of the account in binddn. Never returned."),
    Field::new("userdn", Text, "Base DN of the users."),
    Field::new("userattr", Text, "Attribute that contains the username.").with_default("cn"),
    Field::new("userfilter", Text, "Filter of the search for users. {{.UserAttr}} and {{.Username}} are replaced.")
        .with_default(USER_FILTER),
    Field::new("upndomain", Text, "Domain of Active Directory users, who then log in to the directory as NAME@DOMAIN."),
    Field::new("discoverdn", Flag, "Searches for the user's DN anonymously."),
    Field::new("deny_null_bind", Flag, "Stored for compatibility, without effect: an empty password is always refused.")
        .with_default("true"),
    Field::new("groupdn", Text, "Base DN of the search for groups. Empty: groups are not searched for."),
    Field::new("groupfilter", Text, "Filter of the search for groups. {{.UserDN}} and {{.Username}} are replaced. Empty: no search.")
        .with_default("(|(memberUid={{.Username}})(member={{.UserDN}})(uniqueMember={{.UserDN}}))"),
    Field::new("groupattr", Text, "Attribute of the entries found that contains the group's name.").with_default("cn"),
    Field::new("nested_groups", Flag, "Resolves nested groups: members of a group also belong to the groups that contain it."),
    Field::new(
        "use_token_groups",
        Flag,
        "Reads the user's groups from tokenGroups, which Active Directory computes, including nested groups.",
    ),
    Field::new("anonymous_group_search", Flag, "Searches for groups anonymously."),
    Field::new("case_sensitive_names", Flag, "Makes the names of users and groups case-sensitive."),
    Field::new("username_as_alias", Flag, "Names entity aliases after the username of the login instead of the attribute in userattr."),
    Field::new("dereference_aliases", Text, "When alias entries of the directory are dereferenced: never, finding, searching or always.")
        .with_default("never"),
    Field::new("max_page_size", Integer, "Page size of the search for groups. 0: no paging."),
    Field::new("enable_samaccountname_login", Flag, "With upndomain: finds users by their sAMAccountName too."),
    Field::new("schema", Text, "Type of the directory, for the rotation of bindpass: openldap or ad.").with_default("openldap"),
    Field::new(
        "use_pre111_group_cn_behavior",
        Flag,
        "Shortens the DN of a group to its name only if it begins with CN in capitals, as Vault did before 1.1.1.",
    ),
];

/// Stored configuration.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Config {
    #[serde(flatten)]
    pub(crate) servers: ldap::LdapConfig,
    pub(crate) binddn: String,
    pub(crate) bindpass: String,
    pub(crate) userdn: String,
    pub(crate) userattr: String,
    pub(crate) userfilter: String,
    pub(crate) upndomain: String,
    pub(crate) discoverdn: bool,
    pub(crate) deny_null_bind: bool,
    pub(crate) groupdn: String,
    pub(crate) groupfilter: String,
    pub(crate) groupattr: String,
    pub(crate) nested_groups: bool,
    pub(crate) use_token_groups: bool,
    pub(crate) anonymous_group_search: bool,
    pub(crate) case_sensitive_names: bool,
    pub(crate) username_as_alias: bool,
    pub(crate) dereference_aliases: String,
    pub(crate) max_page_size: i64,
    pub(crate) enable_samaccountname_login: bool,
    pub(super) schema: String,
    pub(super) use_pre111_group_cn_behavior: bool,
    #[serde(skip_serializing_if = "RotationConfig::is_default")]
    pub(super) rotation: RotationConfig,
    /// Passwords of unfinished rotations, the newest last. The directory may have one of them instead of `bindpass`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) next_bindpasses: Vec<String>,
    /// Settings of the issued tokens.
    pub(crate) token: TokenFields,
}

impl Config {
    pub(crate) fn load(storage: &mut Storage<'_>, row: &str) -> Result<Option<Self>, BarrierError> {
        storage.get_json(row)
    }

    /// Returns the configuration with the fields that `data` contains.
    pub(crate) fn updated(&self, data: &FieldData) -> Result<Self, EngineError> {
        let mut config = with_fields(self, declared(), data)?;
        config.userattr.make_ascii_lowercase();
        config.token.update(data)?;
        if config.binddn != self.binddn || config.bindpass != self.bindpass {
            config.next_bindpasses.clear();
        }
        Ok(config)
    }

    /// Returns the default configuration.
    pub(crate) fn first() -> Result<Self, EngineError> {
        Self::default().updated(&FieldData(declared().map(|field| (field.name.to_owned(), field.default.into())).collect()))
    }

    /// Converts a name to that of its row in `users/` or `groups/`.
    pub(crate) fn folded(&self, name: &str) -> String {
        if self.case_sensitive_names { name.to_owned() } else { name.to_lowercase() }
    }
}

fn declared() -> impl Iterator<Item = &'static Field> {
    ldap::FIELDS.iter().chain(FIELDS)
}

/// Updates the fields that the request contains, without calling the directory, which may not be reachable yet. `rotation` are
/// the fields of the rotation that the auth method has.
pub(crate) fn write(
    directory: &DirectoryCache,
    rotation: &[Field],
    call: &Call<'_>,
    storage: &mut Storage<'_>,
) -> Result<Reply, EngineError> {
    let before = Config::load(storage, directory.row)?.map_or_else(Config::first, Ok)?;
    let mut config = before.updated(call.data())?;
    config.rotation = with_fields(&config.rotation, rotation, call.data())?;
    config.check().map_err(EngineError::Invalid)?;
    config.rotation_servers()?;
    storage.put_json(directory.row, &config);
    directory.close();
    Ok(match call.data().flag("deny_null_bind")? {
        Some(false) => Reply::empty().warn("deny_null_bind=false changes nothing: an empty password never logs in"),
        _ => Reply::empty(),
    })
}

/// Returns the configuration without secrets.
pub(crate) fn read(storage: &mut Storage<'_>, row: &str, rotation: &[Field]) -> Result<Reply, EngineError> {
    let config = Config::load(storage, row)?.map_or_else(Config::first, Ok)?;
    let mut fields = fields_of(&config);
    fields.retain(|field, _| field != "token" && field != "rotation" && !SECRETS.contains(&field.as_str()));
    fields.extend(fields_of(&config.rotation).into_iter().filter(|(name, _)| rotation.iter().any(|field| field.name == name)));
    fields.extend(config.token.to_response_data());
    Ok(Reply::data(fields))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_field_is_stored() {
        let stored = fields_of(&Config::default());
        assert!(declared().all(|field| stored.contains_key(field.name)));
        assert_eq!(stored.len(), declared().count() + 1);
        Config::first().unwrap().check().unwrap();
    }
}
