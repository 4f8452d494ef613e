//! `operator copy`: a cluster is copied into a real Vault, whose clients then use their credentials there.

mod empty_target;
pub mod old_server;
mod pages;
mod round_trip;
mod undelete;
pub mod vault;

use std::path::Path;

use serde_json::{Value, json};

use crate::migrate::openbao;
use coffer_testkit::Postgres;
use coffer_testkit::cluster::{Cluster, Node, Set, database};
use vault::Vault;

/// A server with a token.
#[derive(Clone, Copy)]
pub struct Api<'a> {
    pub port: u16,
    pub token: &'a str,
}

impl<'a> Api<'a> {
    pub fn of(cluster: &'a Cluster) -> Self {
        Self { port: cluster.nodes[0].port, token: &cluster.root }
    }

    pub fn with<'t>(self, token: &'t Value) -> Api<'t> {
        Api { port: self.port, token: token.as_str().unwrap() }
    }

    pub fn text(self, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
        let request = ureq::http::Request::builder().method(method).uri(format!("http://127.0.0.1:{}/v1/{path}", self.port));
        let agent: ureq::Agent = ureq::Agent::config_builder().http_status_as_error(false).proxy(None).build().into();
        let mut response = agent.run(request.header("X-Vault-Token", self.token).body(body).unwrap()).ok()?;
        Some((response.status().as_u16(), response.body_mut().read_to_string().ok()?))
    }

    pub fn status(self, path: &str) -> u16 {
        self.text("GET", path, "").unwrap().0
    }

    /// Sends a request that must succeed.
    #[track_caller]
    pub fn call(self, method: &str, path: &str, body: &str) -> Value {
        let (status, text) = self.text(method, path, body).unwrap();
        assert!(status < 300, "{path}: {status} {text}");
        serde_json::from_str(&text).unwrap_or_default()
    }

    #[track_caller]
    pub fn get(self, path: &str) -> Value {
        self.call("GET", path, "")["data"].take()
    }

    #[track_caller]
    pub fn put(self, path: &str, body: Value) -> Value {
        self.call("POST", path, &body.to_string())
    }

    /// Sends one write for each line: a path, and JSON if it has a body.
    #[track_caller]
    pub fn fill(self, lines: &str) {
        for line in lines.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let (path, body) = line.split_once(' ').unwrap_or((line, "{}"));
            self.call("POST", path, body);
        }
    }
}

fn run(node: &Node, token: &str, target: Api<'_>, flags: &[&str]) -> (i32, String) {
    let address = format!("-target=http://127.0.0.1:{}", target.port);
    let (code, output) =
        node.coffer(&[&["operator", "copy", &address], flags].concat(), &[("VAULT_TOKEN", token), ("VAULT_TARGET_TOKEN", target.token)]);
    assert!(!output.contains(target.token) && !output.contains("s3cr3t"), "{output}");
    (code, output)
}

/// Runs the command, checks its exit code, and returns its report.
#[track_caller]
fn copy(node: &Node, token: &str, target: Api<'_>, flags: &[&str], expected: i32) -> Value {
    let (code, output) = run(node, token, target, &[flags, &["-format=json"]].concat());
    assert_eq!(code, expected, "{output}");
    serde_json::Deserializer::from_str(&output).into_iter().next().unwrap().unwrap()
}

/// Returns the subjects in a section of a report.
fn subjects<'r>(report: &'r Value, section: &str) -> Vec<&'r str> {
    let mut subjects: Vec<_> = report[section].as_array().unwrap().iter().map(|note| note["subject"].as_str().unwrap()).collect();
    subjects.dedup();
    subjects
}

fn start(folder: &Path, name: &str) -> Cluster {
    Cluster::start(folder, name, 1)
}

#[test]
fn namespaces_are_copied_to_a_server_that_has_them() {
    let folder = tempfile::tempdir().unwrap();
    let (from, to) = (start(folder.path(), "from"), start(folder.path(), "to"));
    let (node, target) = (&from.nodes[0], Api::of(&to));
    Api::of(&from).fill(
        r#"sys/namespaces/a {"custom_metadata":{"team":"a"}}
        a/sys/namespaces/b
        a/b/sys/mounts/kv {"type":"kv-v2"}
        a/b/kv/data/app {"data":{"password":"s3cr3t"}}
        a/sys/policies/acl/p {"policy":"path \"x\" { capabilities = [\"read\"] }"}"#,
    );
    let source = Api::of(&from);
    let entity = source.put("a/identity/entity", json!({ "name": "ann" }))["data"]["id"].take();
    source.put("a/identity/group", json!({ "name": "team", "member_entity_ids": [entity] }));
    let undecided = copy(node, &from.root, target, &["-dry-run"], 2)["undecided"].take();
    assert_eq!(undecided, 4, "the signing keys of both namespaces, and the ids of entities and groups");
    assert_eq!(target.status("sys/namespaces/a"), 404);
    copy(node, &from.root, target, &["-accept=a/"], 0);
    assert_eq!(target.get("a/b/kv/data/app")["data"]["password"], "s3cr3t");
    assert_eq!(target.get("a/identity/group/name/team")["member_entity_ids"], json!([target.get("a/identity/entity/name/ann")["id"]]));
    assert_eq!(target.get("sys/namespaces/a")["custom_metadata"]["team"], "a");
    assert_eq!((target.status("a/sys/policies/acl/p"), target.status("sys/policies/acl/p")), (200, 404));
    copy(node, &from.root, target, &["-verify"], 0);
}

#[test]
fn credentials_are_revoked_in_namespaces_that_only_the_target_has() {
    let folder = tempfile::tempdir().unwrap();
    let from = start(folder.path(), "from");
    let (to, _, root) = openbao::start(folder.path(), openbao::program());
    let target = Api { port: to.port, token: &root };
    target.fill(
        r#"sys/namespaces/a
        sys/namespaces/skipped
        a/sys/namespaces/b
        a/b/sys/auth/approle {"type":"approle"}
        a/b/auth/approle/role/app {"role_id":"app"}
        a/b/auth/approle/role/app/custom-secret-id {"secret_id":"app"}"#,
    );
    let tokens = ["a", "a/b", "skipped"].map(|namespace| {
        let mut created = target.put(&format!("{namespace}/auth/token/create"), json!({ "policies": ["default"] }));
        (format!("{namespace}/auth/token/lookup-self"), created["auth"]["client_token"].take())
    });
    let statuses_after = |flags: &[&str]| {
        copy(&from.nodes[0], &from.root, target, &[flags, &["-accept=all", "-skip=skipped/"]].concat(), 0);
        let (login, _) = target.text("POST", "a/b/auth/approle/login", r#"{"role_id":"app","secret_id":"app"}"#).unwrap();
        (tokens.each_ref().map(|(path, token)| target.with(token).status(path)), login)
    };
    assert_eq!(statuses_after(&[]), ([200; 3], 200));
    assert_eq!(statuses_after(&["-revoke", "-dry-run"]), ([200; 3], 200));
    assert_eq!(statuses_after(&["-revoke"]), ([403, 403, 200], 400));
}

#[test]
fn a_replaced_primary_revokes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = Set::new(folder.path()).secondary("second").start();
    let to = start(folder.path(), "to");
    second.active().put_ok("sys/replication/performance/secondary/promote", &second.token, &json!({"force": true}));
    coffer_testkit::wait_until("the former primary is fenced", crate::roles::TIMEOUT, || {
        let status = first.nodes[0].must("GET", "sys/replication/performance/status", &first.root, &json!({}));
        status.is_ok_and(|status| status["data"]["fenced_by_generation"].is_number())
    });
    let (code, output) = run(&first.nodes[0], &first.root, Api::of(&to), &["-revoke", "-accept=all"]);
    assert!(code == 1 && output.contains("that this replaced primary lacks"), "{output}");
}

#[test]
fn a_site_without_the_moved_tokens_revokes_nothing_unasked() {
    let folder = tempfile::tempdir().unwrap();
    let [first, edge] = Set::new(folder.path()).filtered("edge", "payroll/").start();
    let to = start(folder.path(), "to");
    let target = Api::of(&to);
    let token = target.put("auth/token/create", json!({}))["auth"]["client_token"].take();

    let (code, output) = run(edge.active(), &edge.token, target, &["-revoke", "-accept=all"]);
    assert!(code == 1 && output.contains("that this secondary lacks"), "{output}");
    let report = copy(first.active(), &first.root, target, &["-revoke", "-accept=auth/"], 2);
    assert!(subjects(&report, "credentials").contains(&"sys/replication/"), "{report:#}");
    assert_eq!(target.with(&token).status("auth/token/lookup-self"), 200);

    copy(first.active(), &first.root, target, &["-revoke", "-accept=all"], 0);
    assert_eq!(target.with(&token).status("auth/token/lookup-self"), 403);
}

#[test]
fn nothing_is_written_after_a_denied_read_or_to_the_cluster_itself() {
    let folder = tempfile::tempdir().unwrap();
    let (from, to) = (start(folder.path(), "from"), start(folder.path(), "to"));
    let (node, source, target) = (&from.nodes[0], Api::of(&from), Api::of(&to));
    let (code, output) = run(node, &from.root, source, &[]);
    assert!(code == 1 && output.contains("the target is the cluster itself"), "{output}");
    let (code, output) = node.coffer(&["operator", "copy", "-target=http://user:s3cr3t@127.0.0.1:0"], &[]);
    assert!(code == 1 && output.contains("must not contain credentials") && !output.contains("s3cr3t"), "{output}");

    source.fill("sys/mounts/kv {\"type\":\"kv\"}\n kv/open {\"a\":\"b\"}\n kv/closed {\"a\":\"b\"}");
    let policy = "path \"*\" { capabilities = [\"read\", \"list\", \"sudo\"] }\npath \"kv/closed\" { capabilities = [\"deny\"] }";
    source.put("sys/policies/acl/reader", json!({ "policy": policy }));
    let reader =
        source.put("auth/token/create", json!({ "policies": ["reader"], "no_default_policy": true }))["auth"]["client_token"].take();
    let report = copy(node, reader.as_str().unwrap(), target, &["-accept=all"], 1);
    assert_eq!((subjects(&report, "errors"), target.status("kv/open")), (vec!["kv/closed"], 404));
    copy(node, reader.as_str().unwrap(), target, &["-accept=all", "-skip=kv/closed"], 0);
    assert_eq!((target.status("kv/open"), target.status("kv/closed")), (200, 404));
}

#[test]
fn a_live_password_is_rotated_only_after_a_decision() {
    let folder = tempfile::tempdir().unwrap();
    let vault = Vault::start(folder.path());
    let postgres = Postgres::start();
    postgres.create_manager();
    postgres.sql_as("manager", "first", "CREATE ROLE shop LOGIN").unwrap();
    let cluster = start(folder.path(), "from");
    let (node, root, source, target) = (&cluster.nodes[0], cluster.root.as_str(), Api::of(&cluster), vault.api());
    database::set_up(node, root, &postgres);
    source.put("database/static-roles/shop", json!({ "db_name": "pg", "username": "shop", "rotation_period": "24h" }));
    let works =
        |api: Api<'_>| postgres.sql_as("shop", api.get("database/static-creds/shop")["password"].as_str().unwrap(), "SELECT 1").is_ok();

    let report = copy(node, root, target, &["-accept=all"], 0);
    assert!(subjects(&report, "losses").contains(&"database/static-roles/shop") && works(source), "{report:#}");
    target.put("database/config/pg", json!({ "password": "first" }));
    assert!(target.get("database/creds/app")["username"].is_string());
    let report = copy(node, root, target, &["-accept=database/config/", "-accept=sys/"], 2);
    assert!(
        report["undecided"] == 1 && report["losses"].to_string().contains("rotates the live credential") && works(source),
        "{report:#}"
    );
    copy(node, root, target, &["-accept=all"], 0);
    assert!(works(target) && !works(source));
}
