//! Logins with tickets of MIT Kerberos and groups of OpenLDAP.

mod services;

use serde_json::{Value, json};

use super::KIND;
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::base64::encode;
use coffer_sdk::harness::Harness;
use coffer_sdk::{Body, Grant};
use coffer_testkit::kdc::{Kdc, SERVICE};
use coffer_testkit::slapd::Slapd;
use coffer_types::{Clock, SystemClock, Ttl};

const AES256: &str = "aes256-cts-hmac-sha1-96";
const REFUSED: &str = "Kerberos authentication failed; see the server's log";

/// Starts both servers, and configures a mount for them. The directory has no entry for `bob`.
async fn realm() -> (Harness, Kdc, Slapd) {
    let (kdc, slapd) = (Kdc::start(&["alice", "alice/admin", "bob"]), Slapd::start());
    let mut harness = Harness::new(&KIND, &[]);
    harness.connector.forward("ldap.example", 389, slapd.port);
    let keytab = encode(&kdc.new_service_key(AES256));
    harness.call(Update, "config", json!({ "keytab": keytab, "service_account": SERVICE })).await.unwrap();
    let directory = json!({ "url": "ldap://ldap.example", "binddn": "cn=reader,dc=example,dc=org", "bindpass": "of-the-reader",
        "userdn": "ou=people,dc=example,dc=org", "userattr": "uid", "groupdn": "ou=groups,dc=example,dc=org", "token_policies": "all" });
    harness.call(Update, "config/ldap", directory).await.unwrap();
    harness.call(Update, "groups/DEVS", json!({ "policies": "dev" })).await.unwrap();
    harness.call(Update, "groups/staff", json!({ "policies": "staff" })).await.unwrap();
    (harness, kdc, slapd)
}

async fn send(harness: &mut Harness, authorization: &str) -> Result<Grant, String> {
    harness.headers.insert("authorization".to_owned(), vec![authorization.to_owned()]);
    match harness.call(Update, "login", Value::Null).await.map_err(|error| error.to_string())?.body {
        Body::Login(grant) => Ok(*grant),
        other => panic!("expected a grant, got {other:?}"),
    }
}

async fn log_in(harness: &mut Harness, kdc: &Kdc, user: &str) -> Result<Grant, String> {
    let authorization = kdc.authorization(&[user]);
    harness.now = SystemClock.now();
    send(harness, &authorization).await
}
