//! Leases of dynamic secrets under DR replication: a DR secondary revokes no lease, and after its promotion it revokes all expired ones.

use std::time::{Duration, Instant};

use serde_json::json;

use crate::support::roles::TIMEOUT;
use coffer_testkit::cluster::database::{CREATION, new_user, set_up};
use coffer_testkit::cluster::dr::{DR, add_dr_secondary, wait_until_equal};
use coffer_testkit::cluster::{Cluster, performance};
use coffer_testkit::{Postgres, wait_until};

/// TTL of a lease that expires while no primary is available.
const SHORT: Duration = Duration::from_secs(15);

#[test]
fn a_promoted_dr_secondary_revokes_leases_that_expired_before() {
    let server = Postgres::start();
    server.create_manager();
    let folder = tempfile::tempdir().unwrap();
    let (mut first, second) = (performance::start_primary(folder.path()), Cluster::start(folder.path(), "second", 1));
    let root = first.root.clone();
    let (a, b) = (&first.nodes[0], &second.nodes[0]);
    set_up(a, &root, &server);
    add_dr_secondary(a, &root, &second, "copy");

    let [long, name, password] = new_user(a, &root);
    let [revoked, ..] = new_user(a, &root);
    let role = json!({"db_name": "pg", "creation_statements": CREATION, "default_ttl": SHORT.as_secs()});
    a.put_ok("database/roles/app", &root, &role);
    let [short, expired, _] = new_user(a, &root);
    let created = Instant::now();
    wait_until_equal(a, b);
    first.nodes[0].kill();
    std::thread::sleep((SHORT + Duration::from_secs(2)).saturating_sub(created.elapsed()));
    assert_eq!(server.user_count(), 3, "a DR secondary revokes no lease");

    b.put_ok(&format!("{DR}/secondary/promote"), "", &json!({ "dr_operation_token": root }));
    wait_until("the promoted cluster serves clients", TIMEOUT, || b.health() == 200);
    wait_until("the expired user is dropped", TIMEOUT, || server.user_count() == 2);
    assert_eq!(server.sql(&format!("SELECT count(*) FROM pg_roles WHERE rolname = '{expired}'")), Ok("0".to_owned()));
    wait_until("the expired lease is deleted", TIMEOUT, || {
        b.put("sys/leases/lookup", &root, &json!({"lease_id": short})).unwrap().0 == 400
    });

    // The other leases are still valid.
    b.put_ok("sys/leases/renew", &root, &json!({"lease_id": long, "increment": 7200}));
    assert_eq!(server.sql_as(&name, &password, "SELECT count(*) FROM things"), Ok("0".to_owned()));
    b.put_ok("sys/leases/revoke", &root, &json!({ "lease_id": revoked }));
    assert_eq!(server.user_count(), 1);
}
