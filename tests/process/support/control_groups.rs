//! A control group and its users: a, b and c are in the group `g`, c through a subgroup; d is not.

use serde_json::{Value, json};

use super::move_out::Api;

pub fn control(root: Api<'_>, namespace: &str, path: &str, approvals: u32) {
    let factor = format!(r#"factor "f" {{ identity {{ group_names = ["g"] approvals = {approvals} }} }}"#);
    let policy = format!(r#"path "{path}" {{ capabilities = ["create", "read", "update", "sudo"] control_group = {{ {factor} }} }}"#);
    root.put(&format!("{namespace}sys/policies/acl/controlled"), json!({ "policy": policy }));
}

pub fn log_in(api: Api<'_>, namespace: &str, field: &str) -> [Value; 4] {
    ["a", "b", "c", "d"]
        .map(|name| api.put(&format!("{namespace}auth/userpass/login/{name}"), json!({ "password": "changeme" }))["auth"][field].take())
}

/// Returns the entity ids.
pub fn set_up(root: Api<'_>, namespace: &str) -> [Value; 4] {
    let put = |path: &str, body| root.put(&format!("{namespace}{path}"), body);
    put("sys/auth/userpass", json!({ "type": "userpass" }));
    put("sys/mounts/kv", json!({ "type": "kv-v2" }));
    put("kv/data/x", json!({ "data": { "v": "first" } }));
    let plain = r#"path "sys/control-group/authorize" { capabilities = ["update"] } path "kv/data/*" { capabilities = ["read"] }"#;
    put("sys/policies/acl/plain", json!({ "policy": plain }));
    for name in ["a", "b", "c", "d"] {
        put(&format!("auth/userpass/users/{name}"), json!({ "password": "changeme", "policies": "controlled,plain" }));
    }
    let ids = log_in(root, namespace, "entity_id");
    let subgroup = put("identity/group/name/sub", json!({ "member_entity_ids": [ids[2]] }))["data"]["id"].take();
    put("identity/group/name/g", json!({ "member_entity_ids": ids[..2], "member_group_ids": [subgroup] }));
    control(root, namespace, "kv/data/*", 1);
    ids
}

/// Returns the bodies for approvers and for the unwrap.
pub fn defer(api: Api<'_>, method: &str, path: &str) -> (Value, Value) {
    let response = api.call(method, path, if method == "GET" { "" } else { r#"{"data":{"v":"s3cr3t"}}"# });
    assert!(response["data"].is_null() && response["wrap_info"].is_object(), "{response}");
    (json!({ "accessor": response["wrap_info"]["accessor"] }), json!({ "token": response["wrap_info"]["token"] }))
}

pub fn approve(api: Api<'_>, accessor: &Value) -> bool {
    api.put("sys/control-group/authorize", accessor.clone())["data"]["approved"] == true
}
