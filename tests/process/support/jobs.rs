//! A real PostgreSQL whose revocations stall or fail for as long as a test wants, and the status of jobs.

use serde_json::{Value, json};

use super::roles::TIMEOUT;
use coffer_testkit::cluster::{Client, Cluster};
use coffer_testkit::{Postgres, wait_until};

const GATE: &str = "CREATE TABLE gate AS SELECT 'stall' AS mode; GRANT SELECT ON gate TO PUBLIC;
    CREATE FUNCTION pass_gate() RETURNS void LANGUAGE plpgsql AS $$ BEGIN
        WHILE (SELECT mode FROM gate) = 'stall' LOOP PERFORM pg_sleep(0.2); END LOOP;
        IF (SELECT mode FROM gate) = 'fail' THEN RAISE 'the gate is closed'; END IF;
    END $$";

pub struct Database(pub Postgres);

impl Database {
    pub fn start() -> Self {
        let server = Postgres::start();
        server.create_manager();
        server.sql(GATE).unwrap();
        Self(server)
    }

    pub fn set_gate(&self, mode: &str) {
        self.0.sql(&format!("UPDATE gate SET mode = '{mode}'")).unwrap();
    }

    /// Creates a mount with the roles `gated` and `free`. `namespace` is empty or ends in a slash.
    pub fn mount(&self, cluster: &Cluster, namespace: &str, path: &str) {
        let put = |path: String, body: Value| cluster.active().put_ok(&format!("{namespace}{path}"), &cluster.root, &body);
        put(format!("sys/mounts/{path}"), json!({"type": "database"}));
        let url = format!("postgresql://manager:first@127.0.0.1:{}/postgres", self.0.port);
        put(format!("{path}/config/pg"), json!({"plugin_name": "postgresql-database-plugin", "allowed_roles": "*", "connection_url": url}));
        for (role, first) in [("gated", "SELECT pass_gate()"), ("free", "SELECT 1")] {
            let creation = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}'";
            let revocation = [first, "DROP ROLE \"{{name}}\""];
            put(
                format!("{path}/roles/{role}"),
                json!({"db_name": "pg", "creation_statements": creation, "revocation_statements": revocation}),
            );
        }
    }

    #[track_caller]
    pub fn wait_for_users(&self, count: usize) {
        wait_until(&format!("{count} users are left"), 3 * TIMEOUT, || self.0.user_count() == count);
    }
}

/// Returns the id of the last lease.
pub fn issue(node: &Client, token: &str, path: &str, count: usize) -> Value {
    let mut leases: Vec<Value> = (0..count).map(|_| node.must("GET", path, token, &Value::Null).unwrap()).collect();
    leases.pop().unwrap()["lease_id"].take()
}

pub fn status(node: &Client, token: &str, request: &str) -> u16 {
    let (method, path) = request.split_once(' ').unwrap();
    node.call(method, path, token, None).unwrap().0
}
