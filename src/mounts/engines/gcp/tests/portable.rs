//! A portable lease needs no local row, so any site can revoke it.

use super::*;
use coffer_sdk::AlarmClock;
use coffer_sdk::PeriodicContext;
use coffer_types::Scope;

#[tokio::test]
async fn a_key_is_revoked_with_shared_rows_alone() {
    let (mut harness, cloud) = mounted().await;
    let account = json!({ "service_account_email": EXISTING, "secret_type": "service_account_key" });
    harness.call(Update, "static-account/app", account).await.unwrap();
    let (mut txn, reply) = harness.run(Update, "static-account/app/key", Value::Null).await.unwrap();
    let Body::Leased(_, lease) = reply.body else { panic!("a key has a lease") };
    let mut storage = txn.storage(&harness.mount.id, Scope::Shared, KIND.local).for_lease(KIND.has_lease_rows);
    harness.engine.engine().run_external_task(&reply.intent.unwrap(), harness.now, &mut storage).await.unwrap();
    assert!(!txn.writes(Scope::Local));
    assert!(harness.commit(txn));
    assert_eq!(keys_of(&cloud, EXISTING).len(), 1);

    let at_secondary = PeriodicContext { mount: &harness.mount, clock: AlarmClock::new(harness.now), is_copy: true };
    let mut txn = harness.begin();
    let mut storage = txn.storage(&harness.mount.id, Scope::Shared, KIND.local).for_lease(true);
    harness.engine.engine().revoke(&lease, &at_secondary, &mut storage).await.unwrap();
    assert_eq!(keys_of(&cloud, EXISTING).len(), 0);
}
