//! Number of Raft log entries for each kind of request: none for reads, one for writes, whatever they write.
//!
//! The test reads the active node's counter (`vault.raft.apply`), which includes entries of background work. For example, the data of a
//! revoked token or disabled mount is swept after the response. [`FollowUp`] describes these entries.

use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::wait_until;

const TIMEOUT: Duration = Duration::from_secs(60);
/// Number of requests of each kind, each with different data.
const REPETITIONS: u64 = 3;

/// Background work after the response.
#[derive(Clone, Copy)]
enum FollowUp {
    Nothing,
    /// Number of log entries for each request.
    Entries(u64),
    /// The sweep of tokens. One entry may sweep several tokens.
    TokenSwept,
}

/// Returns the number of entries that this node has proposed and applied.
fn proposed(node: &Node) -> u64 {
    node.metric("vault_raft_apply").map_or(0, |count| count as u64)
}

/// Sends requests and checks the number of entries. Collects all errors, so that one run reports all of them.
struct EntryCounter<'n> {
    node: &'n Node,
    root: &'n str,
    counted: u64,
    errors: Vec<String>,
}

impl EntryCounter<'_> {
    /// Sends requests with `send`. Each must return `status` and write `entries` entries before the response, and then those of
    /// `follow_up`.
    fn check_with(
        &mut self,
        name: &str,
        status: u16,
        entries: u64,
        follow_up: FollowUp,
        send: impl Fn(&Node, u64) -> Option<(u16, Value)>,
    ) {
        let before = proposed(self.node);
        if before != self.counted {
            self.errors.push(format!("before {name}: {} unexpected entries", before - self.counted));
        }
        let swept = || self.node.metric("coffer_tokens_swept_total").unwrap_or_default();
        let swept_before = swept();
        for n in 0..REPETITIONS {
            let (response_status, body) = send(self.node, n).expect("a response");
            if response_status != status {
                self.errors.push(format!("{name}: status {response_status} {body}, expected {status}"));
            }
        }
        let in_requests = proposed(self.node) - before;
        let expected = REPETITIONS * entries;
        if in_requests < expected {
            self.errors.push(format!("{name}: {in_requests} entries for {REPETITIONS} requests before the responses, expected {expected}"));
        }
        let (min, max) = match follow_up {
            FollowUp::Nothing => (expected, expected),
            FollowUp::Entries(more) => (expected + REPETITIONS * more, expected + REPETITIONS * more),
            // A sweep that conflicts with a request is retried, at most once per request. Usually one sweep handles several tokens.
            FollowUp::TokenSwept => (expected + 1, expected + 2 * REPETITIONS),
        };
        let is_done = || match follow_up {
            FollowUp::Nothing => true,
            FollowUp::Entries(_) => proposed(self.node) >= before + min,
            FollowUp::TokenSwept => swept() >= swept_before + REPETITIONS as f64,
        };
        // A timeout is reported with all other errors.
        let deadline = Instant::now() + TIMEOUT;
        while !is_done() && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(20));
        }
        if !is_done() {
            self.errors.push(format!("{name}: the background work has not happened"));
        }
        if matches!(follow_up, FollowUp::TokenSwept) {
            wait_until("the sweep is over", TIMEOUT, || std::mem::replace(&mut self.counted, proposed(self.node)) == self.counted);
        }
        self.counted = proposed(self.node);
        let total = self.counted - before;
        if !(min..=max).contains(&total) {
            self.errors.push(format!("{name}: {total} entries for {REPETITIONS} requests, expected {min} to {max}"));
        }
    }

    /// Checks a request with the root token and without background work.
    fn check(&mut self, entries: u64, status: u16, method: &str, path: &str, body: Value) {
        let root = self.root.to_owned();
        self.check_as(&[&root], entries, status, method, path, body);
    }

    /// Checks a request with a separate token for each repetition. `{n}` in path and body is the number of the repetition.
    fn check_as(&mut self, tokens: &[&str], entries: u64, status: u16, method: &str, path: &str, body: Value) {
        self.check_with(&format!("{method} {path}"), status, entries, FollowUp::Nothing, |node, n| {
            let token = tokens[n as usize % tokens.len()];
            let body = (!body.is_null()).then(|| serde_json::from_str(&numbered(&body.to_string(), n)).unwrap());
            node.call(method, &numbered(path, n), token, body.as_ref())
        });
    }
}

fn numbered(text: &str, n: u64) -> String {
    text.replace("{n}", &n.to_string())
}

/// Creates a token per repetition. Returns tokens and accessors.
fn tokens(node: &Node, root: &str, path: &str, body: &Value) -> Vec<(String, String)> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    (0..REPETITIONS)
        .map(|_| {
            let auth = &node.put_ok(path, root, body)["auth"];
            (text(&auth["client_token"]), text(&auth["accessor"]))
        })
        .collect()
}

fn firsts(pairs: &[(String, String)]) -> Vec<&str> {
    pairs.iter().map(|(first, _)| first.as_str()).collect()
}

pub(super) fn each_kind_of_request(cluster: &Cluster, folder: &Path) {
    let (node, root) = (cluster.active(), cluster.root.as_str());
    let standby = cluster.nodes.iter().find(|other| other.port != node.port).expect("three nodes");
    prepare(node, root);
    let mut count = EntryCounter { node, root, counted: 0, errors: Vec::new() };
    // Background work of the preparation has ended when the counter no longer changes.
    wait_until("the preparation is over", TIMEOUT, || std::mem::replace(&mut count.counted, proposed(node)) == count.counted);

    kv(&mut count);
    count.check_with("PUT through a standby", 200, 1, FollowUp::Nothing, |_, n| {
        standby.put(&format!("secret/data/standby{n}"), root, &json!({"data": {"v": n}}))
    });
    count.check_with("GET through a standby", 200, 0, FollowUp::Nothing, |_, n| standby.get(&format!("secret/data/standby{n}"), root));
    tokens_and_capabilities(&mut count);
    logins(&mut count);
    transit(&mut count);
    wrapping(&mut count);
    system(&mut count, folder);
    assert!(count.errors.is_empty(), "\n{}", count.errors.join("\n"));
}

fn prepare(node: &Node, root: &str) {
    // New clients are stored once a minute, whatever runs then.
    node.put_ok("sys/internal/counters/config", root, &json!({"enabled": "disable"}));
    node.put_ok("sys/policies/acl/reader", root, &json!({"policy": "path \"secret/data/open*\" { capabilities = [\"read\"] }"}));
    node.put_ok("secret/data/open", root, &json!({"data": {"v": 1}}));
    node.put_ok("sys/mounts/one", root, &json!({"type": "kv"}));
    node.put_ok("sys/auth/userpass", root, &json!({"type": "userpass"}));
    node.put_ok("sys/mounts/transit", root, &json!({"type": "transit"}));
    for n in 0..REPETITIONS {
        node.put_ok(&format!("auth/userpass/users/user{n}"), root, &json!({"password": "changeme", "policies": "reader"}));
    }
    node.put_ok("sys/auth/approle", root, &json!({"type": "approle"}));
    node.put_ok("auth/approle/role/app", root, &json!({"role_id": "app", "policies": "reader"}));
    node.put_ok("auth/approle/role/app/custom-secret-id", root, &json!({"secret_id": "free"}));
    node.put_ok("auth/approle/role/app/custom-secret-id", root, &json!({"secret_id": "counted", "num_uses": REPETITIONS}));
    // The first batch token creates their encryption key.
    node.put_ok("auth/token/create", root, &json!({"type": "batch", "policies": ["reader"]}));
}

fn kv(count: &mut EntryCounter<'_>) {
    count.check(1, 200, "PUT", "secret/data/a{n}", json!({"data": {"v": 1}}));
    count.check(1, 200, "PUT", "secret/data/a{n}", json!({"data": {"v": 2}, "options": {"cas": 1}}));
    count.check(0, 400, "PUT", "secret/data/a{n}", json!({"data": {"v": 2}, "options": {"cas": 7}}));
    count.check(1, 200, "PATCH", "secret/data/a{n}", json!({"data": {"w": 1}}));
    count.check(0, 200, "GET", "secret/data/a{n}", Value::Null);
    count.check(0, 404, "GET", "secret/data/missing{n}", Value::Null);
    count.check(0, 200, "GET", "secret/metadata/a{n}", Value::Null);
    count.check(0, 200, "LIST", "secret/metadata", Value::Null);
    count.check(0, 200, "GET", "secret/subkeys/a{n}", Value::Null);
    count.check(1, 204, "DELETE", "secret/data/a{n}", Value::Null);
    count.check(1, 204, "PUT", "secret/undelete/a{n}", json!({"versions": [3]}));
    count.check(1, 204, "PUT", "secret/delete/a{n}", json!({"versions": [1]}));
    count.check(1, 204, "PUT", "secret/destroy/a{n}", json!({"versions": [1]}));
    count.check(1, 204, "PUT", "secret/metadata/a{n}", json!({"max_versions": 5}));
    count.check(1, 204, "DELETE", "secret/metadata/a{n}", Value::Null);
    count.check(1, 204, "PUT", "secret/config", json!({"max_versions": "1{n}"}));
    count.check(0, 200, "GET", "secret/config", Value::Null);
    count.check(1, 204, "PUT", "one/a{n}", json!({"v": 1}));
    count.check(0, 200, "GET", "one/a{n}", Value::Null);
    count.check(1, 204, "DELETE", "one/a{n}", Value::Null);
    count.check(1, 204, "PUT", "cubbyhole/a{n}", json!({"v": 1}));
    count.check(0, 200, "GET", "cubbyhole/a{n}", Value::Null);
    count.check(1, 204, "DELETE", "cubbyhole/a{n}", Value::Null);
}

fn tokens_and_capabilities(count: &mut EntryCounter<'_>) {
    let (node, root) = (count.node, count.root);
    count.check(1, 200, "PUT", "auth/token/create", json!({"policies": ["reader"]}));
    count.check(1, 200, "PUT", "auth/token/create-orphan", json!({"policies": ["reader"]}));
    count.check(0, 200, "PUT", "auth/token/create", json!({"type": "batch", "policies": ["reader"]}));
    let service = tokens(node, root, "auth/token/create", &json!({"policies": ["reader"], "ttl": "1h"}));
    let batch = tokens(node, root, "auth/token/create", &json!({"type": "batch", "policies": ["reader"]}));
    let used = tokens(node, root, "auth/token/create", &json!({"policies": ["reader"], "num_uses": 3}));
    let parents = tokens(node, root, "auth/token/create", &json!({"policies": ["reader", "root"]}));
    let by_accessor = tokens(node, root, "auth/token/create", &json!({"policies": ["reader"]}));
    let leased = tokens(node, root, "auth/token/create", &json!({"policies": ["reader"]}));
    count.counted = proposed(node);
    for tokens in [&service, &batch] {
        count.check_as(&firsts(tokens), 0, 200, "GET", "secret/data/open", Value::Null);
        count.check_as(&firsts(tokens), 0, 403, "GET", "secret/data/closed", Value::Null);
        count.check_as(&firsts(tokens), 0, 403, "PUT", "secret/data/open", json!({"data": {}}));
        count.check_as(&firsts(tokens), 0, 200, "GET", "auth/token/lookup-self", Value::Null);
    }
    count.check_as(&["", "hvs.unknown", "hvb.AAAA"], 0, 403, "GET", "secret/data/open", Value::Null);
    count.check_as(&firsts(&service), 1, 200, "PUT", "auth/token/renew-self", json!({"increment": "2h"}));
    count.check_with("PUT auth/token/lookup", 200, 0, FollowUp::Nothing, |node, n| {
        node.put("auth/token/lookup", root, &json!({"token": service[n as usize].0}))
    });
    // Every use of a token with limited uses is written, also of a rejected request. The last use revokes the token, which is then swept.
    count.check_as(&firsts(&used), 1, 200, "GET", "secret/data/open", Value::Null);
    count.check_as(&firsts(&used), 1, 403, "GET", "secret/data/closed", Value::Null);
    count.check_with("the last use of a token", 200, 1, FollowUp::TokenSwept, |node, n| node.get("secret/data/open", &used[n as usize].0));
    count.check_with("PUT auth/token/revoke", 204, 1, FollowUp::TokenSwept, |node, n| {
        node.put("auth/token/revoke", root, &json!({"token": service[n as usize].0}))
    });
    count.check_with("PUT auth/token/revoke-accessor", 204, 1, FollowUp::TokenSwept, |node, n| {
        node.put("auth/token/revoke-accessor", root, &json!({"accessor": by_accessor[n as usize].1}))
    });
    count.check_with("PUT auth/token/revoke-orphan", 204, 1, FollowUp::TokenSwept, |node, n| {
        node.put("auth/token/revoke-orphan", root, &json!({"token": parents[n as usize].0}))
    });
    count.check_with("PUT auth/token/revoke-self", 204, 1, FollowUp::TokenSwept, |node, n| {
        node.put("auth/token/revoke-self", &leased[n as usize].0, &json!({}))
    });
    count.check(1, 204, "PUT", "auth/token/roles/r{n}", json!({"allowed_policies": "reader"}));
    count.check(1, 200, "PUT", "auth/token/create/r{n}", json!({}));
    count.check(1, 204, "DELETE", "auth/token/roles/r{n}", Value::Null);
}

fn logins(count: &mut EntryCounter<'_>) {
    count.check_as(&[""], 1, 200, "PUT", "auth/userpass/login/user{n}", json!({"password": "changeme"}));
    // A failed login is counted for the lockout. The next successful login resets the counter in its own entry.
    count.check_as(&[""], 1, 400, "PUT", "auth/userpass/login/user{n}", json!({"password": "wrong"}));
    count.check_as(&[""], 1, 200, "PUT", "auth/userpass/login/user{n}", json!({"password": "changeme"}));
    count.check(1, 204, "PUT", "auth/userpass/users/new{n}", json!({"password": "changeme"}));
    count.check(1, 204, "DELETE", "auth/userpass/users/new{n}", Value::Null);
    count.check_as(&[""], 1, 200, "PUT", "auth/approle/login", json!({"role_id": "app", "secret_id": "free"}));
    // The use of a secret id is written with the new token, and so is the deletion of the secret id after its last use.
    count.check_as(&[""], 1, 200, "PUT", "auth/approle/login", json!({"role_id": "app", "secret_id": "counted"}));
    count.check(1, 200, "PUT", "auth/approle/role/app/secret-id", json!({"ttl": "1h"}));
}

fn transit(count: &mut EntryCounter<'_>) {
    count.check(1, 200, "PUT", "transit/keys/k{n}", json!({"auto_rotate_period": "1h"}));
    count.check(1, 200, "PUT", "transit/encrypt/new{n}", json!({"plaintext": ""}));
    count.check(0, 200, "PUT", "transit/encrypt/k{n}", json!({"plaintext": ""}));
    count.check(0, 200, "PUT", "transit/hmac/k{n}", json!({"input": ""}));
    count.check(0, 200, "GET", "transit/keys/k{n}", Value::Null);
    count.check(1, 200, "PUT", "transit/keys/k{n}/rotate", json!({}));
    count.check(1, 200, "PUT", "transit/keys/k{n}/config", json!({"deletion_allowed": true}));
    count.check(1, 204, "DELETE", "transit/keys/k{n}", Value::Null);
}

fn wrapping(count: &mut EntryCounter<'_>) {
    let root = count.root;
    let wrap = |node: &Node, method: &str, path: &str| {
        let body = json!({"v": 1});
        let headers = [("X-Vault-Token", root), ("X-Vault-Wrap-TTL", "5m")];
        node.call_with(method, path, &headers, (method == "PUT").then_some(&body))
    };
    count.check_with("PUT sys/wrapping/wrap", 200, 1, FollowUp::Nothing, |node, _| wrap(node, "PUT", "sys/wrapping/wrap"));
    count.check_with("a wrapped read", 200, 1, FollowUp::Nothing, |node, _| wrap(node, "GET", "secret/data/open"));
    let wrapping_tokens: Vec<String> = (0..REPETITIONS)
        .map(|_| {
            let (_, response) = wrap(count.node, "PUT", "sys/wrapping/wrap").expect("a response");
            response["wrap_info"]["token"].as_str().expect("a wrapping token").to_owned()
        })
        .collect();
    count.counted = proposed(count.node);
    let request = |n: u64| json!({"token": wrapping_tokens[n as usize]});
    count.check_with("PUT sys/wrapping/lookup", 200, 0, FollowUp::Nothing, |node, n| node.put("sys/wrapping/lookup", root, &request(n)));
    count.check_with("PUT sys/wrapping/unwrap", 200, 1, FollowUp::Nothing, |node, n| node.put("sys/wrapping/unwrap", root, &request(n)));
    count.check_with("PUT sys/wrapping/unwrap, again", 400, 0, FollowUp::Nothing, |node, n| {
        node.put("sys/wrapping/unwrap", root, &request(n))
    });
}

fn system(count: &mut EntryCounter<'_>, folder: &Path) {
    let root = count.root;
    count.check(1, 204, "PUT", "sys/policies/acl/p{n}", json!({"policy": "path \"a\" { capabilities = [\"read\"] }"}));
    count.check(0, 200, "GET", "sys/policies/acl/p{n}", Value::Null);
    count.check(1, 204, "DELETE", "sys/policies/acl/p{n}", Value::Null);
    count.check(0, 200, "PUT", "sys/capabilities-self", json!({"path": "secret/data/open"}));
    count.check(1, 204, "PUT", "sys/mounts/m{n}", json!({"type": "kv", "options": {"version": "2"}}));
    count.check(1, 204, "PUT", "sys/mounts/m{n}/tune", json!({"max_lease_ttl": "2h"}));
    count.check(0, 200, "GET", "sys/mounts", Value::Null);
    count.check(1, 200, "PUT", "m{n}/data/a", json!({"data": {"v": 1}}));
    // The mount is disabled before the response. Then a job is stored, deletes the data and the tombstone, and is deleted.
    count.check_with("DELETE sys/mounts", 204, 1, FollowUp::Entries(4), |node, n| {
        node.call("DELETE", &format!("sys/mounts/m{n}"), root, None)
    });
    count.check(1, 204, "PUT", "sys/auth/up{n}", json!({"type": "userpass"}));
    count.check(1, 204, "PUT", "sys/auth/up{n}/tune", json!({"max_lease_ttl": "2h"}));
    count
        .check_with("DELETE sys/auth", 204, 1, FollowUp::Entries(3), |node, n| node.call("DELETE", &format!("sys/auth/up{n}"), root, None));
    let file = |name: &str| folder.join(name).display().to_string();
    count.check(1, 204, "PUT", "sys/audit/f{n}", json!({"type": "file", "options": {"file_path": file("audit-{n}.log")}}));
    count.check(1, 200, "PUT", "secret/data/audited{n}", json!({"data": {"v": 1}}));
    count.check(0, 200, "GET", "secret/data/audited{n}", Value::Null);
    count.check(1, 204, "DELETE", "sys/audit/f{n}", Value::Null);
    count.check(1, 204, "PUT", "sys/rotate", Value::Null);
    count.check(0, 200, "GET", "sys/key-status", Value::Null);
}
