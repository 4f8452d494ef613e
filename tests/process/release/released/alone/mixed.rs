//! A set with the recommended settings whose sites run different releases: the requests that a secondary sends to its primary.

use serde_json::json;

use crate::support::operations::{protect, start_sites};
use crate::support::portable::{add_app_role, enable, log_in, lookup, new_secret_id, token_in, wait_until_invalid};
use crate::support::sync_replication::put_eventually;
use crate::support::upgrade::{released, upgrade_node};

#[test]
fn secondaries_may_be_of_the_last_release() {
    check_requests(&[1, 2]);
}

#[test]
fn the_primary_may_be_of_the_last_release() {
    check_requests(&[0]);
}

fn check_requests(earlier_sites: &[usize]) {
    let released = released();
    let folder = tempfile::tempdir().unwrap();
    let sites = start_sites(folder.path(), [1; 3], |node| node.program.clone_from(&released));
    protect(&sites, "10s");
    let Ok(mut sites) = <[_; 3]>::try_from(sites) else { panic!("there are three sites") };
    enable(&sites);
    add_app_role(&sites[0]);
    let keys = sites[0].keys.clone();
    for site in (0..3).filter(|site| !earlier_sites.contains(site)) {
        upgrade_node(&mut sites[site], 0, &keys);
    }
    let [primary, secondary, other] = &sites;
    put_eventually(secondary.active(), &log_in(secondary.active()), "shared/mixed", &json!({"v": "1"}));

    let login = new_secret_id(primary);
    let token = token_in(&secondary.active().must("POST", "auth/approle/login", "", &login).unwrap());
    assert_eq!(other.active().put("auth/approle/login", "", &login).unwrap().0, 400, "the secret ID is spent");
    let (_, entry) = lookup(other.active(), &token);
    assert_eq!(entry["data"]["portable"], true, "{entry}");
    assert_ne!(entry["data"]["entity_id"], "");

    other.active().must("POST", "auth/token/renew-self", &token, &json!({})).unwrap();
    other.active().put_ok("shared/mixed", &token, &json!({"v": "2"}));
    assert_eq!(primary.active().get("shared/mixed", &token).unwrap().1["data"]["v"], "2");
    secondary.active().put_ok("auth/token/revoke-self", &token, &json!({}));
    sites.iter().for_each(|site| wait_until_invalid(site.active(), &token));
}
