//! OpenID Connect logins on the command line with a certified provider, with a browser on the same machine or on another one.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::support::TIMEOUT;
use crate::support::oidc::{Provider, SECRET};
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::wait_until;

/// Follows redirects from `url` until the callback, whose port on `localhost` is unreachable, and returns the callback address.
fn callback_address(folder: &Path, url: &str) -> String {
    let jar = folder.join("cookies");
    let mut at = url.to_owned();
    for _ in 0..10 {
        let mut curl = Command::new("curl");
        curl.args(["-s", "-o", "/dev/null", "-w", "%{redirect_url}", "-b"]).arg(&jar).arg("-c").arg(&jar).arg(&at);
        at = String::from_utf8(curl.output().unwrap().stdout).unwrap();
        if at.starts_with("http://localhost:") {
            return at;
        }
    }
    panic!("{url} leads nowhere");
}

fn set_up(node: &Node, root: &str, provider: &Provider) {
    node.put_ok("sys/auth/oidc", root, &json!({ "type": "oidc" }));
    let config =
        json!({ "oidc_discovery_url": provider.url(), "oidc_client_id": "coffer", "oidc_client_secret": SECRET, "default_role": "people" });
    node.put_ok("auth/oidc/config", root, &config);
    let role = json!({
        "user_claim": "email", "groups_claim": "groups", "oidc_scopes": "email,groups", "bound_claims": { "groups": "dev" },
        "allowed_redirect_uris": "http://localhost:8250/oidc/callback", "token_policies": "people", "claim_mappings": { "sub": "sub" },
    });
    node.put_ok("auth/oidc/role/people", root, &role);
}

/// Returns the authorization URL of a new login at `node`.
fn start_login(node: &Node) -> String {
    let request = json!({ "redirect_uri": "http://localhost:8250/oidc/callback", "client_nonce": "mine" });
    node.put_ok("auth/oidc/oidc/auth_url", "", &request)["data"]["auth_url"].as_str().unwrap().to_owned()
}

/// Completes a login with the callback address of a browser.
fn finish_login(node: &Node, address: &str) -> (u16, Value) {
    let query = address.split_once('?').unwrap().1;
    node.get(&format!("auth/oidc/oidc/callback?{query}&client_nonce=mine"), "").expect("a response")
}

#[test]
fn users_log_in_with_a_local_or_remote_browser() {
    let provider = Provider::start();
    let folder = tempfile::tempdir().unwrap();
    let enable_trace_log = |node: &mut Node| node.configure("log_level = \"info\"", "log_level = \"trace\"");
    let cluster = Cluster::start_with(folder.path(), "oidc", 1, enable_trace_log);
    let (node, root) = (cluster.active(), cluster.root.as_str());
    set_up(node, root, &provider);

    // The command line opens the program that it finds as the browser, which then calls back.
    let programs = folder.path().join("programs");
    std::fs::create_dir(&programs).unwrap();
    let browser = programs.join("xdg-open");
    std::fs::write(&browser, format!("#!/bin/sh\nexec curl -sL -b '' \"$1\" >'{}'\n", folder.path().join("page").display())).unwrap();
    std::fs::set_permissions(&browser, std::fs::Permissions::from_mode(0o755)).unwrap();
    let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());
    let (code, output) = node.coffer(&["login", "-method=oidc", "-non-interactive", "-format=json", "port=0"], &[("PATH", &path)]);
    assert!(code == 0 && output.contains("\"people\"") && output.contains("Launching browser to"), "{output}");
    let page = folder.path().join("page");
    wait_until("the browser shows the result", TIMEOUT, || std::fs::read_to_string(&page).is_ok_and(|page| page.contains("Signed in")));
    let (code, output) = node.coffer(&["token", "lookup", "-field=display_name"], &[]);
    assert_eq!((code, output.trim()), (0, "oidc-alice@example.com"));

    // With a remote browser, the last page does not load, and the user pastes its address.
    let mut login = Command::new(env!("CARGO_BIN_EXE_coffer"));
    login.args(["login", "-method=oidc", "-token-only", "skip_browser=true", "port=0", "role=people"]).env_clear();
    login.env("HOME", folder.path()).env("VAULT_ADDR", format!("http://127.0.0.1:{}", node.port));
    let mut login = login.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let output = BufReader::new(login.stderr.take().unwrap()).lines().map_while(Result::ok);
    let url = output.map(|line| line.trim().to_owned()).find(|line| line.starts_with("http://")).expect("an address to open");
    let address = callback_address(folder.path(), &url);
    writeln!(login.stdin.take().unwrap(), "{address}").unwrap();
    let token = String::from_utf8(login.wait_with_output().unwrap().stdout).unwrap();
    let (status, token_info) = node.get("auth/token/lookup-self", token.trim()).unwrap();
    assert_eq!((status, &token_info["data"]["meta"]), (200, &json!({ "role": "people", "sub": "alice" })));

    // A code is valid once. No log contains the code or the client secret.
    let callback = callback_address(folder.path(), &start_login(node));
    assert_eq!((finish_login(node, &callback).0, finish_login(node, &callback).0), (200, 400));
    let code = callback.split_once("code=").unwrap().1.split('&').next().unwrap();
    let log = std::fs::read_to_string(node.log_path()).unwrap();
    assert!(!log.contains(SECRET) && !log.contains(code) && !log.contains(token.trim()));
    node.put_ok("auth/oidc/role/people", root, &json!({ "bound_claims": { "groups": "admins" } }));
    let (status, refusal) = finish_login(node, &callback_address(folder.path(), &start_login(node)));
    assert_eq!(
        (status, &refusal["errors"][0]),
        (400, &json!("error validating claims: claim \"groups\" does not match any associated bound claim values"))
    );
}

#[test]
fn a_login_continues_after_a_failover() {
    let provider = Provider::start();
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(folder.path(), "oidc", 3);
    set_up(cluster.active(), &cluster.root, &provider);
    let url = start_login(cluster.active());
    let first = cluster.active_index();
    cluster.nodes[first].kill();
    let callback = callback_address(folder.path(), &url);
    let (status, response) = finish_login(cluster.active(), &callback);
    assert_eq!((status, &response["auth"]["metadata"]["role"]), (200, &json!("people")), "{response}");
}
