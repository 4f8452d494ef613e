//! Registration, versions, pins and reloads.

use std::fs;

use serde_json::json;

use crate::support::plugins::{active, binary, check_error, directory, entry, install, pid, sha256, start, wait_for_exit};

#[test]
fn only_registered_files_of_the_directory_run() {
    let (folder, cluster) = start(1);
    let (api, directory) = (active(&cluster), directory(&cluster.nodes[0]));
    std::os::unix::fs::symlink(binary(), directory.join("link")).unwrap();
    for (field, value, text) in [
        ("sha256", json!(""), "missing SHA-256"),
        ("sha256", json!("xyz"), "hexadecimal"),
        ("sha256", json!("0".repeat(64)), "checksums did not match"),
        ("command", json!(""), "missing command"),
        ("command", json!("../example"), "parent references"),
        ("command", json!("missing"), "cannot open"),
        ("command", json!(binary()), "cannot open"),
        ("command", json!("link"), "outside of configured plugin directory"),
        ("version", json!("latest"), "semantic version"),
        ("version", json!("v1.0.0+builtin"), "reserved"),
        ("version", json!("v2.0.0"), "plugin version mismatch"),
        ("env", json!(["LD_PRELOAD=other.so"]), "LD_PRELOAD"),
        ("oci_image", json!("image"), "oci_image"),
        ("download", json!(true), "download"),
    ] {
        let mut body = entry(&["v1.0.0"]);
        body[field] = value;
        check_error(api, "PUT sys/plugins/catalog/secret/bad", body, 400, text);
    }
    for (script, text) in
        [("echo '1|4|unix|/none|grpc|'", "newer SDK"), ("exit 7", "exit status: 7"), ("yes | tr -d '\\n'", "expected a handshake")]
    {
        let source = folder.path().join("script");
        fs::write(&source, format!("#!/bin/sh\n{script}\n")).unwrap();
        install(&source, &directory.join("script"));
        check_error(api, "PUT sys/plugins/catalog/secret/bad", json!({ "command": "script", "sha256": sha256(&source) }), 400, text);
    }
    check_error(api, "PUT sys/plugins/catalog/other/bad", entry(&[]), 400, "not a supported plugin type");
    check_error(api, "PUT sys/mounts/bad", json!({ "type": "bad" }), 400, "plugin not found in the catalog");
    api.put("sys/plugins/catalog/auth/engine", entry(&[]));
    check_error(api, "PUT sys/auth/engine", json!({ "type": "engine" }), 400, "as an auth backend");
    let device = json!({ "type": "file", "options": { "file_path": directory.join("script") } });
    check_error(api, "PUT sys/audit/file", device, 400, "plugin_directory");
}

#[test]
fn a_pin_takes_effect_at_the_next_reload_and_rows_stay() {
    let (_folder, cluster) = start(1);
    let api = active(&cluster);
    let running = || api.get("sys/mounts/example")["running_plugin_version"].take();
    api.put("sys/plugins/catalog/secret/example", entry(&["v2.0.0"]));
    api.fill(
        "example/data/a {\"v\":1}\n sys/plugins/pins/secret/example {\"version\":\"2\"}\n sys/mounts/example/tune {\"max_lease_ttl\":99}",
    );
    let before = pid(api, "example");
    assert_eq!((running(), api.get("example/probe/system")["max_ttl"].take()), (json!("v1.0.0"), json!(99)));
    api.put("sys/plugins/reload/secret/example", json!({}));
    assert_eq!((running(), api.get("example/data/a")), (json!("v2.0.0"), json!({ "v": 1 })));
    wait_for_exit(before);

    check_error(api, "DELETE sys/plugins/catalog/secret/example?version=v2.0.0", json!({}), 400, "cannot delete a pinned version");
    api.call("DELETE", "sys/plugins/pins/secret/example", "");
    api.put("sys/plugins/reload/backend", json!({ "mounts": "example", "scope": "global" }));
    assert_eq!((api.status("example/data/a"), running()), (200, json!("v1.0.0")));

    let removed = api.call("DELETE", "sys/plugins/catalog/secret/example?version=v1.0.0", "");
    assert!(removed["warnings"][0].as_str().unwrap().ends_with("example/"), "{removed}");
    assert_eq!(api.status("example/data/a"), 200);
    check_error(api, "PUT sys/plugins/reload/backend", json!({ "plugin": "example" }), 503, "not found in the catalog");
    api.fill("sys/mounts/example/tune {\"plugin_version\":\"v2.0.0\"}\n sys/plugins/reload/backend {\"plugin\":\"example\"}");
    assert_eq!(running(), "v2.0.0");
}

#[test]
fn the_mounts_of_a_plugin_that_is_gone_are_disabled() {
    let (_folder, cluster) = start(1);
    let api = active(&cluster);
    api.fill("sys/mounts/unused {\"type\":\"example\"}\n example/creds/a {\"ttl\":600}");
    api.call("DELETE", "sys/plugins/catalog/secret/example?version=v1.0.0", "");
    fs::remove_file(directory(&cluster.nodes[0]).join("example")).unwrap();
    for mount in ["unused", "example"] {
        check_error(api, "PUT sys/plugins/reload/backend", json!({ "mounts": mount }), 503, "not found in the catalog");
    }
    api.call("DELETE", "sys/mounts/unused", "");
    let (status, text) = api.text("DELETE", "sys/mounts/example", "").unwrap();
    assert!(status >= 400 && text.contains("lease revoke -force"), "{status} {text}");
    api.put("sys/leases/revoke-force/example", json!({}));
    api.call("DELETE", "sys/mounts/example", "");
}

#[test]
fn a_plugin_never_takes_over_the_rows_of_a_built_in_engine() {
    let (_folder, cluster) = start(1);
    let api = active(&cluster);
    api.fill("sys/mounts/old {\"type\":\"kv\"}\n old/a {\"v\":1}");
    api.put("sys/plugins/catalog/secret/kv", entry(&["v1.0.0"]));
    api.fill("sys/plugins/pins/secret/kv {\"version\":\"1\"}\n sys/mounts/new {\"type\":\"kv\"}\n sys/plugins/reload/secret/kv");
    assert_eq!((api.get("old/a"), api.status("new/probe/process")), (json!({ "v": 1 }), 200));
    check_error(api, "PUT sys/mounts/old/tune", json!({ "plugin_version": "v1.0.0" }), 400, "built-in engine");
}
