//! Stand-in for Google Cloud in memory: the token endpoint, which verifies signatures, IAM, and policies with their etags.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};

use parking_lot::Mutex;
use serde_json::{Map, Value, json};

use coffer_crypto::jws::{self, Algorithm, SigningKey};
use coffer_sdk::base64;
use coffer_sdk::external::TestConnector;
use coffer_sdk::external::oauth::GOOGLE_SCOPE;
use coffer_sdk::external::web::{RecordedRequest, serve};
use coffer_types::pem;

pub const ROOT: &str = "coffer@shop.iam.gserviceaccount.com";
pub const EXISTING: &str = "existing@shop.iam.gserviceaccount.com";
const TOKEN_URL: &str = "https://oauth2.googleapis.com/token";

/// Service, URL that reads the policy, and URL that writes it.
const POLICIES: [(&str, &str, &str); 6] = [
    ("cloudresourcemanager", "POST /v3/projects/shop:getIamPolicy", "POST /v3/projects/shop:setIamPolicy"),
    (
        "pubsub",
        "GET /v1/projects/shop/topics/t:getIamPolicy?options.requestedPolicyVersion=3",
        "POST /v1/projects/shop/topics/t:setIamPolicy",
    ),
    ("storage", "GET /storage/v1/b/logs/iam?optionsRequestedPolicyVersion=3", "PUT /storage/v1/b/logs/iam"),
    (
        "compute",
        "GET /compute/v1/projects/shop/zones/z/disks/d/getIamPolicy?optionsRequestedPolicyVersion=3",
        "POST /compute/v1/projects/shop/zones/z/disks/d/setIamPolicy",
    ),
    (
        "iam",
        "POST /v1/projects/shop/serviceAccounts/1:getIamPolicy?options.requestedPolicyVersion=3",
        "POST /v1/projects/shop/serviceAccounts/1:setIamPolicy",
    ),
    (
        "bigquery",
        "GET /bigquery/v2/projects/shop/datasets/d?accessPolicyVersion=3",
        "PATCH /bigquery/v2/projects/shop/datasets/d?accessPolicyVersion=3",
    ),
];

/// Public key, and private key in PEM. All keys share them and differ in their ids: generating RSA keys is slow.
static KEY_PAIR: LazyLock<(Map<String, Value>, String)> = LazyLock::new(|| {
    let (key, pkcs8) = SigningKey::generate(Algorithm::Rs256).unwrap();
    (key.public().unwrap(), pem::encode("PRIVATE KEY", pkcs8.expose()))
});

#[derive(Default)]
pub struct Cloud {
    /// Email addresses.
    pub accounts: BTreeSet<String>,
    /// Email addresses by the id of a key.
    pub keys: BTreeMap<String, String>,
    /// Bindings, or the access list, by service.
    pub policies: BTreeMap<String, Value>,
    /// Number of writes of policies that another client is faster than.
    pub conflicts: u32,
    /// Number of requests for a token that fail, as for a key that is not yet replicated.
    pub lag: u32,
    /// Number of writes of policies that fail with the status 500.
    pub failures: u32,
    /// Whether all writes of policies fail with a server error that is not retried, so that a test need not wait.
    pub is_broken: bool,
    /// Number of requests for a token so far.
    pub token_requests: u32,
    /// Number of requests for policies without the version that preserves conditions.
    pub unversioned_requests: u32,
    etag: u32,
    serial: u32,
}

fn error(status: u16, code: &str) -> (u16, Value) {
    (status, json!({ "error": { "code": status, "status": code, "message": "Text of the service." } }))
}

fn account(email: &str) -> (u16, Value) {
    (200, json!({ "name": format!("projects/shop/serviceAccounts/{email}"), "projectId": "shop", "email": email }))
}

impl Cloud {
    pub fn serve(connector: &TestConnector) -> Arc<Mutex<Self>> {
        let cloud = Arc::new(Mutex::new(Self { accounts: [ROOT, EXISTING].map(str::to_owned).into(), ..Self::default() }));
        for service in POLICIES.iter().map(|(service, _, _)| *service).chain(["oauth2", "iamcredentials"]) {
            let cloud = cloud.clone();
            serve(connector, &format!("{service}.googleapis.com"), 443, move |request| cloud.lock().respond(service, request));
        }
        cloud
    }

    /// Creates a key. Returns its resource name and its file.
    pub fn create_key(&mut self, email: &str) -> (String, String) {
        self.serial += 1;
        let id = format!("key{}", self.serial);
        self.keys.insert(id.clone(), email.to_owned());
        let file = json!({ "type": "service_account", "client_email": email, "project_id": "shop", "private_key_id": id,
            "private_key": KEY_PAIR.1, "token_uri": TOKEN_URL });
        (format!("projects/shop/serviceAccounts/{email}/keys/{id}"), file.to_string())
    }

    fn token(&mut self, request: &RecordedRequest) -> (u16, Value) {
        let form: BTreeMap<String, String> = url::form_urlencoded::parse(request.body.as_bytes()).into_owned().collect();
        let claims = self.keys.iter().find_map(|(id, email)| {
            let mut key = KEY_PAIR.0.clone();
            key.extend([("kid".to_owned(), json!(id)), ("alg".to_owned(), json!("RS256"))]);
            jws::verify(&form["assertion"], &[key]).ok().filter(|claims| claims["iss"] == **email && claims["aud"] == TOKEN_URL)
        });
        let is_late = self.lag > 0;
        self.lag -= u32::from(is_late);
        match claims.filter(|_| !is_late) {
            Some(claims) => {
                let token = [&claims["iss"], &claims["scope"]].map(|claim| claim.as_str().unwrap()).join(" for ");
                (200, json!({ "access_token": token, "expires_in": 3599 }))
            }
            None => (400, json!({ "error": "invalid_grant", "error_description": "Invalid JWT Signature." })),
        }
    }

    fn respond(&mut self, service: &str, request: &RecordedRequest) -> (u16, Value) {
        if service == "oauth2" {
            self.token_requests += 1;
            return self.token(request);
        }
        if request.authorization != format!("Bearer {ROOT} for {GOOGLE_SCOPE}") {
            return error(401, "UNAUTHENTICATED");
        }
        let path = request.path.trim_end_matches("?alt=json&prettyPrint=false");
        let (mut line, body) = (format!("{} {path}", request.method), serde_json::from_str(&request.body).unwrap_or(Value::Null));
        match line.strip_prefix("POST /bigquery/v2/projects/shop/datasets/d/tables/t:") {
            Some("getIamPolicy") if body == json!({ "options": { "requestedPolicyVersion": 1 } }) => {
                return (200, json!({ "etag": self.etag.to_string() }));
            }
            Some("setIamPolicy") => return self.write_policy("table", "bindings", request, &body),
            Some(_) => return error(400, "INVALID_ARGUMENT"),
            None => {}
        }
        let mut urls = POLICIES.iter().flat_map(|(_, read, write)| [*read, *write]);
        if let Some(url) = urls.find(|url| url.starts_with(&format!("{line}?"))) {
            self.unversioned_requests += 1;
            url.clone_into(&mut line);
        }
        let field = if service == "bigquery" { "access" } else { "bindings" };
        match POLICIES.iter().find(|(other, _, _)| *other == service) {
            Some((_, read, _)) if line == *read => (200, json!({ "etag": self.etag.to_string(), (field): self.policies.get(service) })),
            Some((_, _, write)) if line == *write && self.is_broken => error(501, "UNIMPLEMENTED"),
            Some((_, _, write)) if line == *write && self.failures > 0 => {
                self.failures -= 1;
                error(500, "INTERNAL")
            }
            Some((_, _, write)) if line == *write => self.write_policy(service, field, request, &body),
            _ if service.starts_with("iam") => self.iam(&request.method, path, &body),
            _ => error(403, "PERMISSION_DENIED"),
        }
    }

    fn write_policy(&mut self, service: &str, field: &str, request: &RecordedRequest, body: &Value) -> (u16, Value) {
        let policy = if ["storage", "bigquery"].contains(&service) { body } else { &body["policy"] };
        let etag = request.headers.get("if-match").map_or_else(|| policy["etag"].as_str().unwrap(), |etag| etag.to_str().unwrap());
        if self.conflicts > 0 {
            (self.conflicts, self.etag) = (self.conflicts - 1, self.etag + 1);
        }
        if etag != self.etag.to_string() {
            return error(409, "ABORTED");
        }
        self.etag += 1;
        let entries = policy[field].to_string().replace("roles/bigquery.dataViewer", "READER");
        self.policies.insert(service.to_owned(), serde_json::from_str(&entries).unwrap());
        (200, policy.clone())
    }

    fn iam(&mut self, method: &str, path: &str, body: &Value) -> (u16, Value) {
        let segments: Vec<&str> = path.strip_prefix("/v1/projects/").unwrap().split(['/', ':']).collect();
        match (method, &segments[..]) {
            ("POST", ["shop", "serviceAccounts"]) => {
                let id = body["accountId"].as_str().unwrap();
                assert!(id.len() <= 30 && id.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-'), "{id}");
                let email = format!("{id}@shop.iam.gserviceaccount.com");
                if self.accounts.insert(email.clone()) { account(&email) } else { error(409, "ALREADY_EXISTS") }
            }
            (_, [_, _, email, "keys", _]) if !self.accounts.contains(*email) => error(403, "PERMISSION_DENIED"),
            (_, ["shop", "serviceAccounts", email, ..]) if !self.accounts.contains(*email) => error(404, "NOT_FOUND"),
            ("GET", ["-" | "shop", "serviceAccounts", email]) if self.accounts.contains(*email) => account(email),
            ("DELETE", ["shop", "serviceAccounts", email]) => {
                self.accounts.remove(*email);
                self.keys.retain(|_, owner| owner != email);
                (200, json!({}))
            }
            ("POST", ["shop", "serviceAccounts", email, "keys"]) => {
                let ((name, file), mut key) = (self.create_key(email), body.clone());
                (key["name"], key["privateKeyData"]) = (json!(name), json!(base64::encode(file.as_bytes())));
                (200, key)
            }
            (_, ["shop", "serviceAccounts", _, "keys", id]) if !self.keys.contains_key(*id) => error(404, "NOT_FOUND"),
            ("GET" | "DELETE", ["shop", "serviceAccounts", _, "keys", id]) => {
                self.keys.retain(|other, _| method == "GET" || other != id);
                (200, json!({}))
            }
            ("POST", ["-", "serviceAccounts", EXISTING, "generateAccessToken"]) => {
                let token = format!("{EXISTING} for {} and {}", body["scope"][0].as_str().unwrap(), body["lifetime"].as_str().unwrap());
                (200, json!({ "accessToken": token, "expireTime": "2026-01-01T00:09:59Z" }))
            }
            _ => error(403, "PERMISSION_DENIED"),
        }
    }
}
