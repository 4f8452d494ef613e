//! Ledger: clients write unique elements through all nodes of both clusters, while faults make their histories diverge (`--nemesis
//! rewind,recover,replace`). In the end every acknowledged write is stored everywhere, or named in a report of diverged writes.
//!
//! Nothing is read before the end: until the clusters are compared, diverged writes are missing.

use std::sync::atomic::{AtomicI64, Ordering};

use serde_json::json;

use crate::check::{Verdict, ledger as check};
use crate::client::http::Request;
use crate::client::outcome::{Outcome, usual_refusal};
use crate::core::{History, Value};
use crate::world::World;
use crate::world::cluster::Cluster;
use crate::world::divergence::{diverged_paths, diverged_writes};
use crate::world::node::Node;
use crate::world::topo::Part;

use super::actor::Actor;
use super::context::WorkloadContext;
use super::{Workload, decided, kv};

/// Mount of the KV engine, version 1: each write is one record of the replicated history.
const MOUNT: &str = "ledger";

/// The workload.
#[derive(Default)]
pub struct Ledger {
    next: AtomicI64,
}

impl Workload for Ledger {
    fn name(&self) -> &'static str {
        "ledger"
    }

    fn requires_durability(&self) -> bool {
        false
    }

    fn needs(&self) -> Option<Part> {
        Some(Part::Secondary)
    }

    fn set_up(&self, ctx: &WorkloadContext) -> Result<(), String> {
        ctx.world.first().must(&format!("sys/mounts/{MOUNT}"), &json!({"type": "kv"})).map(drop)
    }

    fn processes(&self, world: &World) -> usize {
        world.nodes().count() * 2
    }

    fn seat<'w>(&self, world: &'w World, slot: usize) -> &'w Node {
        world.across(slot)
    }

    fn step(&self, actor: &mut Actor<'_>) {
        let element = self.next.fetch_add(1, Ordering::Relaxed);
        let begun = actor.begin("add", element);
        let request = Request::new("PUT", format!("{MOUNT}/{element}")).with_body(json!({ "v": element }));
        let outcome = Outcome::of(actor.ask(request), true, usual_refusal);
        actor.end(&begun, &outcome, |_| Ok(Value::Int(element)));
    }

    fn finish(&self, actor: &mut Actor<'_>) {
        if actor.slot == 0 {
            let world = actor.ctx.world.clone();
            world.serving().iter().for_each(|cluster| report(actor, cluster));
        }
        let begun = actor.begin("read", Value::Nil);
        let outcome = match actor.ask(Request::new("LIST", MOUNT)) {
            Ok(reply) if kv::is_absent(&reply) => Outcome::Ok(reply),
            answer => Outcome::of(answer, false, usual_refusal),
        };
        actor.end(&begun, &outcome, |reply| {
            let elements = kv::names(reply).into_iter().map(|name| name.parse::<i64>().map_err(|_| format!("`{name}` was never added")));
            Ok(Value::list(elements.collect::<Result<Vec<_>, _>>()?))
        });
    }

    fn check(&self, history: &History) -> Verdict {
        decided(self.name(), check::check(history))
    }
}

/// Records the diverged writes that `cluster` reports. Without a response, there is no report.
fn report(actor: &Actor<'_>, cluster: &Cluster) {
    let (Some(writes), Some(paths)) = (diverged_writes(cluster), diverged_paths(cluster)) else { return };
    let prefix = format!("{MOUNT}/");
    let elements = paths.iter().filter_map(|path| path.strip_prefix(&prefix)?.parse::<i64>().ok());
    let value = Value::map([("elements", Value::list(elements)), ("writes", writes.into())]);
    actor.tell(actor.fact("report", value).of(&cluster.name));
}
