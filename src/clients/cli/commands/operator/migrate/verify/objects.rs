//! Settings, roles and other objects that both servers return under the same paths.

use super::servers::Servers;
use crate::commands::operator::parallel::in_parallel;
use crate::failure::Failure;

/// Objects of one type, as (path of the list, path of an object). Without a list, the second path is a single object.
type Objects = (&'static str, &'static str);

/// Objects of secrets engines, by type.
const SECRETS_ENGINES: &[(&str, &[Objects])] = &[
    ("aws", &[("", "config/root"), ("", "config/lease"), ("roles", "roles/")]),
    ("azure", &[("", "config"), ("roles", "roles/")]),
    ("consul", &[("", "config/access"), ("roles", "roles/")]),
    ("database", &[("config", "config/"), ("roles", "roles/"), ("static-roles", "static-roles/")]),
    (
        "gcp",
        &[
            ("", "config"),
            ("rolesets", "roleset/"),
            ("static-accounts", "static-account/"),
            ("impersonated-accounts", "impersonated-account/"),
        ],
    ),
    ("kubernetes", &[("", "config"), ("roles", "roles/")]),
    ("ldap", &[("", "config"), ("role", "role/"), ("static-role", "static-role/"), ("library", "library/")]),
    ("nomad", &[("", "config/access"), ("", "config/lease"), ("role", "role/")]),
    (
        "pki",
        &[
            ("", "config/urls"),
            ("", "config/cluster"),
            ("", "config/crl"),
            ("", "config/acme"),
            ("", "config/issuers"),
            ("issuers", "issuer/"),
            ("roles", "roles/"),
            ("certs", "cert/"),
        ],
    ),
    ("rabbitmq", &[("", "config/lease"), ("roles", "roles/")]),
    ("ssh", &[("", "config/ca"), ("", "config/zeroaddress"), ("roles", "roles/")]),
    ("totp", &[("keys", "keys/")]),
];

/// Objects of auth methods, by type.
const AUTH_METHODS: &[(&str, &[Objects])] = &[
    ("approle", &[("role", "role/")]),
    (
        "aws",
        &[
            ("", "config/client"),
            ("", "config/identity"),
            ("config/certificates", "config/certificate/"),
            ("config/sts", "config/sts/"),
            ("roles", "role/"),
        ],
    ),
    ("azure", &[("", "config"), ("role", "role/")]),
    ("cert", &[("", "config"), ("certs", "certs/")]),
    ("gcp", &[("", "config"), ("roles", "role/")]),
    ("github", &[("", "config"), ("map/teams", "map/teams/"), ("map/users", "map/users/")]),
    ("jwt", &[("", "config"), ("role", "role/")]),
    ("kerberos", &[("", "config"), ("", "config/ldap"), ("groups", "groups/")]),
    ("kubernetes", &[("", "config"), ("role", "role/")]),
    ("ldap", &[("", "config"), ("users", "users/"), ("groups", "groups/")]),
    ("oidc", &[("", "config"), ("role", "role/")]),
    ("okta", &[("", "config"), ("users", "users/"), ("groups", "groups/")]),
    ("radius", &[("", "config"), ("users", "users/")]),
    ("userpass", &[("users", "users/")]),
];

/// Objects of each namespace that don't belong to a mount of an operator.
const OF_NAMESPACE: &[Objects] = &[
    ("sys/policies/acl", "sys/policies/acl/"),
    ("sys/policies/password", "sys/policies/password/"),
    ("auth/token/roles", "auth/token/roles/"),
    ("identity/entity/id", "identity/entity/id/"),
    ("identity/group/id", "identity/group/id/"),
    ("identity/mfa/method/duo", "identity/mfa/method/duo/"),
    ("identity/mfa/method/okta", "identity/mfa/method/okta/"),
    ("identity/mfa/method/pingid", "identity/mfa/method/pingid/"),
    ("identity/mfa/method/totp", "identity/mfa/method/totp/"),
    ("identity/mfa/login-enforcement", "identity/mfa/login-enforcement/"),
    ("", "identity/oidc/config"),
    ("identity/oidc/key", "identity/oidc/key/"),
    ("identity/oidc/role", "identity/oidc/role/"),
    ("identity/oidc/assignment", "identity/oidc/assignment/"),
    ("identity/oidc/scope", "identity/oidc/scope/"),
    ("identity/oidc/client", "identity/oidc/client/"),
    ("identity/oidc/provider", "identity/oidc/provider/"),
];

/// Further objects of the root namespace.
const OF_ROOT: &[Objects] = &[
    ("sys/quotas/rate-limit", "sys/quotas/rate-limit/"),
    ("", "sys/quotas/config"),
    ("", "sys/rotate/config"),
    ("sys/config/auditing/request-headers", "sys/config/auditing/request-headers/"),
    ("sys/config/ui/headers", "sys/config/ui/headers/"),
];

/// Compares the objects of a mount. `path` has the final slash; that of an auth method begins with `auth/`.
pub(super) fn compare_mount(servers: &Servers, path: &str, kind: &str) -> Result<(), Failure> {
    let table = if path.starts_with("auth/") { AUTH_METHODS } else { SECRETS_ENGINES };
    let objects = table.iter().find(|(name, _)| *name == kind).map_or(&[][..], |(_, objects)| objects);
    compare_objects(servers, path, objects)
}

pub(super) fn compare_core(servers: &Servers) -> Result<(), Failure> {
    compare_objects(servers, "", OF_NAMESPACE)?;
    compare_objects(servers, "", if servers.namespace.is_empty() { OF_ROOT } else { &[] })
}

fn compare_objects(servers: &Servers, mount: &str, objects: &[Objects]) -> Result<(), Failure> {
    for (list, object) in objects {
        if list.is_empty() {
            servers.compare(&[mount, object].concat())?;
            continue;
        }
        let names = servers.list(&[mount, list].concat())?;
        in_parallel(names.into_iter(), |name| servers.compare(&[mount, object, &name].concat()))?;
    }
    Ok(())
}
