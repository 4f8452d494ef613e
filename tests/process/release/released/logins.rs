//! Portable tokens in a set whose sites run the released build and this one.

use std::path::Path;

use serde_json::{Value, json};

use crate::support::portable::{
    add_app_role, enable, log_in, log_in_with_key, lookup, new_secret_id, revoke_and_sweep, token_in, wait_until_invalid,
};
use crate::support::sync_replication::check;
use crate::support::upgrade::released;
use coffer_testkit::cluster::performance::{activate, enable_primary, wait_until_equal};
use coffer_testkit::cluster::{Cluster, Node};

/// Returns a primary and its secondary. The site `released_site` runs the released build.
fn start_mixed_pair(folder: &Path, released_site: usize) -> [Cluster; 2] {
    let mut sites = ["first", "second"].map(|name| Cluster::start_with(folder, name, 1, |node| node.program = released()));
    enable_primary(&sites[0], &json!({}));
    sites[1].token = activate(sites[0].active(), &sites[0].root, &sites[1], "second");
    enable(&sites);
    let keys = sites[0].keys.clone();
    let upgraded = &mut sites[1 - released_site];
    upgraded.nodes[0].kill();
    upgraded.nodes[0].program = coffer_testkit::cluster::program();
    upgraded.restart(0, &keys);
    enable(&sites);
    sites
}

#[test]
fn either_build_serves_the_repetition_of_a_login_at_the_other() {
    for released_site in [0, 1] {
        let folder = tempfile::tempdir().unwrap();
        let sites = start_mixed_pair(folder.path(), released_site);
        let (old, new) = (sites[released_site].active(), sites[1 - released_site].active());
        let admin = log_in(sites[1].active());
        sites[1].active().put_ok("sys/policies/acl/forwarded", &admin, &json!({"policy": "# empty"}));
        add_app_role(&sites[1]);
        let repeat = |[from, to]: [&Node; 2], path: &str, login: Value| {
            let token = token_in(&log_in_with_key(from, path, &login).unwrap().1);
            wait_until_equal(sites[0].active(), sites[1].active());
            (token, log_in_with_key(to, path, &login))
        };
        for nodes in [[old, new], [new, old]] {
            let (token, repetition) = repeat(nodes, "auth/approle/login", new_secret_id(&sites[1]));
            check(repetition, 200, &token);
        }

        let (path, login) = ("auth/userpass/login/tester", json!({"password": "changeme"}));
        let (of_old, repetition) = repeat([old, new], path, login.clone());
        check(repetition, 200, &of_old);
        revoke_and_sweep(&sites[0], &of_old);
        wait_until_invalid(new, &of_old);
        let of_new = token_in(&log_in_with_key(new, path, &login).unwrap().1);
        assert_eq!([lookup(new, &of_old).0, lookup(old, &of_new).0], [403, 200]);

        revoke_and_sweep(&sites[0], &of_new);
        wait_until_invalid(old, &of_new);
        check(log_in_with_key(old, path, &login), 200, "client_token");
        assert_eq!(lookup(old, &of_new).0, 403);
    }
}
