//! The versions of the API and of Coffer.

use std::sync::OnceLock;

/// The version of the Vault API that clients receive. They choose features by it.
pub const API_VERSION: &str = "2.0.1";

/// [`API_VERSION`] with the suffix that clients test for before they use features of Vault Enterprise.
pub const ENTERPRISE_API_VERSION: &str = "2.0.1+ent";

/// Begins the explanation in a 404 for a feature of Vault Enterprise, which is no missing object.
pub const MISSING_FEATURE: &str = "Unlike Vault Enterprise, Coffer has no";

/// The build date that clients receive.
pub const BUILD_DATE: &str = "2026-01-01T00:00:00Z";

const RELEASE_NUMBER: &str = env!("CARGO_PKG_VERSION");
static RELEASE: OnceLock<String> = OnceLock::new();

/// Returns Coffer's version, with the commit as build metadata if it is known: `0.2.0+17148a5`.
pub fn release() -> &'static str {
    RELEASE.get().map_or(RELEASE_NUMBER, String::as_str)
}

/// Adds the commit to [`release`]. As a constant of this crate, it would make each commit rebuild the workspace.
pub fn set_commit(commit: &str) {
    if !commit.is_empty() {
        RELEASE.get_or_init(|| format!("{RELEASE_NUMBER}+{commit}"));
    }
}
