//! Moves in each engine with the rows that Vault has written: with default settings, and in mounts `…-full` with others.

use crate::ALL;
use crate::test_backup::{MovedMount, check_differences, recorded_mounts};

/// Moves in the recorded mount `name`.
pub fn move_in(name: &str) -> MovedMount {
    recorded_mounts("engines")[name].move_in(ALL)
}

#[tokio::test]
async fn each_setting_is_carried_or_reported() {
    check_differences("engines", ALL).await;
}
