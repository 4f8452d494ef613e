//! Two tenants look for each other with every endpoint that their API describes.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::support::namespaces::{Client, audit_records, text};
use coffer_testkit::cluster::Cluster;

/// Administrator of a namespace that has one object of each kind.
struct Tenant {
    name: &'static str,
    token: String,
    /// Names and ids of the objects, by their kind.
    objects: BTreeMap<&'static str, String>,
}

/// Creates a namespace whose objects all have its name.
fn tenant(root: Client<'_>, name: &'static str) -> Tenant {
    let id = text(&root.put(&format!("sys/namespaces/{name}"), Value::Null)["data"]["id"]);
    let token = root.within(name).token_for("*");
    let admin = root.within(name).using(&token);
    let put = |path: &str, body: Value| admin.put(&path.replace("NAME", name), body);
    put("sys/namespaces/NAME", Value::Null);
    put("sys/mounts/NAME-kv", json!({ "type": "kv", "description": name, "config": { "listing_visibility": "unauth" } }));
    put("NAME-kv/NAME", json!({ "value": name }));
    put("sys/policies/acl/NAME", json!({ "policy": format!("path \"{name}\" {{ capabilities = [\"read\"] }}") }));
    put("sys/policies/password/NAME", json!({ "policy": "length = 9\nrule \"charset\" { charset = \"xyz\" }" }));
    put("auth/token/roles/NAME", json!({}));
    put("sys/auth/userpass", json!({ "type": "userpass", "description": name }));
    put("auth/userpass/users/NAME", json!({ "password": "p" }));
    let login = put("auth/userpass/login/NAME", json!({ "password": "p" }))["auth"].clone();
    for _ in 0..5 {
        admin.expect_with(&format!("PUT auth/userpass/login/{name}"), &json!({ "password": "wrong" }), 400);
    }
    let entity = text(&login["entity_id"]);
    let alias = admin.expect(&format!("GET identity/entity/id/{entity}"), 200)["data"]["aliases"][0].clone();
    put(&format!("identity/entity/id/{entity}"), json!({ "name": name }));
    let group = text(&put("identity/group", json!({ "name": name, "member_entity_ids": [entity] }))["data"]["id"]);
    let method = text(&put("identity/mfa/method/totp", json!({ "issuer": name, "method_name": name }))["data"]["method_id"]);
    put("identity/mfa/login-enforcement/NAME", json!({ "mfa_method_ids": [method], "identity_group_ids": [group] }));
    put("identity/oidc/key/NAME", json!({ "algorithm": "ES256" }));
    for kind in ["role", "client", "scope", "assignment", "provider"] {
        put(&format!("identity/oidc/{kind}/NAME"), json!({ "key": name }));
    }
    admin.mount_leases();
    let objects = BTreeMap::from([
        ("name", name.to_owned()),
        ("path", format!("{name}-kv")),
        ("namespace", id),
        ("token", text(&login["client_token"])),
        ("accessor", text(&login["accessor"])),
        ("mount_accessor", text(&alias["mount_accessor"])),
        ("lease", admin.new_lease()),
        ("alias", text(&alias["id"])),
        ("client", text(&admin.expect(&format!("GET identity/oidc/client/{name}"), 200)["data"]["client_id"])),
        ("entity", entity),
        ("group", group),
        ("method", method),
    ]);
    Tenant { name, token, objects }
}

/// Returns the requests that list or read, with `{}` for each placeholder.
fn reads(client: Client<'_>) -> Vec<String> {
    let document = client.expect("GET sys/internal/specs/openapi", 200);
    // A subscription to events never ends.
    let paths =
        document["paths"].as_object().unwrap().iter().filter(|(path, item)| item["get"].is_object() && !path.starts_with("/sys/events/"));
    let pattern =
        |path: &str| path[1..].split('/').map(|part| if part.starts_with('{') { "{}" } else { part }).collect::<Vec<_>>().join("/");
    paths.flat_map(|(path, _)| ["GET", "LIST"].map(|method| format!("{method} {}", pattern(path)))).collect()
}

/// Writes and searches that take the id of an object: path, fields, and the kind of the object, which replaces `ID`.
const SEARCHES: &[(&str, &str, &str)] = &[
    ("auth/token/lookup-accessor", r#"{"accessor": "ID"}"#, "accessor"),
    ("auth/token/revoke-accessor", r#"{"accessor": "ID"}"#, "accessor"),
    ("sys/capabilities-accessor", r#"{"accessor": "ID", "paths": ["x"]}"#, "accessor"),
    ("auth/token/lookup", r#"{"token": "ID"}"#, "token"),
    ("auth/token/revoke", r#"{"token": "ID"}"#, "token"),
    ("sys/leases/lookup", r#"{"lease_id": "ID"}"#, "lease"),
    ("sys/leases/renew", r#"{"lease_id": "ID"}"#, "lease"),
    ("sys/revoke", r#"{"lease_id": "ID"}"#, "lease"),
    ("sys/remount", r#"{"from": "../OTHER/ID", "to": "mine"}"#, "path"),
    ("sys/capabilities-self", r#"{"paths": ["../OTHER/ID"]}"#, "path"),
    ("identity/lookup/entity", r#"{"id": "ID"}"#, "entity"),
    ("identity/lookup/entity", r#"{"name": "ID"}"#, "name"),
    ("identity/lookup/entity", r#"{"alias_id": "ID"}"#, "alias"),
    ("identity/lookup/entity", r#"{"alias_name": "OTHER", "alias_mount_accessor": "ID"}"#, "mount_accessor"),
    ("identity/lookup/group", r#"{"id": "ID"}"#, "group"),
    ("identity/entity/batch-delete", r#"{"entity_ids": ["ID"]}"#, "entity"),
    ("identity/entity-alias", r#"{"name": "x", "mount_accessor": "ID"}"#, "mount_accessor"),
    ("identity/group", r#"{"member_entity_ids": ["ID"]}"#, "entity"),
    ("identity/group", r#"{"member_group_ids": ["ID"]}"#, "group"),
    ("identity/mfa/method/totp/admin-generate", r#"{"method_id": "METHOD", "entity_id": "ID"}"#, "entity"),
    ("identity/mfa/login-enforcement/x", r#"{"mfa_method_ids": "ID", "auth_method_types": "userpass"}"#, "method"),
    ("identity/mfa/login-enforcement/x", r#"{"mfa_method_ids": "METHOD", "identity_entity_ids": "ID"}"#, "entity"),
    ("identity/mfa/login-enforcement/x", r#"{"mfa_method_ids": "METHOD", "identity_group_ids": "ID"}"#, "group"),
    ("identity/mfa/login-enforcement/x", r#"{"mfa_method_ids": "METHOD", "auth_method_accessors": "ID"}"#, "mount_accessor"),
    ("identity/oidc/provider/default/token", r#"{"client_id": "ID"}"#, "client"),
];

/// Checks that `send` gets the same response for `id` as for an id of the same form that doesn't exist.
#[track_caller]
fn check_hidden(what: &str, id: &str, send: impl Fn(&str) -> (u16, Value)) {
    let missing = format!("{}00{}", &id[..4], &id[6..]);
    let [real, made_up] = [id, &missing].map(|id| {
        let (status, mut response) = send(id);
        response.as_object_mut().and_then(|response| response.remove("request_id"));
        (status, response.to_string().replace(id, "ID"))
    });
    assert_eq!(real, made_up, "{what} with {id}");
}

fn look_for(root: Client<'_>, own: &Tenant, other: &Tenant) {
    let admin = root.within(own.name).using(&own.token);
    let reads = reads(admin);
    let mut seen = String::new();
    for request in &reads {
        if !request.contains("{}") {
            seen.push_str(&admin.send(request, &Value::Null).1.to_string());
            // The root namespace, which has both tenants, lists only what the token may use.
            seen.push_str(&admin.within("").send(request, &Value::Null).1.to_string());
            continue;
        }
        seen.push_str(&admin.send(&request.replace("{}", own.name), &Value::Null).1.to_string());
        let kinds: &[&str] =
            if request.contains("/id/") || request.contains("/mfa/") { &["entity", "group", "alias", "method"] } else { &["name"] };
        for kind in kinds {
            check_hidden(request, &other.objects[kind], |id| admin.send(&request.replace("{}", id), &Value::Null));
        }
    }
    for (kind, id) in &other.objects {
        assert!(!seen.contains(id), "{} finds the {kind} of {}", own.name, other.name);
    }
    for kind in ["path", "namespace", "accessor", "mount_accessor", "alias", "client", "entity", "group", "method"] {
        assert!(seen.contains(&own.objects[kind]), "the listings contain the tenant's own {kind}");
    }
    for (path, fields, kind) in SEARCHES {
        let fields = fields.replace("OTHER", other.name).replace("METHOD", &own.objects["method"]);
        check_hidden(path, &other.objects[kind], |id| admin.send(&format!("PUT {path}"), &fields.replace("ID", id).parse().unwrap()));
    }
    for request in ["GET sys/mounts", "LIST sys/namespaces", "GET sys/audit", "GET missing/x", &format!("GET {0}-kv/{0}", other.name)] {
        check_hidden(request, other.name, |name| admin.within(name).send(request, &Value::Null));
    }
}

#[test]
fn tenants_cannot_find_each_other() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "tenants", 1);
    let root = Client::root(&cluster);
    let file = |name: &str| folder.path().join(format!("{name}.log"));
    let invalid = json!({ "type": "file", "options": { "file_path": "discard", "filter": "tenant == apricot" } });
    root.expect_with("PUT sys/audit/invalid", &invalid, 400);
    let options = json!({ "file_path": file("apricot"), "log_raw": "true", "filter": "namespace == \"apricot/\"" });
    root.put("sys/audit/apricot", json!({ "type": "file", "options": options }));
    root.put("sys/audit/others", json!({ "type": "file", "options": { "file_path": file("others"), "fallback": "true" } }));
    let (apricot, bramble) = (tenant(root, "apricot"), tenant(root, "bramble"));
    let bramble_admin = root.within("bramble").using(&bramble.token);
    bramble_admin.expect("GET sys/mounts", 200);

    // Later records contain the ids that the tenants send.
    let mut records = audit_records(&file("apricot"));
    records.retain(|record| record["request"]["path"] != "sys/audit/test");
    assert!(records.iter().all(|record| record["request"]["namespace"]["path"] == "apricot/"));
    let records = json!(records).to_string();
    assert!(records.contains(&apricot.objects["entity"]) && !bramble.objects.values().any(|id| records.contains(id)));

    let has_others = |path: &str| audit_records(&file("others")).iter().any(|record| record["request"]["namespace"]["path"] == path);
    assert!(has_others("bramble/") && !has_others("apricot/"));

    look_for(root, &apricot, &bramble);
    look_for(root, &bramble, &apricot);
    bramble_admin.put("auth/token/lookup", json!({ "token": bramble.objects["token"] }));
    bramble_admin.put("sys/leases/lookup", json!({ "lease_id": bramble.objects["lease"] }));

    // Aliases stay behind when an operator moves their auth method to the other tenant.
    root.put("sys/remount", json!({ "from": "bramble/auth/userpass", "to": "apricot/auth/apricot" }));
    let aliases = bramble_admin.expect("LIST identity/entity-alias/id", 200);
    assert!(!aliases.to_string().contains("apricot"), "{aliases}");
}
