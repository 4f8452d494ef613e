//! The versions of the API and of Coffer.

use std::sync::OnceLock;

use crate::Timestamp;

/// The version of the Vault API that clients receive. They choose features by it.
pub const API_VERSION: &str = "2.0.1";

/// [`API_VERSION`] with the suffix that clients test for before they use features of Vault Enterprise.
pub const ENTERPRISE_API_VERSION: &str = "2.0.1+ent";

/// Begins the explanation in a 404 for a feature of Vault Enterprise, which is no missing object.
pub const MISSING_FEATURE: &str = "Unlike Vault Enterprise, Coffer has no";

struct Build {
    release: &'static str,
    date: String,
}

static BUILD: OnceLock<Build> = OnceLock::new();

/// Returns Coffer's version with its commit: `NUMBER+COMMIT` for a release, and `NUMBER-dev+COMMIT` for any other build.
pub fn release() -> &'static str {
    BUILD.get().map_or(concat!(env!("CARGO_PKG_VERSION"), "-dev"), |build| build.release)
}

/// Reports whether this build is a release.
pub fn is_release() -> bool {
    !release().contains("-dev")
}

/// Returns the time of the commit, which keeps builds reproducible. Empty if the commit is unknown.
pub fn build_date() -> &'static str {
    BUILD.get().map_or("", |build| &build.date)
}

/// Sets the values of [`release`] and [`build_date`]. As constants of this crate, they would make each commit rebuild the workspace.
pub fn set_build(release: &'static str, commit_time: Option<Timestamp>) {
    BUILD.get_or_init(|| Build { release, date: commit_time.map(Timestamp::rfc3339).unwrap_or_default() });
}
