//! Names with capitals and half-configured mounts are moved in without a decision, work as in Vault, and leave nothing to copy back.

use std::time::Duration;

use serde_json::{Value, json};

use super::old_server::move_in;
use crate::support::move_out::{Api, copy, subjects};
use crate::support::vault_server::Vault;
use coffer_testkit::wait_until;

const OBJECTS: &str = r#"auth/approle/role/App {"role_id":"AbC","bind_secret_id":false,"token_bound_cidrs":"127.0.0.1","token_policies":"Role"}
    auth/token/roles/ci {"allowed_policies":"a","allowed_entity_aliases":"Build*"}
    auth/okta/users/bob {"groups":"Dev","policies":"User"}
    auth/ldap/config {"url":"ldap://127.0.0.1:1","userfilter":"","groupfilter":""}
    identity/group/name/Ops {"type":"external","policies":"Group"}"#;

/// Returns what depends on the case of names.
fn observe(api: Api<'_>, accessor: &Value) -> Value {
    let group = |name| api.put("identity/lookup/group", json!({ "alias_name": name, "alias_mount_accessor": accessor }))["data"].take();
    let token = |alias| api.put("auth/token/create/ci", json!({ "entity_alias": alias }))["auth"]["entity_id"].take();
    let login = api.put("auth/approle/login", json!({ "role_id": "AbC" }))["auth"].take();
    json!({
        "login": [login["entity_id"], login["policies"]],
        "tokens": [token("BuildA"), token("builda")],
        "group": [group("Admins")["id"], group("ADMINS")["alias"]["name"], group("admins")["policies"]],
        "role": api.get("auth/approle/role/App")["token_policies"],
        "user": api.get("auth/okta/users/bob"),
    })
}

#[test]
fn users_keep_their_entities_and_groups_whatever_the_case_of_their_names() {
    let folder = tempfile::tempdir().unwrap();
    let vault = Vault::start(folder.path());
    let old = vault.api();
    for path in ["mounts/kv-v2", "mounts/consul", "auth/approle", "auth/okta", "auth/ldap"] {
        old.put(&format!("sys/{path}"), json!({ "type": path.rsplit('/').next() }));
    }
    old.fill(OBJECTS);
    wait_until("Vault has prepared the mount", Duration::from_secs(30), || old.status("kv-v2/config") == 200);
    old.put("kv-v2/metadata/without-versions", json!({ "max_versions": 3 }));
    let accessor = old.get("sys/auth/ldap")["accessor"].take();
    let alias = json!({ "name": "Admins", "mount_accessor": accessor, "canonical_id": old.get("identity/group/name/Ops")["id"] });
    old.put("identity/group-alias", alias.clone());
    let expected = observe(old, &accessor);
    assert_eq!(expected["group"][1], "Admins");

    let node = move_in(&vault, folder.path(), &[]);
    let source = format!("-source=http://127.0.0.1:{}", old.port);
    let (code, output) = node.coffer(&["operator", "migrate", "-verify", &source], &[("VAULT_TOKEN", old.token)]);
    assert_eq!(code, 0, "{output}");
    let new = Api { port: node.port, ..old };
    assert_eq!(observe(new, &accessor), expected);

    new.fill(OBJECTS);
    new.put("identity/group-alias", alias);
    assert_eq!(observe(new, &accessor), expected);
    let report = copy(&node, old.token, old, &["-dry-run", "-accept=all"], 0);
    assert!(subjects(&report, "created").is_empty() && subjects(&report, "updated").is_empty(), "{report:#}");
}
