//! Concurrent and unusual API requests.

use serde_json::{Value, json};

use coffer_testkit::cluster::{HttpResponse, Server};

#[test]
fn concurrent_and_unusual_requests_have_the_expected_results() {
    let home = tempfile::tempdir().unwrap();
    let server = Server::dev(home.path());
    one_of_many_writers_wins_each_version(&server);
    concurrent_requests_do_not_exceed_the_uses_of_a_token(&server);
    only_one_of_many_unwraps_succeeds(&server);
    a_deleted_secret_is_wrapped_too(&server);
    background_work_returns_status_202(&server);
    renewing_a_non_renewable_token_returns_status_400(&server);
    a_child_token_is_invalid_immediately_after_revoking_its_parent(&server);
    an_upgraded_mount_keeps_its_secrets(&server);
}

/// Sends `many` calls concurrently. Returns the number of responses with `status`.
fn race(many: usize, status: u16, call: impl Fn(usize) -> HttpResponse + Sync) -> usize {
    let start = std::sync::Barrier::new(many);
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..many)
            .map(|number| {
                let (start, call) = (&start, &call);
                scope.spawn(move || {
                    start.wait();
                    call(number).status
                })
            })
            .collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).filter(|response_status| *response_status == status).count()
    })
}

fn ok(server: &Server, method: &str, path: &str, token: &str, body: &Value) -> Value {
    let response = server.json(method, path, token, body);
    assert!(matches!(response.status, 200 | 204), "{method} {path}: {} {}", response.status, response.text);
    response.json
}

fn check_error(server: &Server, method: &str, path: &str, token: &str, body: &Value, status: u16, text: &str) {
    let response = server.json(method, path, token, body);
    assert_eq!(response.status, status, "{method} {path}: {}", response.text);
    assert!(response.text.contains(text), "{method} {path}: {}", response.text);
}

fn token(server: &Server, by: &str, body: &Value) -> String {
    ok(server, "POST", "/v1/auth/token/create", by, body)["auth"]["client_token"].as_str().unwrap().to_owned()
}

fn wrapped(server: &Server, path: &str) -> String {
    let response = server.call("GET", path, &[("x-vault-token", "root"), ("x-vault-wrap-ttl", "60")], b"");
    assert_eq!(response.status, 200, "{path}: {}", response.text);
    response.json["wrap_info"]["token"].as_str().unwrap().to_owned()
}

fn one_of_many_writers_wins_each_version(server: &Server) {
    for version in 0..3 {
        let write = |number: usize| {
            let body = json!({"data": {"by": number}, "options": {"cas": version}});
            server.json("POST", "/v1/secret/data/race", "root", &body)
        };
        assert_eq!(race(32, 200, write), 1);
    }
    let metadata = ok(server, "GET", "/v1/secret/metadata/race", "root", &Value::Null);
    assert_eq!(metadata["data"]["current_version"], 3);
}

fn concurrent_requests_do_not_exceed_the_uses_of_a_token(server: &Server) {
    for uses in [1, 5] {
        let token = token(server, "root", &json!({"policies": ["default"], "num_uses": uses}));
        let look = |_| server.json("GET", "/v1/auth/token/lookup-self", &token, &Value::Null);
        assert_eq!(race(32, 200, look), uses);
    }
}

fn only_one_of_many_unwraps_succeeds(server: &Server) {
    let by_field = wrapped(server, "/v1/secret/data/race");
    let unwrap = |_| server.json("POST", "/v1/sys/wrapping/unwrap", "root", &json!({ "token": by_field }));
    assert_eq!(race(32, 200, unwrap), 1);
    let by_header = wrapped(server, "/v1/secret/data/race");
    assert_eq!(race(32, 200, |_| server.json("POST", "/v1/sys/wrapping/unwrap", &by_header, &Value::Null)), 1);
}

fn a_deleted_secret_is_wrapped_too(server: &Server) {
    ok(server, "POST", "/v1/secret/data/gone", "root", &json!({"data": {"a": "b"}}));
    ok(server, "DELETE", "/v1/secret/data/gone", "root", &Value::Null);
    let response = server.json("POST", "/v1/sys/wrapping/unwrap", &wrapped(server, "/v1/secret/data/gone"), &Value::Null);
    // Same as without wrapping: a deleted version has metadata and status 404.
    assert_eq!(response.status, 404, "{}", response.text);
    let inner = response.json;
    assert_eq!((&inner["data"]["data"], &inner["data"]["metadata"]["version"]), (&Value::Null, &json!(1)));
}

fn background_work_returns_status_202(server: &Server) {
    for (path, body) in [
        ("/v1/sys/leases/tidy", json!({})),
        ("/v1/auth/token/tidy", json!({})),
        ("/v1/sys/leases/revoke", json!({"lease_id": "none", "sync": false})),
        ("/v1/sys/leases/revoke-prefix/none", json!({"sync": false})),
    ] {
        let response = server.json("PUT", path, "root", &body);
        assert_eq!(response.status, 202, "{path}: {}", response.text);
    }
    assert_eq!(server.json("PUT", "/v1/sys/leases/revoke", "root", &json!({"lease_id": "none"})).status, 204);
}

fn renewing_a_non_renewable_token_returns_status_400(server: &Server) {
    check_error(server, "POST", "/v1/auth/token/renew-self", "root", &json!({}), 400, "lease is not renewable");
    ok(server, "POST", "/v1/auth/token/roles/brief", "root", &json!({"allowed_policies": "default"}));
    let created = ok(server, "POST", "/v1/auth/token/create/brief", "root", &json!({}));
    ok(server, "DELETE", "/v1/auth/token/roles/brief", "root", &Value::Null);
    let body = json!({"token": created["auth"]["client_token"]});
    check_error(server, "POST", "/v1/auth/token/renew", "root", &body, 400, "could not be found, not renewing");
}

fn a_child_token_is_invalid_immediately_after_revoking_its_parent(server: &Server) {
    let parent = token(server, "root", &json!({"policies": ["root"], "ttl": "1h"}));
    let children: Vec<String> = (0..450).map(|_| token(server, &parent, &json!({"policies": ["default"]}))).collect();
    ok(server, "POST", "/v1/auth/token/revoke", "root", &json!({ "token": parent }));
    for child in children.iter().step_by(40) {
        check_error(server, "GET", "/v1/auth/token/lookup-self", child, &Value::Null, 403, "permission denied");
    }
}

fn an_upgraded_mount_keeps_its_secrets(server: &Server) {
    ok(server, "POST", "/v1/sys/mounts/old", "root", &json!({"type": "kv", "options": {"version": "1"}}));
    ok(server, "POST", "/v1/old/a/b", "root", &json!({"k": "v"}));
    let tuned = ok(server, "POST", "/v1/sys/mounts/old/tune", "root", &json!({"options": {"version": "2"}}));
    assert!(tuned["warnings"][0].as_str().unwrap().starts_with("Upgrading mount from version 1 to version 2."));
    let read = ok(server, "GET", "/v1/old/data/a/b", "root", &Value::Null);
    assert_eq!((&read["data"]["data"], &read["data"]["metadata"]["version"]), (&json!({"k": "v"}), &json!(1)));
    let back = json!({"options": {"version": "1"}});
    check_error(server, "POST", "/v1/sys/mounts/old/tune", "root", &back, 400, "cannot downgrade mount from version 2");
}
