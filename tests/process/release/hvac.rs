//! The test suite of the Python client hvac.

use crate::support::scripts::run_client;

#[test]
fn hvac_passes_in_a_namespace() {
    run_client("hvac-namespace");
}
