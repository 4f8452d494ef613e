//! The id of a portable token, accessor or lease ends in the id of its *home mount*: `RANDOM_MOUNT[.NAMESPACE]`. So an id gives the scope
//! of its rows, and a row key gives the mount by which paths filters select it.

use coffer_types::{NamespaceId, Scope};

/// Home mount of tokens that derive from no login. Only their namespace can be filtered.
pub const NO_MOUNT: &str = "00000000-0000-0000-0000-000000000000";

fn is_uuid(text: &str) -> bool {
    let is_valid = |(at, byte): (usize, u8)| if matches!(at, 8 | 13 | 18 | 23) { byte == b'-' } else { byte.is_ascii_hexdigit() };
    text.len() == 36 && text.bytes().enumerate().all(is_valid)
}

/// Returns an id in `namespace`, which is portable if it has a `home_mount`.
pub fn new_id(random: &str, home_mount: Option<&str>, namespace: &NamespaceId) -> String {
    namespace.add_suffix(home_mount.map_or_else(|| random.to_owned(), |mount_id| format!("{random}_{mount_id}")))
}

/// Returns the home mount of an id; `None` if it is local.
pub fn home_mount(id: &str) -> Option<&str> {
    let (_, suffix) = id.rsplit_once('_').filter(|(_, suffix)| !suffix.contains('/'))?;
    suffix.split('.').next().filter(|mount_id| is_uuid(mount_id))
}

/// Reports whether `id` is that of a portable token, accessor or lease.
pub fn is_portable(id: &str) -> bool {
    home_mount(id).is_some()
}

/// Returns the scope of the rows of a token key, an accessor or a lease id.
pub fn scope_of(id: &str) -> Scope {
    if is_portable(id) { Scope::Shared } else { Scope::Local }
}
