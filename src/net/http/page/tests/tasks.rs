//! Tasks of the web page with real engines, each with the smallest policy that allows it.

use super::*;

/// Node with a secret, a database engine and a certificate authority.
struct NodeWithEngines {
    test: TestCore,
    api: Api,
}

/// Signed-in user.
struct User<'s> {
    api: &'s Api,
    cookie: String,
}

impl NodeWithEngines {
    async fn new() -> Self {
        let test = TestCore::new(coffer_engines::ALL).await;
        let node = Self { api: Api::new(test.core.clone(), Options { ui: true, ..Options::default() }), test };
        for (path, kind) in [("kv", "kv-v2"), ("database", "database"), ("pki", "pki")] {
            node.write(&format!("sys/mounts/{path}"), json!({ "type": kind })).await;
        }
        node.write("kv/data/team/app", json!({ "data": { "user": "ann" } })).await;
        node.write("pki/root/generate/internal", json!({ "common_name": "Example Root", "key_type": "ec" })).await;
        node.write("pki/roles/default", json!({ "allow_any_name": true, "key_type": "ec" })).await;
        node
    }

    async fn write(&self, path: &str, data: Value) -> Value {
        self.test.data(Operation::Update, path, data).await
    }

    async fn root(&self) -> User<'_> {
        User { api: &self.api, cookie: cookie_of(&self.api, self.test.root.expose()).await }
    }

    /// Signs in a user with the default policy and these paths and capabilities.
    async fn user(&self, rules: &[(&str, &str)]) -> User<'_> {
        let text: String =
            rules.iter().map(|(path, capability)| format!("path \"{path}\" {{ capabilities = [\"{capability}\"] }}\n")).collect();
        self.write("sys/policies/acl/user", json!({ "policy": text })).await;
        User { api: &self.api, cookie: cookie_of(&self.api, self.test.token(&["default", "user"]).await.expose()).await }
    }
}

impl User<'_> {
    async fn send(&self, method: &str, path: &str, form: &str) -> (u16, Vec<(String, String)>, String) {
        page(self.api, method, &format!("/ui/{path}"), &[("cookie", &self.cookie), ("sec-fetch-site", "same-origin")], form).await
    }

    /// Opens a page, and checks its content.
    async fn sees(&self, path: &str, present: &[&str], absent: &[&str]) -> String {
        let (status, _, html) = self.send("GET", path, "").await;
        assert_eq!(status, 200, "{path}: {html}");
        check(&html, present, absent);
        html
    }

    /// Submits a form, and returns the message on the next page.
    async fn submit(&self, path: &str, form: &str) -> String {
        let (status, headers, html) = self.send("POST", path, form).await;
        assert_eq!(status, 303, "{path}: {html}");
        let cookie = header(&headers, "set-cookie").unwrap().split(';').next().unwrap();
        let (_, _, html) = page(self.api, "GET", "/ui/tools/", &[("cookie", &format!("{}; {cookie}", self.cookie))], "").await;
        between(&html, "role=\"status\">", "</div>").to_owned()
    }
}

#[track_caller]
fn check(html: &str, present: &[&str], absent: &[&str]) {
    present.iter().for_each(|text| assert!(html.contains(text), "{text} is missing: {html}"));
    absent.iter().for_each(|text| assert!(!html.contains(text), "{text} is present: {html}"));
}

fn between<'t>(text: &'t str, start: &str, end: &str) -> &'t str {
    text.split_once(start).unwrap().1.split_once(end).unwrap().0
}

#[tokio::test]
async fn a_developer_finds_one_secret_one_credential_and_one_certificate() {
    let node = NodeWithEngines::new().await;
    let user = node.user(&[("kv/data/team/app", "read"), ("database/creds/ro", "read"), ("pki/issue/default", "update")]).await;
    user.sees("secrets/", &["/ui/secrets/kv/", "/ui/secrets/database/", "/ui/secrets/pki/"], &["Enable an engine"]).await;
    user.sees("secrets/kv/", &["/ui/secrets/kv/team/"], &[]).await;
    user.sees("secrets/kv/team/", &["/ui/secrets/kv/team/app"], &[]).await;
    user.sees("secrets/kv/team/app", &["ann"], &["Edit", "Delete"]).await;

    user.sees("secrets/database/", &["Generate credentials ro"], &["Create a role", "Connections", "Static roles", "by-name"]).await;
    user.sees("secrets/database/roles/ro", &["Generate credentials", "permission to read this role"], &["Delete"]).await;
    let (_, headers, _) = user.send("GET", "secrets/database/creds/ro", "").await;
    assert_eq!(header(&headers, "location"), Some("/ui/secrets/database/?task=credentials&name=ro"));
    let (_, _, refused) = user.send("POST", "secrets/database/?task=credentials&name=admin", "").await;
    check(&refused, &["permission for this request to database/creds/admin."], &["error occurred"]);

    user.sees("secrets/pki/", &["Issue certificate"], &["Sign a request", "Issuers", "Settings</a>", "Roles</a>", "Certificates</a>"])
        .await;
    user.sees("secrets/pki/?task=issue", &["<option value=\"default\""], &[]).await;
    let (_, _, issued) = user.send("POST", "secrets/pki/?task=issue", "name=default&common_name=a.example&ttl=1h&ip_sans=10.0.0.1").await;
    check(&issued, &["CN=a.example", "a.example, 10.0.0.1", "CN=Example Root", "Expires", "Download private key"], &[]);

    for tab in ["access/", "entities/", "groups/", "factors/", "tokens/", "leases/", "namespaces/", "secrets/identity/"] {
        user.sees(tab, &[if tab == "access/" { "Auth methods" } else { "have permission to" }], &[]).await;
    }
}

#[tokio::test]
async fn wildcards_get_a_field_for_the_name_and_other_engines_their_paths() {
    let node = NodeWithEngines::new().await;
    node.write("sys/mounts/consul", json!({ "type": "consul" })).await;
    let rules =
        [("database/static-creds/dev-*", "read"), ("database/creds/ro", "deny"), ("pki/issue/*", "update"), ("consul/creds/ro", "read")];
    let user = node.user(&rules).await;
    user.sees(
        "secrets/database/",
        &["name=\"name\" required", "value=\"password\">Show password"],
        &["Generate credentials", "Rotate now"],
    )
    .await;
    user.sees("secrets/pki/?task=issue", &["type=\"text\" id=\"field-name\""], &[]).await;
    user.sees("secrets/consul/", &["/ui/secrets/consul/creds/ro"], &[]).await;
    user.sees("secrets/consul/creds/ro", &["?do=creds"], &[]).await;
}

#[tokio::test]
async fn policies_name_objects_in_namespaces_too() {
    let node = NodeWithEngines::new().await;
    node.write("sys/namespaces/team", json!({})).await;
    node.write("team/sys/mounts/pki", json!({ "type": "pki" })).await;
    node.write("team/pki/root/generate/internal", json!({ "common_name": "Team Root", "key_type": "ec" })).await;
    let policy = "path \"pki/issue/web\" { capabilities = [\"update\"] }";
    node.write("team/sys/policies/acl/web", json!({ "policy": policy })).await;
    let root = [("x-vault-token", node.test.root.expose().as_str())];
    let (_, _, created) = page(&node.api, "POST", "/v1/team/auth/token/create", &root, r#"{"policies": ["web"]}"#).await;
    let member = User { api: &node.api, cookie: cookie_of(&node.api, between(&created, "\"client_token\":\"", "\"")).await };
    for user in [member, node.user(&[("team/pki/issue/web", "update")]).await] {
        user.sees("secrets/pki/?namespace=team", &["Issue certificate", "/v1/team/pki/ca/pem"], &[]).await;
        user.sees("secrets/pki/?task=issue&namespace=team", &["<option value=\"web\""], &[]).await;
    }
}

#[tokio::test]
async fn stored_certificates_are_decoded_and_can_be_downloaded() {
    let node = NodeWithEngines::new().await;
    let issued = node.write("pki/issue/default", json!({ "common_name": "*.example.com", "ttl": "1h" })).await;
    let (serial, pem) = (issued["serial_number"].as_str().unwrap(), issued["certificate"].as_str().unwrap());
    let expires = Timestamp::from_secs(issued["expiration"].as_u64().unwrap()).rfc3339();
    let (root, path) = (node.root().await, format!("secrets/pki/cert/{serial}"));
    let facts: [&str; 4] =
        [&format!("<dd>{serial}</dd>"), &format!("Expires</dt><dd><time datetime=\"{expires}"), "CN=Example Root", "task=revoke"];
    let html = root.sees(&path, &facts, &[]).await;

    let text = between(&html, "name=\"pem\" value=\"", "\"").replace('+', "%2B").replace('\n', "%0D%0A");
    let form = format!("file={}%22%0D%0A&pem={text}", between(&html, "name=\"file\" value=\"", "\""));
    let (_, headers, file) = root.send("POST", "download", &form).await;
    assert_eq!((header(&headers, "content-disposition"), file), (Some("attachment; filename=\"_.example.com__.pem\""), format!("{pem}\n")));

    assert_eq!(root.submit(&format!("secrets/pki/?task=revoke&name={serial}"), "").await, "The certificate “*.example.com” is revoked.");
    root.sees(&path, &[], &["task=revoke"]).await;
}

#[tokio::test]
async fn tasks_that_an_object_does_not_support_are_not_offered() {
    let node = NodeWithEngines::new().await;
    let root = node.root().await;
    node.write("sys/mounts/transit", json!({ "type": "transit" })).await;
    assert_eq!(root.submit("secrets/transit/?task=create", "name=aes&type=aes256-gcm96").await, "The key “aes” is saved.");
    node.write("transit/keys/ed", json!({ "type": "ed25519" })).await;
    root.sees("secrets/transit/", &["Encrypt aes", "Sign ed"], &["Encrypt ed"]).await;
    root.sees("secrets/transit/keys/aes", &["task=encrypt", "task=rotate"], &["task=sign", "task=verify"]).await;
    root.sees("secrets/transit/keys/ed", &["task=sign"], &["task=encrypt", "task=decrypt"]).await;

    assert_eq!(root.submit("do/enable-mounts?type=pki", "type=pki&path=issuing").await, "The secrets engine issuing/ is enabled.");
    let own = node.write("issuing/root/generate/internal", json!({ "common_name": "First", "key_type": "ec" })).await;
    let second = node.write("issuing/root/generate/internal", json!({ "common_name": "Second", "key_type": "ec" })).await;
    let other = node.test.data(Operation::Read, "pki/cert/ca", Value::Null).await;
    let imported = node.write("issuing/issuers/import/cert", json!({ "pem_bundle": other["certificate"] })).await;
    let [own, second, keyless] = [&own["issuer_id"], &second["issuer_id"], &imported["imported_issuers"][0]].map(|id| id.as_str().unwrap());
    let offer = |id: &str| format!("Make default {id}");
    root.sees("secrets/issuing/?tab=issuers", &[&offer(second)], &[&offer(own), &offer(keyless)]).await;
    root.sees(&format!("secrets/issuing/issuer/{keyless}"), &["Download certificate"], &["Make default"]).await;
    let message = root.submit(&format!("secrets/issuing/?task=default-issuer&name={second}"), "").await;
    assert_eq!(message, "The issuer “Second” is the default now.");
}

#[tokio::test]
async fn the_oidc_provider_has_pages() {
    let node = NodeWithEngines::new().await;
    let root = node.root().await;
    let task = async |query: &str, form: &str| root.submit(&format!("secrets/identity/?task={query}"), form).await;
    let objects = [
        ("key", "algorithm=ES256&allowed_client_ids=*&rotation_period=24h&verification_ttl=24h", "allowed_client_ids", "[\"b\"]"),
        ("scope", "description=a&template=%7B%7D", "description", "\"b\""),
        ("assignment", "", "", ""),
        ("provider", "allowed_client_ids=*&scopes_supported=a&issuer=https://a.example", "allowed_client_ids", "[\"b\"]"),
        ("client", "redirect_uris=https://a/cb&assignments=a&client_type=confidential&key=default", "", ""),
    ];
    for (kind, form, field, expected) in objects {
        assert_eq!(task(kind, &format!("name=a&{form}")).await, format!("The {kind} “a” is saved."));
        let item = format!("oidc/{kind}/a");
        root.sees(&format!("secrets/identity/?tab={kind}s"), &["<h1>OIDC provider", &item], &[]).await;
        root.sees(&format!("secrets/identity/{item}"), &[&format!("task=edit-{kind}"), &format!("task=delete-{kind}")], &[]).await;
        if !field.is_empty() {
            task(&format!("edit-{kind}&name=a"), &format!("{field}=b")).await;
            assert_eq!(node.test.data(Operation::Read, &format!("identity/{item}"), Value::Null).await[field].to_string(), expected);
        }
    }
    task("edit-client&name=a", "redirect_uris=https://b/cb").await;
    let client = node.test.data(Operation::Read, "identity/oidc/client/a", Value::Null).await;
    assert_eq!((&client["redirect_uris"], &client["assignments"]), (&json!(["https://b/cb"]), &json!(["a"])));
    let (_, _, html) = root.send("POST", "secrets/identity/?task=credentials&name=a", "").await;
    check(&html, &[client["client_secret"].as_str().unwrap(), "Show client_secret"], &["shown once"]);
    assert_eq!(task("rotate&name=a", "").await, "The key “a” is rotated.");
    root.sees("secrets/identity/oidc/provider/default", &["task=edit-provider"], &["task=delete-provider"]).await;
    root.sees("secrets/identity/?api", &["<h2>Entity ID", "<h2>OIDC client"], &["<h2>ID"]).await;
    for (kind, ..) in objects.into_iter().rev() {
        assert_eq!(task(&format!("delete-{kind}&name=a"), "").await, format!("The {kind} “a” is deleted."));
    }
}
