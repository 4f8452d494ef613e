//! Namespaces over HTTP: headers, statuses, tokens, quotas, audit records, and the calls of Terraform.

use serde_json::{Value, json};

use crate::support::namespaces::{Client, audit_records, text};
use coffer_testkit::cluster::Cluster;

/// Starts a node with the namespaces `team` and `team/dev`.
fn start(folder: &std::path::Path) -> Cluster {
    let cluster = Cluster::start(folder, "namespaces", 1);
    let root = Client::root(&cluster);
    assert_eq!(root.expect("LIST sys/namespaces", 404), json!({ "errors": [] }));
    root.put("sys/namespaces/team", json!({ "custom_metadata": { "a": "1" } }));
    assert_eq!(root.within("team").expect("POST sys/namespaces/dev", 200)["data"]["path"], "team/dev/");
    cluster
}

#[test]
fn header_and_path_together_name_the_namespace() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = start(folder.path());
    let root = Client::root(&cluster);
    let team = root.within("team");
    for name in ["team", "team/x", "sys", "root", "a%20b", "x+y"] {
        root.expect(&format!("POST sys/namespaces/{name}"), 400);
    }
    root.expect_with("POST sys/namespaces/large", &json!({ "custom_metadata": { "a": "x".repeat(20_000) } }), 400);
    assert_eq!(root.expect("GET sys/namespaces/team/", 200)["data"]["custom_metadata"], json!({ "a": "1" }));

    let forms = [("", "team/dev/sys/mounts"), ("team", "dev/sys/mounts"), ("team/dev/", "sys/mounts")].map(|(header, path)| {
        let mut response = root.within(header).expect(&format!("GET {path}"), 200);
        response["request_id"].take();
        response
    });
    assert!(forms.iter().all(|form| *form == forms[2] && form["sys/"]["type"] == "ns_system"), "{forms:?}");
    assert_eq!(root.within("root").expect("GET sys/mounts", 200)["data"]["sys/"]["type"], "system");
    root.expect("GET root/sys/mounts", 404);
    root.within("team/../x").expect("GET sys/mounts", 400);
    let missing = root.within("nope").expect("GET sys/mounts", 404);
    assert_eq!(missing["errors"][0], "no handler for route \"nope/sys/mounts\". route entry not found.");
    for token in [team.token_for("*").as_str(), ""] {
        root.using(token).within("nope").expect("GET sys/mounts", 403);
    }

    for path in ["sys/audit", "sys/host-info", "sys/storage/raft/configuration", "sys/loggers", "sys/quotas/config"] {
        assert!(team.expect(&format!("GET {path}"), 404)["errors"][0].as_str().unwrap().contains("unsupported path"), "{path}");
    }
    for path in ["sys/health", "sys/seal-status", "sys/leader"] {
        team.expect(&format!("GET {path}"), 200);
        root.within("nope").expect(&format!("GET {path}"), 200);
    }
    team.expect("GET sys/ha-status", 200);
    let described = team.expect("GET sys/internal/specs/openapi", 200);
    let has = |path: &str| described["paths"].get(path).is_some();
    assert_eq!(["/sys/mounts", "/identity/entity", "/auth/token/create", "/sys/audit"].map(has), [true, true, true, false]);
}

#[test]
fn tokens_and_leases_are_authorized_in_their_own_namespace() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = start(folder.path());
    let root = Client::root(&cluster);
    let (team, other) = (root.within("team"), root.within("other"));
    root.put("sys/namespaces/other", Value::Null);
    assert_eq!(team.expect("LIST sys/policies/acl", 200)["data"]["keys"], json!(["default"]));
    team.put("sys/auth/userpass", json!({ "type": "userpass" }));
    let refused = team.expect_with("PUT auth/userpass/users/bob", &json!({ "password": "p", "policies": "root" }), 400);
    assert_eq!(refused["errors"][0], "auth methods cannot create root tokens");

    // Both policies are called `p`.
    let (of_team, of_other) = (team.token_for("sys/mounts"), other.token_for("sys/auth"));
    for (client, mounts, auth) in [(team.using(&of_team), 200, 403), (other.using(&of_other), 403, 200), (root.using(&of_team), 403, 403)] {
        client.expect("GET sys/mounts", mounts);
        client.expect("GET sys/auth", auth);
    }
    root.using(&team.token_for("../sys/mounts")).expect("GET sys/mounts", 403);
    assert_eq!(root.using(&of_team).expect("GET sys/internal/ui/namespaces", 200)["data"], json!({ "keys": ["team/"] }));
    assert_eq!(other.using(&of_other).expect("GET sys/internal/ui/namespaces", 200)["data"], json!({}));
    let series = root.node.text("sys/metrics?format=prometheus", &[]);
    assert!(series.lines().any(|line| line.starts_with("vault_token_creation{") && line.contains("namespace=\"other\"")), "{series}");

    team.mount_leases();
    let lease = json!({ "lease_id": team.new_lease() });
    root.using(&root.token_for("sys/leases/revoke")).expect_with("PUT sys/leases/revoke", &lease, 403);
    root.expect("PUT sys/leases/revoke-prefix/team/ssh", 204);
    assert_eq!(root.put("sys/leases/lookup", lease.clone())["data"]["namespace_path"], "team/");
    root.expect_with("PUT sys/leases/revoke", &lease, 204);
    team.expect_with("PUT sys/leases/lookup", &lease, 400);

    let parent = root.token_for("team/auth/token/create");
    let child = text(&team.using(&parent).put("auth/token/create", json!({}))["auth"]["client_token"]);
    root.using(&child).expect("GET auth/token/lookup-self", 200);
    root.put("auth/token/revoke", json!({ "token": parent }));
    root.using(&child).expect("GET auth/token/lookup-self", 403);
}

#[test]
fn locks_quotas_and_audit_records_name_the_namespace() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = start(folder.path());
    let root = Client::root(&cluster);
    let (team, dev) = (root.within("team"), root.within("team/dev"));
    team.put("sys/mounts/kv", json!({ "type": "kv" }));
    team.put("kv/x", json!({ "v": 1 }));
    let (token, file) = (team.token_for("kv/*"), folder.path().join("audit.log"));
    root.put("sys/audit/file", json!({ "type": "file", "options": { "file_path": file } }));
    team.using(&token).expect("GET kv/x", 200);
    let record = audit_records(&file).pop().unwrap();
    let request = &record["request"];
    assert_eq!([&request["namespace"]["path"], &request["path"], &request["mount_point"]], ["team/", "kv/x", "team/kv/"]);
    assert_eq!(record["auth"]["policy_results"]["granting_policies"][0]["namespace_path"], "team/");

    let [inner, outer] = [dev, team].map(|client| client.put("sys/namespaces/api-lock/lock", Value::Null)["data"].clone());
    assert!(dev.expect("GET sys/mounts", 503)["errors"][0].as_str().unwrap().contains("\"team/\" must be unlocked"));
    let request = audit_records(&file).pop().unwrap()["request"].clone();
    assert_eq!([&request["namespace"]["path"], &request["path"]], ["team/dev/", "sys/mounts"]);
    for (client, key, status) in [(dev, &inner, 400), (team, &inner, 400), (team, &outer, 204)] {
        client.expect_with("PUT sys/namespaces/api-lock/unlock", key, status);
    }
    dev.expect("GET sys/mounts", 503);
    dev.expect_with("PUT sys/namespaces/api-lock/unlock", &inner, 204);

    for (name, is_inheritable, in_child) in [("own", false, 200), ("inherited", true, 429)] {
        let path = format!("sys/quotas/rate-limit/{name}");
        root.put(&path, json!({ "path": "team/", "rate": 2, "interval": "1h", "inheritable": is_inheritable }));
        for (client, status) in [(team, 200), (team, 200), (team, 429), (dev, in_child), (root, 200)] {
            client.expect("GET sys/mounts", status);
        }
        root.expect(&format!("DELETE {path}"), 204);
    }
}

/// The calls of the resource `vault_namespace` for a parent with three children, which Terraform handles in parallel.
#[test]
fn terraform_applies_and_destroys_a_parent_with_three_children() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "terraform", 1);
    let root = Client::root(&cluster);
    root.within("parent").expect("GET sys/seal-status", 200);
    assert!(root.expect("GET auth/token/lookup-self", 200)["data"].get("namespace_path").is_none());
    let token =
        text(&root.put("auth/token/create", json!({ "display_name": "terraform", "explicit_max_ttl": "20m" }))["auth"]["client_token"]);
    let (provider, parent) = (root.using(&token), root.using(&token).within("parent"));

    let apply = |client: Client<'_>, name: &str, id: &str| {
        let path = format!("sys/namespaces/{name}");
        let created = client.put(&path, json!({ "custom_metadata": { "owner": name, "old": "x" } }))["data"].clone();
        assert_eq!((&created["path"], &client.expect(&format!("GET {path}"), 200)["data"]), (&json!(id), &created));
        client.expect_with(&format!("PATCH {path}"), &json!({ "custom_metadata": { "old": null, "owner": name } }), 200);
        // A second plan reads the configured values.
        let read = client.expect(&format!("GET {path}"), 200)["data"].clone();
        assert_eq!([&read["id"], &read["path"], &read["custom_metadata"]], [&created["id"], &json!(id), &json!({ "owner": name })]);
    };
    let destroy = |client: Client<'_>, name: &str| {
        client.expect(&format!("DELETE sys/namespaces/{name}"), 200);
        assert_eq!(client.expect(&format!("GET sys/namespaces/{name}"), 404), json!({ "errors": [] }));
    };
    let for_children = |run: &(dyn Fn(&str) + Sync)| {
        std::thread::scope(|scope| {
            for name in ["one", "two", "three"] {
                scope.spawn(move || run(name));
            }
        });
    };
    apply(provider, "parent", "parent/");
    for_children(&|name| apply(parent, name, &format!("parent/{name}/")));
    // Terraform repeats this status until the children are gone.
    provider.expect("DELETE sys/namespaces/parent", 400);
    let counted = provider.expect("DELETE sys/namespaces/parent?recursive=true&dry_run=true", 200);
    assert_eq!(counted["data"], json!({ "namespaces": 4, "mounts": 0 }));
    for_children(&|name| destroy(parent, name));
    destroy(provider, "parent");
    provider.expect("LIST sys/namespaces", 404);
}
