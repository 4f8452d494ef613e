//! Terraform's Vault provider.

use crate::support::scripts::run_client;
use coffer_testkit::require_programs;

#[test]
fn terraform_manages_its_resources() {
    require_programs("terraform", ["terraform"]);
    run_client("terraform");
    // Afterwards, because both runs install the same programs.
    run_client("terraform --replace");
}
