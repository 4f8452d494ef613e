//! Auto-unseal with a hardware security module: SoftHSM, a PKCS #11 library that keeps keys in files.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use super::cluster::Cluster;
use super::node::{Node, wait_until};

const LIBRARY: &str = "/usr/lib/softhsm/libsofthsm2.so";

#[test]
fn a_cluster_unseals_itself_with_a_key_in_an_hsm() {
    let Some(()) = coffer_testkit::require("softhsm", "apt-get install softhsm2", Path::new(LIBRARY).exists().then_some(())) else { return };
    let folder = tempfile::tempdir().unwrap();
    let (tokens, settings) = (folder.path().join("tokens"), folder.path().join("softhsm2.conf"));
    fs::create_dir(&tokens).unwrap();
    fs::write(&settings, format!("directories.tokendir = {}\n", tokens.display())).unwrap();
    let token = ["--init-token", "--free", "--label", "coffer", "--pin", "1234", "--so-pin", "5678"];
    let output = Command::new("softhsm2-util").args(token).env("SOFTHSM2_CONF", &settings).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    // SoftHSM truncates and rewrites this file at every login, so killing a node can destroy the token.
    let token_file = fs::read_dir(&tokens).unwrap().next().unwrap().unwrap().path().join("token.object");
    let intact_token = fs::read(&token_file).unwrap();
    let kill = |node: &mut Node| {
        node.kill();
        fs::write(&token_file, &intact_token).unwrap();
    };

    let script = folder.path().join("coffer");
    let text = format!("#!/bin/sh\nSOFTHSM2_CONF='{}' exec '{}' \"$@\"\n", settings.display(), env!("CARGO_BIN_EXE_coffer"));
    fs::write(&script, text).unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
    let seal = format!(
        "seal \"pkcs11\" {{\n  lib = \"{LIBRARY}\"\n  token_label = \"coffer\"\n  pin = \"1234\"\n  key_label = \"unseal\"\n  generate_key = \"true\"\n}}"
    );
    let mut cluster = Cluster::start_with(folder.path(), "hsm", 1, |node| {
        node.program.clone_from(&script);
        node.configure("storage \"raft\" {", &format!("{seal}\nstorage \"raft\" {{"));
    });
    let node = &mut cluster.nodes[0];
    assert_eq!(node.get("sys/seal-status", "").unwrap().1["type"], "pkcs11");
    kill(node);
    node.start();
    wait_until("the node unseals itself", Duration::from_secs(60), || node.health() == 200);

    // The module rejects the PIN.
    kill(node);
    node.configure("pin = \"1234\"", "pin = \"4321\"");
    node.start();
    wait_until("the node reports the wrong PIN", Duration::from_secs(60), || {
        node.get("sys/seal-status", "").unwrap().1["warnings"].to_string().contains("PinIncorrect")
    });
    assert!(!fs::read_to_string(node.log_path()).unwrap().contains("4321"));
}
