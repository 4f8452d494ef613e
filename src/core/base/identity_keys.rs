//! Row keys of entities, aliases and groups.
//!
//! All rows are shared, except the aliases of local mounts. Each row holds one fact, so that a login changes few rows, and none that other
//! logins need. Indexes by name or id are rows of their own, which hold ids only.
//!
//! Ids have the suffix of their namespace, so a row that is named by an id needs no other information.

use super::keys::{row_in, rows_in, split_namespace};
use coffer_types::{KeyPrefix, NamespaceId, RowKey, Scope};

/// Path prefix of the identity rows of the root namespace.
pub const OWN: &str = "sys/identity/";
const OIDC_ROTATIONS: &str = "sys/identity/oidc-rotation/";

fn by_id(scope: Scope, kind: &str, id: &str) -> RowKey {
    row_in(scope, &NamespaceId::in_suffix(id), &["identity/", kind, "/", id])
}
fn by_name(kind: &str, namespace: &NamespaceId, name: &str) -> RowKey {
    row_in(Scope::Shared, namespace, &["identity/", kind, "/", name])
}
fn all(scope: Scope, kind: &str, namespace: &NamespaceId) -> KeyPrefix {
    rows_in(scope, namespace, &["identity/", kind, "/"].concat())
}
fn below(scope: Scope, kind: &str, id: &str) -> KeyPrefix {
    rows_in(scope, &NamespaceId::in_suffix(id), &["identity/", kind, "/", id, "/"].concat())
}

/// The entity `id`.
pub fn entity(id: &str) -> RowKey {
    by_id(Scope::Shared, "entity", id)
}
/// All entities of a namespace.
pub fn entities(namespace: &NamespaceId) -> KeyPrefix {
    all(Scope::Shared, "entity", namespace)
}
/// The id of the entity with this name, case-insensitive.
pub fn entity_name(namespace: &NamespaceId, name: &str) -> RowKey {
    by_name("entity-name", namespace, &name.to_lowercase())
}
/// All names of entities in a namespace.
pub fn entity_names(namespace: &NamespaceId) -> KeyPrefix {
    all(Scope::Shared, "entity-name", namespace)
}
/// The id of the entity that the entity `id` was merged into.
pub fn merged(id: &str) -> RowKey {
    by_id(Scope::Shared, "merged", id)
}
/// The alias `id` of an entity.
pub fn alias(scope: Scope, entity: &str, id: &str) -> RowKey {
    RowKey::new(scope, format!("{}{id}", aliases(scope, entity).path))
}
/// All aliases of an entity in a scope.
pub fn aliases(scope: Scope, entity: &str) -> KeyPrefix {
    below(scope, "alias", entity)
}
/// The folders of [`aliases`] of a namespace and a scope.
pub fn all_aliases(scope: Scope, namespace: &NamespaceId) -> KeyPrefix {
    all(scope, "alias", namespace)
}
/// The id of the entity that has the alias `id`.
pub fn alias_id(scope: Scope, id: &str) -> RowKey {
    by_id(scope, "alias-id", id)
}
/// All ids of aliases in a namespace and a scope.
pub fn alias_ids(scope: Scope, namespace: &NamespaceId) -> KeyPrefix {
    all(scope, "alias-id", namespace)
}
/// Index: entity and alias of the user `name` of an auth method.
pub fn alias_name(scope: Scope, namespace: &NamespaceId, accessor: &str, name: &str) -> RowKey {
    row_in(scope, namespace, &["identity/alias-name/", accessor, "/", name])
}
/// All users of an auth method with an alias.
pub fn alias_names(scope: Scope, namespace: &NamespaceId, accessor: &str) -> KeyPrefix {
    rows_in(scope, namespace, &["identity/alias-name/", accessor, "/"].concat())
}
/// The group `id`.
pub fn group(id: &str) -> RowKey {
    by_id(Scope::Shared, "group", id)
}
/// All groups of a namespace.
pub fn groups(namespace: &NamespaceId) -> KeyPrefix {
    all(Scope::Shared, "group", namespace)
}
/// The id of the group with this name, case-insensitive.
pub fn group_name(namespace: &NamespaceId, name: &str) -> RowKey {
    by_name("group-name", namespace, &name.to_lowercase())
}
/// All names of groups in a namespace.
pub fn group_names(namespace: &NamespaceId) -> KeyPrefix {
    all(Scope::Shared, "group-name", namespace)
}
/// The id of the group that has the alias `id`.
pub fn group_alias_id(id: &str) -> RowKey {
    by_id(Scope::Shared, "group-alias-id", id)
}
/// All ids of groups' aliases in a namespace.
pub fn group_alias_ids(namespace: &NamespaceId) -> KeyPrefix {
    all(Scope::Shared, "group-alias-id", namespace)
}
/// Index: id of the group with the alias `name` of an auth method.
pub fn group_alias_name(namespace: &NamespaceId, accessor: &str, name: &str) -> RowKey {
    row_in(Scope::Shared, namespace, &["identity/group-alias-name/", accessor, "/", name])
}
/// Index by group: an entity is a direct member.
pub fn member(group: &str, entity: &str) -> RowKey {
    RowKey::new(Scope::Shared, format!("{}{entity}", members(group).path))
}
/// All direct members of a group.
pub fn members(group: &str) -> KeyPrefix {
    below(Scope::Shared, "member", group)
}
/// Index by entity: the entity is a direct member of a group.
pub fn membership(entity: &str, group: &str) -> RowKey {
    RowKey::new(Scope::Shared, format!("{}{group}", memberships(entity).path))
}
/// All groups with an entity as a direct member.
pub fn memberships(entity: &str) -> KeyPrefix {
    below(Scope::Shared, "membership", entity)
}

/// Reports whether a first login writes rows of the kind at `path`.
pub fn is_of_new_entity(path: &str) -> bool {
    const KINDS: [&str; 7] = ["entity", "entity-name", "alias", "alias-id", "alias-name", "member", "membership"];
    let kind = split_namespace(path).and_then(|(_, rest)| rest.strip_prefix("identity/")?.split_once('/'));
    kind.is_some_and(|(kind, _)| KINDS.contains(&kind))
}

/// Work that a job completes for the group `id`, or for deleted entities, of which `id` is the first.
pub fn pending(id: &str) -> RowKey {
    RowKey::shared(all_pending().path + id)
}
/// The pending work of all namespaces.
pub fn all_pending() -> KeyPrefix {
    all(Scope::Shared, "pending", &NamespaceId::ROOT)
}
/// Changes of the members of `group` that are not in its rows yet, for the entities of one [`bucket`].
pub fn staged_members(bucket: u8, group: &str) -> RowKey {
    RowKey::shared(staged_groups(bucket).path + group)
}
/// The groups of all namespaces that have staged changes in a bucket.
pub fn staged_groups(bucket: u8) -> KeyPrefix {
    all(Scope::Shared, &format!("staged/{bucket}"), &NamespaceId::ROOT)
}
/// Returns the bucket of an entity.
pub fn bucket(entity: &str) -> u8 {
    blake3::hash(entity.as_bytes()).as_bytes()[0]
}
/// The epoch of an entity whose tokens and leases were revoked. Outlasts the entity.
pub fn epoch(entity: &str) -> RowKey {
    RowKey::of_parts(Scope::Shared, &[OWN, "epoch/", entity])
}
/// The epochs of all namespaces.
pub fn epochs() -> KeyPrefix {
    all(Scope::Shared, "epoch", &NamespaceId::ROOT)
}
/// Returns the namespace of a row that is stored in a folder of all namespaces.
pub fn namespace_of_global_row(path: &str) -> Option<NamespaceId> {
    let (kind, rest) = path.strip_prefix(OWN)?.split_once('/')?;
    matches!(kind, "pending" | "staged" | "epoch").then(|| NamespaceId::in_suffix(rest))
}

/// Settings of the MFA method `id`, which has no suffix: clients expect a UUID.
pub fn mfa_method(namespace: &NamespaceId, id: &str) -> RowKey {
    by_name("mfa-method", namespace, id)
}
/// All MFA methods of a namespace.
pub fn mfa_methods(namespace: &NamespaceId) -> KeyPrefix {
    all(Scope::Shared, "mfa-method", namespace)
}
/// The login enforcement `name`: the logins that need a second factor.
pub fn mfa_enforcement(namespace: &NamespaceId, name: &str) -> RowKey {
    by_name("mfa-enforcement", namespace, name)
}
/// All login enforcements of a namespace.
pub fn mfa_enforcements(namespace: &NamespaceId) -> KeyPrefix {
    all(Scope::Shared, "mfa-enforcement", namespace)
}
/// TOTP key of an entity for an MFA method.
pub fn mfa_key(entity: &str, method: &str) -> RowKey {
    RowKey::new(Scope::Shared, format!("{}{method}", mfa_keys(entity).path))
}
/// All TOTP keys of an entity.
pub fn mfa_keys(entity: &str) -> KeyPrefix {
    below(Scope::Shared, "mfa-key", entity)
}
/// The period of the passcode that an entity used last with a method. Older passcodes are rejected.
pub fn mfa_used(entity: &str, method: &str) -> RowKey {
    RowKey::local(format!("{}{method}", below(Scope::Local, "mfa-used", entity).path))
}
/// Splits a path of [`mfa_used`] into entity and method.
pub fn split_mfa_used(path: &str) -> Option<(&str, &str)> {
    split_namespace(path)?.1.strip_prefix("identity/mfa-used/")?.split_once('/')
}
/// The request of a secondary that used the last passcode, so that the secondary can repeat its call.
pub fn mfa_used_by(entity: &str, method: &str) -> RowKey {
    RowKey::local(format!("{}{method}", below(Scope::Local, "mfa-used-by", entity).path))
}

/// An object of `identity/oidc`, by `kind` (`key`, `role`, `client` and others) and name.
pub fn oidc(namespace: &NamespaceId, kind: &str, name: &str) -> RowKey {
    row_in(Scope::Shared, namespace, &["identity/oidc-", kind, "/", name])
}
/// All objects of a kind in a namespace.
pub fn oidc_all(namespace: &NamespaceId, kind: &str) -> KeyPrefix {
    rows_in(Scope::Shared, namespace, &["identity/oidc-", kind, "/"].concat())
}
/// Rotation queue: the signing key `name` of a namespace other than root rotates at `due_ms`.
pub fn oidc_rotation(due_ms: u64, namespace: &NamespaceId, name: &str) -> RowKey {
    RowKey::shared(format!("{OIDC_ROTATIONS}{due_ms:016x}/{namespace}/{name}"))
}
/// The rotation queue, earliest first.
pub fn oidc_rotations() -> KeyPrefix {
    KeyPrefix::new(Scope::Shared, OIDC_ROTATIONS)
}
/// Splits a path of [`oidc_rotation`] into time, namespace and name.
pub fn split_oidc_rotation(path: &str) -> Option<(u64, NamespaceId, &str)> {
    let mut parts = path.strip_prefix(OIDC_ROTATIONS)?.splitn(3, '/');
    Some((u64::from_str_radix(parts.next()?, 16).ok()?, NamespaceId::new(parts.next()?), parts.next()?))
}

/// Identities that a changed row affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AffectedIdentity<'k> {
    /// One entity.
    Entity(&'k str),
    /// A group, and all its members.
    Group(&'k str),
    /// The entities of a [`bucket`].
    Bucket(u8),
    /// None: the row is an index.
    Nobody,
}

/// All rows that affect an identity: see [`affected_identity`].
pub fn resolved() -> [KeyPrefix; 7] {
    let every = |scope, kind: &str| all(scope, kind, &NamespaceId::ROOT);
    [
        every(Scope::Shared, "entity"),
        every(Scope::Shared, "merged"),
        every(Scope::Shared, "alias"),
        every(Scope::Local, "alias"),
        every(Scope::Shared, "membership"),
        every(Scope::Shared, "group"),
        every(Scope::Shared, "staged"),
    ]
}

/// Returns the identities that the row at `path` affects.
pub fn affected_identity(path: &str) -> AffectedIdentity<'_> {
    let below = split_namespace(path).and_then(|(_, rest)| rest.strip_prefix("identity/")?.split_once('/'));
    let Some((kind, rest)) = below else { return AffectedIdentity::Nobody };
    match kind {
        "entity" | "merged" | "alias" | "membership" => AffectedIdentity::Entity(rest.split('/').next().unwrap_or(rest)),
        "group" => AffectedIdentity::Group(rest),
        "staged" => {
            rest.split_once('/').and_then(|(bucket, _)| bucket.parse().ok()).map_or(AffectedIdentity::Nobody, AffectedIdentity::Bucket)
        }
        _ => AffectedIdentity::Nobody,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_of_the_root_namespace_have_their_stored_names() {
        let root = &NamespaceId::ROOT;
        for (key, expected) in [
            (mfa_method(root, "m"), "mfa-method/m"),
            (mfa_enforcement(root, "n"), "mfa-enforcement/n"),
            (mfa_key("e", "m"), "mfa-key/e/m"),
            (mfa_used("e", "m"), "mfa-used/e/m"),
            (mfa_used_by("e", "m"), "mfa-used-by/e/m"),
            (oidc(root, "config", ""), "oidc-config/"),
            (oidc(root, "key", "k"), "oidc-key/k"),
        ] {
            assert_eq!(key.path.strip_prefix(OWN), Some(expected));
        }
        assert_eq!(split_mfa_used(&mfa_used("e.kde12", "m").path), Some(("e.kde12", "m")));
    }

    #[test]
    fn a_changed_row_names_the_affected_identity() {
        for (key, expected) in [
            (entity("e"), AffectedIdentity::Entity("e")),
            (merged("e"), AffectedIdentity::Entity("e")),
            (alias(Scope::Local, "e", "a"), AffectedIdentity::Entity("e")),
            (membership("e", "g"), AffectedIdentity::Entity("e")),
            (group("g"), AffectedIdentity::Group("g")),
            (staged_members(7, "g"), AffectedIdentity::Bucket(7)),
            (member("g", "e"), AffectedIdentity::Nobody),
            (alias_name(Scope::Shared, &NamespaceId::ROOT, "up_1", "ann"), AffectedIdentity::Nobody),
            (RowKey::shared("sys/policy/acl/a"), AffectedIdentity::Nobody),
        ] {
            assert_eq!(affected_identity(&key.path), expected, "{key:?}");
            assert_eq!(resolved().iter().any(|rows| rows.contains(&key)), expected != AffectedIdentity::Nobody, "{key:?}");
        }
    }
}
