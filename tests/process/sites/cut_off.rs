//! Applications with portable tokens at a site that reaches no other site.

use std::fs;
use std::path::Path;

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::support::agent::Agent;
use crate::support::failing_primary::{is_primary, start_sites};
use crate::support::portable::{add_app_role, log_in, lookup, new_secret_id, start_pair, text, token_in};
use crate::support::roles::TIMEOUT;
use crate::support::sync_replication::{CONFIG, check, put_eventually};
use coffer_testkit::cluster::performance::wait_until_equal;
use coffer_testkit::cluster::{Client, Cluster};
use coffer_testkit::{free_ports, wait_until};

fn start_strict_sites(folder: &Path) -> [Cluster; 3] {
    let sites = start_sites(folder);
    put_eventually(&sites[0].nodes[0], &sites[0].root, CONFIG, &json!({"portable": true}));
    sites
}

fn add_reusable_app_role(site: &Cluster) {
    add_app_role(site);
    put_eventually(site.active(), &site.token, "auth/approle/role/app", &json!({"secret_id_num_uses": 0}));
}

#[test]
fn a_primary_serves_a_token_with_an_unconfirmed_renewal_and_a_first_login() {
    let folder = tempfile::tempdir().unwrap();
    let sites = start_strict_sites(folder.path());
    let primary = sites.iter().find(|site| is_primary(site)).unwrap();
    let node = &primary.nodes[0];
    add_reusable_app_role(primary);
    let login = new_secret_id(primary);
    let token = log_in(node);

    sites.iter().filter(|site| site.nodes[0].port != node.port).for_each(|site| site.nodes[0].signal(Signal::SIGSTOP));
    assert!(node.put("auth/token/renew-self", &token, &json!({})).unwrap().0 >= 500);
    check(node.get("shared/old", &token), 200, "old");
    check(node.get("sys/internal/ui/mounts/shared/old", &token), 200, "kv");

    let response = node.put_ok("auth/approle/login", "", &login);
    assert!(response["warnings"].to_string().contains("local to this site"), "{response}");
    check(node.get("shared/old", &token_in(&response)), 200, "old");
}

#[test]
fn a_repeated_login_returns_its_token_only_once_that_is_confirmed() {
    let folder = tempfile::tempdir().unwrap();
    let sites = start_strict_sites(folder.path());
    let primary = sites.iter().find(|site| is_primary(site)).unwrap();
    let node = &primary.nodes[0];
    add_reusable_app_role(primary);
    let login = new_secret_id(primary);
    // Creates the entity, so that the next login writes only its token.
    node.put_ok("auth/approle/login", "", &login);
    let headers = [("X-Coffer-Idempotency-Key", "5f0c2a7e91d34b68a1c9e0f7")];
    let log_in = || node.call_with("PUT", "auth/approle/login", &headers, Some(&login));

    let signal_others = |signal| sites.iter().filter(|site| site.nodes[0].port != node.port).for_each(|site| site.nodes[0].signal(signal));
    signal_others(Signal::SIGSTOP);
    check(log_in(), 500, "not known");
    check(log_in(), 503, "no performance secondary has confirmed");

    signal_others(Signal::SIGCONT);
    wait_until("the login is confirmed", TIMEOUT, || log_in().is_some_and(|(status, _)| status == 200));
}

#[test]
fn an_unconfirmed_revocation_neither_blocks_the_list_nor_succeeds_when_repeated() {
    let folder = tempfile::tempdir().unwrap();
    let sites = start_strict_sites(folder.path());
    let primary = sites.iter().find(|site| is_primary(site)).unwrap();
    let (node, admin) = (&primary.nodes[0], &primary.token);
    put_eventually(node, admin, "sys/mounts/pki", &json!({"type": "pki"}));
    node.put_ok("pki/root/generate/internal", admin, &json!({"common_name": "root", "key_type": "ec"}));
    node.put_ok("pki/roles/web", admin, &json!({"allow_any_name": true, "key_type": "ec", "ttl": "1h"}));
    let issue = || text(&node.put_ok("pki/issue/web", admin, &json!({"common_name": "web"}))["data"]["serial_number"]).to_owned();
    let revoke = |serial: &str| node.put("pki/revoke", admin, &json!({"serial_number": serial})).unwrap().0;
    let is_listed = |serial: &str| {
        let list = pem::parse(node.text("pki/crl/pem", &[])).unwrap();
        hex::encode(list.contents()).contains(&serial.replace(':', ""))
    };
    let [confirmed, unconfirmed] = [issue(), issue()];
    assert_eq!(revoke(&confirmed), 200);

    let signal_others = |signal| sites.iter().filter(|site| site.nodes[0].port != node.port).for_each(|site| site.nodes[0].signal(signal));
    signal_others(Signal::SIGSTOP);
    assert!(revoke(&unconfirmed) >= 500);
    assert!(is_listed(&confirmed));
    assert_eq!(revoke(&unconfirmed), 503);

    signal_others(Signal::SIGCONT);
    wait_until("the revocation is confirmed", TIMEOUT, || revoke(&unconfirmed) == 200);
    wait_until("the list has it", TIMEOUT, || is_listed(&unconfirmed));
}

#[test]
fn a_proxy_logs_in_for_a_local_token_and_returns_to_a_portable_one() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = start_pair(folder.path());
    add_reusable_app_role(&first);
    let primary = first.active();
    put_eventually(primary, &first.root, CONFIG, &json!({"portable_max_staleness": "5s"}));
    fs::write(folder.path().join("role-id"), "app").unwrap();
    fs::write(folder.path().join("secret-id"), text(&new_secret_id(&first)["secret_id"])).unwrap();
    wait_until_equal(primary, second.active());
    let proxy = Client::new(&format!("127.0.0.1:{}", free_ports()));
    let config = format!(
        r#"vault {{ address = "http://{}" }}
        auto_auth {{
          method "approle" {{
            config = {{ role_id_file_path = "role-id", secret_id_file_path = "secret-id", remove_secret_id_file_after_reading = false }}
          }}
        }}
        api_proxy {{ use_auto_auth_token = "force" }}
        listener "tcp" {{ address = "{}" tls_disable = true }}"#,
        second.active().address,
        proxy.address
    );
    let _agent = Agent::start(folder.path(), &config);
    let has_token = |is_portable: bool| {
        let found = |(status, token): (u16, Value)| status == 200 && (token["data"]["portable"] == true) == is_portable;
        proxy.get("auth/token/lookup-self", "").is_some_and(found)
    };
    wait_until("the proxy has a portable token", TIMEOUT, || has_token(true));

    primary.signal(Signal::SIGSTOP);
    wait_until("the proxy has a local token", TIMEOUT, || has_token(false));
    check(proxy.get("shared/old", ""), 200, "old");

    primary.signal(Signal::SIGCONT);
    wait_until("the proxy has a portable token again", TIMEOUT, || has_token(true));
}

#[test]
fn a_revocation_by_prefix_warns_that_it_covers_only_local_leases() {
    let folder = tempfile::tempdir().unwrap();
    let [mut first, mut second] = start_pair(folder.path());
    add_app_role(&first);
    wait_until_equal(first.active(), second.active());
    second.nodes[0].kill();
    let token = token_in(&first.active().put_ok("auth/approle/login", "", &new_secret_id(&first)));
    assert_eq!(lookup(first.active(), &token).1["data"]["portable"], true);
    first.nodes[0].kill();
    second.restart(0, &first.keys);

    wait_until("the site has given up on its primary", TIMEOUT, || {
        let (status, response) = second.active().put("sys/leases/revoke-prefix/auth/approle", &second.token, &json!({})).unwrap();
        assert!(status >= 400 || response["warnings"].to_string().contains("only its local leases"), "{status} {response}");
        status == 200
    });
}

#[test]
fn waits_follow_the_failover_timeout() {
    let folder = tempfile::tempdir().unwrap();
    let mut sites = start_strict_sites(folder.path());
    let primary = sites.iter().position(is_primary).unwrap();
    let (node, admin) = (&sites[primary].nodes[0], &sites[primary].token);
    check(node.put(CONFIG, admin, &json!({"failover_timeout": "60s", "dry_run": true})), 200, "most clients time out");
    put_eventually(node, admin, CONFIG, &json!({"failover_timeout": "16s"}));
    let survivor = (primary + 1) % sites.len();
    check(sites[survivor].nodes[0].get("sys/ready", ""), 200, r#""failover_seconds":23"#);

    sites[primary].nodes[0].kill();
    let login = sites[survivor].nodes[0].put_ok("auth/userpass/login/tester", "", &json!({"password": "changeme"}));
    assert_eq!(lookup(&sites[survivor].nodes[0], &token_in(&login)).1["data"]["portable"], true, "{login}");
}
