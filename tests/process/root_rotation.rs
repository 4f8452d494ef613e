//! Scheduled rotations in PostgreSQL and OpenLDAP, with `kill -9` just before and just after the password changes.

mod audit;
mod on_request;
mod restore;

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::thread;

use serde_json::{Value, json};

use crate::dr::promote;
use crate::roles::TIMEOUT;
use crate::sync_replication::check;
use coffer_testkit::Postgres;
use coffer_testkit::cluster::database::{new_user, set_up};
use coffer_testkit::cluster::performance::{
    activate, activation_token, replication_put, start_primary, status, wait_for_role, wait_for_streaming,
};
use coffer_testkit::cluster::{Cluster, Node, Set, dr};
use coffer_testkit::slapd::Slapd;
use coffer_testkit::wait_until;

const DATABASE: &str = "database/config/pg";
const LAST: &str = "last_scheduled_rotation";

#[derive(Clone, Copy, PartialEq)]
enum Lost {
    Request,
    Response,
}

/// Proxy that can lose the request that changes a password, or the response that confirms the change.
struct LossyProxy {
    port: u16,
    next_loss: Arc<Mutex<Option<Lost>>>,
    losses: mpsc::Receiver<()>,
}

fn forward(from: &TcpStream, to: &TcpStream, is_lost: impl Fn(&str) -> bool + Send + 'static, losses: mpsc::Sender<()>) {
    let (mut from, mut to, mut buffer) = (from.try_clone().unwrap(), to.try_clone().unwrap(), [0; 8192]);
    thread::spawn(move || {
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            if is_lost(&String::from_utf8_lossy(&buffer[..length])) {
                return losses.send(()).unwrap();
            }
            let _ = to.write_all(&buffer[..length]);
        }
        let _ = to.shutdown(Shutdown::Both);
    });
}

impl LossyProxy {
    /// `markers` are parts of the request and of the response.
    fn to(target: u16, markers: [&'static str; 2]) -> Self {
        let (listener, (sender, losses)) = (TcpListener::bind("127.0.0.1:0").unwrap(), mpsc::channel());
        let proxy = Self { port: listener.local_addr().unwrap().port(), next_loss: Arc::default(), losses };
        let next_loss = proxy.next_loss.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let (server, is_changing) = (TcpStream::connect(("127.0.0.1", target)).unwrap(), Arc::new(AtomicBool::new(false)));
                for (from, to, kind) in [(&client, &server, Lost::Request), (&server, &client, Lost::Response)] {
                    let (next_loss, is_changing) = (next_loss.clone(), is_changing.clone());
                    let is_lost = move |message: &str| {
                        message.contains(markers[kind as usize])
                            && (is_changing.swap(kind == Lost::Request, Ordering::SeqCst) || kind == Lost::Request)
                            && next_loss.lock().unwrap().take_if(|next| *next == kind).is_some()
                    };
                    forward(from, to, is_lost, sender.clone());
                }
            }
        });
        proxy
    }

    /// Runs `start`, and waits until a message is lost.
    fn lose(&self, kind: Lost, start: impl FnOnce()) {
        *self.next_loss.lock().unwrap() = Some(kind);
        start();
        self.losses.recv_timeout(TIMEOUT).unwrap();
    }
}

fn read(node: &Node, token: &str, path: &str, field: &str) -> Value {
    node.get(path, token).map(|(_, mut response)| response["data"][field].take()).unwrap_or_default()
}

/// A rotation logs in, so it proves that the stored password is valid.
fn wait_for_rotation(node: &Node, token: &str, path: &str) {
    let before = read(node, token, path, LAST);
    wait_until("the password is rotated", TIMEOUT, || read(node, token, path, LAST).as_str().is_some_and(|last| before != last));
}

fn wait_until_postponed(node: &Node, token: &str) {
    wait_until("the rotation is postponed", TIMEOUT, || {
        read(node, token, DATABASE, "last_rotation_error").to_string().contains("no secondary")
    });
}

fn check_failovers(cluster: &mut Cluster, proxy: &LossyProxy, path: &str) {
    let (root, keys) = (cluster.root.clone(), cluster.keys.clone());
    for kind in [Lost::Response, Lost::Request] {
        proxy.lose(kind, || drop(cluster.active().put_ok(path, &root, &json!({ "rotation_period": 5 }))));
        let active = cluster.active_index();
        cluster.nodes[active].kill();
        wait_for_rotation(cluster.active(), &root, path);
        cluster.restart(active, &keys);
    }
    wait_for_rotation(cluster.active(), &root, path);
}

fn check_initial_password_is_not_restored(cluster: &Cluster, path: &str, config: &Value) {
    let response = cluster.standby().put_ok(path, &cluster.root, config);
    assert!(response["warnings"].to_string().contains("the rotated one is kept"), "{response}");
    wait_for_rotation(cluster.standby(), &cluster.root, path);
}

fn connect(node: &Node, root: &str, server: &Postgres) -> LossyProxy {
    server.create_manager();
    set_up(node, root, server);
    // The message `ReadyForQuery` outside a transaction.
    let proxy = LossyProxy::to(server.port, ["ALTER ", "Z\0\0\0\x05I"]);
    let url = format!("postgresql://{{{{username}}}}:{{{{password}}}}@127.0.0.1:{}/postgres?sslmode=disable", proxy.port);
    node.put_ok(DATABASE, root, &json!({ "connection_url": url }));
    proxy
}

#[test]
fn the_next_active_node_completes_a_rotation_in_postgresql() {
    let (server, folder) = (Postgres::start(), tempfile::tempdir().unwrap());
    let mut cluster = Cluster::start(folder.path(), "rotation", 3);
    let proxy = connect(cluster.active(), &cluster.root, &server);
    check_failovers(&mut cluster, &proxy, DATABASE);
    check_initial_password_is_not_restored(&cluster, DATABASE, &json!({ "password": "first", "verify_connection": false }));
    server.sql_as("manager", "first", "SELECT 1").unwrap_err();
    new_user(cluster.active(), &cluster.root);
}

fn check_directory(mount: &str, config: &str) {
    let (server, folder) = (Slapd::start(), tempfile::tempdir().unwrap());
    let (mut cluster, proxy) = (Cluster::start(folder.path(), "rotation", 3), LossyProxy::to(server.port, ["userPassword", ""]));
    let (node, root, url) = (cluster.active(), &cluster.root, format!("ldap://127.0.0.1:{}", proxy.port));
    node.put_ok("sys/namespaces/team", root, &json!({}));
    node.put_ok(mount, root, &json!({ "type": "ldap" }));
    let account = json!({ "url": url, "binddn": "cn=reader,dc=example,dc=org", "bindpass": "of-the-reader" });
    node.put_ok(config, root, &account);
    proxy.lose(Lost::Response, || drop(node.put_ok(config, root, &json!({ "rotation_period": 5 }))));
    // As Terraform does. Only the next password is valid now.
    node.put_ok(config, root, &account);
    let (active, keys) = (cluster.active_index(), cluster.keys.clone());
    cluster.nodes[active].kill();
    cluster.restart(active, &keys);
    check_failovers(&mut cluster, &proxy, config);
    check_initial_password_is_not_restored(&cluster, config, &account);
}

#[test]
fn the_next_active_node_completes_a_rotation_of_the_ldap_engine() {
    check_directory("team/sys/mounts/ldap", "team/ldap/config");
}

#[test]
fn the_next_active_node_completes_a_rotation_of_the_ldap_method() {
    check_directory("sys/auth/ldap", "auth/ldap/config");
}

#[test]
fn a_rotation_waits_for_a_secondary_which_completes_it_after_its_promotion() {
    let (server, folder) = (Postgres::start(), tempfile::tempdir().unwrap());
    let [mut first, mut second] = Set::new(folder.path()).secondary("second").start();
    let (primary, root) = (&first.nodes[0], first.root.as_str());
    let (proxy, tester) = (connect(primary, root, &server), second.token.clone());
    second.nodes[0].kill();
    primary.put_ok(DATABASE, root, &json!({ "rotation_period": 5 }));
    wait_until_postponed(primary, root);
    server.sql_as("manager", "first", "SELECT 1").unwrap();

    proxy.lose(Lost::Response, || second.restart(0, &first.keys));
    first.nodes[0].kill();
    server.sql_as("manager", "first", "SELECT 1").unwrap_err();
    let secondary = second.active();
    new_user(secondary, &tester);
    assert_eq!(read(secondary, &tester, DATABASE, LAST), Value::Null);
    replication_put(secondary, &tester, "secondary/promote", &json!({}));
    wait_for_role(secondary, "primary");
    wait_for_rotation(secondary, &tester, DATABASE);

    first.restart(0, &first.keys.clone());
    wait_until("the former primary is fenced", TIMEOUT, || {
        status(&first.nodes[0])["fenced_by_generation"] == 2 || status(&first.nodes[0])["mode"] == "secondary"
    });
    first.nodes[0].put("sys/replication/performance/primary/demote", &first.root, &json!({})).unwrap();
    wait_for_streaming(&first.nodes[0]);
    (0..2).for_each(|_| wait_for_rotation(secondary, &tester, DATABASE));
    first.nodes[0].kill();
    wait_until_postponed(secondary, &tester);
    new_user(secondary, &tester);
}

#[test]
fn a_filtered_secondary_uses_rotated_passwords_and_a_strict_primary_reports_its_delay() {
    let (server, folder) = (Postgres::start(), tempfile::tempdir().unwrap());
    let (first, [edge, mut full]) = (start_primary(folder.path()), ["edge", "full"].map(|name| Cluster::start(folder.path(), name, 1)));
    let (primary, root) = (first.active(), first.root.as_str());
    let _proxy = connect(primary, root, &server);
    replication_put(primary, root, "primary/paths-filter/edge", &json!({ "mode": "deny", "paths": "shared/" }));
    let tester = activate(primary, root, &edge, "edge");
    activate(primary, root, &full, "full");
    edge.active().put_ok(DATABASE, &tester, &json!({ "rotation_period": 5 }));
    wait_for_rotation(edge.active(), &tester, DATABASE);
    new_user(edge.active(), &tester);
    assert_eq!(edge.active().metric("coffer_root_rotations_total"), None);

    primary.put_ok("sys/replication/config", root, &json!({ "durability": "sync-strict" }));
    full.nodes[0].kill();
    wait_until("the rotation is overdue", TIMEOUT, || primary.metric("coffer_root_rotation_delay_seconds") > Some(5.0));
    full.restart(0, &first.keys);
    (0..2).for_each(|_| wait_for_rotation(primary, root, DATABASE));
}

#[test]
fn a_promoted_dr_secondary_completes_a_rotation_and_keeps_its_password_in_a_restore() {
    let (server, folder) = (Postgres::start(), tempfile::tempdir().unwrap());
    let [mut first, second] = ["first", "second"].map(|name| Cluster::start(folder.path(), name, 1));
    let (root, node, backup) = (&first.root.clone(), &second.nodes[0], folder.path().join("backup").display().to_string());
    let proxy = connect(first.active(), root, &server);
    dr::add_dr_secondary(first.active(), root, &second, "copy");
    proxy.lose(Lost::Response, || drop(first.active().put_ok(DATABASE, root, &json!({ "rotation_period": 5 }))));
    first.nodes[0].kill();
    promote(node, &first.keys);
    wait_for_rotation(node, root, DATABASE);

    let snapshot = |command| {
        let (code, output) = node.coffer(&["operator", "raft", "snapshot", command, &backup], &[("VAULT_TOKEN", root)]);
        assert_eq!(code, 0, "{output}");
    };
    snapshot("save");
    (0..2).for_each(|_| wait_for_rotation(node, root, DATABASE));
    snapshot("restore");
    (0..2).for_each(|_| wait_for_rotation(node, root, DATABASE));
}

#[test]
fn a_forced_hand_over_keeps_the_password_that_the_successor_has_rotated() {
    let server = Postgres::start();
    server.create_manager();
    let folder = tempfile::tempdir().unwrap();
    let [mut first, mut second] = Set::new(folder.path()).secondary("second").start();
    let (keys, root) = (first.keys.clone(), first.root.clone());
    set_up(&second.nodes[0], &second.token, &server);
    second.nodes[0].kill();
    first.nodes[0].put_ok(DATABASE, &root, &json!({"allowed_roles": "app"}));
    first.nodes[0].kill();

    second.restart(0, &keys);
    let successor = second.active();
    replication_put(successor, &second.token, "secondary/promote", &json!({}));
    wait_for_role(successor, "primary");
    successor.put_ok("database/rotate-root/pg", &second.token, &json!({}));

    first.restart(0, &keys);
    let former = &first.nodes[0];
    wait_until("the site is fenced", TIMEOUT, || status(former)["fenced_by_generation"] == 2);
    replication_put(former, &root, "primary/demote", &json!({}));
    wait_for_role(former, "secondary");
    replication_put(former, &root, "secondary/update-primary", &json!({ "token": activation_token(successor, &second.token, "first") }));
    wait_for_streaming(former);
    let response = replication_put(former, &root, "divergence/hand-over", &json!({"all": true, "force": true}));
    assert!(response["data"]["reasons"][DATABASE].to_string().contains("root credential"), "{response}");
    new_user(successor, &second.token);
}

#[test]
fn an_account_of_both_the_ldap_engine_and_the_ldap_method_is_not_rotated() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "rotation", 1);
    let (node, root, server) = (cluster.active(), &cluster.root, Slapd::start());
    let url = format!("ldap://127.0.0.1:{}", server.port);
    let config = |binddn| json!({"url": url, "binddn": binddn, "bindpass": "of-the-reader"});
    node.put_ok("sys/mounts/ldap", root, &json!({"type": "ldap"}));
    node.put_ok("sys/auth/ldap", root, &json!({"type": "ldap"}));
    node.put_ok("ldap/config", root, &config("cn=reader,dc=example,dc=org"));
    node.put_ok("auth/ldap/config", root, &config("CN=Reader,DC=example,DC=org"));
    for path in ["ldap/rotate-root", "auth/ldap/config/rotate-root"] {
        check(node.put(path, root, &json!({})), 400, "ldap/config uses the same account");
    }
    node.must("DELETE", "sys/auth/ldap", root, &json!({})).unwrap();
    node.put_ok("ldap/rotate-root", root, &json!({}));
}
