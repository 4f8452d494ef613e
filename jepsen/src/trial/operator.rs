//! The operator's work in a trial, with the commands of the runbooks.

use std::fs;
use std::path::Path;
use std::thread::{scope, sleep};
use std::time::Duration;

use serde_json::json;

use super::faults::power_off;
use super::set::{LASTING_SITE, TrialSet};
use crate::client::http::Request;
use crate::nemesis::erase_contents;
use crate::work::kv;
use crate::world::cluster::{Cluster, LONG};
use crate::world::node::{Node, PORT};
use crate::world::replicate::{self, until};

/// Creates a file that names the node, and waits until the harness has restarted it.
const REQUEST_RESTART: &str = "-exec=touch restart-{host}; while [ -e restart-{host} ]; do sleep 0.1; done";
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const ACCIDENT_MOUNT: &str = "accident";
const ACCIDENT_SECRETS: usize = 20;
const API: &str = "sys/replication/performance";

/// Installs `program`, and restarts all nodes with `operator restart -all`.
pub fn upgrade(set: &TrialSet, program: &Path) -> Result<(), String> {
    set.report("upgrading all nodes");
    let (installed, unpacked) = (set.installed_program(), set.installed_program().with_extension("new"));
    fs::copy(program, &unpacked).and_then(|_| fs::rename(unpacked, installed)).map_err(|error| format!("install the program: {error}"))?;
    scope(|scope| {
        let command = scope.spawn(|| set.coffer(&["operator", "restart", "-all", REQUEST_RESTART]));
        while !command.is_finished() {
            for node in set.world().nodes() {
                let request = set.world().folder.join(format!("operator/restart-{}", node.address.ip()));
                if request.exists() {
                    restart(node)?;
                    fs::remove_file(&request).map_err(|error| format!("{}: {error}", request.display()))?;
                }
            }
            sleep(POLL_INTERVAL);
        }
        command.join().unwrap_or_else(|_| Err("the upgrade has panicked".to_owned()))
    })?;
    set.heal()?;

    let version = set.coffer(&["version"])?;
    let runs_version = |node: &&Node| {
        let status = node.get("sys/seal-status", "");
        status.is_some_and(|status| status.body["coffer_release"].as_str().is_some_and(|release| version.contains(release)))
    };
    match set.world().nodes().find(|node| !runs_version(node)) {
        Some(node) => Err(format!("{} doesn't run {version}", node.name)),
        None => {
            set.report(&format!("all nodes run {version}"));
            set.coffer(&["operator", "finish-upgrade"]).map(drop)
        }
    }
}

fn restart(node: &Node) -> Result<(), String> {
    node.terminate();
    node.wait("has stopped", LONG, || node.has_ended())?;
    node.excuse();
    node.start()
}

/// A script erases secrets, and disables their mount. The undo must bring them back at all sites. The applications' history shows that it
/// has left their writes alone.
pub fn undo(set: &TrialSet) -> Result<(), String> {
    set.report("undoing an accident");
    let primary = set.primary_site()?;
    kv::mount(primary, ACCIDENT_MOUNT, 0)?;
    let paths = Vec::from_iter((0..ACCIDENT_SECRETS).map(|number| format!("{ACCIDENT_MOUNT}/data/{number}")));
    for path in &paths {
        primary.must(path, &json!({ "data": { "v": path } }))?;
    }

    let script = primary.must("auth/token/create", &json!({}))?["auth"].take();
    let [token, accessor] = ["client_token", "accessor"].map(|field| script[field].as_str().unwrap_or_default());
    let lookup = primary.must("auth/token/lookup", &json!({ "token": token }))?;
    let issue_time = lookup["data"]["issue_time"].as_str().ok_or("the script's token has no issue time")?;
    let active = primary.await_active()?;
    for path in paths.iter().step_by(2) {
        active.must(path, token, json!({ "data": { "v": "overwritten" } }))?;
    }
    let disable = Request::new("DELETE", format!("sys/mounts/{ACCIDENT_MOUNT}")).with_token(token);
    active.ask(&disable).filter(|reply| reply.status < 300).ok_or("the mount was not disabled")?;

    set.coffer(&["undo", &format!("-from={issue_time}"), &format!("-accessor={accessor}")])?;
    let has_secret = |site: &Cluster, path: &String| {
        site.active().and_then(|node| node.get(path, &site.token())).is_some_and(|reply| reply.body["data"]["data"]["v"] == *path)
    };
    until("all sites have the secrets again", LONG, || {
        set.world().clusters.iter().all(|site| paths.iter().all(|path| has_secret(site, path)))
    })
}

pub fn drill(set: &TrialSet) -> Result<(), String> {
    let name = &set.primary_site()?.name;
    set.report(&format!("running a drill of {name} (primary)"));
    set.coffer(&["site", "drill", "-for=30s", name])?;
    set.heal()
}

/// Destroys the primary, and sets up empty machines under its name and addresses.
pub fn replace_site(set: &TrialSet) -> Result<(), String> {
    if set.primary()? == LASTING_SITE {
        set.coffer(&["replication", "switchover", &format!("-to={}", set.world().first().name)])?;
        set.heal()?;
    }
    let lost = set.primary_site()?;
    set.report(&format!("replacing {} (primary)", lost.name));
    let rules = power_off(set, &lost.nodes, true);
    for node in &lost.nodes {
        erase_contents(&node.data).map_err(|error| format!("{}: erase the disk: {error}", node.name))?;
    }

    let successor = set.primary_site()?;
    successor.must(&format!("{API}/primary/revoke-secondary"), &json!({ "id": lost.name, "force": true }))?;
    for node in &lost.nodes {
        let request = json!({ "cluster_addr": format!("https://{}:{}", node.address.ip(), PORT + 1) });
        // The first address identifies the site, and the others are then unknown.
        let _ = successor.await_active()?.must(&format!("{API}/forget-replaced"), &successor.token(), request);
    }
    set.network().remove(rules);
    lost.bring_up()?;
    replicate::activate(successor, lost, &lost.name)?;
    set.heal()
}
