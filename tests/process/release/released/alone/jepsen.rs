//! The shortest trial of a release. `make trial` runs the complete one.

use crate::release::jepsen::jepsen;
use crate::support::upgrade::released;

#[test]
fn applications_outlast_an_upgrade_an_undo_a_drill_and_a_replaced_site() {
    let released = released();
    jepsen(&["trial", "--from", released.to_str().unwrap(), "--minutes", "1", "--applications", "6"]);
}
