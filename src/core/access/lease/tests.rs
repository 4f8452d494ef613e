//! Lease behavior, through the API.

use std::sync::atomic::Ordering;
use std::time::Duration;

use serde_json::json;

use super::lookup::count_due;
use super::{NewLease, OnFailure, RegisteredLease, TaskOwner};
use crate::access::token::TokenSpec;
use crate::access::token::testing::TokenFixture;
use crate::base::{ActiveNodeService as _, Hold, Placement, keys};
use coffer_barrier::Txn;
use coffer_sdk::Operation::{List, Read, Update};
use coffer_sdk::{ExternalTask, LeaseSpec};
use coffer_types::{Secret, Ttl};

async fn lease(world: &TokenFixture, token: &Secret<String>, path: &str, ttl: u64) -> RegisteredLease {
    let spec = LeaseSpec { ttl: Ttl(ttl), renewable: true, ..LeaseSpec::default() };
    let mount = world.mount("db/");
    world
        .write(|txn| {
            let token = world.tokens.find(txn, token, world.now())?;
            world.leases.register(
                txn,
                NewLease { placement: Placement::Local, path, mount: &mount, spec: &spec, token: &token },
                world.now(),
            )
        })
        .await
        .unwrap()
}

#[tokio::test]
async fn a_lease_is_renewed_and_ends() {
    let world = TokenFixture::new().await;
    let root = &world.root;
    let made = lease(&world, root, "db/creds/a", 100).await;
    assert!(made.id.starts_with("db/creds/a/"));
    assert_eq!(made.ttl, Ttl(100));
    let shown = world.data(root, Update, "sys/leases/lookup", json!({"lease_id": made.id})).await;
    assert_eq!((&shown["ttl"], &shown["renewable"], &shown["last_renewal"]), (&json!(100), &json!(true), &json!(null)));
    assert_eq!(world.data(root, List, "sys/leases/lookup/db/", json!({})).await["keys"], json!(["creds/"]));
    world.node.clock.advance(90);
    world.sweep().await;
    world.call(Some(root), Update, "sys/leases/renew", json!({"lease_id": made.id, "increment": 50})).await.unwrap();
    world.node.clock.advance(40);
    world.sweep().await;
    assert!(world.mounts.revoked.lock().is_empty());
    world.node.clock.advance(10);
    assert_eq!(world.refused(root, "sys/leases/renew", json!({"lease_id": made.id})).await, "lease expired");
    world.sweep().await;
    assert_eq!(world.mounts.revoked.lock().as_slice(), std::slice::from_ref(&made.id));
    assert_eq!(world.rows("sys/lease/"), 0);
    assert_eq!(world.refused(root, "sys/leases/renew", json!({"lease_id": made.id})).await, "lease not found");
    assert_eq!(world.refused(root, "sys/leases/lookup", json!({"lease_id": made.id})).await, "invalid lease");
    assert_eq!(world.refused(root, "sys/leases/lookup", json!({})).await, "lease_id must be specified");
}

#[tokio::test]
async fn a_node_that_is_active_again_ends_what_comes_due() {
    let world = TokenFixture::new().await;
    let expirer = world.leases.expirer();
    for times in 1..=2 {
        lease(&world, &world.root, "db/creds/a", 10).await;
        assert!(expirer.start().await.is_ok());
        world.node.clock.advance(10);
        let ended = async {
            while world.mounts.revoked.lock().len() < times {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(10), ended).await.unwrap();
        expirer.stop().await;
    }
}

#[tokio::test]
async fn leases_end_with_their_token() {
    let world = TokenFixture::new().await;
    let token = world.token(&world.root, "auth/token/create", json!({"policies": ["a"]})).await;
    let one = lease(&world, &token, "db/creds/a", 1000).await;
    let two = lease(&world, &world.root, "db/creds/a", 1000).await;
    world.call(Some(&world.root), Update, "auth/token/revoke", json!({"token": token.expose()})).await.unwrap();
    world.sweep().await;
    assert_eq!(*world.mounts.revoked.lock(), [one.id]);
    assert!(world.call(Some(&world.root), Update, "sys/leases/lookup", json!({"lease_id": two.id})).await.is_ok());
}

#[tokio::test]
async fn a_batch_token_outlives_none_of_its_leases() {
    let world = TokenFixture::new().await;
    let batch = world.token(&world.root, "auth/token/create", json!({"policies": ["a"], "type": "batch", "ttl": 60})).await;
    let made = lease(&world, &batch, "db/creds/a", 1000).await;
    assert_eq!(made.ttl, Ttl(60));
    let renewed = world.call(Some(&world.root), Update, "sys/leases/renew", json!({"lease_id": made.id, "increment": 1000})).await.unwrap();
    assert!(matches!(renewed.body, coffer_sdk::Body::Renewed { lease_duration: 60, .. }));
}

#[tokio::test]
async fn prefixes_are_revoked_whole_tokens_too() {
    let world = TokenFixture::new().await;
    let root = &world.root;
    for n in 0..120 {
        lease(&world, root, &format!("db/creds/{n}"), 1000).await;
    }
    lease(&world, root, "dbx/creds/a", 1000).await;
    let token = world.token(root, "auth/token/create", json!({"policies": ["a"]})).await;
    world.call(Some(root), Update, "sys/leases/revoke-prefix/db", json!({})).await.unwrap();
    assert_eq!(world.mounts.revoked.lock().len(), 120);
    assert!(world.find(&token).is_some());
    world.call(Some(root), Update, "sys/revoke-prefix/auth/token/", json!({})).await.unwrap();
    assert!(world.find(&token).is_none());
    assert!(world.find(root).is_some(), "a root token without an end has no lease");
    assert_eq!(world.data(root, List, "sys/leases/lookup/", json!({})).await["keys"], json!(["dbx/"]));
}

#[tokio::test]
async fn a_failing_revocation_is_tried_again_and_then_given_up() {
    let world = TokenFixture::new().await;
    let root = &world.root;
    let made = lease(&world, root, "db/creds/a", 10).await;
    world.mounts.fails.store(true, Ordering::Relaxed);
    assert!(world.refused(root, "sys/leases/revoke", json!({"lease_id": made.id})).await.contains("database"));
    world.mounts.tries.store(0, Ordering::Relaxed);
    world.node.clock.advance(10);
    world.sweep().await;
    assert_eq!(world.mounts.tries.load(Ordering::Relaxed), 1, "not again before its time");
    for _ in 0..20 {
        world.node.clock.advance(1000);
        world.sweep().await;
    }
    assert_eq!(world.mounts.tries.load(Ordering::Relaxed), 6);
    assert_eq!(world.rows("half/"), 0, "what a failed revocation wrote is not committed");
    let listed = world.data(root, Read, "sys/leases", json!({"type": "irrevocable"})).await;
    assert_eq!(listed["leases"][0]["lease_id"], json!(made.id));
    let counted = world.data(root, Read, "sys/leases/count", json!({"type": "irrevocable"})).await;
    assert_eq!(counted["counts"], json!({"m_1": 1}));
    world.call(Some(root), Update, "sys/leases/revoke-force/db", json!({})).await.unwrap();
    assert_eq!(world.rows("sys/lease/"), 0);
}

/// Stores a lease with its external task, as a request does. Returns the id of both.
async fn intended(world: &TokenFixture, what: serde_json::Value) -> String {
    let spec = LeaseSpec { ttl: Ttl(1000), ..LeaseSpec::default() };
    let mount = world.mount("db/");
    let intent = ExternalTask(what.as_object().unwrap().clone());
    let written = world.write(|txn| {
        let token = world.tokens.find(txn, &world.root, world.now())?;
        let lease = world.leases.register(
            txn,
            NewLease { placement: Placement::Local, path: "db/creds/a", mount: &mount, spec: &spec, token: &token },
            world.now(),
        )?;
        Ok(world.leases.add_task(txn, &mount, TaskOwner::Lease(&lease.id), intent.clone(), Default::default(), world.now()))
    });
    written.await.unwrap()
}

#[tokio::test]
async fn what_was_carried_out_is_written_with_the_end_of_its_intent() {
    let world = TokenFixture::new().await;
    let id = intended(&world, json!({"create": "v-app"})).await;
    assert_eq!((world.rows("sys/intent/"), world.rows("test/carried-out")), (1, 0));
    // The lease can't be revoked before its task ends, or nothing would revoke what the task creates.
    let refused = world.refused(&world.root, "sys/leases/revoke", json!({"lease_id": id})).await;
    assert!(refused.contains("still being created"), "{refused}");
    world.leases.run_task(&id).await.unwrap();
    assert_eq!((world.rows("sys/intent/"), world.rows("test/carried-out")), (0, 1));
    world.node.clock.advance(100);
    world.sweep().await;
    assert!(world.mounts.revoked.lock().is_empty());
    world.call(Some(&world.root), Update, "sys/leases/revoke", json!({"lease_id": id})).await.unwrap();
    assert_eq!(*world.mounts.revoked.lock(), [id]);
}

#[tokio::test]
async fn a_revocation_by_prefix_cancels_a_creation_and_revokes_the_other_leases() {
    let world = TokenFixture::new().await;
    let complete = intended(&world, json!({"create": "first"})).await;
    world.leases.run_task(&complete).await.unwrap();
    let incomplete = intended(&world, json!({"create": "second"})).await;
    let progress = crate::jobs::ProgressCounter::default();
    world.leases.bulk(OnFailure::Stop, &progress).revoke_prefix("db/creds/").await.unwrap();
    assert_eq!(*world.mounts.revoked.lock(), [complete.as_str()]);

    let error = world.leases.run_task(&incomplete).await.unwrap_err().to_string();
    assert!(error.contains("revoked while its secret was created"), "{error}");
    world.sweep().await;
    assert_eq!(*world.mounts.revoked.lock(), [complete, incomplete]);
}

#[tokio::test]
async fn a_lease_whose_credentials_could_not_be_made_is_revoked() {
    let world = TokenFixture::new().await;
    let failing = intended(&world, json!({"create": "v-app"})).await;
    world.mounts.fails.store(true, Ordering::Relaxed);
    assert!(world.leases.run_task(&failing).await.is_err());
    world.mounts.fails.store(false, Ordering::Relaxed);
    // The node stopped before the task ran, or before its result was stored.
    let left = intended(&world, json!({"create": "v-app"})).await;
    world.sweep().await;
    assert_eq!(*world.mounts.revoked.lock(), [failing]);
    world.node.clock.advance(61);
    world.sweep().await;
    assert_eq!(world.mounts.revoked.lock().last(), Some(&left));
    assert_eq!((world.rows("sys/intent/"), world.rows("sys/lease/id/db"), world.rows("half/done")), (0, 0, 0));
}

#[tokio::test]
async fn what_no_request_waits_for_is_carried_out_by_the_next_sweep() {
    let world = TokenFixture::new().await;
    let mount = world.mount("db/");
    let write = |txn: &mut coffer_barrier::Txn| {
        world.leases.schedule_task(txn, &mount, ExternalTask::default(), world.now());
        Ok(())
    };
    world.write(write).await.unwrap();
    assert_eq!((world.rows("sys/intent/"), world.rows("test/carried-out")), (1, 0));
    world.sweep().await;
    assert_eq!((world.rows("sys/intent/"), world.rows("test/carried-out"), world.rows("sys/lease/due")), (0, 1, 0));
}

#[tokio::test]
async fn an_intent_without_a_lease_is_tried_until_it_is_done_or_never_can_be() {
    let world = TokenFixture::new().await;
    let mount = world.mount("db/");
    let intend = async |what: serde_json::Value| {
        let intent = ExternalTask(what.as_object().unwrap().clone());
        world
            .write(|txn| Ok(world.leases.add_task(txn, &mount, TaskOwner::Cluster, intent.clone(), Default::default(), world.now())))
            .await
            .unwrap()
    };
    let impossible = intend(json!({"impossible": true})).await;
    assert!(world.leases.run_task(&impossible).await.is_err());
    assert_eq!(world.rows("sys/intent/"), 0);

    world.mounts.fails.store(true, Ordering::Relaxed);
    let rotation = intend(json!({"rotate": "root"})).await;
    assert!(world.leases.run_task(&rotation).await.is_err());
    for _ in 0..3 {
        world.node.clock.advance(3600);
        world.sweep().await;
    }
    assert_eq!((world.rows("sys/intent/"), world.rows("test/carried-out")), (1, 0));
    assert!(world.mounts.tries.load(Ordering::Relaxed) >= 5);
    world.mounts.fails.store(false, Ordering::Relaxed);
    world.node.clock.advance(3600);
    world.sweep().await;
    assert_eq!((world.rows("sys/intent/"), world.rows("test/carried-out"), world.rows("sys/lease/due")), (0, 1, 0));
}

#[tokio::test]
async fn a_held_cluster_revokes_no_leases_until_it_goes_live() {
    let world = TokenFixture::new().await;
    let hold = |txn: &mut Txn| {
        txn.put_json(keys::hold(), &Hold::default());
        Ok(())
    };
    world.write(hold).await.unwrap();
    // More than the worker reads at once.
    for _ in 0..300 {
        lease(&world, &world.root, "db/creds/a", 10).await;
    }
    let token = world.make(TokenSpec { ttl: Ttl(20), ..TokenSpec::root(None) }).await;
    let of_token = lease(&world, &token, "db/creds/b", 1000).await;
    world.node.clock.advance(30);
    world.sweep().await;
    assert!(world.find(&token).is_none(), "tokens expire");
    for path in ["sys/leases/revoke", "sys/leases/revoke-force/db"] {
        let refused = world.call(Some(&world.root), Update, path, json!({ "lease_id": of_token.id })).await.unwrap_err();
        assert!(refused.to_string().contains("held after a move"), "{refused}");
    }
    assert!(world.mounts.revoked.lock().is_empty());
    assert_eq!(count_due(&world.node.context.begin().unwrap(), world.now()).unwrap(), 301);

    let go_live = |txn: &mut Txn| {
        txn.delete(keys::hold());
        Ok(())
    };
    world.write(go_live).await.unwrap();
    world.sweep().await;
    assert_eq!(world.mounts.revoked.lock().len(), 301);
}

#[tokio::test]
async fn a_lease_without_an_entity_belongs_to_that_of_its_token() {
    let world = TokenFixture::new().await;
    let token = world.make(TokenSpec { entity_id: "ann".to_owned(), ttl: Ttl(1000), ..TokenSpec::default() }).await;
    let id = lease(&world, &token, "db/creds/a", 100).await.id;
    let mut txn = world.node.context.begin().unwrap();
    let mut row: serde_json::Value = txn.get_json(&keys::lease(&id)).unwrap().unwrap();
    assert_eq!(row["secret"].as_object_mut().unwrap().remove("entity"), Some(json!(["ann", 0])));
    txn.put_json(keys::lease(&id), &row);
    assert_eq!(world.leases.find_owners(&mut txn, &id).unwrap().unwrap().entity_id, "ann");
}
