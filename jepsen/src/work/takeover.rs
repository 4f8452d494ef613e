//! Takeover: clients write shared and local secrets, and create tokens, on a primary whose DR secondary replaces it (`--nemesis dr`).
//!
//! In the end, the primary has every acknowledged write and token, and can renew the lease of each token. What a replaced cluster had
//! acknowledged, but its successor lacked, is in the snapshot that the replaced cluster saved.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Mutex, PoisonError};

use serde_json::json;

use crate::check::{Verdict, ledger};
use crate::client::http::Request;
use crate::client::outcome::{Outcome, usual_refusal};
use crate::core::{History, Value};
use crate::world::World;
use crate::world::node::Node;
use crate::world::topo::Part;

use super::actor::Actor;
use super::context::WorkloadContext;
use super::{Workload, decided, kv};

/// A shared mount, a local one, and the cubbyhole of the root token.
const MOUNTS: &[&str] = &["takeover", "takeover-local", "cubbyhole"];

/// The workload.
#[derive(Default)]
pub struct Takeover {
    next: AtomicI64,
    /// Accessors of the tokens, by element.
    accessors: Mutex<BTreeMap<i64, String>>,
}

/// Name of the secret of an element. No other name contains it.
fn name(element: i64) -> String {
    format!("element-{element}.")
}

fn element(name: &str) -> Option<i64> {
    name.strip_prefix("element-")?.strip_suffix('.')?.parse().ok()
}

impl Workload for Takeover {
    fn name(&self) -> &'static str {
        "takeover"
    }

    fn requires_durability(&self) -> bool {
        false
    }

    fn needs(&self) -> Option<Part> {
        Some(Part::DrSecondary)
    }

    fn set_up(&self, ctx: &WorkloadContext) -> Result<(), String> {
        let primary = ctx.world.first();
        primary.must(&format!("sys/mounts/{}", MOUNTS[0]), &json!({"type": "kv"}))?;
        primary.must(&format!("sys/mounts/{}", MOUNTS[1]), &json!({"type": "kv", "local": true})).map(drop)
    }

    fn processes(&self, world: &World) -> usize {
        world.first().nodes.len() * 4
    }

    /// Half of the processes use the DR secondary, which rejects them until its promotion.
    fn seat<'w>(&self, world: &'w World, slot: usize) -> &'w Node {
        let cluster = world.dr_secondary().filter(|_| slot % 2 == 1).unwrap_or(world.first());
        &cluster.nodes[slot / 2 % cluster.nodes.len()]
    }

    fn step(&self, actor: &mut Actor<'_>) {
        let element = self.next.fetch_add(1, Ordering::Relaxed);
        let begun = actor.begin("add", element);
        let request = match MOUNTS.get(actor.rng.index(MOUNTS.len() + 1)) {
            Some(mount) => Request::new("PUT", format!("{mount}/{}", name(element))).with_body(json!({ "v": element })),
            None => Request::new("PUT", "auth/token/create").with_body(json!({"ttl": "1h", "no_parent": true, "policies": ["default"]})),
        };
        let outcome = Outcome::of(actor.ask(request), true, usual_refusal);
        actor.end(&begun, &outcome, |reply| {
            if let Some(accessor) = reply.body["auth"]["accessor"].as_str() {
                self.accessors.lock().unwrap_or_else(PoisonError::into_inner).insert(element, accessor.to_owned());
            }
            Ok(Value::Int(element))
        });
    }

    fn finish(&self, actor: &mut Actor<'_>) {
        let world = actor.ctx.world.clone();
        if actor.node().cluster != world.first().name {
            return;
        }
        let begun = actor.begin("read", Value::Nil);
        let stored = self.stored(actor);
        let outcome = match &stored {
            Ok(_) => Outcome::of(actor.ask(Request::new("GET", "sys/mounts")), false, usual_refusal),
            Err(why) => Outcome::Fail(why.clone(), None),
        };
        let stored = stored.unwrap_or_default();
        let saved = self.saved(&world, &stored);
        let writes = i64::try_from(saved.len()).unwrap_or(i64::MAX);
        actor.tell(actor.fact("report", Value::map([("elements", Value::list(saved)), ("writes", writes.into())])));
        actor.end(&begun, &outcome, |_| Ok(Value::list(stored)));
    }

    fn check(&self, history: &History) -> Verdict {
        decided(self.name(), ledger::check(history))
    }
}

impl Takeover {
    /// All elements that the node has. Fails if a response proves nothing.
    fn stored(&self, actor: &mut Actor<'_>) -> Result<BTreeSet<i64>, String> {
        let mut stored = BTreeSet::new();
        for mount in MOUNTS {
            match Outcome::of(actor.ask(Request::new("LIST", *mount)), false, usual_refusal) {
                Outcome::Ok(reply) => stored.extend(kv::names(&reply).iter().filter_map(|name| element(name))),
                Outcome::Fail(_, Some(reply)) if kv::is_absent(&reply) => {}
                Outcome::Fail(why, _) | Outcome::Info(why, _) => return Err(format!("{mount}: {why}")),
            }
        }
        let accessors = self.accessors.lock().unwrap_or_else(PoisonError::into_inner).clone();
        for (element, accessor) in accessors {
            let renewal = Request::new("PUT", "auth/token/renew-accessor").with_body(json!({ "accessor": accessor }));
            match Outcome::of(actor.ask(renewal), true, usual_refusal) {
                Outcome::Ok(_) => drop(stored.insert(element)),
                Outcome::Fail(_, Some(_)) => {}
                Outcome::Fail(why, None) | Outcome::Info(why, _) => return Err(format!("renewal: {why}")),
            }
        }
        Ok(stored)
    }

    /// Elements that are not stored, but in a snapshot that a replaced cluster saved: its paths are plain text.
    fn saved(&self, world: &World, stored: &BTreeSet<i64>) -> BTreeSet<i64> {
        let accessors = self.accessors.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let missing = (0..self.next.load(Ordering::Relaxed)).filter(|element| !stored.contains(element));
        let mut missing: BTreeMap<i64, String> =
            missing.map(|element| (element, accessors.get(&element).cloned().unwrap_or_else(|| name(element)))).collect();
        let mut saved = BTreeSet::new();
        for file in world.nodes().flat_map(snapshots) {
            let rows = Command::new("gzip").arg("-dc").arg(&file).output().map(|output| output.stdout).unwrap_or_default();
            let text = String::from_utf8_lossy(&rows);
            missing.retain(|element, mark| !text.contains(mark.as_str()) || !saved.insert(*element));
        }
        saved
    }
}

fn snapshots(node: &Node) -> Vec<PathBuf> {
    let files = std::fs::read_dir(node.data.join("kept-snapshots")).into_iter().flatten().flatten();
    files.map(|file| file.path()).filter(|path| path.extension().is_some_and(|extension| extension == "snap")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_elements_are_parsed() {
        assert_eq!(element(&name(17)), Some(17));
        assert_eq!(element("late"), None);
    }
}
