//! Parses each ACL policy, compiles it into rules, and authorizes requests.
//!
//! Parsing and deciding are pure. Only [`PolicyStore`] reads storage; it caches policies until their rows change.
//! Not here: authentication (`access::token`), which endpoints require `sudo` (each engine's endpoint table).

mod acl;
mod acl_cache;
pub(crate) mod builtin;
pub(crate) mod cache;
mod capability;
mod compiled;
mod explain;
mod factor;
mod folder;
mod layers;
mod parameters;
mod parse;
mod pattern;
mod permissions;
mod placeholders;
#[cfg(any(test, fuzzing))]
pub mod properties;
pub(crate) mod resultant;
mod rules;

pub use acl::{Acl, Decision};
pub use builtin::RESPONSE_WRAPPING;
pub use cache::PolicyStore;
pub use explain::Explanation;
pub use factor::Factor;
pub use parse::{Policy, PolicyError};
pub use permissions::CallerPermissions;

/// Normalizes policy names as they are stored: trimmed, in lower case, sorted, without blanks and duplicates. `root` replaces all others.
pub fn sanitize(names: Vec<String>) -> Vec<String> {
    let mut names: Vec<String> = names.iter().map(|name| name.trim().to_lowercase()).filter(|name| !name.is_empty()).collect();
    names.sort_unstable();
    names.dedup();
    if names.iter().any(|name| name == builtin::ROOT) { vec![builtin::ROOT.to_owned()] } else { names }
}
