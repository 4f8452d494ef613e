//! The commands that operate all nodes of a set.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};

use super::TIMEOUT;
use super::auto_failover::wait_until_ready;
use super::switchover::wait_until_healthy;
use super::sync_replication::{CONFIG, put_eventually};
use coffer_testkit::cluster::performance::{activate, enable_primary, status};
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::wait_until;

/// Starts the sites `eu`, `us` and `ap` with these numbers of nodes, and the KV mount `shared/`.
pub fn start_sites(folder: &Path, sizes: [usize; 3], prepare: impl Fn(&mut Node) + Sync) -> Vec<Cluster> {
    let prepare = &prepare;
    let mut sites: Vec<Cluster> = std::thread::scope(|scope| {
        let start = |(name, size)| scope.spawn(move || Cluster::start_with(folder, name, size, prepare));
        let threads: Vec<_> = ["eu", "us", "ap"].into_iter().zip(sizes).map(start).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    let (root, keys) = (sites[0].root.clone(), sites[0].keys.clone());
    sites[0].active().put_ok("sys/mounts/shared", &root, &json!({"type": "kv"}));
    enable_primary(&sites[0], &json!({}));
    sites[0].token.clone_from(&root);
    for (at, id) in [(1, "us"), (2, "ap")] {
        sites[at].token = activate(sites[0].active(), &root, &sites[at], id);
        sites[at].keys.clone_from(&keys);
    }
    wait_until_healthy(sites[0].active(), &root, "performance", 3);
    sites
}

/// Turns on `sync-strict` and automatic failover.
pub fn protect(sites: &[Cluster], failover_timeout: &str) {
    let settings =
        json!({"auto_failover": true, "durability": "sync-strict", "failover_cooldown": 0, "failover_timeout": failover_timeout});
    put_eventually(sites[0].active(), &sites[0].root, CONFIG, &settings);
    sites.iter().for_each(|site| wait_until_ready(site.active(), status));
}

pub fn url_of(node: &Node) -> String {
    format!("http://127.0.0.1:{}", node.port)
}

/// Writes the operator's list of nodes, in the home folder of [`Node::command`].
pub fn list_nodes(folder: &Path, sites: &[Cluster]) {
    let lines =
        sites.iter().zip(["eu", "us", "ap"]).flat_map(|(site, id)| site.nodes.iter().map(move |node| format!("{} # {id}\n", url_of(node))));
    let set_folder = folder.join(".config/coffer/set");
    fs::create_dir_all(&set_folder).unwrap();
    fs::write(set_folder.join("nodes"), String::from_iter(lines)).unwrap();
}

/// Waits until `coffer health` at `node` has exactly these warnings and critical findings, as `name site node`. Returns the report.
#[track_caller]
pub fn wait_for_findings(node: &Node, token: &str, expected: &[&str]) -> Value {
    let mut report = Value::Null;
    let mut previous = Vec::new();
    wait_until(&format!("the findings are {expected:?}"), TIMEOUT, || {
        let output = node.command(&["health", "-format=json"]).env("VAULT_TOKEN", token).output().unwrap();
        report = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let Some(findings) = report["findings"].as_array() else {
            eprintln!("{}", String::from_utf8_lossy(&output.stderr));
            return false;
        };
        let code =
            ["ok", "notice", "warning", "critical"].into_iter().zip([0, 0, 3, 4]).find(|(severity, _)| report["severity"] == *severity);
        assert_eq!(output.status.code(), code.map(|(_, code)| code));
        let label = |finding: &Value| Vec::from_iter(["name", "site", "node"].iter().filter_map(|field| finding[field].as_str())).join(" ");
        let problems: Vec<String> = findings.iter().filter(|finding| finding["severity"] != "notice").map(label).collect();
        if problems != previous {
            eprintln!("findings: {problems:?}");
            previous.clone_from(&problems);
        }
        problems == expected
    });
    report
}

/// Starts `command` with `keys` as its input, and its output in the file `log`.
fn spawn_with_keys(command: &mut Command, keys: &[String], log: &Path) -> Child {
    let log = File::create(log).unwrap();
    let mut child = command.stdin(Stdio::piped()).stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap();
    // A command that fails early reads no input.
    let _ = child.stdin.take().unwrap().write_all(format!("{}\n", keys.join("\n")).as_bytes());
    child
}

/// Runs a command that prompts for unseal keys. Returns the exit code and the output.
pub fn run_with_keys(node: &Node, token: &str, args: &[&str], keys: &[String]) -> (i32, String) {
    let log = node.config().with_extension("output");
    let status = spawn_with_keys(node.command(args).env("VAULT_TOKEN", token), keys, &log).wait().unwrap();
    (status.code().unwrap(), fs::read_to_string(log).unwrap())
}

/// Runs `operator restart -all` at the first site. Its `-exec` waits until this test has restarted the node with this build, and fails
/// after `limit` nodes. Returns the exit code, the output, and the names of the restarted nodes.
pub fn restart_all(folder: &Path, sites: &mut [Cluster], limit: usize) -> (i32, String, Vec<String>) {
    let exec = "-exec=echo {address} >next && mv next request && while [ -e request ]; do sleep 0.05; done && [ ! -e refused ]";
    let [request, refused, log] = ["request", "refused", "restart.log"].map(|name| folder.join(name));
    let _ = fs::remove_file(&refused);
    let mut command = sites[0].nodes[0].command(&["operator", "restart", "-all", "-timeout=2m", exec]);
    command.current_dir(folder).env("VAULT_TOKEN", &sites[0].root).env("PATH", std::env::var_os("PATH").unwrap());
    let mut child = spawn_with_keys(&mut command, &sites[0].keys, &log);
    let mut restarted = Vec::new();
    while child.try_wait().unwrap().is_none() {
        std::thread::sleep(Duration::from_millis(50));
        let Ok(url) = fs::read_to_string(&request) else { continue };
        if restarted.len() == limit {
            fs::write(&refused, "").unwrap();
        } else {
            let node = sites.iter_mut().flat_map(|site| &mut site.nodes).find(|node| url_of(node) == url.trim()).unwrap();
            node.terminate();
            node.program = env!("CARGO_BIN_EXE_coffer").into();
            node.start();
            restarted.push(node.name.clone());
        }
        fs::remove_file(&request).unwrap();
    }
    (child.wait().unwrap().code().unwrap(), fs::read_to_string(log).unwrap(), restarted)
}
