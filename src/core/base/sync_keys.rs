//! Row keys of secrets sync. All rows are shared, and outside their namespaces: copies must be removed after a namespace is gone.
//!
//! `secret` is the id of a mount, a slash, and the path of a secret or a folder.

use coffer_types::{KeyPrefix, NamespaceId, RowKey, Scope};

/// Path prefix of all rows.
pub const OWN: &str = "sys/sync/";
/// Ends each path with a secret, so that a folder is a row like any other.
const END: char = '$';

fn rows(rest: &str) -> KeyPrefix {
    KeyPrefix::new(Scope::Shared, [OWN, rest].concat())
}

fn row_of(rows: &KeyPrefix, secret: &str) -> RowKey {
    RowKey::shared(format!("{}{secret}{END}", rows.path))
}

/// Returns what follows `rows` in the path of an association, a refusal or a mark.
pub fn split<'p>(rows: &KeyPrefix, path: &'p str) -> Option<&'p str> {
    path.strip_prefix(&rows.path)?.strip_suffix(END)
}

/// All rows.
pub fn all() -> KeyPrefix {
    rows("")
}
/// The settings of `sys/sync/config`.
pub fn config() -> RowKey {
    RowKey::shared("sys/sync/config")
}
/// A random id of the last theft of a site.
pub fn exposure() -> RowKey {
    RowKey::shared("sys/sync/exposure")
}
/// A destination.
pub fn destination(namespace: &NamespaceId, kind: &str, name: &str) -> RowKey {
    RowKey::shared(format!("{}{kind}/{name}", destinations_in(namespace).path))
}
/// The destinations of a namespace.
pub fn destinations_in(namespace: &NamespaceId) -> KeyPrefix {
    rows(&format!("destination/{namespace}/"))
}
/// The destinations of all namespaces.
pub fn destinations() -> KeyPrefix {
    rows("destination/")
}
/// Written with each new association, so that it conflicts with a change of its destination.
pub fn epoch(destination_id: &str) -> RowKey {
    RowKey::shared(format!("{OWN}epoch/{destination_id}"))
}
/// An association.
pub fn association(destination_id: &str, secret: &str) -> RowKey {
    row_of(&associations(destination_id), secret)
}
/// The associations of a destination.
pub fn associations(destination_id: &str) -> KeyPrefix {
    rows(&format!("association/{destination_id}/"))
}
/// The associations of all destinations.
pub fn all_associations() -> KeyPrefix {
    rows("association/")
}
/// The last check of an association.
pub fn check(destination_id: &str, secret: &str) -> RowKey {
    row_of(&checks(destination_id), secret)
}
/// The checks of a destination.
pub fn checks(destination_id: &str) -> KeyPrefix {
    rows(&format!("check/{destination_id}/"))
}
/// The reason why a destination has refused a secret.
pub fn refusal(destination_id: &str, secret: &str) -> RowKey {
    row_of(&refusals(destination_id), secret)
}
/// The refusals of a destination.
pub fn refusals(destination_id: &str) -> KeyPrefix {
    rows(&format!("refusal/{destination_id}/"))
}
/// The names of the copies of a secret, at a destination that has no paths.
pub fn copy(destination_id: &str, secret: &str) -> RowKey {
    row_of(&copies(destination_id), secret)
}
/// The names of all copies at a destination, by secret.
pub fn copies(destination_id: &str) -> KeyPrefix {
    rows(&format!("copy/{destination_id}/"))
}
/// The secret whose copy has a name. The name is hashed, because it may contain a field of the secret.
pub fn name(destination_id: &str, name: &str) -> RowKey {
    RowKey::shared(format!("{}{}", names(destination_id).path, blake3::hash(name.as_bytes())))
}
/// The names that are taken at a destination.
pub fn names(destination_id: &str) -> KeyPrefix {
    rows(&format!("name/{destination_id}/"))
}
/// Exists from a change of a secret until all its destinations have that change. Holds the time of the change.
pub fn mark(secret: &str) -> RowKey {
    row_of(&marks(), secret)
}
/// All marks.
pub fn marks() -> KeyPrefix {
    rows("mark/")
}
