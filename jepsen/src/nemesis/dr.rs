//! Disaster recovery: the primary's site is lost, and its DR secondary is promoted. Performance secondaries connect to the promoted cluster
//! without an operator. The lost site returns, must reject writes, and becomes the DR secondary. Finally, both clusters switch roles.

use std::time::Duration;

use serde_json::json;

use crate::core::{Kind, Op, Process, Value};
use crate::world::cluster::{Cluster, LONG};
use crate::world::dr;
use crate::world::replicate::until;
use crate::world::rule::Rule;
use crate::world::switch::Pair;

use super::context::{Context, Installed};

/// Time until an operator notices the loss.
const UNNOTICED: Duration = Duration::from_secs(1);
/// How long the DR secondary is cut off before the loss, so that it lacks writes.
const CUT_OFF: Duration = Duration::from_secs(2);

/// Kills all nodes of the primary and promotes its DR secondary. In two of three cases the DR secondary lacks acknowledged writes, and in
/// one of these the performance secondaries have them.
///
/// # Errors
/// If the DR secondary rejects the promotion.
pub fn lose(context: &Context, dice: u64) -> Result<Installed, String> {
    let (primary, copy) = ends(context)?;
    let behind: &[Cluster] = match dice % 3 {
        0 => &[],
        1 => std::slice::from_ref(copy),
        _ => &context.world.clusters[1..],
    };
    let cut = context.network.install(links(primary, behind).map(|pair| (pair, Rule::cut())).collect());
    if !behind.is_empty() {
        std::thread::sleep(CUT_OFF);
    }
    std::thread::scope(|scope| primary.nodes.iter().for_each(|node| drop(scope.spawn(|| node.kill()))));
    context.network.remove(cut);
    let names: Vec<String> = primary.nodes.iter().map(|node| node.name.clone()).collect();
    std::thread::sleep(UNNOTICED);
    if let Err(why) = dr::promote(copy, true) {
        context.revive(&names)?;
        return Err(why);
    }
    await_secondaries(context, copy);
    Ok(Installed::new(copy.name.clone(), move |context| {
        let (old, new) = ends(context)?;
        context.revive(&names)?;
        until("the replaced cluster is fenced", LONG, || dr::status(old)["fenced_by_generation"].is_u64())?;
        expect_rejection(context, old);
        let promised = dr::status(old)["writes_only_here"].as_i64().unwrap_or(0);
        dr::follow(old, new)?;
        let status = dr::status(old);
        let saved = status["diverged_writes"].as_i64().unwrap_or(0);
        if saved < promised || (promised > 0 && !status["diverged_writes_snapshot"].is_string()) {
            violation(context, old, format!("{promised} writes were announced, but the status is {status}"));
        }
        dr::follow(new, old)?;
        await_secondaries(context, old);
        Ok(Value::map([("diverged", promised)]))
    }))
}

fn ends(context: &Context) -> Result<(&Cluster, &Cluster), String> {
    let copy = context.world.dr_secondary().ok_or("there is no DR secondary")?;
    Ok((context.world.first(), copy))
}

/// Connections between a cluster and others, in both directions.
fn links<'a>(cluster: &'a Cluster, others: &'a [Cluster]) -> impl Iterator<Item = Pair> + 'a {
    let others = others.iter().flat_map(|other| &other.nodes);
    others.flat_map(|other| cluster.nodes.iter().flat_map(|node| [(node.link, other.link), (other.link, node.link)]))
}

/// Performance secondaries must follow the promoted cluster without an operator.
fn await_secondaries(context: &Context, primary: &Cluster) {
    for secondary in &context.world.serving()[1..] {
        let follows = || {
            let (here, there) = (secondary.replication(), primary.replication());
            here["state"] == "stream-wals" && there["mode"] == "primary" && here["generation"] == there["generation"]
        };
        if let Err(late) = until("the performance secondary follows the promoted cluster", LONG, follows) {
            violation(context, secondary, format!("{late}: {}", secondary.replication()));
        }
    }
}

/// A replaced cluster must reject writes of shared and of local data.
fn expect_rejection(context: &Context, replaced: &Cluster) {
    for path in ["sys/policies/acl/late", "cubbyhole/late"] {
        let reply = replaced.leader().and_then(|node| node.put(path, &replaced.token(), json!({"policy": "", "v": "late"})));
        if let Some(reply) = reply.filter(|reply| reply.status < 300) {
            violation(context, replaced, format!("the replaced cluster accepted {path}: {}", reply.status));
        }
    }
}

fn violation(context: &Context, cluster: &Cluster, what: String) {
    let op = Op::new(Kind::Info, Process::Nemesis, "violation", Value::text(what));
    context.recorder.record(op.of(&cluster.name).with("workload", "dr")).expect("the disk takes the history");
}
