//! Light write load during restarts of nodes, and a check that all acknowledged writes exist.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use serde_json::json;

use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::wait_until;

const TIMEOUT: Duration = Duration::from_secs(60);
/// Pause between two writes, so that the load doesn't affect other work.
const PAUSE: Duration = Duration::from_millis(100);

/// Sets a flag on drop, which stops other threads: a failing test must not hang.
pub struct StopOnDrop<'o>(pub &'o AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Writes secrets below `shared/` until it is stopped, alternating between the nodes of a cluster.
pub struct Load {
    is_stopped: Arc<AtomicBool>,
    count: Arc<AtomicUsize>,
    writer: JoinHandle<Outcome>,
}

/// Result of a load.
#[derive(Default)]
pub struct Outcome {
    /// Names of all acknowledged secrets. The value of each secret is its name.
    pub written: Vec<String>,
    /// Error responses.
    pub errors: Vec<String>,
}

impl Load {
    /// Starts a load. `name` is the prefix of the secrets and must be unique.
    pub fn start(name: &str, cluster: &Cluster, token: &str) -> Self {
        let urls: Vec<String> = cluster.nodes.iter().map(|node| format!("http://127.0.0.1:{}/v1/shared/{name}-", node.port)).collect();
        let agent: ureq::Agent =
            ureq::Agent::config_builder().http_status_as_error(false).timeout_global(Some(Duration::from_secs(30))).build().into();
        let (is_stopped, count, token) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)), token.to_owned());
        let (stop, acknowledged, name) = (Arc::clone(&is_stopped), Arc::clone(&count), name.to_owned());
        let writer = std::thread::spawn(move || {
            let mut outcome = Outcome::default();
            for (n, url) in urls.iter().cycle().enumerate() {
                if stop.load(Ordering::Relaxed) {
                    break;
                }
                let body = json!({ "v": format!("{name}-{n}") }).to_string();
                let response = agent.put(format!("{url}{n}")).header("X-Vault-Token", &token).send(body);
                match response {
                    Ok(response) if response.status().is_success() => {
                        outcome.written.push(format!("{name}-{n}"));
                        acknowledged.fetch_add(1, Ordering::Relaxed);
                    }
                    Ok(mut response) => outcome.errors.push(response.body_mut().read_to_string().unwrap_or_default()),
                    // The node is down.
                    Err(_) => {}
                }
                std::thread::sleep(PAUSE);
            }
            outcome
        });
        Self { is_stopped, count, writer }
    }

    /// Waits until more writes are acknowledged.
    #[track_caller]
    pub fn wait_for_writes(&self) {
        let before = self.count.load(Ordering::Relaxed);
        wait_until("writes are acknowledged", TIMEOUT, || self.count.load(Ordering::Relaxed) > before + 5);
    }

    /// Stops the load.
    pub fn stop(self) -> Outcome {
        self.is_stopped.store(true, Ordering::Relaxed);
        self.writer.join().expect("the writer does not panic")
    }
}

/// Checks that `node` has all secrets in `written`.
#[track_caller]
pub fn check_all(node: &Node, token: &str, written: &[String]) {
    let is_there = |name: &str| node.get(&format!("shared/{name}"), token).is_some_and(|(_, response)| response["data"]["v"] == name);
    let lost: Vec<&String> = written.iter().filter(|name| !is_there(name)).collect();
    assert!(lost.is_empty(), "{} lacks {} of {} acknowledged writes: {lost:?}", node.name, lost.len(), written.len());
}
