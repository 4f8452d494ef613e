//! The shortest trial of a release. `make trial` runs the complete one.

use crate::release::jepsen::jepsen;
use crate::support::upgrade::program_of;

#[test]
fn applications_outlast_an_upgrade_an_undo_a_drill_and_a_replaced_site() {
    let released = coffer_testkit::require("released-failover", program_of("COFFER_RELEASED_FAILOVER", "73e40c8"));
    jepsen(&["trial", "--from", released.to_str().unwrap(), "--minutes", "1", "--applications", "6"]);
}
