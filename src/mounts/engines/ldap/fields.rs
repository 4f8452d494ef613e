//! Field schemas of all requests.

use coffer_sdk::FieldType::{Duration, Flag, Integer, List, Text};
use coffer_sdk::external::ldap;
use coffer_sdk::{Field, Fields, root_rotation};

/// Settings besides those of the directory's servers.
pub(super) const CONFIG: &[Field] = &[
    Field::new("binddn", Text, "Account that changes passwords. Required."),
    Field::new("bindpass", Text, "Password of that account. Never returned."),
    Field::new("userdn", Text, "Distinguished name below which accounts are searched for."),
    Field::new("userattr", Text, "Attribute with the username. Default: cn, with schema=ad userPrincipalName, with racf racfid."),
    Field::new("upndomain", Text, "Domain for the login to Active Directory, as BINDDN@UPNDOMAIN."),
    Field::new("schema", Text, "Type of the directory: openldap (userPassword), ad (unicodePwd) or racf.").with_default("openldap"),
    Field::new("credential_type", Text, "password, or with schema=racf phrase for password phrases.").with_default("password"),
    Field::new("password_policy", Text, "Password policy for new passwords. Default: 64 letters and digits; 8 for passwords of RACF."),
    Field::new("skip_static_role_import_rotation", Flag, "Default of skip_import_rotation for static roles."),
    Field::new("anonymous_group_search", Flag, OF_LOGINS).with_default("false"),
    Field::new("case_sensitive_names", Flag, OF_LOGINS).with_default("false"),
];
const OF_LOGINS: &str = "Without effect, as in Vault: it is a setting of the auth method.";
const NOT_USED: &[Field] = &[
    Field::refused("self_managed", Flag, "Not supported: binddn changes the passwords of static roles."),
    Field::refused("length", Integer, "Not supported: use password_policy.").with_default("64"),
    Field::refused("ttl", Duration, "Not supported: set default_ttl in a role."),
    Field::refused("max_ttl", Duration, "Not supported: set it in a role."),
    Field::refused("dereference_aliases", Text, "Not supported: aliases are never followed.").with_default("never"),
    Field::new("max_page_size", Integer, OF_LOGINS),
    Field::new("deny_null_bind", Flag, OF_LOGINS),
    Field::new("discoverdn", Flag, OF_LOGINS),
    Field::new("enable_samaccountname_login", Flag, OF_LOGINS),
    Field::new("groupattr", Text, OF_LOGINS),
    Field::new("groupdn", Text, OF_LOGINS),
    Field::new("groupfilter", Text, OF_LOGINS),
    Field::new("use_pre111_group_cn_behavior", Flag, OF_LOGINS),
    Field::new("use_token_groups", Flag, OF_LOGINS),
    Field::new("userfilter", Text, OF_LOGINS),
    Field::new("username_as_alias", Flag, OF_LOGINS),
];
pub(super) const ALL_OF_CONFIG: Fields = Fields::Typed(&[ldap::FIELDS, CONFIG, NOT_USED, root_rotation::FIELDS]);

pub(super) const ROTATE_ROLE: Fields = Fields::Typed(&[&[
    coffer_sdk::root_rotation::FORCE,
    Field::refused("dn", Text, "Not supported: the role names the account."),
    Field::refused("username", Text, "Not supported: the role names the account."),
]]);

const PERIOD_ONLY: &str = "Not supported: a static role rotates by rotation_period.";
pub(super) const STATIC_ROLE: Fields = Fields::Typed(&[&[
    Field::new("username", Text, "Username of an existing account. Required."),
    Field::new("dn", Text, "Distinguished name of the account. Default: the directory is searched for the username."),
    Field::new("rotation_period", Duration, "Interval between rotations, at least 5 seconds. Required."),
    Field::refused("rotation_schedule", Text, PERIOD_ONLY),
    Field::refused("rotation_window", Duration, PERIOD_ONLY),
    Field::refused("rotation_policy", Text, PERIOD_ONLY),
    Field::refused("disable_automated_rotation", Flag, PERIOD_ONLY),
    Field::refused("password", Text, "Not supported: the password is unknown until the first rotation."),
    Field::new("skip_import_rotation", Flag, "Keeps the password until the first scheduled rotation. Default: the configuration's."),
]]);

const ACCOUNTS: Field = Field::new("service_account_names", List, "Usernames of service accounts.");
pub(super) const SET: Fields = Fields::Typed(&[&[
    ACCOUNTS,
    Field::new("ttl", Duration, "TTL of a check-out. Default: 24 hours."),
    Field::new("max_ttl", Duration, "Maximum TTL of a check-out. Default: 24 hours."),
    Field::new("disable_check_in_enforcement", Flag, "Lets every client check accounts in, not only the borrower. Default: false."),
]]);
pub(super) const CHECK_OUT: Fields = Fields::Typed(&[&[Field::new("ttl", Duration, "TTL of the check-out, if shorter than the set's.")]]);
pub(super) const CHECK_IN: Fields = Fields::Typed(&[&[ACCOUNTS]]);

pub(super) const ROLE: &[Field] = &[
    Field::new("creation_ldif", Text, "LDIF that creates an account, with {{.Username}} and {{.Password}}; also in base64. Required."),
    Field::new("deletion_ldif", Text, "LDIF that removes the account. Required."),
    Field::new("rollback_ldif", Text, "LDIF that cleans up after a failed creation, before deletion_ldif."),
    Field::new("username_template", Text, "Template for names of new accounts. Default: Vault's."),
    Field::new("default_ttl", Duration, "TTL of a lease. Default: the mount's."),
    Field::new("max_ttl", Duration, "Maximum TTL of a lease. Default: the mount's."),
];
