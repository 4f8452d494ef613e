//! Applications behind the proxy, while each site in turn fails.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::support::deployment::Deployment;
use crate::support::portable::{log_in, new_secret_id, token_in};
use crate::support::roles::TIMEOUT;
use coffer_testkit::cluster::Client;
use coffer_testkit::cluster::database::new_user;
use coffer_testkit::wait_until;

/// Stops the application, also if the test fails.
struct StopGuard<'a>(&'a AtomicBool);

impl Drop for StopGuard<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

/// Sends `calls` in rounds until it `is_stopped`. Returns the errors.
fn run_application(
    client: &Client,
    token: &str,
    calls: &[(&str, &str, Value)],
    rounds: &AtomicUsize,
    is_stopped: &AtomicBool,
) -> Vec<String> {
    let mut errors = Vec::new();
    let mut longest = Duration::ZERO;
    while !is_stopped.load(Ordering::SeqCst) {
        for (method, path, body) in calls {
            let began = Instant::now();
            errors.extend(client.must(method, path, token, body).err().map(|error| format!("{error:#}")));
            longest = longest.max(began.elapsed());
        }
        rounds.fetch_add(1, Ordering::SeqCst);
        thread::sleep(Duration::from_millis(50));
    }
    println!("{rounds:?} rounds, longest request: {longest:?}");
    errors
}

#[test]
fn an_application_behind_the_proxy_gets_no_error_while_each_site_fails() {
    let folder = tempfile::tempdir().unwrap();
    let mut deployment = Deployment::start(folder.path());
    let proxy = deployment.start_proxy(folder.path());
    let token = token_in(&proxy.put_ok("auth/approle/login", "", &new_secret_id(&deployment.sites[0])));
    let [lease_id, user, password] = new_user(&proxy, &token);
    let calls = [
        ("GET", "shared/app", json!({})),
        ("PUT", "sys/leases/renew", json!({ "lease_id": lease_id })),
        ("PUT", "auth/token/renew-self", json!({})),
    ];
    let (rounds, is_stopped) = (AtomicUsize::new(0), AtomicBool::new(false));
    let errors = thread::scope(|scope| {
        let stop_guard = StopGuard(&is_stopped);
        let application = scope.spawn(|| run_application(&proxy, &token, &calls, &rounds, &is_stopped));
        for (at, signal) in [(0, Signal::SIGKILL), (1, Signal::SIGKILL), (2, Signal::SIGSTOP), (0, Signal::SIGSTOP)] {
            let login = new_secret_id(&deployment.sites[at]);
            deployment.fail(at, signal, || {
                proxy.put_ok("auth/approle/login", "", &login);
                let target = rounds.load(Ordering::SeqCst) + 3;
                wait_until("the application continues", TIMEOUT, || rounds.load(Ordering::SeqCst) >= target);
            });
        }
        drop(stop_guard);
        application.join().unwrap()
    });
    assert_eq!(errors, [""; 0]);
    deployment.database.sql_as(&user, &password, "SELECT 1").unwrap();
    wait_until("the proxy has returned", TIMEOUT, || proxy.get("sys/health", "").unwrap().1["cluster_name"] == "first");
}

/// A promotion restarts the services of the active node, and so interrupts the requests that have waited for it.
#[test]
fn requests_that_wait_for_a_failover_succeed_without_a_retry_of_the_client() {
    let folder = tempfile::tempdir().unwrap();
    let mut deployment = Deployment::start(folder.path());
    let primary = deployment.sites[0].active();
    let mut requests = Vec::new();
    for site in [1, 2, 1, 2] {
        let token = log_in(primary);
        let [renewed, ..] = new_user(primary, &token);
        let [revoked, ..] = new_user(primary, &token);
        requests.extend([
            (site, "sys/leases/renew", token.clone(), json!({ "lease_id": renewed })),
            (site, "sys/leases/revoke", token.clone(), json!({ "lease_id": revoked, "sync": true })),
            (site, "auth/token/renew-self", token, json!({})),
            (site, "auth/approle/login", String::new(), new_secret_id(&deployment.sites[0])),
        ]);
    }
    deployment.sites[0].nodes[0].kill();
    for site in &deployment.sites[1..] {
        wait_until("the link has closed", TIMEOUT, || site.nodes[0].process.log_tail().contains("lost the link to the primary"));
    }
    thread::scope(|scope| {
        for (site, path, token, body) in &requests {
            let client: &Client = &deployment.sites[*site].nodes[0];
            scope.spawn(move || {
                let response = client.must("PUT", path, token, body).unwrap();
                assert_ne!(response["auth"]["entity_id"], "", "{path}: {}", response["warnings"]);
            });
        }
    });
    assert_eq!(deployment.database.user_count(), 4);
}
