//! Requests to plugins on one node: isolation, tokens, leases, and the features of the core.

use std::fs;

use serde_json::{Value, json};

use crate::support::plugins::{TIMEOUT, active, check_error, entry, issued, log_in, pid, start, wait_for_exit};
use coffer_testkit::wait_until;

#[test]
fn mounts_share_a_process_but_no_rows() {
    let (_folder, cluster) = start(1);
    let api = active(&cluster);
    api.put("sys/plugins/catalog/secret/single", entry(&["single"]));
    api.fill(
        r#"sys/namespaces/team
        team/sys/mounts/example {"type":"example"}
        team/sys/policies/password/p {"policy":"length = 4\nrule \"charset\" { charset = \"t\" }"}
        sys/mounts/one {"type":"single"}
        sys/mounts/two {"type":"single"}
        example/data/a {"v":1}
        team/example/creds/a"#,
    );
    assert_eq!(api.status("team/example/data/a"), 404);
    assert_eq!(pid(api, "example"), pid(api, "team/example"));
    assert_ne!(pid(api, "one"), pid(api, "two"));
    assert_eq!(
        ["example", "team/example"].map(|at| api.get(&format!("{at}/probe/system"))["password"].take()),
        [json!(null), json!("tttt")]
    );
    check_error(api, "PUT team/sys/plugins/catalog/secret/other", entry(&[]), 404, "unsupported path");

    api.put("sys/remount", json!({ "from": "example", "to": "moved" }));
    api.put("moved/data/b", api.get("moved/data/a"));
    let shared = pid(api, "moved");
    api.call("DELETE", "sys/mounts/moved", "");
    assert_eq!(pid(api, "team/example"), shared);
    api.call("DELETE", "sys/namespaces/team", "");
    wait_for_exit(shared);
}

#[test]
fn a_handler_runs_once_and_its_writes_stay() {
    let (_folder, cluster) = start(1);
    let api = active(&cluster);
    let logins: Vec<Value> = std::thread::scope(|scope| {
        let clients: Vec<_> = (0..64).map(|_| scope.spawn(|| log_in(api, "ann"))).collect();
        clients.into_iter().map(|client| client.join().unwrap()).collect()
    });
    assert!(logins.iter().all(|login| login["entity_id"] == logins[0]["entity_id"]));
    assert_eq!(api.get("auth/example/probe/process")["calls"]["update login"], 64);

    check_error(api, "PUT example/probe/write-then-fail", json!({ "v": 1 }), 500, "failed after a write");
    api.put("example/probe/write-later", json!({ "v": 2 }));
    wait_until("both rows exist", TIMEOUT, || api.get("example/data?list=true")["keys"] == json!(["after", "before"]));

    let token = api.put("auth/token/create", json!({ "policies": "user", "num_uses": 3 }))["auth"]["client_token"].take();
    check_error(api.with(&token), "PUT example/probe/write-then-fail", json!({}), 500, "failed after a write");
    api.with(&token).get("example/data/after");
    check_error(api.with(&token), "PUT example/creds/last", json!({}), 400, "token had one use left");
    assert_eq!((issued(api), api.with(&token).status("example/data/after")), (json!(null), 403));
    wait_until("the periodic function runs", TIMEOUT, || api.get("example/probe/process")["calls"]["rollback "].is_number());
}

#[test]
fn logins_are_audited_limited_and_need_their_second_factor() {
    let (folder, cluster) = start(1);
    let (api, log) = (active(&cluster), folder.path().join("audit.log"));
    let login = |name: &str| json!({ "name": name, "password": "s3cr3t" });
    api.put("sys/audit/file", json!({ "type": "file", "options": { "file_path": log } }));
    api.fill(
        r#"example/data/ann {"password":"s3cr3t"}
        auth/example/data/bob {"password":"s3cr3t"}
        auth/example/data/cy {"password":"s3cr3t"}
        sys/quotas/rate-limit/bob {"path":"auth/example","role":"bob","rate":1,"interval":"1h"}
        sys/quotas/lease-count/cy {"path":"auth/example","role":"cy","max_leases":1}
        sys/quotas/lease-count/creds {"path":"example","max_leases":1}"#,
    );
    check_error(api, "PUT example/login", login("ann"), 500, "only the login of an auth method");
    for name in ["bob", "cy"] {
        log_in(api, name);
        check_error(api, "PUT auth/example/login", login(name), 429, "quota exceeded");
    }
    let ann = log_in(api, "ann");
    api.with(&ann["client_token"]).put("example/creds/first", json!({}));
    check_error(api.with(&ann["client_token"]), "PUT example/creds/second", json!({}), 429, "quota exceeded");
    assert_eq!(issued(api), json!(["first"]));

    let method = api.put("identity/mfa/method/totp", json!({ "issuer": "test" }))["data"]["method_id"].take();
    let key = api.put("identity/mfa/method/totp/admin-generate", json!({ "method_id": method, "entity_id": ann["entity_id"] }));
    api.put("identity/mfa/login-enforcement/all", json!({ "mfa_method_ids": [method], "auth_method_types": ["example"] }));
    api.put("sys/mounts/totp", json!({ "type": "totp" }));
    api.put("totp/keys/ann", json!({ "url": key["data"]["url"] }));
    let pending = log_in(api, "ann");
    assert_eq!(pending["client_token"], "");
    let payload = json!({ method.as_str().unwrap(): [api.get("totp/code/ann")["code"]] });
    let validated =
        api.put("sys/mfa/validate", json!({ "mfa_request_id": pending["mfa_requirement"]["mfa_request_id"], "mfa_payload": payload }));
    assert_eq!(api.with(&validated["auth"]["client_token"]).put("auth/token/renew-self", json!({}))["auth"]["lease_duration"], 900);

    let log = fs::read_to_string(log).unwrap();
    assert!(!log.contains("s3cr3t"));
    assert_eq!(log.lines().filter(|line| line.contains("\"example/creds/first\"") && line.contains("v1.0.0")).count(), 2);
}

#[test]
fn an_unwrapped_raw_body_stays_out_of_the_audit_log() {
    let (folder, cluster) = start(1);
    let (api, log) = (active(&cluster), folder.path().join("audit.log"));
    api.put("sys/audit/file", json!({ "type": "file", "options": { "file_path": log } }));
    let body = json!({ "auth": { "metadata": { "key": "s3cr3t" } } });
    let raw = json!({ "http_status_code": 200, "http_content_type": "application/json", "http_raw_body": body.to_string() });
    let wrapped = api.call("PUT", "example/probe/reply", &json!({ "data": raw, "wrap": 60 }).to_string());
    assert_eq!(api.call("PUT", "sys/wrapping/unwrap", &json!({ "token": wrapped["wrap_info"]["token"] }).to_string()), body);
    let records = fs::read_to_string(log).unwrap();
    assert!(records.contains("sys/wrapping/unwrap") && !records.contains("s3cr3t"));
}
