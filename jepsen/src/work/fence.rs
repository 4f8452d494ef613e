//! Fencing: clients write to any cluster that reports to be the primary, while roles change. Only one cluster may acknowledge writes in an
//! epoch.
//!
//! The outcome of a write is only known if its cluster was the primary in the same epoch before and after it.

use std::sync::atomic::{AtomicI64, Ordering};

use serde_json::json;

use crate::check::{Verdict, fence as check};
use crate::client::outcome::{Outcome, usual_refusal};
use crate::core::{History, Value};
use crate::world::World;
use crate::world::cluster::Cluster;
use crate::world::node::Node;
use crate::world::topo::Part;

use super::actor::Actor;
use super::context::WorkloadContext;
use super::{Workload, decided, kv};

const MOUNT: &str = "fence";

/// The workload.
#[derive(Default)]
pub struct Fence {
    next: AtomicI64,
}

impl Workload for Fence {
    fn name(&self) -> &'static str {
        "fence"
    }

    fn observes_sites(&self) -> bool {
        true
    }

    fn requires_durability(&self) -> bool {
        false
    }

    fn needs(&self) -> Option<Part> {
        Some(Part::Secondary)
    }

    fn set_up(&self, ctx: &WorkloadContext) -> Result<(), String> {
        kv::mount(ctx.world.first(), MOUNT, 1)
    }

    fn processes(&self, world: &World) -> usize {
        world.serving().len() * 2
    }

    fn seat<'w>(&self, world: &'w World, slot: usize) -> &'w Node {
        world.across(slot)
    }

    fn step(&self, actor: &mut Actor<'_>) {
        let Some(cluster) = actor.ctx.world.cluster(&actor.node().cluster) else { return };
        let Some(epoch) = reign(cluster) else { return };
        let element = self.next.fetch_add(1, Ordering::Relaxed);
        let begun = actor.begin("add", element);
        let outcome = Outcome::of(actor.ask(kv::write(MOUNT, &format!("all/{element}"), &json!(element), None)), true, usual_refusal);
        let after = if matches!(outcome, Outcome::Ok(_)) { reign(cluster) } else { None };
        actor.finish(&begun, &outcome, |_| match after {
            Some(after) if after == epoch => Ok((element.into(), vec![("epoch", epoch.into())])),
            _ => Err("acknowledged while the role changed".to_owned()),
        });
    }

    fn finish(&self, actor: &mut Actor<'_>) {
        let Some(cluster) = actor.ctx.world.cluster(&actor.node().cluster) else { return };
        let epoch = cluster.replication()["generation"].as_i64().unwrap_or_default();
        let begun = actor.begin("read", Value::Nil);
        let outcome = Outcome::of(actor.ask(kv::list(MOUNT, "all/")), false, usual_refusal);
        actor.finish(&begun, &outcome, |reply| {
            let elements = kv::names(reply).into_iter().filter_map(|name| name.parse::<i64>().ok());
            Ok((Value::list(elements), vec![("epoch", epoch.into())]))
        });
    }

    fn check(&self, history: &History) -> Verdict {
        let is_forced = history.ops.iter().any(|op| op.f == "promote" && op.value.get("forced").and_then(Value::as_bool) == Some(true));
        let change = if is_forced { check::Change::Forced } else { check::Change::Ordered };
        decided(self.name(), check::check(history, change))
    }
}

/// The epoch in which the cluster is the primary, if it is.
fn reign(cluster: &Cluster) -> Option<i64> {
    let status = cluster.replication();
    if status["mode"] == "primary" { status["generation"].as_i64() } else { None }
}
