//! Tokens that are valid at every site.

use std::thread;

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::support::portable::{
    add_app_role, enable, log_in, log_in_with_key, lookup, new_secret_id, promote, revoke_and_sweep, start_pair, text, token_in,
    wait_until_invalid,
};
use crate::support::roles::TIMEOUT;
use crate::support::sync_replication::{CONFIG, check, put_eventually};
use coffer_testkit::cluster::performance::{activate, replication_put, start_primary, wait_for_login, wait_until_equal};
use coffer_testkit::cluster::{Client, Cluster, Set};
use coffer_testkit::wait_until;

fn wrap(node: &Client, token: &str, path: &str) -> String {
    let (_, response) = node.call_with("GET", path, &[("X-Vault-Token", token), ("X-Vault-Wrap-TTL", "1h")], None).unwrap();
    text(&response["wrap_info"]["token"])
}

/// Sends `call` three times to each node at once, and returns the number of successes.
fn race(nodes: [&Client; 2], call: impl Fn(&Client) -> Option<(u16, Value)> + Sync) -> usize {
    thread::scope(|scope| {
        let threads = Vec::from_iter(nodes.repeat(3).into_iter().map(|node| scope.spawn(|| call(node))));
        threads.into_iter().filter_map(|thread| thread.join().unwrap()).filter(|(code, _)| *code == 200).count()
    })
}

#[test]
fn a_token_outlives_its_site_with_its_children_cubbyhole_and_wrapped_responses() {
    let folder = tempfile::tempdir().unwrap();
    let mut sites = [start_primary(folder.path()), Cluster::start(folder.path(), "second", 3)];
    sites[1].token = activate(sites[0].active(), &sites[0].root, &sites[1], "second");
    enable(&sites);
    let [first, second] = &mut sites;
    let (a, b) = (&first.nodes[0], second.standby());
    let token = log_in(a);
    let child = token_in(&b.put_ok("auth/token/create", &token, &json!({})));
    let batch = token_in(&b.put_ok("auth/token/create", &token, &json!({"type": "batch"})));
    b.put_ok("cubbyhole/note", &child, &json!({"v": "mine"}));
    check(a.get("cubbyhole/note", &child), 200, "mine");
    check(a.get("shared/old", &batch), 200, "old");
    check(a.put("auth/token/create", &token, &json!({"id": "chosen"})), 400, "create an orphan");
    let wrapped = wrap(a, &token, "shared/old");
    let accessor = text(&lookup(a, &token).1["data"]["accessor"]);
    check(b.call("LIST", "auth/token/accessors", &second.token, None), 200, &accessor);
    wait_until_equal(a, b);

    first.nodes[0].kill();
    replication_put(b, &token, "secondary/promote", &json!({"force": true}));
    put_eventually(b, &token, "auth/token/renew-self", &json!({}));
    check(b.get("cubbyhole/note", &child), 200, "mine");
    check(b.put("sys/wrapping/unwrap", &wrapped, &json!({})), 200, "old");
    b.put_ok("auth/token/revoke-accessor", &second.token, &json!({ "accessor": accessor }));
    assert_eq!([&token, &child, &batch].map(|token| lookup(b, token).0), [403; 3]);
}

#[test]
fn uses_are_counted_once_for_all_sites() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = start_pair(folder.path());
    let nodes: [&Client; 2] = [&first.nodes[0], &second.nodes[0]];
    let token = log_in(nodes[1]);
    let limited = token_in(&nodes[1].put_ok("auth/token/create", &token, &json!({"num_uses": 3})));
    nodes[1].put_ok("shared/forwarded", &limited, &json!({"v": "1"}));
    assert_eq!(race(nodes, |node| node.get("shared/old", &limited)), 2);
    let wrapped = wrap(nodes[1], &token, "shared/old");
    assert_eq!(race(nodes, |node| node.put("sys/wrapping/unwrap", &wrapped, &json!({}))), 1);
    add_app_role(&second);
    let login = new_secret_id(&second);
    assert_eq!(race(nodes, |node| node.put("auth/approle/login", "", &login)), 1);
}

#[test]
fn sites_that_spend_the_same_uses_have_no_conflicts() {
    const USES_PER_SITE: usize = 30;
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = start_pair(folder.path());
    let nodes: [&Client; 2] = [&first.nodes[0], &second.nodes[0]];
    let uses = 2 * USES_PER_SITE + 2;
    add_app_role(&second);
    put_eventually(second.active(), &second.token, "auth/approle/role/app", &json!({ "secret_id_num_uses": uses }));
    let login = new_secret_id(&second);
    let limited = token_in(&nodes[1].put_ok("auth/token/create", &log_in(nodes[1]), &json!({ "num_uses": uses })));
    // The first login creates the entity.
    nodes[1].put_ok("auth/approle/login", "", &new_secret_id(&second));

    let commits = || nodes[1].metric("coffer_portable_commits_total").unwrap();
    let before = commits();
    thread::scope(|scope| {
        for node in nodes {
            scope.spawn(|| (0..USES_PER_SITE).for_each(|_| check(node.get("shared/old", &limited), 200, "old")));
            scope.spawn(|| (0..USES_PER_SITE).for_each(|_| check(node.put("auth/approle/login", "", &login), 200, "client_token")));
        }
    });
    assert_eq!(commits() - before, 2.0 * USES_PER_SITE as f64, "each use takes one commit");
    assert_eq!(race(nodes, |node| node.get("shared/old", &limited)), 2);
    assert_eq!(race(nodes, |node| node.put("auth/approle/login", "", &login)), 2);
}

#[test]
fn a_repeated_login_gets_the_same_token_and_a_repeated_write_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = start_pair(folder.path());
    let (a, b) = (&first.nodes[0], &second.nodes[0]);
    add_app_role(&second);
    let login = new_secret_id(&second);
    let log_in = |node: &Client, key| node.call_with("PUT", "auth/approle/login", &[("X-Coffer-Idempotency-Key", key)], Some(&login));
    check(log_in(b, "short"), 400, "at least 22");
    let token = token_in(&log_in(b, "5f0c2a7e91d34b68a1c9e0f7").unwrap().1);
    check(log_in(a, "5f0c2a7e91d34b68a1c9e0f7"), 200, &token);
    check(log_in(a, "0000000000000000000000000"), 400, "invalid");

    let repeat = |method, path| b.call_with(method, path, &[("X-Vault-Token", &token), ("X-Coffer-Repeated", "true")], Some(&json!({})));
    check(repeat("GET", "shared/old"), 200, "old");
    check(repeat("PUT", "auth/token/renew-self"), 200, &token);
    check(repeat("PUT", "auth/token/create"), 500, "not repeated");
    check(repeat("DELETE", "shared/old"), 500, "not repeated");
    check(a.get("shared/old", &token), 200, "old");
}

#[test]
fn a_repeated_login_never_recreates_a_revoked_token() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = start_pair(folder.path());
    let (a, b) = (first.active(), second.active());
    add_app_role(&second);
    put_eventually(a, &first.root, "auth/approle/role/app", &json!({"secret_id_num_uses": 5}));
    for (path, login) in [("auth/userpass/login/tester", json!({"password": "changeme"})), ("auth/approle/login", new_secret_id(&second))] {
        let token = token_in(&log_in_with_key(b, path, &login).unwrap().1);
        check(log_in_with_key(a, path, &login), 200, &token);
        revoke_and_sweep(&first, &token);
        wait_until_invalid(b, &token);
        let repetitions = [b, a].map(|node| log_in_with_key(node, path, &login));
        assert_eq!([a, b].map(|node| lookup(node, &token).0), [403; 2], "{path}");
        repetitions.into_iter().for_each(|response| check(response, 400, "no longer valid"));
    }
}

#[test]
fn a_site_that_is_cut_off_stops_accepting_portable_tokens_and_issues_local_ones() {
    let folder = tempfile::tempdir().unwrap();
    let [mut first, mut second] = start_pair(folder.path());
    put_eventually(first.active(), &first.root, CONFIG, &json!({"portable_max_staleness": "10s"}));
    let known = log_in(second.active());
    let password = json!({"password": "changeme"});
    for (scope, status_at_primary) in [("local", 403), ("portable", 200)] {
        let user = json!({"password": "changeme", "token_scope": scope});
        put_eventually(second.active(), &known, &format!("auth/userpass/users/{scope}"), &user);
        let token = token_in(&second.active().put_ok(&format!("auth/userpass/login/{scope}"), "", &password));
        assert_eq!(lookup(first.active(), &token).0, status_at_primary);
    }
    second.nodes[0].kill();
    let unknown = log_in(first.active());
    first.nodes[0].kill();
    second.restart(0, &first.keys);

    let b = second.active();
    check(Some(lookup(b, &unknown)), 412, "use another site");
    check(b.put("auth/token/revoke", &second.token, &json!({ "token": unknown })), 412, "use another site");
    check(Some(lookup(b, &known)), 503, "portable_max_staleness is 10s");
    check(b.get("sys/ready/portable", ""), 503, "has no primary");
    check(b.get("sys/ready", ""), 200, "true");
    check(b.put("auth/userpass/login/portable", "", &password), 503, "token_scope is portable");
    let response = b.put_ok("auth/userpass/login/tester", "", &password);
    assert!(response["warnings"].to_string().contains("local to this site"), "{response}");
    check(b.get("shared/old", &token_in(&response)), 200, "old");

    promote(&second);
    assert_eq!((lookup(b, &known).0, lookup(b, &unknown).0), (200, 403));
}

#[test]
fn a_filtered_site_gets_no_token_or_wrapped_response_of_what_it_lacks() {
    let folder = tempfile::tempdir().unwrap();
    let sites: [Cluster; 2] = Set::new(folder.path()).filtered("second", "hidden/").start();
    let (a, b, root) = (&sites[0].nodes[0], &sites[1].nodes[0], &sites[0].root);
    a.put_ok("hidden/x", root, &json!({"v": "hidden"}));
    a.put_ok("sys/auth/staff", root, &json!({"type": "userpass"}));
    a.put_ok("auth/staff/users/ann", root, &json!({"password": "p", "policies": "superuser"}));
    for namespace in ["eu", "all"] {
        a.put_ok(&format!("sys/namespaces/{namespace}"), root, &json!({}));
    }
    replication_put(a, root, "primary/paths-filter/second", &json!({"mode": "deny", "paths": "hidden/,auth/staff/,eu/"}));
    enable(&sites);

    let token = log_in(b);
    let of_staff = token_in(&a.put_ok("auth/staff/login/ann", "", &json!({"password": "p"})));
    let create = |path, creator| token_in(&a.put_ok(path, creator, &json!({"policies": "default"})));
    for hidden in [create("auth/token/create-orphan", &of_staff), create("eu/auth/token/create", &token), of_staff.clone()] {
        assert_eq!((lookup(a, &hidden).0, lookup(b, &hidden).0), (200, 403));
    }
    assert_eq!(lookup(b, &create("all/auth/token/create-orphan", root)).0, 200);
    check(b.put("sys/wrapping/unwrap", &wrap(a, &token, "hidden/x"), &json!({})), 400, "not valid");
    check(b.put("sys/wrapping/unwrap", &wrap(a, &token, "shared/old"), &json!({})), 200, "old");
    for prefix in ["auth/staff", "hidden"] {
        let list = |node: &Client| node.call("LIST", &format!("sys/leases/lookup/{prefix}"), &token, None).unwrap().0;
        assert_eq!((list(a), list(b)), (200, 404), "{prefix}");
    }
}

#[test]
fn orphan_batch_tokens_need_no_setting_and_stay_valid_at_home_when_their_key_is_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second, third] = Set::new(folder.path()).secondary("second").secondary("third").start();
    let create =
        |site: &Cluster, path| token_in(&site.active().put_ok(path, &site.token, &json!({"type": "batch", "policies": "default"})));
    let statuses = |token: &str| [&first, &second].map(|site| lookup(site.active(), token).0);
    let orphan = create(&second, "auth/token/create-orphan");
    assert_eq!(statuses(&orphan), [200, 200]);
    assert_eq!(statuses(&create(&second, "auth/token/create")), [403, 200]);

    replication_put(first.active(), &first.root, "primary/revoke-secondary", &json!({"id": "third", "replace_batch_token_key": true}));
    wait_until_equal(first.active(), second.active());
    assert_eq!(statuses(&create(&third, "auth/token/create-orphan")), [403, 403]);
    assert_eq!(statuses(&orphan), [403, 200]);
    assert_eq!(statuses(&create(&first, "auth/token/create-orphan")), [200, 200]);
}

#[test]
fn the_setting_has_exceptions_and_turning_it_off_invalidates_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = start_pair(folder.path());
    let (a, b, root) = (&first.nodes[0], &second.nodes[0], &first.root);
    a.put_ok("sys/mounts/own", root, &json!({"type": "kv", "local": true}));
    check(a.put(CONFIG, root, &json!({"mount_portable": {"own/": true}})), 400, "no shared mount");
    check(a.put(CONFIG, root, &json!({"mount_portable": {"shared/": "maybe"}})), 400, "true or false");
    check(a.put(CONFIG, root, &json!({"portable_max_staleness": 0})), 400, "at least 3s");
    let (_, topology) = b.coffer(&["replication", "topology"], &[("VAULT_TOKEN", &second.token)]);
    assert!(topology.contains("local tokens 1, local leases 0, local mounts own/"), "{topology}");

    let token = log_in(b);
    for setting in [json!({"mount_portable": {"auth/userpass/": false}}), json!({"portable": false, "mount_portable": {}})] {
        put_eventually(b, &token, CONFIG, &setting);
        assert_eq!(lookup(a, &wait_for_login(b)).0, 403, "{setting}");
        b.put_ok("auth/token/renew-self", &token, &json!({}));
    }
    b.put_ok("sys/leases/revoke-prefix/auth/userpass/login", &second.token, &json!({}));
    wait_until_invalid(a, &token);
}

#[test]
fn a_lease_count_quota_counts_the_portable_tokens_of_all_sites() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = start_pair(folder.path());
    let (a, b) = (&first.nodes[0], &second.nodes[0]);
    add_app_role(&second);
    let log_in = |node: &Client| node.put("auth/approle/login", "", &new_secret_id(&second));
    let token = token_in(&log_in(a).unwrap().1);
    let quota = "sys/quotas/lease-count/apps";
    b.put_ok(quota, &second.token, &json!({"path": "auth/approle/", "max_leases": 2}));
    wait_until("the secondary counts", TIMEOUT, || b.get(quota, &second.token).unwrap().1["data"]["counter"] == 1);
    check(log_in(b), 200, "client_token");
    check(log_in(a), 429, "quota exceeded");
    check(log_in(b), 429, "quota exceeded");
    a.put_ok("auth/token/revoke-self", &token, &json!({}));
    check(log_in(b), 200, "client_token");
}

#[test]
fn a_site_that_is_behind_accepts_a_new_secret_id() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = start_pair(folder.path());
    add_app_role(&first);
    let (primary, secondary) = (first.active(), second.active());
    log_in(secondary);
    secondary.signal(Signal::SIGSTOP);
    for n in 0..20 {
        primary.put_ok(&format!("shared/backlog-{n}"), &first.root, &json!({ "v": "v".repeat(100_000) }));
    }
    let secret_id = primary.put_ok("auth/approle/role/app/secret-id", &first.root, &json!({}))["data"]["secret_id"].take();
    secondary.signal(Signal::SIGCONT);
    let login = json!({"role_id": "app", "secret_id": secret_id});
    secondary.put_ok("auth/approle/login", "", &login);
    assert_eq!(secondary.put("auth/approle/login", "", &login).unwrap().0, 400);
}

#[test]
fn an_unfiltered_secondary_confirms_its_own_logins() {
    let folder = tempfile::tempdir().unwrap();
    let sites = Set::new(folder.path()).secondary("second").filtered("edge", "payroll/").start();
    enable(&sites);
    let [first, second, edge] = &sites;
    let waits = || first.active().metric("coffer_replication_sync_wait_count").unwrap_or_default();
    let has_waited = |site: &Cluster| {
        let before = waits();
        log_in(site.active());
        waits() > before
    };
    wait_until("a login takes one round trip", TIMEOUT, || !has_waited(second));
    assert!(has_waited(edge));
    put_eventually(first.active(), &first.root, CONFIG, &json!({"durability": "sync-strict"}));
    wait_until("a login takes one round trip at sync-strict", TIMEOUT, || !has_waited(second));
    assert!(has_waited(edge));
}

#[test]
fn concurrent_first_logins_at_a_secondary_spend_each_use_once_and_create_one_entity() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = &start_pair(folder.path());
    let role = json!({"role_id": "app", "secret_id_num_uses": 10});
    for (path, body) in
        [("sys/namespaces/team", json!({})), ("team/sys/auth/approle", json!({"type": "approle"})), ("team/auth/approle/role/app", role)]
    {
        put_eventually(first.active(), &first.root, path, &body);
    }
    let created = first.active().put_ok("team/auth/approle/role/app/secret-id", &first.root, &json!({}));
    let login = json!({"role_id": "app", "secret_id": created["data"]["secret_id"]});
    wait_until_equal(first.active(), second.active());

    let node: &Client = second.active();
    let responses = thread::scope(|scope| {
        let threads = Vec::from_iter((0..16).map(|_| scope.spawn(|| node.put("team/auth/approle/login", "", &login).unwrap())));
        Vec::from_iter(threads.into_iter().map(|thread| thread.join().unwrap()))
    });
    let (accepted, rejected): (Vec<_>, Vec<_>) = responses.into_iter().partition(|(code, _)| *code == 200);
    assert!(accepted.len() == 10 && rejected.iter().all(|(code, _)| [400, 403].contains(code)), "{rejected:?}");
    let (_, entities) = first.active().get("team/identity/entity/id?list=true", &first.root).unwrap();
    for (_, response) in &accepted {
        let (_, token) = lookup(first.active(), &token_in(response));
        assert_eq!(json!([token["data"]["entity_id"]]), entities["data"]["keys"], "{token}");
    }
}

#[test]
fn the_command_line_names_the_sites_that_miss_a_revocation() {
    let folder = tempfile::tempdir().unwrap();
    let mut sites = Set::new(folder.path()).secondary("second").secondary("third").start();
    enable(&sites);
    let [first, second, third] = &mut sites;
    let wait_for_warning = |site: &str| {
        wait_until(&format!("a revocation names {site}"), TIMEOUT, || {
            let token = log_in(second.active());
            let (_, output) = second.active().coffer(&["token", "revoke", "-self"], &[("VAULT_TOKEN", &token)]);
            output.contains("These sites are late or not connected") && output.contains(site)
        });
    };
    third.nodes[0].kill();
    wait_for_warning("third");
    first.nodes[0].kill();
    promote(second);
    wait_for_warning("first");
}
