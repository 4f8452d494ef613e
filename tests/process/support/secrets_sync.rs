//! A source and a destination of secrets sync, and what every destination must do.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Value, json};

use super::TIMEOUT;
use super::move_out::Api;
use super::scripted_server::{ScriptedServer, json_response};
use coffer_testkit::cluster::{Cluster, program};
use coffer_testkit::{WithoutCloud, wait_until};
use coffer_types::{Clock as _, SystemClock};

pub const SHOP: &str = "sys/sync/destinations/vault/shop";
pub const ENABLE_KV: &str = r#"sys/mounts/secret {"type":"kv","options":{"version":"2"}}"#;

/// Runs the command line, and returns its output if it has the exit code `code`.
#[track_caller]
pub fn coffer(api: Api<'_>, folder: &Path, line: &str, code: i32) -> String {
    let mut command = std::process::Command::new(program());
    command.args(line.split(' ')).env_clear().without_cloud().current_dir(folder).env("HOME", folder);
    let output = command.env("VAULT_ADDR", format!("http://127.0.0.1:{}", api.port)).env("VAULT_TOKEN", api.token).output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert_eq!(output.status.code(), Some(code), "{line}: {text}");
    text
}

/// Enables `secret/`. Vault serves it only after a moment.
pub fn enable_kv(api: Api<'_>) {
    api.fill(ENABLE_KV);
    wait_until("the mount serves", TIMEOUT, || api.status("secret/config") == 200);
}

/// Runs `sync accept` for `folder` of `secret/`, and returns the fields of the destination.
pub fn accept(destination: Api<'_>, home: &Path, folder: &str) -> Value {
    serde_json::from_str(&coffer(destination, home, &format!("sync accept secret/{folder}"), 0)).unwrap()
}

pub fn put(api: Api<'_>, path: &str, value: &str) {
    api.put(&format!("secret/data/{path}"), json!({ "data": { "v": value } }));
}

pub fn value_at(api: Api<'_>, path: &str) -> Option<String> {
    let (_, text) = api.text("GET", &format!("secret/data/{path}"), "")?;
    serde_json::from_str::<Value>(&text).ok()?["data"]["data"]["v"].as_str().map(str::to_owned)
}

#[track_caller]
pub fn wait_for_value(api: Api<'_>, path: &str, expected: Option<&str>) {
    wait_until(&format!("{path} is {expected:?}"), TIMEOUT, || value_at(api, path).as_deref() == expected);
}

/// Associates a secret or folder of `secret/` with `destination`, and returns its entry.
#[track_caller]
pub fn associate(source: Api<'_>, destination: &str, name: &str) -> Value {
    let data = source.put(&format!("{destination}/associations/set"), json!({ "mount": "secret", "secret_name": name }))["data"].take();
    data["associated_secrets"].as_object().unwrap().values().find(|entry| entry["secret_name"] == name).unwrap().clone()
}

/// Waits until nothing is pending for `destination`, and returns its status.
#[track_caller]
pub fn wait_until_idle(source: Api<'_>, destination: &str) -> Value {
    let mut status = Value::Null;
    wait_until("nothing is pending", TIMEOUT, || {
        status = source.get(destination)["status"].take();
        status["pending_secrets"] == 0 && status["pending_checks"] == 0
    });
    status
}

/// A proxy in front of a destination.
pub struct Line {
    pub server: ScriptedServer,
    /// Requests that begin with this text get 503, and don't arrive.
    blocked: Arc<Mutex<Option<&'static str>>>,
    port: u16,
}

impl Line {
    pub fn to(port: u16) -> Self {
        let blocked = Arc::new(Mutex::new(None::<&str>));
        let start = blocked.clone();
        let server = ScriptedServer::start_binary(move |request| match *start.lock() {
            Some(start) if request.starts_with(start) => json_response(503, &json!({ "errors": ["away"] })).into_bytes(),
            _ => send(port, request),
        });
        Self { server, blocked, port }
    }

    pub fn block(&self, start: Option<&'static str>) {
        *self.blocked.lock() = start;
    }

    /// Blocks requests that begin with `start` until `cause` has led to one, and returns a function that delivers it.
    pub fn delay(&self, start: &'static str, cause: impl FnOnce()) -> Box<dyn FnOnce()> {
        self.server.take_requests();
        self.block(Some(start));
        cause();
        let mut request = None;
        wait_until("the call is on its way", TIMEOUT, || {
            request = self.server.take_requests().into_iter().find(|request| request.starts_with(start));
            request.is_some()
        });
        self.block(None);
        let port = self.port;
        Box::new(move || drop(send(port, &request.unwrap())))
    }
}

fn send(port: u16, request: &str) -> Vec<u8> {
    let (mut server, mut response) = (TcpStream::connect(("127.0.0.1", port)).unwrap(), Vec::new());
    server.write_all(request.replacen("\r\n", "\r\nconnection: close\r\n", 1).as_bytes()).unwrap();
    server.read_to_end(&mut response).unwrap();
    response
}

/// Runs the life of a folder with `shop` as its destination.
pub fn check_destination(folder: &Path, shop: Api<'_>) {
    let cluster = Cluster::start(folder, "hq", 1);
    let (hq, line) = (Api::of(&cluster), Line::to(shop.port));
    hq.fill(r#"sys/config/history {"retention":"1h"}"#);
    [hq, shop].into_iter().for_each(enable_kv);
    ["tills/1", "tills/deep/a%20b%3F%25%C3%BC", "private"].iter().for_each(|path| put(hq, path, "first"));
    let fields = accept(shop, folder, "hq/");
    std::fs::write(folder.join("shop.json"), fields.to_string()).unwrap();
    // The first address is away.
    let add = format!("sync add shop secret/tills/ @shop.json addresses=http://127.0.0.1:0,{}", line.server.url);
    assert!(coffer(hq, folder, &add, 0).contains("Success!"));
    assert_eq!(shop.get("secret/metadata/hq/tills?list=true")["keys"], json!(["1", "deep/"]));
    assert_eq!(value_at(shop, "hq/tills/deep/a%20b%3F%25%C3%BC").as_deref(), Some("first"));
    assert_eq!((value_at(shop, "hq/private"), &hq.get(SHOP)["connection_details"]["secret_id"]), (None, &json!("*****")));
    let login = shop.put("auth/sync/login", json!({ "role_id": fields["role_id"], "secret_id": fields["secret_id"] }));
    put(shop, "own", "own");
    assert_eq!(["secret/data/own", "sys/mounts"].map(|path| shop.with(&login["auth"]["client_token"]).status(path)), [403; 2]);

    check_changes(hq, shop);
    check_late_calls(hq, shop, &line);
    check_edits(folder, hq, shop);

    let before = SystemClock.now().rfc3339();
    hq.call("DELETE", "sys/mounts/secret", "");
    wait_for_value(shop, "hq/tills/1", None);
    coffer(hq, folder, &format!("undo -force -from={before} -path=secret"), 0);
    wait_for_value(shop, "hq/tills/1", Some("newest"));

    wait_until_idle(hq, SHOP);
    line.server.take_requests();
    sleep(Duration::from_secs(1));
    assert_eq!(line.server.take_requests(), [""; 0], "an idle destination gets no call");
    assert_eq!(hq.text("DELETE", SHOP, "").unwrap().0, 400);
    coffer(hq, folder, "sync remove shop", 0);
    assert_eq!(shop.get("secret/metadata/hq/tills?list=true")["keys"], json!(["foreign"]));
    assert_eq!(hq.status(SHOP), 404);
}

fn check_changes(hq: Api<'_>, shop: Api<'_>) {
    hq.fill(r#"secret/metadata/tills/1 {"custom_metadata":{"owner":"ann"}}"#);
    hq.call("POST", "secret/data/tills/1", r#"{"data":{"v":"second","price":1.10}}"#);
    wait_for_value(shop, "hq/tills/1", Some("second"));
    assert_eq!(shop.get("secret/metadata/hq/tills/1")["custom_metadata"]["owner"], "ann");
    hq.call("DELETE", "secret/data/tills/1", "");
    wait_for_value(shop, "hq/tills/1", None);
    assert!(shop.get("secret/metadata/hq/tills/1")["versions"].as_object().unwrap().values().all(|version| version["destroyed"] == true));
    hq.put("secret/undelete/tills/1", json!({ "versions": [2] }));
    wait_for_value(shop, "hq/tills/1", Some("second"));

    hq.fill(r#"secret/metadata/tills/brief {"delete_version_after":"4s"}"#);
    put(hq, "tills/brief", "brief");
    let version = || shop.text("GET", "secret/metadata/hq/tills/brief", "").and_then(|(_, text)| serde_json::from_str::<Value>(&text).ok());
    wait_until("the copy has had an expiry, and is destroyed", TIMEOUT, || {
        version().is_some_and(|metadata| {
            metadata["data"]["versions"]["1"]["destroyed"] == true && metadata["data"]["delete_version_after"] != "0s"
        })
    });
}

fn check_late_calls(hq: Api<'_>, shop: Api<'_>, line: &Line) {
    let late_write = line.delay("POST /v1/secret/data/", || put(hq, "tills/1", "late"));
    let late_deletion = line.delay("POST /v1/secret/destroy/", || drop(hq.call("DELETE", "secret/data/tills/1", "")));
    line.block(Some(""));
    (0..20).for_each(|number| put(hq, "tills/1", &number.to_string()));
    put(hq, "tills/1", "newest");
    let status = || hq.get("sys/sync/associations/secret/tills/1")["associated_destinations"]["vault/shop"]["sync_status"].take();
    wait_until("the outage is reported", TIMEOUT, || status() == "EXTERNAL_SERVICE_ERROR");
    line.block(None);
    wait_until("the copy is confirmed", TIMEOUT, || status() == "SYNCED");
    late_write();
    late_deletion();
    assert_eq!(value_at(shop, "hq/tills/1").as_deref(), Some("newest"));
    assert!(shop.get("secret/metadata/hq/tills/1")["current_version"].as_u64() < Some(10), "only the newest value was sent");
}

fn check_edits(folder: &Path, hq: Api<'_>, shop: Api<'_>) {
    assert_eq!(shop.text("POST", "secret/data/hq/tills/1", r#"{"data":{"v":"edited"}}"#).unwrap().0, 400);
    let metadata = shop.get("secret/metadata/hq/tills/1");
    assert!(coffer(hq, folder, "sync check shop", 0).contains("Repaired copies: 0"));
    let version = shop.get("secret/metadata/hq/tills/1")["current_version"].take();
    shop.put("secret/data/hq/tills/1", json!({ "data": { "v": "edited" }, "options": { "cas": version } }));
    shop.put("secret/metadata/hq/tills/orphan", json!({ "custom_metadata": metadata["custom_metadata"] }));
    put(shop, "hq/tills/orphan", "orphan");
    put(shop, "hq/tills/foreign", "foreign");
    coffer(hq, folder, "sync check shop", 0);
    let values = ["1", "orphan", "foreign"].map(|name| value_at(shop, &format!("hq/tills/{name}")));
    assert_eq!(values.each_ref().map(Option::as_deref), [Some("newest"), None, Some("foreign")]);

    put(hq, "tills/foreign", "ours");
    assert!(coffer(hq, folder, "sync check shop", 2).contains("secret/tills/foreign: the name has another owner"));
    assert!(hq.get("sys/health/report").to_string().contains("secrets_sync_refused"));
    hq.call("DELETE", "secret/metadata/tills/foreign", "");
    coffer(hq, folder, "sync check shop", 0);
    assert!(!hq.get("sys/health/report").to_string().contains("secrets_sync_refused"));
    assert_eq!(value_at(shop, "hq/tills/foreign").as_deref(), Some("foreign"));
}

/// Runs the life of the folder `secret/app/` at a destination without paths. `name_of` is its default template, and `value_of` reads the
/// field `v` of a copy.
pub fn check_named_destination(
    folder: &Path,
    cluster: &mut Cluster,
    (kind, fields): (&str, &Value),
    name_of: impl Fn(&str) -> String,
    value_of: impl Fn(&str) -> Option<String>,
) {
    let (root, destination) = (cluster.root.clone(), format!("sys/sync/destinations/{kind}/out"));
    let hq = Api { port: cluster.nodes[0].port, token: &root };
    let wait = |name: &str, expected: Option<&str>| {
        wait_until(&format!("{name} is {expected:?}"), TIMEOUT, || value_of(name).as_deref() == expected)
    };
    let (a, b) = (name_of("app/a"), name_of("app/b"));
    hq.fill(r#"sys/config/history {"retention":"1h"}"#);
    put(hq, "app/a", "first");
    std::fs::write(folder.join("out.json"), fields.to_string()).unwrap();
    coffer(hq, folder, &format!("sync add -type={kind} out secret/app/ @out.json"), 0);
    assert_eq!(value_of(&a).as_deref(), Some("first"));
    assert!(hq.get(&destination)["connection_details"].to_string().contains("*****"));

    put(hq, "app/a", "second");
    wait(&a, Some("second"));
    hq.call("DELETE", "secret/data/app/a", "");
    wait(&a, None);
    hq.put("secret/undelete/app/a", json!({ "versions": [2] }));
    wait(&a, Some("second"));
    hq.fill(r#"secret/metadata/app/brief {"delete_version_after":"4s"}"#);
    put(hq, "app/brief", "brief");
    [Some("brief"), None].into_iter().for_each(|value| wait(&name_of("app/brief"), value));
    let before = SystemClock.now().rfc3339();
    hq.call("DELETE", "sys/mounts/secret", "");
    wait(&a, None);
    coffer(hq, folder, &format!("undo -force -from={before} -path=secret"), 0);
    wait(&a, Some("second"));

    // The changes outlive a crash.
    hq.put("sys/sync/config", json!({ "disabled": true }));
    put(hq, "app/b", "first");
    hq.call("DELETE", "secret/metadata/app/a", "");
    let keys = cluster.keys.clone();
    cluster.nodes[0].kill();
    cluster.restart(0, &keys);
    wait_until("the node is active", TIMEOUT, || hq.text("DELETE", "sys/sync/config", "").is_some_and(|(status, _)| status == 204));
    wait(&b, Some("first"));
    wait(&a, None);

    let renamed = hq.put(&destination, json!({ "secret_name_template": "vault-{{ .SecretBaseName | lowercase }}" }));
    assert!(renamed["warnings"].to_string().contains("until it is set again") && value_of("vault-b").is_none());
    assert_eq!(associate(hq, &destination, "app/")["sync_status"], "SYNCED");
    assert_eq!([&b, "vault-b"].map(&value_of), [None, Some("first".to_owned())]);
    put(hq, "other/B", "other");
    let (status, text) =
        hq.text("POST", &format!("{destination}/associations/set"), r#"{"mount":"secret","secret_name":"other/B"}"#).unwrap();
    assert!(status == 400 && text.contains("another copy has the same name"), "{text}");
    put(hq, "app/B", "other");
    assert!(coffer(hq, folder, "sync check out", 2).contains("secret/app/B: another copy has the same name"));
    assert_eq!(value_of("vault-b").as_deref(), Some("first"));

    assert_eq!(hq.text("DELETE", &destination, "").unwrap().0, 400);
    coffer(hq, folder, "sync remove out", 0);
    assert_eq!((value_of("vault-b"), hq.status(&destination)), (None, 404));
}

/// Checks that `path` rejects `body` with `status` and the `expected` text.
#[track_caller]
pub fn check_error(api: Api<'_>, path: &str, body: Value, status: u16, expected: &str) {
    let response = api.text("POST", path, &body.to_string()).unwrap();
    assert!(response.0 == status && response.1.contains(expected), "{path} {body}: {response:?}");
}
