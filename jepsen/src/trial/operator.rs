//! The operator's work in a trial, with the commands of the runbooks.

use std::fs;
use std::path::Path;
use std::thread::{scope, sleep};
use std::time::Duration;

use serde_json::json;

use super::{LASTING_SITE, heal};
use crate::client::http::Request;
use crate::nemesis::context::Context;
use crate::nemesis::erase_contents;
use crate::nemesis::site::{power_off, switch_over};
use crate::work::kv;
use crate::world::World;
use crate::world::cluster::{Cluster, LONG};
use crate::world::node::{Node, PORT};
use crate::world::operator::coffer;
use crate::world::protection::await_primary;
use crate::world::replicate::{self, until};

/// Creates a file that names the node, and waits until the harness has restarted it.
const REQUEST_RESTART: &str = "-exec=touch restart-{host}; while [ -e restart-{host} ]; do sleep 0.1; done";
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const ACCIDENT_MOUNT: &str = "accident";
const ACCIDENT_SECRETS: usize = 20;
const API: &str = "sys/replication/performance";

/// Installs `program`, and restarts all nodes with `operator restart -all`.
pub fn upgrade(world: &World, program: &Path) -> Result<(), String> {
    let (installed, unpacked) = (world.program(), world.program().with_extension("new"));
    fs::copy(program, &unpacked).and_then(|_| fs::rename(unpacked, installed)).map_err(|error| format!("install the program: {error}"))?;
    scope(|scope| {
        let command = scope.spawn(|| coffer(world, &["operator", "restart", "-all", REQUEST_RESTART]));
        while !command.is_finished() {
            for node in world.nodes() {
                let request = world.folder.join(format!("operator/restart-{}", node.address.ip()));
                if request.exists() {
                    restart(node)?;
                    fs::remove_file(&request).map_err(|error| format!("{}: {error}", request.display()))?;
                }
            }
            sleep(POLL_INTERVAL);
        }
        command.join().unwrap_or_else(|_| Err("the upgrade has panicked".to_owned()))
    })?;
    heal(world)?;

    let version = coffer(world, &["version"])?;
    let runs_version = |node: &&Node| {
        let status = node.get("sys/seal-status", "");
        status.is_some_and(|status| status.body["coffer_release"].as_str().is_some_and(|release| version.contains(release)))
    };
    match world.nodes().find(|node| !runs_version(node)) {
        Some(node) => Err(format!("{} doesn't run {version}", node.name)),
        None => coffer(world, &["operator", "finish-upgrade"]).map(drop),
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
pub fn undo(context: &Context) -> Result<(), String> {
    let world = &*context.world;
    let primary = await_primary(world)?;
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

    coffer(world, &["undo", &format!("-from={issue_time}"), &format!("-accessor={accessor}")])?;
    let has_secret = |site: &Cluster, path: &String| {
        site.active().and_then(|node| node.get(path, &site.token())).is_some_and(|reply| reply.body["data"]["data"]["v"] == *path)
    };
    until("all sites have the secrets again", LONG, || world.clusters.iter().all(|site| paths.iter().all(|path| has_secret(site, path))))
}

pub fn drill(context: &Context) -> Result<(), String> {
    let world = &*context.world;
    let name = &await_primary(world)?.name;
    coffer(world, &["site", "drill", "-for=30s", name]).map(drop)
}

/// Destroys the primary, and sets up empty machines under its name and addresses.
pub fn replace_site(context: &Context) -> Result<(), String> {
    let world = &*context.world;
    if await_primary(world)?.name == LASTING_SITE {
        switch_over(context, &world.first().name)?;
        heal(world)?;
    }
    let lost = await_primary(world)?;
    // A site that was cut off during an earlier fault may have issued local leases, whose users only it can delete.
    until("the site has no local leases", LONG, || {
        let topology = coffer(world, &["replication", "topology"]).unwrap_or_default();
        topology.lines().any(|line| line.starts_with(&format!("Lost with {}:", lost.name)) && line.contains("local leases 0,"))
    })?;
    let rules = power_off(context, &Vec::from_iter(&lost.nodes), Node::kill);
    for node in &lost.nodes {
        erase_contents(&node.data).map_err(|error| format!("{}: erase the disk: {error}", node.name))?;
    }

    let successor = await_primary(world)?;
    successor.must(&format!("{API}/primary/revoke-secondary"), &json!({ "id": lost.name, "force": true }))?;
    for node in &lost.nodes {
        let request = json!({ "cluster_addr": format!("https://{}:{}", node.address.ip(), PORT + 1) });
        // The first address identifies the site, and the others are then unknown.
        let _ = successor.await_active()?.must(&format!("{API}/forget-replaced"), &successor.token(), request);
    }
    context.network.remove(rules);
    lost.bring_up()?;
    replicate::activate(successor, lost, &lost.name)
}
