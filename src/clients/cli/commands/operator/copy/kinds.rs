//! Objects that are read and written as a set of fields, by type of mount, and what of them can't be carried.

use serde_json::Value;

use super::server::Fields;
use crate::fields::text;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Carry {
    Complete,
    /// Written without its credential, which no API returns. A credential that the target has stays unchanged. Holds the credential's name
    /// for the report, and the field whose value indicates that the object has a credential.
    WithoutSecret(&'static str, &'static str),
    /// Like `WithoutSecret`, but not written: the target would lose its credential, reject the request, or look for another one.
    NeedsSecret(&'static str, &'static str),
    /// A user, who is created with a random password.
    User,
    /// An account of another system, whose password the target rotates when it is written.
    Rotated,
    /// Written, with this loss if the target lacks the object.
    Regenerated(&'static str),
    /// Not written if the target lacks the object, with this consequence.
    OnlyUpdated(&'static str),
    /// Only compared, with this consequence of a difference.
    Never(&'static str),
}

#[derive(Clone, Copy)]
pub(super) struct Kind {
    /// Path of the list. Empty for a single object.
    pub(super) list: &'static str,
    /// Path of an object, with `{}` for its name.
    pub(super) path: &'static str,
    pub(super) carry: Carry,
    /// Fields that are neither compared nor written.
    pub(super) ignored: &'static [&'static str],
    /// Field with an id that the target generates.
    pub(super) id: &'static str,
    /// Whether writing needs the credentials or keys of the earlier kinds of the mount.
    pub(super) is_dependent: bool,
    /// Whether the object is only created, because a later entry writes its references.
    pub(super) is_preliminary: bool,
    /// Converts a response of either server to a request body.
    pub(super) shape: fn(&mut Fields),
}

const fn each(list: &'static str, path: &'static str) -> Kind {
    Kind { list, path, carry: Carry::Complete, ignored: &[], id: "", is_dependent: false, is_preliminary: false, shape: |_| {} }
}

const fn one(path: &'static str) -> Kind {
    each("", path)
}

impl Kind {
    const fn carry(self, carry: Carry) -> Self {
        Self { carry, is_dependent: self.is_dependent || matches!(carry, Carry::Rotated), ..self }
    }
    const fn never(self, consequence: &'static str) -> Self {
        self.carry(Carry::Never(consequence))
    }
    const fn needs(self, secret: &'static str, if_set: &'static str) -> Self {
        self.carry(Carry::NeedsSecret(secret, if_set))
    }
    const fn without(self, secret: &'static str, if_set: &'static str) -> Self {
        self.carry(Carry::WithoutSecret(secret, if_set))
    }
    const fn ignore(self, ignored: &'static [&'static str]) -> Self {
        Self { ignored, ..self }
    }
}

const ROLES: Kind = each("roles", "roles/{}");
const ROLE: Kind = each("role", "role/{}");
const USERS: Kind = each("users", "users/{}");
const GROUPS: Kind = each("groups", "groups/{}");
const CONFIG: Kind = one("config");
const STATIC_ROLES: Kind = each("static-roles", "static-roles/{}").carry(Carry::Rotated).ignore(ROTATION_STATE);
const ROTATION_STATE: &[&str] = &["id", "last_vault_rotation", "next_vault_rotation", "skip_import_rotation", "ttl"];
const BY_HAND: &str = "write it in the target by hand";
const CLOUD_ROLE: &str = "it issues no credentials in the target until it is written there by hand";
const OIDC_KEYS: Kind = each("identity/oidc/key", "identity/oidc/key/{}")
    .carry(Carry::Regenerated("the target generates other signing keys: identity tokens of the cluster are not valid there"));
const SECOND_FACTOR: &str = "no API returns its keys: create the method in the target, and let its users enroll again";

/// Returns the kinds of a secrets engine. `None` for an unknown type.
pub(super) fn of_engine(engine: &str) -> Option<Vec<Kind>> {
    Some(match engine {
        "kv" => vec![],
        "kv-v2" => vec![CONFIG],
        "aws" => vec![
            one("config/root").needs("secret_key", "access_key"),
            one("config/lease"),
            ROLES.ignore(&["credential_types"]),
            STATIC_ROLES,
        ],
        "azure" => vec![CONFIG.needs("client_secret", "subscription_id"), ROLES.never(CLOUD_ROLE)],
        "consul" => vec![one("config/access").needs("token", ""), ROLES.ignore(&["lease", "policies"])],
        "database" => vec![Kind { shape: connection, ..each("config", "config/{}").without("password", "") }, ROLES, STATIC_ROLES],
        "gcp" => vec![
            CONFIG.needs("credentials", ""),
            each("rolesets", "roleset/{}").never(CLOUD_ROLE),
            each("static-accounts", "static-account/{}").never(CLOUD_ROLE),
            each("impersonated-accounts", "impersonated-account/{}").never(CLOUD_ROLE),
        ],
        "kubernetes" => vec![CONFIG.without("service_account_jwt", ""), ROLES],
        "ldap" => vec![
            CONFIG.needs("bindpass", "").ignore(&["last_bind_password_rotation"]),
            ROLE,
            Kind { list: "static-role", path: "static-role/{}", ..STATIC_ROLES },
            Kind { list: "library", path: "library/{}", ..STATIC_ROLES },
        ],
        "nomad" => vec![one("config/access").needs("token", ""), one("config/lease"), ROLE],
        "pki" => vec![
            each("issuers", "issuer/{}")
                .carry(Carry::OnlyUpdated("no API returns the private key: the target can't issue or revoke certificates of this CA"))
                .ignore(&["ca_chain", "key_id", "revocation_signature_algorithm", "revocation_time", "revocation_time_rfc3339"]),
            each("keys", "key/{}").ignore(&["subject_key_id"]).never("no API returns the private key, so the target can't sign with it"),
            Kind { is_dependent: true, ..one("config/issuers") },
            one("config/cluster"),
            one("config/urls"),
            // No limit is the default of the cluster, and is not forced on the target.
            Kind { shape: |fields| fields.retain(|name, value| name != "max_crl_entries" || *value != -1), ..one("config/crl") },
            one("config/auto-tidy"),
            ROLES,
            one("config/acme").without("the accounts of ACME clients", "enabled"),
        ],
        "rabbitmq" => vec![one("config/lease"), ROLES],
        "ssh" => vec![
            one("config/ca").never("no API returns the private key: configure a CA in the target, and let hosts and users trust it"),
            ROLES,
            one("config/zeroaddress"),
        ],
        "totp" => vec![each("keys", "keys/{}").never("no API returns the key: the target can't generate or check its codes")],
        "transit" => vec![one("config/keys")],
        _ => return None,
    })
}

/// Returns the kinds of an auth method. `None` for an unknown type.
pub(super) fn of_auth_method(method: &str) -> Option<Vec<Kind>> {
    Some(match method {
        "token" => vec![ROLES],
        "approle" => vec![ROLE, each("role", "role/{}/role-id")],
        "aws" => vec![
            one("config/client").needs("secret_key", "access_key"),
            one("config/identity"),
            one("config/tidy/identity-accesslist"),
            one("config/tidy/roletag-denylist"),
            each("config/certificates", "config/certificate/{}"),
            each("config/sts", "config/sts/{}"),
            Kind { id: "role_id", is_dependent: true, ..each("roles", "role/{}").ignore(&["bound_iam_principal_id"]) },
            each("identity-accesslist", "identity-accesslist/{}")
                .never("the target accepts the next login of this instance with any nonce"),
            each("roletag-denylist", "roletag-denylist/{}").never("the target doesn't deny this role tag"),
        ],
        "azure" => vec![CONFIG.needs("client_secret", "client_id"), ROLE],
        "cert" => vec![
            CONFIG.ignore(&["ocsp_cache_size"]),
            each("certs", "certs/{}"),
            each("crls", "crls/{}")
                .never("no API returns the list: the target accepts its revoked certificates until it is uploaded there"),
        ],
        "gcp" => vec![CONFIG.needs("credentials", "client_email"), Kind { id: "role_id", ..each("roles", "role/{}") }],
        "github" => vec![CONFIG, each("map/teams", "map/teams/{}"), each("map/users", "map/users/{}")],
        "jwt" => vec![CONFIG.needs("oidc_client_secret", "oidc_client_id"), ROLE],
        "kerberos" => {
            vec![CONFIG.needs("keytab", ""), Kind { shape: directory, ..one("config/ldap").without("bindpass", "binddn") }, GROUPS]
        }
        "kubernetes" => vec![CONFIG.needs("token_reviewer_jwt", "token_reviewer_jwt_set"), ROLE],
        "ldap" => vec![CONFIG.without("bindpass", "binddn"), USERS, GROUPS],
        "okta" => vec![CONFIG.needs("api_token", ""), USERS, GROUPS],
        "radius" => vec![CONFIG.needs("secret", "").ignore(&["require_message_authenticator"]), USERS],
        "userpass" => vec![USERS.carry(Carry::User)],
        _ => return None,
    })
}

/// Objects of each namespace that belong to no mount.
pub(super) const OF_NAMESPACE: &[Kind] = &[
    each("sys/policies/acl", "sys/policies/acl/{}").ignore(&["name"]),
    each("sys/policies/password", "sys/policies/password/{}"),
    one("identity/oidc/config"),
    // Keys and clients refer to each other.
    Kind { is_preliminary: true, ..OIDC_KEYS },
    each("identity/oidc/assignment", "identity/oidc/assignment/{}"),
    each("identity/oidc/scope", "identity/oidc/scope/{}"),
    Kind {
        id: "client_id",
        ..each("identity/oidc/client", "identity/oidc/client/{}")
            .ignore(&["client_secret"])
            .carry(Carry::Regenerated("the target generates another client_id and client_secret: the application needs them"))
    },
    OIDC_KEYS,
    each("identity/oidc/role", "identity/oidc/role/{}"),
    Kind { shape: provider, ..each("identity/oidc/provider", "identity/oidc/provider/{}") },
    each("identity/mfa/method/duo", "identity/mfa/method/duo/{}").ignore(&["namespace_id"]).never(SECOND_FACTOR),
    each("identity/mfa/method/okta", "identity/mfa/method/okta/{}").ignore(&["namespace_id"]).never(SECOND_FACTOR),
    each("identity/mfa/method/pingid", "identity/mfa/method/pingid/{}").ignore(&["namespace_id"]).never(SECOND_FACTOR),
    each("identity/mfa/method/totp", "identity/mfa/method/totp/{}").ignore(&["namespace_id"]).never(SECOND_FACTOR),
    each("identity/mfa/login-enforcement", "identity/mfa/login-enforcement/{}")
        .ignore(&["id", "namespace_id"])
        .never("the target doesn't require these second factors until the enforcement is written there by hand"),
];

/// Further objects of the root namespace.
pub(super) const OF_ROOT: &[Kind] = &[
    one("sys/audit").never("the target doesn't log to the audit devices of the cluster until they are enabled there"),
    one("sys/config/auditing/request-headers").never(BY_HAND),
    each("sys/config/ui/headers", "sys/config/ui/headers/{}").never(BY_HAND),
    each("sys/storage/raft/snapshot-auto/config", "sys/storage/raft/snapshot-auto/config/{}")
        .never("the target doesn't take these snapshots"),
    Kind { shape: cors, ..one("sys/config/cors") },
    Kind { shape: |fields| fields.retain(|_, mode| mode != "within_namespace_hierarchy"), ..one("sys/config/group-policy-application") },
    one("sys/quotas/config"),
    each("sys/quotas/lease-count", "sys/quotas/lease-count/{}").ignore(&["counter", "name", "type"]),
    each("sys/quotas/rate-limit", "sys/quotas/rate-limit/{}").ignore(&["name", "type"]),
];

fn connection(fields: &mut Fields) {
    if let Some(Value::Object(details)) = fields.remove("connection_details") {
        fields.extend(details);
    }
    if let Some(statements) = fields.remove("root_credentials_rotate_statements") {
        fields.insert("root_rotation_statements".into(), statements);
    }
    // The target may not have the password yet.
    fields.insert("verify_connection".into(), false.into());
}

/// The cluster returns defaults for a directory that is not configured.
fn directory(fields: &mut Fields) {
    if text(fields, "url") == "ldap://127.0.0.1" && text(fields, "userdn").is_empty() && text(fields, "binddn").is_empty() {
        fields.clear();
    }
}

/// A provider is written with the origin of its issuer.
fn provider(fields: &mut Fields) {
    if let Some(Value::String(issuer)) = fields.get_mut("issuer") {
        issuer.truncate(issuer.find("/v1/").unwrap_or(issuer.len()));
    }
}

/// Vault adds the headers that it always allows.
fn cors(fields: &mut Fields) {
    let is_standard = |name: &str| name.starts_with("X-Vault-") || ["Authorization", "Content-Type", "X-Requested-With"].contains(&name);
    if let Some(Value::Array(names)) = fields.get_mut("allowed_headers") {
        names.retain(|name| !name.as_str().is_some_and(is_standard));
    }
}
