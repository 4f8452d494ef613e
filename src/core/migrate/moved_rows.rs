//! Rows that a move writes, and the objects that they belong to. Not here: rows that a cluster creates for itself, such as its keys.

use crate::base::{identity_keys, keys};
use coffer_types::NamespaceId;

/// Rows of the core, without the namespace, and the kind of their objects.
const MOVED: &[(&str, &str)] = &[
    ("audit/", "audit devices"),
    ("config/", "settings"),
    ("identity/", "identities"),
    ("lease/due/", "leases"),
    ("lease/id/", "leases"),
    ("lease/irrevocable/", "leases"),
    ("lease/role/", "leases"),
    ("lease/token/", "leases"),
    ("mount/", "mounts"),
    ("namespace/", "namespaces"),
    ("plugin/", "plugins"),
    ("policy/", "policies"),
    ("quota/config", "quotas"),
    ("quota/lease-count/", "quotas"),
    ("quota/rate-limit/", "quotas"),
    ("rotate-config", "settings"),
    ("token/accessor/", "tokens"),
    ("token/former-key", "tokens"),
    ("token/id/", "tokens"),
    ("token/parent/", "tokens"),
    ("token/role/", "token roles"),
    ("token/salt", "tokens"),
];
/// Second factors that this cluster has accepted. Without these rows, they would be accepted again.
const USED_FACTORS: &str = "identity/mfa-used";

/// Returns the id of the mount that a row belongs to, or the name of a kind of objects. `None` for rows that are not compared.
pub(super) fn subject_of(path: &str) -> Option<&str> {
    let Some((_, rest)) = keys::split_namespace(path) else { return path.split('/').next() };
    let (_, subject) = MOVED.iter().find(|(prefix, _)| rest.starts_with(prefix) && !rest.starts_with(USED_FACTORS))?;
    Some(subject)
}

/// Returns the namespace that a row of the core belongs to.
pub(super) fn namespace_of(path: &str) -> NamespaceId {
    let of_mount = keys::split_mount(path).map(|(namespace, _, _)| namespace);
    let of_rotation = || identity_keys::split_oidc_rotation(path).map(|(_, namespace, _)| namespace);
    of_mount.or_else(of_rotation).or_else(|| keys::split_namespace(path).map(|(namespace, _)| namespace)).unwrap_or_default()
}

/// Returns the id of the lease that a row belongs to.
pub(super) fn lease_of(path: &str) -> Option<&str> {
    let (kind, rest) = path.strip_prefix("sys/lease/")?.split_once('/')?;
    match kind {
        "id" | "irrevocable" => Some(rest),
        "token" => Some(rest.split_once('/')?.1),
        "due" => rest.split_once('/')?.1.strip_prefix("lease/"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_belong_to_a_mount_or_a_kind_of_objects() {
        for (path, expected) in [
            ("6f1e/metadata/a", Some("6f1e")),
            ("sys/mount/secret/kv", Some("mounts")),
            ("sys/ns/kde12/policy/acl/a", Some("policies")),
            ("sys/identity/entity/e", Some("identities")),
            ("sys/identity/mfa-used/e/m", None),
            ("sys/rotate-config", Some("settings")),
            ("sys/keyring", None),
            ("sys/hold", None),
            ("sys/token/batch-key", None),
        ] {
            assert_eq!(subject_of(path), expected, "{path}");
        }
    }

    #[test]
    fn all_rows_of_a_lease_name_it() {
        let id = "database/creds/app/x1";
        for key in
            [keys::lease(id), keys::irrevocable_lease(id), keys::token_lease("hash", id), keys::expiration(7, &format!("lease/{id}"))]
        {
            assert_eq!(lease_of(&key.path), Some(id), "{key:?}");
        }
        assert_eq!(lease_of(&keys::expiration(7, "token/hash").path), None);
    }
}
