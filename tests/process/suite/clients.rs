//! The test suites of client libraries, and Terraform.

use super::{run, script, succeeds};
use coffer_testkit::{require, require_programs};

#[track_caller]
fn run_client(name: &str) {
    require("netns", succeeds("unshare", &["--map-root-user", "--net", "true"]));
    run(script("scripts/clients.sh").arg(name));
}

#[test]
fn terraform_manages_its_resources() {
    require_programs("terraform", ["terraform"]);
    run_client("terraform");
}

#[test]
fn hvac_passes_in_a_namespace() {
    run_client("hvac-namespace");
}
