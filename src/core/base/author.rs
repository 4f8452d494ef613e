//! A caller in the history and in jobs. Pure.

use coffer_barrier::Author;
use coffer_sdk::Caller;

const NAME_CHARS_MAX: usize = 128;
/// Metadata of a login that names its role.
const ROLE_NAME: &str = "role_name";

/// Returns the author of the changes that `caller` makes.
pub fn author_of(caller: &Caller) -> Author {
    Author {
        accessor: caller.accessor.as_ref().map(|accessor| accessor.as_str().to_owned()).unwrap_or_default(),
        entity_id: caller.entity_id.clone(),
        display_name: name_of(caller),
    }
}

/// Returns the display name, followed by the role: as in Vault, all tokens of an AppRole mount have one display name.
fn name_of(caller: &Caller) -> String {
    // A write that a secondary forwards has no token metadata, but its entity has that of the login.
    let role = match caller.entity.as_ref().map(|entity| entity.aliases.as_slice()) {
        Some([alias]) if caller.meta.is_empty() => alias.metadata.get(ROLE_NAME),
        _ => caller.meta.get(ROLE_NAME),
    };
    let suffix = role.into_iter().flat_map(|role| std::iter::once('-').chain(role.chars()));
    caller.display_name.chars().chain(suffix).take(NAME_CHARS_MAX).collect()
}
