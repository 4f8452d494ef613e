//! Behaviour that the walks can't reach, because it needs a server or a provider of its own. Each check runs against Vault and Coffer.

use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::support::move_out::Api;
use crate::support::scripted_server::{ScriptedServer, json_response};
use crate::support::vault_server::Vault;
use coffer_crypto::jws::{Algorithm, SigningKey};
use coffer_testkit::cluster::Cluster;
use coffer_types::{Clock as _, SystemClock, object};

fn check_both(check: impl Fn(Api<'_>)) {
    let folder = tempfile::tempdir().unwrap();
    check(Vault::start(folder.path()).api());
    check(Api::of(&Cluster::start(folder.path(), "fresh", 1)));
}

/// Publishes one key, behind a redirect and basic authentication.
struct Provider {
    server: ScriptedServer,
    keys: Arc<Mutex<Value>>,
}

impl Provider {
    /// Starts a provider, and enables a method for it with the role `ci`.
    fn start(api: Api<'_>) -> Self {
        let keys = Arc::new(Mutex::new(json!({ "keys": [] })));
        let published = keys.clone();
        let server = ScriptedServer::start(move |request| match request.split(' ').nth(1) {
            _ if !request.contains("Basic YW5uOnMzY3IzdA==") => json_response(401, &Value::Null),
            Some("/moved") => "HTTP/1.1 301 Moved\r\nlocation: /keys\r\nconnection: close\r\ncontent-length: 0\r\n\r\n".to_owned(),
            _ => json_response(200, &published.lock()),
        });
        let provider = Self { server, keys };
        api.put("sys/auth/jwt", json!({ "type": "jwt" }));
        drop(provider.rotate("first"));
        api.put(
            "auth/jwt/config",
            json!({ "jwks_url": provider.server.url.replace("//", "//ann:s3cr3t@") + "/moved", "jwt_supported_algs": "ES256" }),
        );
        let role = json!({
            "role_type": "jwt", "bound_audiences": "ci", "user_claim": "sub", "claim_mappings": { "project_path": "project" },
            "token_policies": "ci",
        });
        api.put("auth/jwt/role/ci", role);
        provider
    }

    /// Replaces the key. Returns a function from a project to its login.
    fn rotate(&self, id: &'static str) -> impl Fn(&str) -> Value {
        let (key, _) = SigningKey::generate(Algorithm::parse("ES256").unwrap()).unwrap();
        let mut public = key.public().unwrap();
        public.insert("kid".to_owned(), id.into());
        *self.keys.lock() = json!({ "keys": [public] });
        move |project| {
            let now = SystemClock.now().secs();
            let claims = json!({ "sub": project, "aud": "ci", "project_path": project, "iat": now, "exp": now + 600 });
            json!({ "role": "ci", "jwt": key.sign(id, &object(claims)).unwrap().expose() })
        }
    }
}

#[test]
fn a_new_key_of_a_provider_is_accepted_at_once() {
    check_both(|api| {
        let provider = Provider::start(api);
        let logins = ["a", "b", "c"].map(|id| {
            let login = provider.rotate(id)("app");
            api.put("auth/jwt/login", login.clone());
            login
        });
        assert_eq!(api.text("POST", "auth/jwt/login", &logins[0].to_string()).unwrap().0, 400);
    });
}

#[test]
fn one_policy_gives_each_project_of_a_provider_its_folder() {
    check_both(|api| {
        let provider = Provider::start(api);
        let accessor = api.get("sys/auth")["jwt/"]["accessor"].as_str().unwrap().to_owned();
        let policy = format!(r#"path "kv/{{{{identity.entity.aliases.{accessor}.metadata.project}}}}/*" {{ capabilities = ["read"] }}"#);
        api.put("sys/policies/acl/ci", json!({ "policy": policy }));
        api.fill("sys/mounts/kv {\"type\":\"kv\"}\n kv/g/app/db {\"a\":1}\n kv/g/other/db {\"a\":1}");
        let token = api.put("auth/jwt/login", provider.rotate("second")("g/app"))["auth"]["client_token"].take();
        assert_eq!(["kv/g/app/db", "kv/g/other/db"].map(|path| api.with(&token).status(path)), [200, 403]);
    });
}

#[test]
fn the_health_of_the_seal_is_served_without_a_token_and_while_sealed() {
    check_both(|api| {
        let status = || Api { token: "", ..api }.call("GET", "sys/seal-backend-status", "");
        let shamir = json!({ "name": "shamir", "configured": true, "disabled": false, "healthy": true });
        let expected = json!({ "healthy": true, "backends": [shamir], "fully_wrapped": true });
        assert_eq!(status(), expected);
        api.put("sys/seal", json!({}));
        assert_eq!(status(), expected);
    });
}
