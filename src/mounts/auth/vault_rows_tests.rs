//! Moves in each auth method with the rows that Vault has written: with default settings, and in mounts `…-full` with others.

use serde_json::{Value, json};

use crate::ALL;
use crate::test_backup::{MovedMount, check_differences, recorded_mounts};
use coffer_sdk::Operation::{Delete, Update};
use coffer_sdk::harness::Harness;

#[tokio::test]
async fn each_setting_is_carried_or_reported() {
    check_differences("auth", ALL).await;
}

async fn logs_in(harness: &mut Harness, certificate: &Value) -> bool {
    harness.connection.certificates = [pem::parse(certificate.as_str().unwrap()).unwrap().into_contents().into()].into_iter().collect();
    harness.call(Update, "login", json!({})).await.is_ok()
}

#[tokio::test]
async fn a_revoked_certificate_stays_revoked() {
    for (kept, deleted) in [("crls/uploaded", "crls/fetched"), ("crls/fetched", "crls/uploaded")] {
        let MovedMount { mut harness, facts, .. } = recorded_mounts("auth")["cert-revoked"].move_in(ALL);
        harness.call(Delete, deleted, Value::Null).await.unwrap();
        // The server of the list is not reachable.
        assert_eq!(harness.run_due_external_tasks().await.unwrap(), usize::from(kept == "crls/fetched"));
        assert!(logs_in(&mut harness, &facts["good"]).await && !logs_in(&mut harness, &facts["bad"]).await, "{kept}");
        harness.call(Update, kept, json!({ "crl": facts["crl"] })).await.unwrap();
        assert!(!logs_in(&mut harness, &facts["bad"]).await);
        harness.call(Delete, kept, Value::Null).await.unwrap();
        assert!(logs_in(&mut harness, &facts["bad"]).await);
    }
}
