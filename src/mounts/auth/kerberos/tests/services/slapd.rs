//! Logins with tickets of a real KDC, and with groups in a real OpenLDAP.

use super::*;

#[tokio::test]
async fn a_user_gets_the_policies_of_the_groups_in_the_directory() {
    let (mut harness, kdc, mut slapd) = realm().await;
    let grant = log_in(&mut harness, &kdc, "alice").await.unwrap();
    assert_eq!(json!(grant.metadata), json!({ "domain": "EXAMPLE.ORG", "user": "alice" }));
    assert_eq!((json!(grant.policies), grant.alias.as_str(), grant.renewable), (json!(["all", "dev"]), "alice", false));
    assert!(grant.groups.is_empty());
    assert_eq!(log_in(&mut harness, &kdc, "bob").await.unwrap_err(), "the directory has no user \"bob\"");
    assert_eq!(log_in(&mut harness, &kdc, "alice/admin").await.unwrap_err(), "the directory has no user \"alice/admin\"");

    harness.call(Update, "config", json!({ "remove_instance_name": true, "add_group_aliases": true })).await.unwrap();
    harness.call(Update, "config/ldap", json!({ "binddn": "", "nested_groups": true })).await.unwrap();
    let grant = log_in(&mut harness, &kdc, "alice/admin").await.unwrap();
    assert_eq!((json!(grant.policies), grant.alias.as_str()), (json!(["all", "dev", "staff"]), "alice/admin"));
    assert_eq!(grant.groups, ["Devs", "by-uid", "everybody", "staff"]);
    let expected = json!({ "service_account": SERVICE, "add_group_aliases": true, "remove_instance_name": true });
    assert_eq!(harness.data(Read, "config", Value::Null).await, expected);

    slapd.stop();
    assert!(log_in(&mut harness, &kdc, "alice").await.unwrap_err().contains("the directory cannot be reached"));
    harness.call(Update, "config/ldap", json!({ "upndomain": "other.example" })).await.unwrap();
    assert!(log_in(&mut harness, &kdc, "alice").await.unwrap_err().contains("is not that of the directory"));
    harness.call(Update, "config/ldap", json!({ "token_bound_cidrs": "192.0.2.0/24" })).await.unwrap();
    assert_eq!(log_in(&mut harness, &kdc, "alice").await.unwrap_err(), "permission denied");
}

#[tokio::test]
async fn an_authenticator_logs_in_once() {
    let (mut harness, kdc, _slapd) = realm().await;
    let (rows, authorization) = (harness.rows(), kdc.authorization(&["alice"]));
    harness.now = SystemClock.now();
    // Of two concurrent logins, only the first commits.
    let login = json!({ "authorization": authorization });
    let (first, _) = harness.run(Update, "login", login.clone()).await.unwrap();
    let (second, _) = harness.run(Update, "login", login).await.unwrap();
    assert!(harness.commit(first) && !harness.commit(second));
    for _ in 0..12 {
        harness.run_periodic(true).unwrap();
        assert_eq!(send(&mut harness, &authorization).await.unwrap_err(), REFUSED);
        harness.now = harness.now.plus(Ttl(60));
    }
    assert_eq!(harness.rows(), rows);
}

#[tokio::test]
async fn a_new_service_key_needs_a_new_keytab() {
    let (mut harness, kdc, _slapd) = realm().await;
    let earlier = kdc.authorization(&["alice"]);
    let keytab = kdc.new_service_key("aes128-cts-hmac-sha1-96");
    assert_eq!(log_in(&mut harness, &kdc, "alice").await.unwrap_err(), REFUSED);
    let config = json!({ "keytab": encode(&keytab), "service_account": format!("{SERVICE}@EXAMPLE.ORG") });
    harness.call(Update, "config", config).await.unwrap();
    log_in(&mut harness, &kdc, "alice").await.unwrap();
    send(&mut harness, &earlier).await.unwrap();

    for (config, part) in [
        (json!({ "service_account": "HTTP" }), "the keytab has no key"),
        (json!({ "service_account": format!("{SERVICE}@OTHER.ORG") }), "the keytab has no key"),
        (json!({ "service_account": "" }), "are required"),
        (json!({ "keytab": encode(&keytab[..keytab.len() - 1]) }), "invalid keytab"),
        (json!({ "keytab": "!" }), "invalid keytab"),
    ] {
        assert!(harness.call(Update, "config", config).await.unwrap_err().to_string().contains(part), "{part}");
    }
}

#[tokio::test]
async fn a_request_without_a_ticket_gets_a_challenge() {
    let (mut harness, _kdc, _slapd) = realm().await;
    for (operation, data) in [(Read, Value::Null), (Update, Value::Null), (Update, json!({ "authorization": "Basic YTpi" }))] {
        let reply = harness.call(operation, "login", data).await.unwrap();
        assert_eq!((reply.status, reply.headers), (Some(401), vec![("www-authenticate", "Negotiate".to_owned())]));
    }
    assert!(send(&mut harness, "Negotiate !").await.unwrap_err().contains("failed to base64 decode"));
    assert!(send(&mut harness, &format!("Negotiate {}", "A".repeat(65_540))).await.unwrap_err().contains("more than 65536 bytes"));
    assert_eq!(send(&mut harness, &format!("Negotiate {}", encode(b"NTLMSSP\0\x01\0\0\0"))).await.unwrap_err(), REFUSED);
}
