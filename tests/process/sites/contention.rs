//! Many clients write the same data at once on a busy machine: requests queue and none is rejected.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::{Value, json};

use coffer_testkit::cluster::Cluster;
use coffer_testkit::wait_until;

const TIMEOUT: Duration = Duration::from_secs(180);
const CLIENTS: usize = 32;

/// Keeps all processors busy until it is dropped.
struct BusyMachine(std::sync::Arc<AtomicBool>);

impl BusyMachine {
    fn start() -> Self {
        let is_over = std::sync::Arc::new(AtomicBool::new(false));
        let threads = 2 * std::thread::available_parallelism().map_or(2, Into::into);
        for _ in 0..threads {
            let is_over = is_over.clone();
            std::thread::spawn(move || while !is_over.load(Ordering::Relaxed) {});
        }
        Self(is_over)
    }
}

impl Drop for BusyMachine {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Sends a request of each client at the same time, and returns the refusals. On a very busy machine a client may time out, and the server
/// still finishes the request.
fn refusals(cluster: &Cluster, token: &str, request: impl Fn(usize) -> (String, Value) + Sync) -> Vec<String> {
    let node = cluster.active();
    let call = |n: usize| {
        let (path, body) = request(n);
        let (status, response) = node.put(&path, token, &body)?;
        (status >= 300).then(|| format!("{path}: {status} {response}"))
    };
    std::thread::scope(|scope| {
        let call = &call;
        let clients: Vec<_> = (0..CLIENTS).map(|n| scope.spawn(move || call(n))).collect();
        clients.into_iter().filter_map(|client| client.join().unwrap()).collect()
    })
}

#[test]
fn clients_that_write_the_same_data_queue_on_a_busy_machine() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "busy", 1);
    let root = &cluster.root;
    cluster.active().put_ok("sys/mounts/kv", root, &json!({"type": "kv", "options": {"version": "2"}}));
    cluster.active().put_ok("sys/auth/approle", root, &json!({"type": "approle"}));
    cluster.active().put_ok("auth/approle/role/app", root, &json!({"secret_id_num_uses": CLIENTS, "token_policies": "default"}));
    let id = cluster.active().get("auth/approle/role/app/role-id", root).unwrap().1["data"]["role_id"].clone();
    let secret = cluster.active().put_ok("auth/approle/role/app/secret-id", root, &json!({}))["data"]["secret_id"].clone();

    let busy = BusyMachine::start();
    let none: Vec<String> = Vec::new();
    assert_eq!(refusals(&cluster, root, |n| ("kv/data/one".to_owned(), json!({"data": {"n": n}}))), none);
    assert_eq!(refusals(&cluster, root, |n| (format!("sys/mounts/at-once-{n}"), json!({"type": "kv"}))), none);
    let login = || ("auth/approle/login".to_owned(), json!({"role_id": id, "secret_id": secret}));
    assert_eq!(refusals(&cluster, "", |_| login()), none);
    drop(busy);

    let version = || cluster.active().get("kv/metadata/one", root).map(|(_, response)| response["data"]["current_version"].clone());
    wait_until("every write has created a version", TIMEOUT, || version() == Some(json!(CLIENTS)));
    let has_uses = || cluster.active().put("auth/approle/login", "", &login().1).is_none_or(|(status, _)| status < 300);
    wait_until("all uses are consumed", TIMEOUT, || !has_uses());
}
