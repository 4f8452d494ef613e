//! A command succeeds only if all of its work is done, and prints nothing misleading.

use serde_json::json;

use crate::support::command::run;
use crate::support::roles::TIMEOUT;
use crate::support::undo::mark;
use coffer_testkit::cluster::performance::wait_until_equal;
use coffer_testkit::cluster::{Cluster, Set};
use coffer_testkit::wait_until;

#[test]
fn work_that_is_left_undone_is_a_failure() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "outcomes", 1);
    run(&cluster, "secrets enable -path=app kv-v2", 0);
    run(&cluster, "write app/config max_versions=1", 0);
    let first = cluster.active().put_ok("app/data/a/db", &cluster.root, &json!({"data": {"password": "1"}}));
    std::thread::sleep(std::time::Duration::from_millis(20));
    run(&cluster, "kv put app/a/db password=2", 0);
    let time = first["data"]["created_time"].as_str().unwrap();
    assert!(run(&cluster, &format!("kv restore -mount=app -time={time} a"), 2).contains("1 secret(s) are unchanged"));

    run(&cluster, "kv put app/b/db password=3", 0);
    let file = folder.path().join("agent.hcl");
    let output = run(&cluster, &format!("agent generate-config -type=env-template -path=app/* {}", file.display()), 1);
    assert!(output.contains("DB_PASSWORD") && !file.exists(), "{output}");
}

#[test]
fn input_that_is_probably_a_mistake_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "mistakes", 1);
    run(&cluster, "auth enable approle", 0);
    assert!(run(&cluster, "write auth/approle/role/r secret_id_num_use=1", 2).contains(r#"did you mean "secret_id_num_uses""#));
    run(&cluster, "read auth/approle/role/r", 2);
    assert!(run(&cluster, "write sys/replication/drill site=us dry-run=true", 2).contains("unknown parameters: dry-run"));

    run(&cluster, "auth enable userpass", 0);
    let file = folder.path().join("password");
    for (content, code, message) in [("", 1, "is empty"), ("p\n", 0, "part of the password")] {
        std::fs::write(&file, content).unwrap();
        assert!(run(&cluster, &format!("write auth/userpass/users/u password=@{}", file.display()), code).contains(message));
    }

    cluster.active().put_ok("sys/mounts/real", &cluster.root, &json!({"type": "kv", "description": "first\nfake/    kv"}));
    let listing = run(&cluster, "secrets list", 0);
    assert!(listing.contains("fake/") && !listing.lines().any(|line| line.starts_with("fake/")), "{listing}");
}

#[test]
fn a_secret_keeps_the_digits_of_its_numbers() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = Set::new(folder.path()).secondary("second").start();
    let file = folder.path().join("numbers.json");
    std::fs::write(&file, r#"{"p": 0.12345678901234567890123, "v": 1.10, "e": 1e3}"#).unwrap();
    run(&first, "secrets enable -path=v2 kv-v2", 0);
    run(&first, "kv put v2/patched a=b", 0);
    wait_until_equal(first.active(), second.active());
    for (cluster, verb, path) in [(&first, "put", "shared/a"), (&second, "put", "v2/a"), (&second, "patch", "v2/patched")] {
        run(cluster, &format!("kv {verb} {path} @{}", file.display()), 0);
        let values = ["p", "v", "e"].map(|field| run(&first, &format!("kv get -field={field} {path}"), 0));
        assert_eq!(values, ["0.12345678901234567890123", "1.10", "1e3"], "{path}");
    }
}

#[test]
fn restrictions_hold_from_the_start_or_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "restricted", 1);
    let (node, root) = (cluster.active(), &cluster.root);
    let policy = r#"path "kv/{{identity.entity.nmae}}" { capabilities = ["deny"] }"#;
    let (status, response) = node.put("sys/policies/acl/typo", root, &json!({ "policy": policy })).unwrap();
    assert!(status == 400 && response.to_string().contains("would restrict nothing"), "{response}");
    assert!(run(&cluster, "secrets enable -seal-wrap kv", 0).contains("-seal-wrap has no effect"));

    run(&cluster, "auth enable approle", 0);
    for role in ["ci", "other"] {
        run(&cluster, &format!("write auth/approle/role/{role} role_id={role} bind_secret_id=false token_bound_cidrs=127.0.0.1"), 0);
    }
    let log_in = |role: &str| node.put("auth/approle/login", "", &json!({ "role_id": role })).unwrap().0;
    assert_eq!(["ci", "ci", "other"].map(log_in), [200; 3]);
    run(&cluster, "write sys/quotas/lease-count/ci path=auth/approle role=ci max_leases=3", 0);
    assert_eq!(["ci", "ci", "other"].map(log_in), [200, 429, 200]);

    run(&cluster, "audit enable file file_path=discard filter=mount_type==pki", 0);
    run(&cluster, "kv put kv/unselected a=b", 0);
    assert!(std::fs::read_to_string(node.folder().join("audit-last-resort.log")).unwrap().contains("kv/unselected"));
    wait_until("the finding", TIMEOUT, || node.coffer(&["health"], &[("VAULT_TOKEN", root)]).1.contains("have a filter"));
}

#[test]
fn an_unknown_key_stops_a_new_server_and_is_a_finding_of_one_with_data() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(folder.path(), "typo", 1);
    let file = folder.path().join("new.hcl");
    let listener = "listener \"tcp\" {\naddress = \"127.0.0.1:0\"\ntls_disable = true\nchroot_namespac = \"a\"\n}";
    std::fs::write(&file, format!("storage \"raft\" {{ path = {:?} }}\ncache_size = 1\n{listener}", folder.path().join("new"))).unwrap();
    let output = run(&cluster, &format!("server -config={}", file.display()), 1);
    assert!(output.contains("new.hcl:6: unknown key chroot_namespac: did you mean chroot_namespace?"), "{output}");

    let template = "auto_auth { method \"token_file\" { config { token_file_path = \"t\" } } }\ntemplate {\ncontents = \"a\"\ndestination = \"b\"\nperm = \"0600\"\n}";
    std::fs::write(&file, template).unwrap();
    assert!(run(&cluster, &format!("agent -test-verify-only -config={}", file.display()), 1).contains("did you mean perms?"));

    let keys = cluster.keys.clone();
    cluster.nodes[0].kill();
    cluster.nodes[0].configure("disable_mlock", "log_levle = \"warn\"\ndisable_mlock");
    cluster.restart(0, &keys);
    let health = || cluster.active().coffer(&["health"], &[("VAULT_TOKEN", &cluster.root)]);
    wait_until("the finding", TIMEOUT, || matches!(health(), (3, text) if text.contains("log_levle at ")));
}

#[test]
fn an_undo_keeps_later_labels_and_makes_room_for_its_job() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "labels", 1);
    let (node, root) = (cluster.active(), &cluster.root);
    for line in ["write sys/config/history retention=1h", "secrets enable -path=app kv-v2", "kv put app/db password=right"] {
        run(&cluster, line, 0);
    }
    let from = mark();
    let script = node.put_ok("auth/token/create", root, &json!({}))["auth"].take();
    node.put_ok("app/data/db", script["client_token"].as_str().unwrap(), &json!({ "data": { "password": "wrong" } }));
    run(&cluster, "kv metadata patch -custom-metadata=owner=ann app/db", 0);
    let undo = json!({ "from": from, "job": true, "dry_run": true });
    (0..105).for_each(|_| drop(node.put_ok("sys/history/undo", root, &undo)));
    run(&cluster, &format!("undo -from={from} -accessor={}", script["accessor"].as_str().unwrap()), 0);
    let secret = node.get("app/data/db", root).unwrap().1["data"].take();
    assert_eq!((&secret["data"]["password"], &secret["metadata"]["custom_metadata"]), (&json!("right"), &json!({ "owner": "ann" })));
    let jobs = || node.get("sys/jobs?list=true", root).unwrap().1["data"]["keys"].as_array().unwrap().len();
    wait_until("the oldest jobs are deleted", TIMEOUT, || jobs() == 100);
}

#[test]
fn an_audit_file_rotates_and_a_failed_reload_is_a_finding() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "rotating", 1);
    let file = folder.path().join("audit.log");
    run(&cluster, &format!("audit enable file file_path={} log_raw=true rotate_bytes=1MiB rotate_max_files=2", file.display()), 0);
    run(&cluster, "secrets enable kv", 0);
    (0..12).for_each(|_| drop(cluster.active().put_ok("kv/a", &cluster.root, &json!({ "v": "x".repeat(200_000) }))));
    let size = |suffix: &str| std::fs::metadata(format!("{}{suffix}", file.display())).ok().map(|metadata| metadata.len() <= 1 << 20);
    assert_eq!(["", ".1", ".2", ".3"].map(size), [Some(true), Some(true), Some(true), None]);

    for (from, to, code) in [("disable_mlock", "} disable_mlock", 3), ("} disable_mlock", "disable_mlock", 0)] {
        cluster.nodes[0].configure(from, to);
        cluster.nodes[0].signal(nix::sys::signal::Signal::SIGHUP);
        let health = || cluster.active().coffer(&["health"], &[("VAULT_TOKEN", &cluster.root)]);
        wait_until(
            "the finding follows the file",
            TIMEOUT,
            || matches!(health(), (actual, text) if actual == code && text.contains("could not reload") == (code == 3)),
        );
    }
}
