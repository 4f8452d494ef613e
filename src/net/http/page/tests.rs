//! Sessions of the web page, and its test of permissions, with the real core.

mod tasks;

use serde_json::{Value, json};

use super::*;
use crate::Options;
use coffer_core::testing::TestCore;

async fn ask(api: &Api, method: &str, uri: &str, headers: &[(&str, &str)], body: &str) -> (u16, Vec<(String, String)>) {
    let (status, headers, _) = page(api, method, uri, headers, body).await;
    (status, headers)
}

async fn page(api: &Api, method: &str, uri: &str, headers: &[(&str, &str)], body: &str) -> (u16, Vec<(String, String)>, String) {
    let headers = headers.iter().map(|(name, value)| ((*name).to_owned(), value.as_bytes().to_vec())).collect();
    let raw = RawRequest { method: method.to_owned(), uri: uri.to_owned(), headers, body: body.to_owned().into(), ..RawRequest::default() };
    let response = std::sync::Arc::new(api.clone()).respond(raw, RequestSource::Client { unauthenticated_metrics: false }, ()).await;
    let headers = response.headers.into_iter().map(|(name, value)| (name, String::from_utf8(value).unwrap())).collect();
    (response.status, headers, String::from_utf8(response.body.to_vec()).unwrap())
}

async fn cookie_of(api: &Api, token: &str) -> String {
    let (_, sent) = ask(api, "POST", "/ui/sign-in", &[("sec-fetch-site", "same-origin")], &format!("with=token&token={token}")).await;
    header(&sent, "set-cookie").and_then(|cookie| cookie.split(';').next()).unwrap().to_owned()
}

fn header<'h>(headers: &'h [(String, String)], name: &str) -> Option<&'h str> {
    headers.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
}

#[tokio::test]
async fn a_session_is_good_for_the_page_and_not_for_the_api() {
    let test = TestCore::new(coffer_auth::ALL).await;
    let api = Api::new(test.core.clone(), Options { ui: true, ..Options::default() });
    let form = format!("with=token&token={}", test.root.expose());
    let (status, sent) = ask(&api, "POST", "/ui/sign-in", &[("sec-fetch-site", "same-origin")], &form).await;
    assert_eq!((status, header(&sent, "location")), (303, Some("/ui/")));
    let cookie = header(&sent, "set-cookie").and_then(|cookie| cookie.split(';').next()).unwrap();
    assert_eq!(ask(&api, "GET", "/ui/secrets/", &[("cookie", cookie)], "").await.0, 200);
    assert_eq!(ask(&api, "GET", "/ui/secrets/", &[], "").await.0, 303);
    assert_eq!(ask(&api, "GET", "/v1/sys/mounts", &[("cookie", cookie)], "").await.0, 403);
    let value = cookie.split_once('=').unwrap().1;
    assert_eq!(ask(&api, "GET", "/v1/sys/mounts", &[("x-vault-token", value)], "").await.0, 403);
}

#[tokio::test]
async fn only_browsers_are_led_from_the_bare_address_to_the_page() {
    let test = TestCore::new(&[]).await;
    let html = ("accept", "text/html,*/*");
    for (ui, headers, expected) in [(true, &[html][..], 307), (true, &[], 404), (false, &[html], 404)] {
        let api = Api::new(test.core.clone(), Options { ui, ..Options::default() });
        assert_eq!(ask(&api, "GET", "/", headers, "").await.0, expected);
        assert_eq!(ask(&api, "GET", "/ui/assets/x/style.css", &[], "").await.0, if ui { 200 } else { 404 });
    }
}

#[tokio::test]
async fn permissions_of_others_are_tested_with_the_rights_of_the_signed_in_user() {
    let test = TestCore::new(coffer_auth::ALL).await;
    let api = Api::new(test.core.clone(), Options { ui: true, ..Options::default() });
    let write = async |path: &str, data: Value| test.data(Operation::Update, path, data).await;
    let policies = [
        ("team", &[("kv/team/*", "read"), ("home/{{identity.entity.name}}", "read")][..]),
        ("group", &[("kv/+/shared", "list")]),
        (
            "helper",
            &[
                ("auth/userpass/users/*", "read"),
                ("identity/lookup/entity", "update"),
                ("identity/group/id/*", "read"),
                ("sys/policies/acl/*", "read"),
                ("sys/policies/acl/group", "deny"),
            ],
        ),
    ];
    for (name, rules) in policies {
        let text: String =
            rules.iter().map(|(path, capability)| format!("path \"{path}\" {{ capabilities = [\"{capability}\"] }}\n")).collect();
        write(&format!("sys/policies/acl/{name}"), json!({ "policy": text })).await;
    }
    write("sys/auth/userpass", json!({ "type": "userpass" })).await;
    write("auth/userpass/users/ann", json!({ "password": "changeme", "token_policies": "team" })).await;
    let accessor = test.data(Operation::Read, "sys/auth/userpass", Value::Null).await["accessor"].clone();
    let ann = write("identity/entity", json!({ "name": "ann-of-team" })).await["id"].clone();
    write("identity/entity-alias", json!({ "name": "ann", "canonical_id": ann, "mount_accessor": accessor })).await;

    let root = cookie_of(&api, test.root.expose()).await;
    let result = async |cookie: &str, path: &str, operation: &str| {
        let uri = format!("/ui/policies/?test=yes&of=auth%2Fuserpass%2Fusers&name=ann&path={path}&operation={operation}");
        let (_, _, text) = page(&api, "GET", &uri, &[("cookie", cookie)], "").await;
        let notice = text.split("<strong>").find(|part| ["Allowed", "Denied", "No result"].iter().any(|word| part.starts_with(word)));
        notice.unwrap_or(&text).split("</div>").next().unwrap().replace("</strong>", "").replace("<code>", "").replace("</code>", "")
    };
    assert_eq!(result(&root, "kv/team/x", "read").await, "Allowed: ann may read kv/team/x. ");
    assert_eq!(
        result(&root, "kv/team/x", "delete").await,
        "Denied: ann may not delete kv/team/x. The rule that decides does not allow the operation."
    );
    assert_eq!(result(&root, "home/ann-of-team", "read").await, "Allowed: ann may read home/ann-of-team. ");
    assert_eq!(result(&root, "home/bob", "read").await, "Denied: ann may not read home/bob. No rule matches the path.");

    // A helper may read the policies of the user, until a group adds one that it may not read.
    let helper = cookie_of(&api, test.token(&["helper"]).await.expose()).await;
    assert_eq!(result(&helper, "kv/team/x", "read").await, "Allowed: ann may read kv/team/x. ");
    write("identity/group", json!({ "name": "group", "policies": ["group"], "member_entity_ids": [ann] })).await;
    assert_eq!(result(&root, "kv/a/shared", "list").await, "Allowed: ann may list kv/a/shared. ");
    assert_eq!(result(&helper, "kv/team/x", "read").await, "No result: you don't have permission to read the policy group");
}

#[tokio::test]
async fn the_page_of_a_chrooted_listener_stays_in_its_namespace() {
    let test = TestCore::new(coffer_engines::ALL).await;
    let api = Api::new(test.core.clone(), Options { ui: true, ..Options::default() });
    test.data(Operation::Update, "sys/namespaces/team", json!({})).await;
    for path in ["sys/mounts/of-root", "team/sys/mounts/of-team"] {
        test.data(Operation::Update, path, json!({ "type": "kv" })).await;
    }
    let cookie = cookie_of(&api, test.root.expose()).await;
    for uri in ["/ui/secrets/", "/ui/secrets/?namespace=root"] {
        let (_, _, html) = page(&api, "GET", uri, &[("cookie", &cookie), (CHROOT_HEADER, "team")], "").await;
        assert!(html.contains("of-team") && !html.contains("of-root"), "{html}");
    }
}
