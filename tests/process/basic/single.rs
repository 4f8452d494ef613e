//! A single configured node: manual initialization, shutdown and restart.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use coffer_testkit::cluster::Server;
use coffer_testkit::{WithoutCloud, wait_until};

fn config(home: &Path) -> PathBuf {
    let path = home.join("config.hcl");
    let text = format!(
        "listener \"tcp\" {{\n  address = \"127.0.0.1:0\"\n  tls_disable = true\n}}\nstorage \"raft\" {{\n  path = \"{}\"\n  node_id = \"n1\"\n}}\nlog_level = \"warn\"\n",
        home.join("data").display()
    );
    std::fs::write(&path, text).unwrap();
    path
}

fn start(home: &Path) -> Server {
    let config = format!("-config={}", config(home).display());
    Server::start(&[&config], home)
}

fn unseal(server: &Server, keys: &[String]) {
    for key in keys {
        assert_eq!(server.json("PUT", "/v1/sys/unseal", "", &json!({"key": key})).status, 200);
    }
    wait_until("the node is active", Duration::from_secs(30), || server.call("GET", "/v1/sys/health", &[], b"").status == 200);
}

#[test]
fn acknowledged_writes_survive_a_restart() {
    let home = tempfile::tempdir().unwrap();
    let server = start(home.path());
    assert_eq!(server.call("GET", "/v1/sys/health", &[], b"").status, 501);
    assert_eq!(server.call("GET", "/v1/sys/init", &[], b"").json, json!({"initialized": false}));
    let init = server.json("PUT", "/v1/sys/init", "", &json!({"secret_shares": 3, "secret_threshold": 2}));
    assert_eq!(init.status, 200, "{}", init.text);
    let root = init.json["root_token"].as_str().unwrap().to_owned();
    let keys: Vec<String> =
        init.json["keys_base64"].as_array().unwrap().iter().take(2).map(|key| key.as_str().unwrap().to_owned()).collect();
    assert_eq!(server.json("PUT", "/v1/sys/init", "", &json!({"secret_shares": 1, "secret_threshold": 1})).status, 400);
    assert_eq!(server.call("GET", "/v1/sys/health", &[], b"").status, 503);

    unseal(&server, &keys);
    assert_eq!(server.json("POST", "/v1/sys/mounts/kv", &root, &json!({"type": "kv"})).status, 204);
    assert_eq!(server.json("PUT", "/v1/kv/a", &root, &json!({"k": "v"})).status, 204);

    let second = Command::new(env!("CARGO_BIN_EXE_coffer"))
        .without_cloud()
        .args(["server", &format!("-config={}", config(home.path()).display())])
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&second.stderr);
    assert!(!second.status.success() && text.contains("in use by another process"), "{text}");

    assert!(server.end());
    let server = start(home.path());
    assert_eq!(server.call("GET", "/v1/sys/health", &[], b"").status, 503);
    unseal(&server, &keys);
    let read = server.json("GET", "/v1/kv/a", &root, &Value::Null);
    assert_eq!((read.status, &read.json["data"]), (200, &json!({"k": "v"})), "{}", read.text);
    assert!(server.end());
}

/// Configurations of Vault's image and of client libraries' test suites.
#[test]
fn vaults_file_and_inmem_storage_use_the_embedded_store() {
    let home = tempfile::tempdir().unwrap();
    let folder = home.path().join("file");
    // A folder with permissions for everybody, created by the operator.
    std::fs::create_dir_all(folder.join("raft")).unwrap();
    for path in [folder.join("raft"), folder.clone()] {
        std::fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
    }
    let begin = |text: String| {
        let path = home.path().join("vault");
        std::fs::write(&path, text).unwrap();
        let began = Instant::now();
        let server = Server::start(&[&format!("-config={}", path.display())], home.path());
        (server, began.elapsed())
    };
    let listener = json!([{"tcp": {"address": "127.0.0.1:0", "tls_disable": "true"}}]);
    let file = json!({"backend": {"file": {"path": folder}}, "listener": listener, "default_lease_ttl": "168h", "max_lease_ttl": "720h"});
    let (server, _) = begin(file.to_string());
    assert_eq!(server.printed("Storage: "), format!("file (one node on the embedded store, in {})", folder.display()));
    let init = server.json("PUT", "/v1/sys/init", "", &json!({"secret_shares": 1, "secret_threshold": 1}));
    let (root, keys) = (init.json["root_token"].as_str().unwrap(), [init.json["keys"][0].as_str().unwrap().to_owned()]);
    unseal(&server, &keys);
    assert_eq!(server.json("PUT", "/v1/cubbyhole/a", root, &json!({"k": "v"})).status, 204);
    assert!(server.end());
    let (server, _) = begin(file.to_string());
    unseal(&server, &keys);
    assert_eq!(server.json("GET", "/v1/cubbyhole/a", root, &Value::Null).json["data"], json!({"k": "v"}));
    assert!(server.end());
    assert_eq!(open_to_others(&folder), Vec::<PathBuf>::new(), "only the server's user can access its files");

    let (server, took) = begin("backend \"inmem\" {}\nlistener \"tcp\" {\n address = \"127.0.0.1:0\"\n tls_disable = 1\n}".to_owned());
    assert_eq!(server.printed("Storage: "), "inmem (one node on the embedded store, in a temporary folder)");
    assert!(took < Duration::from_secs(10), "{took:?}");
    let remaining_files = || {
        std::fs::read_dir(home.path())
            .unwrap()
            .filter(|entry| entry.as_ref().unwrap().file_name().to_string_lossy().contains("temp"))
            .count()
    };
    assert_eq!(remaining_files(), 1);
    assert!(server.end());
    assert_eq!(remaining_files(), 0);
}

/// Returns all files below `folder` that other users may read or write.
fn open_to_others(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    entries
        .flat_map(|path| match path.is_dir() {
            true => open_to_others(&path),
            false => [path].into_iter().filter(|path| path.metadata().unwrap().permissions().mode() & 0o077 != 0).collect(),
        })
        .collect()
}

#[test]
fn an_invalid_configuration_results_in_one_clear_error() {
    let home = tempfile::tempdir().unwrap();
    let check = |text: &str, expected: &str| {
        let path = home.path().join("bad.hcl");
        std::fs::write(&path, text).unwrap();
        let output = Command::new(env!("CARGO_BIN_EXE_coffer"))
            .without_cloud()
            .args(["server", "-config", path.to_str().unwrap()])
            .output()
            .unwrap();
        let printed = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{printed}");
        assert!(printed.contains(expected) && printed.trim().lines().count() == 1, "{printed}");
    };
    check("storage \"consul\" {\n path = \"vault/\"\n}", "bad.hcl:1: storage \"consul\" is not supported: write storage \"raft\"");
    check("listener \"tcp\" {\n", "bad.hcl:");
    check("{\n\"listener\": {\"tcp\": {\n\"tls_disable\": \"maybe\"}}}", "bad.hcl:3: tls_disable must be true or false");
    check("ui = true\nlog_level = \"loud\"", "bad.hcl:2: log_level must be trace, debug, info, warn or error");
    let output = Command::new(env!("CARGO_BIN_EXE_coffer")).without_cloud().arg("server").output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("Must specify at least one config path using -config"));
}
