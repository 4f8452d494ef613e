//! Calls that only the primary serves, sent to a secondary.

use crate::support::TIMEOUT;
use crate::support::operations::{start_sites, url_of};
use crate::support::portable::{enable, log_in};
use coffer_testkit::wait_until;

#[test]
fn a_secondary_names_its_primary_and_the_command_line_finds_it() {
    let folder = tempfile::tempdir().unwrap();
    let sites = start_sites(folder.path(), [1, 1, 1], |_| {});
    let (primary, secondary) = (sites[0].active(), sites[1].active());
    enable(&sites);
    let token = log_in(primary);
    let args = ["write", "sys/replication/performance/primary/secondary-token", "id=sa"];
    wait_until("the secondary names its primary", TIMEOUT, || {
        secondary.coffer(&args, &[("VAULT_TOKEN", &token)]).1.contains(&url_of(primary))
    });
    let both = format!("{},{}", url_of(secondary), url_of(primary));
    let (code, output) = secondary.coffer(&args, &[("VAULT_TOKEN", &token), ("VAULT_ADDR", &both)]);
    assert!(code == 0 && output.contains("wrapping_token"), "{output}");
}
