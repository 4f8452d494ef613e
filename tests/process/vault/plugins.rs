//! Real Vault runs the same plugin: its responses are the reference, and its storage is moved in.

use std::path::Path;

use serde_json::{Value, json};

use crate::support::database_plugin;
use crate::support::move_out::{Api, move_into};
use crate::support::plugins::{active, binary, check_error, entry, install, issued, log_in, mount, prepare, start};
use crate::support::vault_server::Vault;
use coffer_testkit::cluster::Node;
use coffer_testkit::{Postgres, free_ports};

/// Fields whose values differ between servers.
const RANDOM: [&str; 9] =
    ["request_id", "lease_id", "client_token", "accessor", "entity_id", "uuid", "reload_id", "token", "creation_time"];

fn start_vault(folder: &Path) -> Vault {
    install(&binary(), &folder.join("plugins/example"));
    let vault = Vault::start(folder);
    mount(vault.api());
    vault
}

fn mask(value: &mut Value) {
    for (name, value) in value.as_object_mut().into_iter().flatten() {
        match value.as_str() {
            Some(text) if RANDOM.contains(&name.as_str()) => *value = text.is_empty().into(),
            _ => mask(value),
        }
    }
}

fn add_group(api: Api<'_>) {
    let group = api.put("identity/group", json!({ "name": "staff", "type": "external", "policies": "of-group" }))["data"]["id"].take();
    api.put(
        "identity/group-alias",
        json!({ "name": "staff", "canonical_id": group, "mount_accessor": api.get("sys/auth/example")["accessor"] }),
    );
}

/// Sends the requests of `requests.txt`. Those that begin with `ann` have the token of the last login.
fn transcript(api: Api<'_>) -> Vec<(&'static str, Value)> {
    add_group(api);
    let agent: ureq::Agent = ureq::Agent::config_builder().http_status_as_error(false).max_redirects(0).proxy(None).build().into();
    let (mut lease, mut ann, mut wrapping) = (String::new(), String::new(), String::new());
    let send = |line: &'static str| {
        let (token, request) = line.strip_prefix("ann ").map_or((api.token, line), |rest| (&ann, rest));
        let mut parts = request.splitn(3, ' ');
        let [method, path, body] = [(); 3].map(|()| parts.next().unwrap_or_default());
        let body = body.replace("$lease", &lease).replace("$wrapping", &wrapping);
        let request = ureq::http::Request::builder().method(method).uri(format!("http://127.0.0.1:{}/v1/{path}", api.port));
        let request = request.header("X-Vault-Token", token).header("x-example", "sent").body(body);
        let mut response = agent.run(request.unwrap()).unwrap();
        let text = response.body_mut().read_to_string().unwrap();
        let media_type = response.body().mime_type().filter(|_| !text.is_empty());
        let mut body = serde_json::from_str(&text).unwrap_or(Value::String(text));
        for (last, value) in
            [(&mut lease, &body["lease_id"]), (&mut ann, &body["auth"]["client_token"]), (&mut wrapping, &body["wrap_info"]["token"])]
        {
            value.as_str().filter(|text| !text.is_empty()).inspect(|text| (*text).clone_into(last));
        }
        // As for built-in engines: Vault omits the type beside a token, and reports a renewed token as no orphan.
        if body["auth"].is_object() || body["wrap_info"].is_object() {
            (body["mount_type"], body["auth"]["orphan"]) = (Value::Null, Value::Null);
        }
        mask(&mut body);
        let headers = ["x-example", "location"].map(|name| response.headers().get(name).map(|value| value.to_str().unwrap()));
        (line, json!([response.status().as_u16(), media_type, headers, body]))
    };
    include_str!("plugins/requests.txt").lines().map(send).collect()
}

#[test]
fn the_same_requests_get_the_responses_of_vault() {
    let (folder, cluster) = start(1);
    let vault = start_vault(folder.path());
    let pairs = transcript(vault.api()).into_iter().zip(transcript(active(&cluster))).filter(|(vault, coffer)| vault != coffer);
    let differences: String =
        pairs.map(|((line, vault), (_, coffer))| format!("{line}\n  Vault:  {vault}\n  Coffer: {coffer}\n")).collect();
    assert!(differences.is_empty(), "\n{differences}");
}

#[test]
fn a_standby_describes_the_paths_of_a_plugin_as_vault_does() {
    let (folder, cluster) = start(2);
    let vault = start_vault(folder.path());
    for (is_generic, path) in [(false, "/auth/example/data/{name}"), (true, "/{example_mount_path}/data/{name}")] {
        let [expected, actual] = [vault.api(), Api { port: cluster.standby().port, token: &cluster.root }].map(|api| {
            let item = api.call("GET", &format!("sys/internal/specs/openapi?generic_mount_paths={is_generic}"), "")["paths"][path].take();
            let names: Vec<_> = item["parameters"].as_array().expect(path).iter().map(|parameter| &parameter["name"]).collect();
            json!([names, item["get"]["responses"]])
        });
        assert_eq!(actual, expected);
    }
}

mod postgres {
    use super::*;

    #[test]
    fn mounts_move_in_with_their_rows_leases_and_tokens() {
        let folder = tempfile::tempdir().unwrap();
        let (vault, server) = (start_vault(folder.path()), Postgres::start());
        let old = vault.api();
        add_group(old);
        database_plugin::set_up(old, &server);
        old.put("sys/plugins/catalog/secret/example", entry(&["v2.0.0"]));
        old.fill("example/data/a {\"v\":1}\n example/local/a {\"v\":2}\n sys/plugins/pins/secret/example {\"version\":\"2\"}");
        let lease = json!({ "lease_id": old.put("example/creds/a", json!({ "number": 5 }))["lease_id"] });
        let (token, user) = (log_in(old, "ann")["client_token"].take(), old.call("GET", "database/creds/app", ""));

        let mut node = Node::new(folder.path(), "new", "new-0", free_ports(), &[]);
        prepare(&mut node);
        let node = move_into(node, &vault, folder.path(), &[]);
        let (root, source) = (vault.root.clone(), format!("-source=http://127.0.0.1:{}", old.port));
        let new = Api { port: node.port, token: &root };
        let migrate = |flag| {
            let (code, output) = node.coffer(&["operator", "migrate", flag, &source], &[("VAULT_TOKEN", &root)]);
            assert_eq!(code, 0, "{output}");
            output
        };
        let check_rows = || assert_eq!((new.get("example/data/a"), new.get("example/local/a")), (json!({ "v": 1 }), json!({ "v": 2 })));
        check_rows();
        assert!(migrate("-verify").contains("external plugins at auth/example/, example/"));
        assert_eq!(new.get("example/probe/process")["uuid"], old.get("example/probe/process")["uuid"]);
        assert_eq!(new.get("sys/mounts/example")["running_plugin_version"], "v2.0.0");
        assert_eq!(new.with(&token).put("auth/token/renew-self", json!({}))["auth"]["identity_policies"], json!(["of-group"]));
        check_error(new, "PUT sys/leases/revoke", lease.clone(), 503, "held after a move");

        old.put("sys/seal", json!({}));
        migrate("-go-live");
        check_rows();
        new.put("sys/leases/revoke", lease);
        new.put("sys/leases/revoke", json!({ "lease_id": user["lease_id"] }));
        assert_eq!((issued(new), server.user_count()), (json!(null), 0));
        assert!(database_plugin::can_log_in(&server, &new.get("database/creds/app")));
    }
}
