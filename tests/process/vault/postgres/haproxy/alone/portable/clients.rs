//! Vault's command line behind HAProxy, and ours with several addresses, while the primary fails.

use std::path::Path;
use std::process::Command;

use nix::sys::signal::Signal;

use crate::support::deployment::Deployment;
use crate::support::portable::log_in;
use coffer_testkit::cluster::database::new_user;
use coffer_testkit::{WithoutCloud, require_programs};

#[test]
fn vaults_command_line_behind_haproxy_and_ours_with_a_list_survive_the_loss_of_the_primary() {
    let [vault] = require_programs("vault", ["vault"]);
    let folder = tempfile::tempdir().unwrap();
    let mut deployment = Deployment::start(folder.path());
    let (_haproxy, url) = deployment.start_haproxy(folder.path());
    let list = deployment.tls_ports.map(|port| format!("https://localhost:{port}")).join(",");
    let token = log_in(deployment.sites[0].active());
    let [lease_id, ..] = new_user(deployment.sites[0].active(), &token);
    let run = |program: &Path, address: &str, token: &str, args: &[&str]| {
        let env = [("VAULT_ADDR", address), ("VAULT_TOKEN", token), ("VAULT_CACERT", &deployment.certificate)];
        let output = Command::new(program).without_cloud().env("HOME", folder.path()).envs(env).args(args).output().unwrap();
        assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
    };
    run(&vault, &url, &token, &["kv", "get", "shared/app"]);
    let local_token = &deployment.sites[2].token;
    run(&coffer_testkit::cluster::program(), &list, local_token, &["kv", "get", "shared/app"]);
    deployment.sites[0].nodes[0].kill();
    for args in [&["kv", "get", "shared/app"][..], &["lease", "renew", &lease_id], &["token", "renew"]] {
        run(&vault, &url, &token, args);
        run(&coffer_testkit::cluster::program(), &list, &token, args);
    }
    run(&vault, &url, &token, &["lease", "revoke", "-sync", &lease_id]);
    assert_eq!(deployment.database.user_count(), 0);
}

#[test]
fn haproxy_ends_a_request_to_a_silent_site() {
    let [vault] = require_programs("vault", ["vault"]);
    let folder = tempfile::tempdir().unwrap();
    let deployment = Deployment::start(folder.path());
    let (_haproxy, url) = deployment.start_haproxy(folder.path());
    let token = log_in(deployment.sites[0].active());

    deployment.sites[0].nodes[0].signal(Signal::SIGSTOP);
    let env = [("VAULT_ADDR", &url), ("VAULT_TOKEN", &token), ("VAULT_CACERT", &deployment.certificate)];
    let read = || Command::new(&vault).without_cloud().env("HOME", folder.path()).envs(env).args(["read", "shared/app"]).output().unwrap();
    let first = read();
    let error = String::from_utf8_lossy(&first.stderr);
    assert!(first.status.success() || error.contains("EOF"), "HAProxy must close the connection before the client times out: {error}");
    assert!(read().status.success());
}
