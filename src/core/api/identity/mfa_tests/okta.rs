//! Okta, with a stand-in that checks the API token of each request.

use parking_lot::Mutex;

use super::*;
use coffer_sdk::Operation::Read;
use coffer_sdk::external::web::{self, RecordedRequest};

const HOST: &str = "acme.okta.example";

struct Okta {
    /// Result of push notifications, at the second request for their status.
    result: &'static str,
    /// Host in the link to that status.
    status_host: &'static str,
    pushes: usize,
    polls: usize,
}

impl Okta {
    fn respond(&mut self, request: &RecordedRequest) -> (u16, Value) {
        if request.authorization != "SSWS t0ken" {
            return (401, json!({ "errorCode": "E0000011" }));
        }
        let path = request.path.strip_prefix("/api/v1/users").unwrap();
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let body: Value = serde_json::from_str(&request.body).unwrap_or_default();
        let factor = |id: &str, kind: &str, status: &str| json!({ "id": id, "factorType": kind, "status": status });
        let response = match (request.method.as_str(), path) {
            ("GET", "") => match url::form_urlencoded::parse(query.as_bytes()).find(|(name, _)| name == "filter").unwrap().1.as_ref() {
                r#"profile.login eq "ann""# | r#"profile.email eq "a\"nn""# => json!([{ "id": "u1" }]),
                r#"profile.login eq "twins""# => json!([{ "id": "u1" }, { "id": "u2" }]),
                r#"profile.login eq "new""# => json!([{ "id": "u2" }]),
                _ => json!([]),
            },
            ("GET", "/u1/factors") => json!([
                factor("sms", "sms", "ACTIVE"),
                factor("verify", "token:software:totp", "ACTIVE"),
                factor("google", "token:software:totp", "ACTIVE"),
                factor("push", "push", "ACTIVE"),
            ]),
            ("GET", "/u2/factors") => json!([factor("push", "push", "PENDING_ACTIVATION")]),
            ("POST", "/u1/factors/google/verify") if body["passCode"] == "123456" => json!({ "factorResult": "SUCCESS" }),
            ("POST", "/u1/factors/google/verify" | "/u1/factors/verify/verify") => return (403, json!({ "errorCode": "E0000068" })),
            ("POST", "/u1/factors/push/verify") => {
                (self.pushes, self.polls) = (self.pushes + 1, 0);
                let link = format!("https://{}/api/v1/users/u1/factors/push/transactions/t1", self.status_host);
                return (201, json!({ "factorResult": "WAITING", "_links": { "poll": { "href": link } } }));
            }
            ("GET", "/u1/factors/push/transactions/t1") => {
                self.polls += 1;
                json!({ "factorResult": if self.polls < 2 { "WAITING" } else { self.result } })
            }
            _ => return (404, Value::Null),
        };
        (200, response)
    }
}

fn serve() -> (Arc<TestConnector>, Arc<Mutex<Okta>>) {
    let connector = Arc::new(TestConnector::default());
    let okta = Arc::new(Mutex::new(Okta { result: "SUCCESS", status_host: HOST, pushes: 0, polls: 0 }));
    let server = okta.clone();
    web::serve(&connector, HOST, 443, move |request| server.lock().respond(request));
    (connector, okta)
}

#[tokio::test]
async fn okta_verifies_push_notifications_and_passcodes() {
    let (connector, okta) = serve();
    let test = core(&connector).await;
    test.data(Update, "sys/namespaces/a", json!({})).await;
    let mut settings = json!({ "method_name": "okta", "org_name": "acme", "base_url": "okta.example", "api_token": "t0ken" });
    let (entity, method) = (add_ann(&test, "a/").await, add_method(&test, "", "okta", settings.clone()).await);
    enforce(&test, "a/", "all", &[&method]).await.unwrap();
    let verify = async |codes: &[&str]| validate(&test, "a/", &begin(&test, "a/").await, json!({ "okta": codes })).await;

    has_token(verify(&[]).await);
    has_token(log_in(&test, "a/", &[&method]).await);
    has_token(verify(&["123456"]).await);
    refused(verify(&["000000"]).await, "Okta rejected the passcode");
    refused(verify(&["123456", "000000"]).await, "multiple passcodes");
    assert_eq!(okta.lock().pushes, 2);
    for (result, error) in [("REJECTED", "explicitly rejected"), ("TIMEOUT", "timed out")] {
        okta.lock().result = result;
        refused(verify(&[]).await, error);
    }
    okta.lock().status_host = "other.example";
    refused(verify(&[]).await, "no status link on its own server");
    assert!(connector.called().iter().all(|(host, _)| host == HOST));

    for (name, error) in [("twins", "more than one user"), ("new", "no active factor"), ("a\"nn", "unknown in Okta")] {
        rename(&test, "a/", &entity, name).await;
        refused(verify(&[]).await, error);
    }
    let path = format!("identity/mfa/method/okta/{method}");
    settings["primary_email"] = json!(true);
    test.data(Update, &path, settings.clone()).await;
    has_token(verify(&["123456"]).await);
    assert!(!test.data(Read, &path, Value::Null).await.to_string().contains("t0ken"));
    settings["api_token"] = json!("expired");
    test.data(Update, &path, settings).await;
    refused(verify(&["123456"]).await, "Okta refused api_token");
    refused(test.call(Update, &path, json!({ "org_name": "other" })).await, "api_token must be set");
}

mod vault {
    use super::*;

    #[tokio::test]
    async fn vault_works_with_the_stand_in() {
        let (connector, okta) = serve();
        let settings = json!({ "org_name": "acme", "base_url": "okta.example", "api_token": "t0ken" });
        let vault = start_vault(connector, "okta", settings).await;
        log_in_to_vault(&vault).await.unwrap();
        okta.lock().result = "REJECTED";
        refused(log_in_to_vault(&vault).await, "explicitly rejected");
        assert_eq!(okta.lock().pushes, 2);
    }
}
