//! Installs, registers and mounts the example plugin of `tests/plugin`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::move_out::Api;
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::wait_until;

pub const TIMEOUT: Duration = Duration::from_secs(90);

pub static SHA256: LazyLock<String> = LazyLock::new(|| sha256(&binary()));

pub fn binary() -> PathBuf {
    let path = Path::new(env!("CARGO_BIN_EXE_coffer")).with_file_name("examples/example-plugin");
    assert!(path.exists(), "run `cargo build --examples` first");
    path
}

pub fn sha256(path: &Path) -> String {
    hex::encode(coffer_crypto::hash::Hash::Sha2_256.digest(&fs::read(path).unwrap()))
}

/// Another process writes the file: children of other tests would inherit its descriptor, and a file that is open for writing can't run.
pub fn install(source: &Path, target: &Path) {
    assert!(Command::new("install").arg("-D").arg(source).arg(target).status().unwrap().success());
}

pub fn directory(node: &Node) -> PathBuf {
    node.config().with_extension("plugins")
}

/// Gives the node a separate plugin directory, with the file `example`.
pub fn prepare(node: &mut Node) {
    install(&binary(), &directory(node).join("example"));
    let (directory, folder) = (directory(node), node.config().parent().unwrap());
    node.configure("disable_mlock", &format!("plugin_directory = {directory:?}\nplugin_tmpdir = {folder:?}\ndisable_mlock"));
}

pub fn entry(args: &[&str]) -> Value {
    json!({ "command": "example", "sha256": *SHA256, "args": args })
}

/// Mounts the plugin at `example/` and `auth/example/`, with the user `ann`.
pub fn mount(api: Api<'_>) {
    api.put("sys/plugins/catalog/secret/example", entry(&["v1.0.0"]));
    api.put("sys/plugins/catalog/auth/example", entry(&["auth"]));
    api.fill(
        r#"sys/mounts/example {"type":"example"}
        sys/auth/example {"type":"example"}
        sys/policy/user {"policy":"path \"example/*\" { capabilities = [\"create\", \"read\", \"update\"] }"}
        auth/example/data/ann {"password":"s3cr3t","policy":"user","group":"staff"}"#,
    );
}

pub fn start(size: usize) -> (TempDir, Cluster) {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start_with(folder.path(), "c", size, prepare);
    mount(active(&cluster));
    (folder, cluster)
}

pub fn active(cluster: &Cluster) -> Api<'_> {
    Api { port: cluster.active().port, token: &cluster.root }
}

pub fn log_in(api: Api<'_>, name: &str) -> Value {
    api.put("auth/example/login", json!({ "name": name, "password": "s3cr3t" }))["auth"].take()
}

#[track_caller]
pub fn check_error(api: Api<'_>, request: &str, body: Value, status: u16, text: &str) {
    let (method, path) = request.split_once(' ').unwrap();
    let response = api.text(method, path, &body.to_string()).unwrap();
    assert!(response.0 == status && response.1.contains(text), "{request}: {response:?}");
}

pub fn pid(api: Api<'_>, mount: &str) -> u64 {
    api.get(&format!("{mount}/probe/process"))["pid"].as_u64().unwrap()
}

pub fn wait_for_exit(pid: u64) {
    // A zombie has no command line.
    wait_until("the plugin exits", TIMEOUT, || fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default().is_empty());
}

pub fn child_count(node: &Node) -> usize {
    let parent = format!("\nPPid:\t{}\n", node.pid().unwrap());
    let statuses = fs::read_dir("/proc").unwrap().filter_map(|entry| fs::read_to_string(entry.ok()?.path().join("status")).ok());
    statuses.filter(|status| status.contains(&parent)).count()
}

/// Returns the secrets that the plugin has issued and not revoked.
pub fn issued(api: Api<'_>) -> Value {
    let (status, text) = api.text("GET", "example/creds?list=true", "").unwrap();
    assert!(matches!(status, 200 | 404), "{text}");
    serde_json::from_str::<Value>(&text).unwrap()["data"]["keys"].clone()
}
