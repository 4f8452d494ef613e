//! Programs of earlier releases. `COFFER_RELEASED` and `COFFER_RELEASED_FAILOVER` select other ones.

use std::path::PathBuf;

/// Returns the program in `variable`, or else the one that `scripts/released.sh` has built from `commit`.
pub fn program_of(variable: &str, commit: &str) -> Option<PathBuf> {
    let built = coffer_testkit::cache().join(format!("released/coffer-{commit}"));
    std::env::var_os(variable).map(PathBuf::from).or_else(|| built.exists().then_some(built))
}

pub fn released() -> PathBuf {
    coffer_testkit::require("released", program_of("COFFER_RELEASED", "3a83311"))
}
