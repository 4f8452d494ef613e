//! Seal stanzas, and an operator who unseals every sealed node.

use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io, thread};

use serde_json::json;

use super::lock;
use crate::operators::testbed::SealConfig;
use crate::world::World;
use crate::world::node::Node;

const INTERVAL: Duration = Duration::from_millis(400);
const STANZA_START: &str = "seal \"static\" {";

/// Replaces the seal stanza at the end of a node's configuration.
pub fn configure(node: &Node, seals: SealConfig) -> io::Result<()> {
    let config = fs::read_to_string(node.config())?;
    let stanza = |is_disabled: bool| {
        format!(
            "{STANZA_START}\n  current_key_id = \"test\"\n  current_key = \"{}\"\n  disabled = \"{is_disabled}\"\n}}\n",
            "07".repeat(32)
        )
    };
    let stanza = match seals {
        SealConfig::Shamir => String::new(),
        SealConfig::Static => stanza(false),
        SealConfig::StaticDisabled => stanza(true),
    };
    fs::write(node.config(), [config.split(STANZA_START).next().unwrap_or_default(), &stanza].concat())
}

/// Starts a thread for each node, which runs until the process ends.
pub fn unseal_continuously(world: &Arc<World>, keys: &Arc<Mutex<Vec<Vec<String>>>>) {
    for name in world.nodes().map(|node| node.name.clone()) {
        let (world, keys) = (world.clone(), keys.clone());
        thread::spawn(move || {
            while let Some(node) = world.node(&name) {
                thread::sleep(INTERVAL);
                let seals = lock(&keys).clone();
                // A joining node stays sealed until it has received the leader's state, so all seals are tried.
                seals.iter().try_for_each(|shares| submit_if_sealed(node, shares));
            }
        });
    }
}

/// Returns `None` if the node is down or unsealed.
fn submit_if_sealed(node: &Node, shares: &[String]) -> Option<()> {
    let status = node.is_running().then(|| node.get("sys/seal-status", "")).flatten().filter(|reply| reply.body["sealed"] == true)?;
    node.put("sys/unseal", "", json!({ "reset": true }))?;
    shares.iter().try_for_each(|share| node.put("sys/unseal", "", json!({ "key": share, "migrate": status.body["migration"] })).map(drop))
}
