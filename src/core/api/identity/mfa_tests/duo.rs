//! Duo, with a stand-in that checks the signature of each request.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aws_lc_rs::hmac;
use parking_lot::Mutex;

use super::*;
use crate::base::identity_keys;
use coffer_sdk::Operation::Read;
use coffer_sdk::base64;
use coffer_sdk::external::web::{self, RecordedRequest};
use coffer_state_machine::{Batch, Command, Op};
use coffer_types::Timestamp;

const HOST: &str = "api-1.duo.example";

type Parameters = BTreeMap<String, String>;

/// Records the requests to `/auth/v2/auth`.
#[derive(Default)]
struct Duo {
    requests: Mutex<Vec<Parameters>>,
    denies: AtomicBool,
}

impl Duo {
    fn respond(&self, request: &RecordedRequest) -> (u16, Value) {
        let mut pairs: Vec<&str> = request.body.split('&').collect();
        pairs.sort_unstable();
        let date = request.headers["date"].to_str().unwrap();
        let signed = format!("{date}\n{}\n{HOST}\n{}\n{}", request.method, request.path, pairs.join("&"));
        let signature = hex::encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA512, b"s3cret"), signed.as_bytes()));
        let expected = format!("Basic {}", base64::encode(format!("DI1:{signature}").as_bytes()));
        if request.authorization != expected || Timestamp::parse_http_date(date).is_none() {
            return (401, json!({ "stat": "FAIL", "code": 40103, "message": "Invalid signature in request credentials" }));
        }
        let parameters: Parameters = url::form_urlencoded::parse(request.body.as_bytes()).into_owned().collect();
        let result = match (request.path.as_str(), parameters["username"].as_str()) {
            ("/auth/v2/preauth", "ann+1@example.org") => "auth",
            ("/auth/v2/preauth", "exempt+1@example.org") => "allow",
            ("/auth/v2/preauth", "locked+1@example.org") => "deny",
            ("/auth/v2/preauth", _) => "enroll",
            ("/auth/v2/auth", _) => {
                self.requests.lock().push(parameters.clone());
                match parameters["factor"].as_str() {
                    "push" if parameters["device"] == "auto" && !self.denies.load(Ordering::Relaxed) => "allow",
                    "passcode" if parameters["passcode"] == "123456" => "allow",
                    _ => "deny",
                }
            }
            _ => return (404, Value::Null),
        };
        (200, json!({ "stat": "OK", "response": { "result": result, "status_msg": "Login denied." } }))
    }

    fn pushes(&self) -> usize {
        self.requests.lock().iter().filter(|parameters| parameters["factor"] == "push").count()
    }
}

fn settings() -> Value {
    json!({
        "method_name": "duo", "api_hostname": HOST, "integration_key": "DI1", "secret_key": "s3cret", "push_info": "from=My%20Coffer",
        "username_format": "{{identity.entity.name}}+1@example.org",
    })
}

struct Fixture {
    test: TestCore,
    connector: Arc<TestConnector>,
    duo: Arc<Duo>,
    entity: String,
    method: String,
}

/// Requires Duo for the logins of `ann`.
async fn fixture() -> Fixture {
    let (connector, duo) = (Arc::new(TestConnector::default()), Arc::new(Duo::default()));
    let server = duo.clone();
    web::serve(&connector, HOST, 443, move |request| server.respond(request));
    let test = core(&connector).await;
    let (entity, method) = (add_ann(&test, "").await, add_method(&test, "", "duo", settings()).await);
    enforce(&test, "", "all", &[&method]).await.unwrap();
    Fixture { test, connector, duo, entity, method }
}

#[tokio::test]
async fn a_push_notification_or_a_passcode_completes_a_login() {
    let Fixture { test, duo, method, .. } = fixture().await;
    let requirement = begin(&test, "").await;
    assert_eq!(
        requirement["mfa_constraints"]["all"]["any"],
        json!([{ "type": "duo", "id": method, "name": "duo", "uses_passcode": false }])
    );
    refused(validate(&test, "", &requirement, json!({})).await, "no MFA credentials");
    assert_eq!(duo.pushes(), 0);
    has_token(validate(&test, "", &requirement, json!({ method.as_str(): [""] })).await);
    has_token(log_in(&test, "", &["duo"]).await);
    let last = duo.requests.lock()[1].clone();
    assert_eq!((last["pushinfo"].as_str(), last["ipaddr"].as_str()), ("from=My%20Coffer", "192.0.2.7"));
    has_token(log_in(&test, "", &["duo:passcode=123456"]).await);
    refused(log_in(&test, "", &["duo:000000"]).await, "permission denied");
    duo.denies.store(true, Ordering::Relaxed);
    refused(validate(&test, "", &begin(&test, "").await, json!({ "duo": [] })).await, "duo authentication failed: Login denied.");
    assert_eq!(duo.pushes(), 3);
}

#[tokio::test]
async fn duos_policy_decides_before_a_factor() {
    let Fixture { test, duo, entity, .. } = fixture().await;
    for (name, error) in [("locked", "Login denied."), ("new", "not enrolled")] {
        rename(&test, "", &entity, name).await;
        refused(validate(&test, "", &begin(&test, "").await, json!({ "duo": [] })).await, error);
    }
    rename(&test, "", &entity, "exempt").await;
    has_token(log_in(&test, "", &["duo"]).await);
    assert_eq!(duo.pushes(), 0);
}

#[tokio::test]
async fn a_login_that_runs_again_after_a_conflict_sends_one_push_notification() {
    let Fixture { test, connector, duo, method, .. } = fixture().await;
    enforce(&test, "", "second", &[&method]).await.unwrap();
    // While the user decides, a row that the login has read gets a new revision.
    let (server, raft, ctx) = (duo.clone(), test.node.raft.clone(), test.node.context.clone());
    let key = identity_keys::mfa_method(&coffer_types::NamespaceId::ROOT, &method);
    web::serve(&connector, HOST, 443, move |request| {
        let value = ctx.begin().unwrap().get_raw(&key).unwrap().unwrap();
        raft.apply(&Command::Write(Batch { ops: vec![Op::Put { key: key.clone(), value }], ..Batch::default() }));
        server.respond(request)
    });
    let proposed = || test.node.raft.proposed.load(Ordering::Relaxed);
    let requirement = begin(&test, "").await;
    let before = proposed();
    has_token(validate(&test, "", &requirement, json!({ "duo": [] })).await);
    assert!(proposed() >= before + 2, "the first attempt had a conflict");
    assert_eq!(duo.pushes(), 1);
    has_token(log_in(&test, "", &["duo"]).await);
    assert_eq!(duo.pushes(), 2);
}

#[tokio::test]
async fn a_user_has_one_waiting_login_until_it_times_out() {
    let Fixture { test, connector, duo, .. } = fixture().await;
    let (first, second) = (begin(&test, "").await, begin(&test, "").await);
    // The first connection gets the result of `preauth`, and later ones no response.
    let (server, silent) = (duo.clone(), connector.clone());
    web::serve(&connector, HOST, 443, move |request| {
        silent.listen(HOST, 443, |stream| async move {
            tokio::time::sleep(Duration::from_secs(3600)).await;
            drop(stream);
        });
        server.respond(request)
    });
    let concurrent = async {
        while connector.called().len() < 2 {
            tokio::task::yield_now().await;
        }
        refused(validate(&test, "", &second, json!({ "duo": [] })).await, "another login of this user waits");
    };
    let (waited, ()) = tokio::join!(validate(&test, "", &first, json!({ "duo": [] })), concurrent);
    refused(waited, "timed out");
    web::serve(&connector, HOST, 443, move |request| duo.respond(request));
    has_token(validate(&test, "", &second, json!({ "duo": [] })).await);
}

#[tokio::test]
async fn settings_are_checked_and_credentials_never_returned() {
    let Fixture { test, connector, method, .. } = fixture().await;
    let path = format!("identity/mfa/method/duo/{method}");
    let stored = test.data(Read, &path, Value::Null).await;
    assert!(stored["api_hostname"] == HOST && !["s3cret", "DI1"].iter().any(|secret| stored.to_string().contains(secret)), "{stored}");
    assert!(test.call(Read, &format!("identity/mfa/method/totp/{method}"), Value::Null).await.unwrap().is_missing);
    let update = async |field: &str, value: &str| {
        let mut settings = settings();
        settings[field] = json!(value);
        test.call(Update, &path, settings).await
    };
    refused(update("secret_key", "").await, "secret_key must be set");
    refused(update("api_hostname", "https://duo.example/").await, "must be a hostname");
    refused(update("username_format", "{{entity.name}}").await, "unknown placeholder");
    update("username_format", "{{identity.entity.metadata.email}}").await.unwrap();
    refused(validate(&test, "", &begin(&test, "").await, json!({ "duo": [] })).await, "lacks a value");
    update("secret_key", "wrong").await.unwrap();
    refused(log_in(&test, "", &["duo"]).await, "Duo returned status 401: Invalid signature");
    connector.close(HOST, 443);
    refused(log_in(&test, "", &["duo"]).await, "connection refused");
}
