//! A complete move from a real OpenBao server, as `docs/tasks/move-in.md` describes it: clients write until the old server is sealed, continue on the
//! new cluster, and miss no write.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use serde_json::{Value, json};

use crate::support::TIMEOUT;
use crate::support::migrate::data;
use crate::support::openbao::{program, start};
use coffer_testkit::cluster::Node;
use coffer_testkit::cluster::database::{new_user, set_up};
use coffer_testkit::{Postgres, free_ports, wait_until};

const COUNTER: &str = "secret/data/app/counter";

/// Logs in with the role ID and secret ID of an application.
fn log_in(server: &Node, ids: &Value) -> Option<String> {
    let (_, login) = server.put("auth/approle/login", "", ids)?;
    login["auth"]["client_token"].as_str().map(str::to_owned)
}

/// Stops the clients, also after a failed check.
struct StopGuard<'d>(&'d AtomicBool);

impl Drop for StopGuard<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn a_server_moves_while_clients_write() {
    let (program, database) = (program(), Postgres::start());
    database.create_manager();
    let folder = tempfile::tempdir().unwrap();
    let (mut old, keys, root) = start(folder.path(), program);
    old.put_ok("sys/mounts/secret", &root, &json!({ "type": "kv", "options": { "version": "2" } }));
    old.put_ok("sys/mounts/transit", &root, &json!({ "type": "transit" }));
    old.put_ok("transit/keys/orders", &root, &json!({}));
    old.put_ok(
        "sys/policies/acl/app",
        &root,
        &json!({ "policy": "path \"secret/*\" { capabilities = [\"create\", \"update\", \"read\"] }" }),
    );
    old.put_ok("sys/auth/approle", &root, &json!({ "type": "approle" }));
    old.put_ok("auth/approle/role/app", &root, &json!({ "token_policies": "app" }));
    let role_id = data(&old, "auth/approle/role/app/role-id", &root)["role_id"].clone();
    let secret_id = old.put_ok("auth/approle/role/app/secret-id", &root, &json!({}))["data"]["secret_id"].clone();
    let ids = json!({ "role_id": role_id, "secret_id": secret_id });
    set_up(&old, &root, &database);
    let [lease, username, password] = new_user(&old, &root);

    let mut new = Node::new(folder.path(), "new", "new-0", free_ports(), &[]);
    new.start();
    let keys_file = folder.path().join("keys.txt");
    std::fs::write(&keys_file, keys.join("\n")).unwrap();
    let keys_file = format!("-keys-file={}", keys_file.display());
    let migrate = |args: &[&str]| new.coffer(&[&["operator", "migrate"], args].concat(), &[("VAULT_TOKEN", &root)]);

    // Clients have the addresses of both servers.
    let clients = [&old, &new].map(|server| Node::new(folder.path(), "client", &format!("client-{}", server.port), server.port, &[]));
    let (is_switched, is_done, acknowledged) = (AtomicBool::new(false), AtomicBool::new(false), AtomicU64::new(0));
    std::thread::scope(|scope| {
        let _stop = StopGuard(&is_done);
        scope.spawn(|| {
            let mut token = log_in(&clients[0], &ids).unwrap();
            for count in 1_u64.. {
                loop {
                    if is_done.load(Ordering::Relaxed) {
                        return;
                    }
                    let server = &clients[usize::from(is_switched.load(Ordering::Relaxed))];
                    match server.put(COUNTER, &token, &json!({ "data": { "count": count } })) {
                        Some((200, _)) => break,
                        Some((403, _)) => token = log_in(server, &ids).unwrap_or(token),
                        _ => std::thread::sleep(Duration::from_millis(20)),
                    }
                }
                acknowledged.store(count, Ordering::Relaxed);
            }
        });
        let is_at = |count: u64| wait_until("clients write", TIMEOUT, || acknowledged.load(Ordering::Relaxed) >= count);

        // The first run: the old server stays in use.
        is_at(20);
        let backup = folder.path().join("vault.snap").display().to_string();
        let (code, output) = old.coffer(&["operator", "raft", "snapshot", "save", &backup], &[("VAULT_TOKEN", &root)]);
        assert_eq!(code, 0, "{output}");
        let (code, output) = migrate(&["-dry-run", &keys_file, &backup]);
        assert!(code == 0 && output.contains("1 lease,"), "{output}");
        let (code, output) = migrate(&[&keys_file, &backup]);
        assert!(code == 0 && output.contains("The cluster is held"), "{output}");
        wait_until("the new cluster is active", TIMEOUT, || new.health() == 200);
        let (_, status) = new.coffer(&["status"], &[]);
        assert!(status.contains("held after a move"), "{status}");
        assert!(log_in(&new, &ids).is_some());
        assert!(data(&new, COUNTER, &root)["data"]["count"].as_u64() >= Some(20));
        let (status, response) = new.put("sys/leases/revoke", &root, &json!({ "lease_id": lease })).unwrap();
        assert_eq!(status, 503, "{response}");
        // A test of the new cluster creates a database user.
        let [tested, ..] = new_user(&new, &root);
        // Only the secret that clients write differs, and tokens.
        let source = format!("-source=http://127.0.0.1:{}", old.port);
        let (_, output) = migrate(&["-verify", &source]);
        let differences: Vec<&str> = output.lines().filter(|line| line.starts_with("  ")).collect();
        let is_expected = |line: &&&str| {
            !["secret/", "auth/token/accessors/", "sys/leases/lookup/database/"].iter().any(|path| line.trim_start().starts_with(path))
        };
        assert_eq!(differences.iter().filter(is_expected).count(), 0, "{output}");
        let (code, output) = migrate(&["-go-live", &source]);
        assert!(code == 1 && output.contains("is unsealed"), "{output}");

        // The second run: the old server is sealed, and its file contains every write.
        is_at(acknowledged.load(Ordering::Relaxed) + 20);
        old.put_ok("sys/seal", &root, &json!({}));
        let last = acknowledged.load(Ordering::Relaxed);
        old.terminate();
        let (code, output) = migrate(&[&keys_file, &old.folder().display().to_string()]);
        assert!(code == 0 && output.contains("Changed since the last run"), "{output}");
        assert_eq!(new.health(), 200, "the new cluster stays unsealed");
        assert!(data(&new, COUNTER, &root)["data"]["count"].as_u64() >= Some(last), "an acknowledged write is missing");
        let (code, output) = migrate(&["-go-live", &source, "-source-stopped"]);
        assert!(code == 0 && output.contains("is live"), "{output}");
        new.put_ok("sys/leases/revoke", &root, &json!({ "lease_id": tested }));
        assert_eq!(database.user_count(), 1, "the user of the test is dropped");
        is_switched.store(true, Ordering::Relaxed);
        is_at(last + 20);
    });
    assert_eq!(data(&new, COUNTER, &root)["data"]["count"], acknowledged.load(Ordering::Relaxed));
    assert_eq!(database.sql_as(&username, &password, "SELECT 1"), Ok("1".to_owned()), "the user is still valid");
    new.put_ok("sys/leases/revoke", &root, &json!({ "lease_id": lease }));
    assert_eq!(database.user_count(), 0);
}
