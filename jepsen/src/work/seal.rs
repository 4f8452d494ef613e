//! Key rotations, rekeys, and active nodes that are sealed and unsealed, under load.
//!
//! Either the old or the new key shares unseal the store, and after an acknowledged rekey only the new ones. Other workloads show whether
//! everything can be decrypted. New shares are verified: if that response is lost, both sets are tried.

use std::sync::{Mutex, PoisonError};

use serde_json::{Value as Json, json};

use crate::check::Verdict;
use crate::client::http::{Failure, Request};
use crate::client::outcome::{Outcome, usual_refusal};
use crate::core::{History, Kind, Value};
use crate::world::node::Node;
use crate::world::{World, protection};

use super::Workload;
use super::actor::Actor;

/// The workload.
#[derive(Default)]
pub struct Seal {
    /// Key shares that an acknowledged rekey replaced.
    old: Mutex<Vec<String>>,
}

impl Workload for Seal {
    fn name(&self) -> &'static str {
        "seal"
    }

    fn observes_sites(&self) -> bool {
        true
    }

    /// Keys change rarely.
    fn enough(&self) -> usize {
        3
    }

    /// One process, because concurrent rekeys cancel each other.
    fn processes(&self, _world: &World) -> usize {
        1
    }

    fn step(&self, actor: &mut Actor<'_>) {
        match actor.rng.below(4) {
            0 => self.rekey(actor),
            // A sealed node would be a fault that `lose-primary` doesn't wait for.
            3 if !actor.ctx.is_protected => reopen(actor),
            _ => rotate(actor),
        }
        // Keys change rarely here too.
        std::thread::sleep(std::time::Duration::from_millis(actor.rng.between(300, 1500)));
    }

    /// Seals a node, and tries the old shares and then the current ones.
    fn finish(&self, actor: &mut Actor<'_>) {
        let Some(cluster) = actor.ctx.world.cluster(&actor.node().cluster) else { return };
        // Held to the end, so that one node is sealed at a time.
        let old = self.old.lock().unwrap_or_else(PoisonError::into_inner);
        let Ok(node) = cluster.await_active() else { return };
        node.put("sys/seal", &cluster.token(), json!({}));
        let keys = cluster.keys();
        let open = |keys: &[String]| {
            keys.iter().any(|key| node.put("sys/unseal", "", json!({ "key": key })).is_some_and(|reply| reply.body["sealed"] == false))
        };
        let tries = [("old", old.clone()), ("one share", keys[..1.min(keys.len())].to_vec()), ("new", keys.clone())];
        for (what, keys) in tries.into_iter().filter(|(_, keys)| !keys.is_empty()) {
            node.put("sys/unseal", "", json!({"reset": true}));
            actor.note("open", Value::map([("keys", Value::from(what)), ("opened", open(&keys).into())]));
        }
        // The next reads need the node.
        let _ = node.unseal(|| keys.clone(), std::time::Duration::from_secs(30));
    }

    fn check(&self, history: &History) -> Verdict {
        let opened = |what: &str| {
            let lines = history.ops.iter().filter(|op| op.f == "open" && op.value.get("keys").and_then(Value::as_str) == Some(what));
            lines.map(|op| (op.clone(), op.value.get("opened").and_then(Value::as_bool) == Some(true))).collect::<Vec<_>>()
        };
        let rekeys = history.ops.iter().filter(|op| op.f == "rekey" && op.kind == Kind::Ok).count();
        let rotations = history.ops.iter().filter(|op| op.f == "rotate" && op.kind == Kind::Ok).count();
        let witness = |tries: Vec<(crate::core::Op, bool)>, bad: bool| {
            tries.into_iter().filter(|(_, opened)| *opened == bad).map(|(op, _)| op).collect::<Vec<_>>()
        };
        let (old, few, new) = (witness(opened("old"), true), witness(opened("one share"), true), witness(opened("new"), false));
        let summary = format!("{rekeys} rekeys and {rotations} rotations were acknowledged");
        let rule = |name: &str, wrong: Vec<_>, text: &str| match wrong.is_empty() {
            true => Verdict::valid(name, summary.clone()),
            false => Verdict::invalid(name, text, wrong),
        };
        if opened("new").is_empty() || rekeys == 0 {
            return Verdict::unknown("seal", format!("{summary}: no evidence"));
        }
        Verdict::all(
            "seal",
            vec![
                rule("old shares", old, "shares that were replaced open a node"),
                rule("too few shares", few, "one share of two opens a node"),
                rule("new shares", new, "the shares that were given out do not open a node"),
            ],
        )
    }
}

impl Seal {
    /// Creates new shares for the same root key. If the outcome is unknown, both sets are tried from then on.
    fn rekey(&self, actor: &mut Actor<'_>) {
        let world = &actor.ctx.world;
        let cluster = protection::primary(world).unwrap_or(world.first());
        let keys = cluster.keys();
        let begun = actor.begin("rekey", Value::Nil);
        let (outcome, fresh) = match cluster.active() {
            Some(active) => rekeyed(active, &cluster.token(), &keys),
            None => (Outcome::Fail("no node is active".to_owned(), None), Vec::new()),
        };
        match (&outcome, fresh.is_empty()) {
            (Outcome::Ok(_), false) => {
                world.clusters.iter().for_each(|site| site.change(|secrets| secrets.replace_keys(&fresh)));
                *self.old.lock().unwrap_or_else(PoisonError::into_inner) = keys;
            }
            (Outcome::Info(..), false) => {
                world.clusters.iter().for_each(|site| site.change(|secrets| secrets.keys.extend_from_slice(&fresh)))
            }
            _ => {}
        }
        actor.end(&begun, &outcome, |_| Ok(Value::Nil));
    }
}

/// Runs a rekey. Returns the outcome, and the new shares if they may be valid.
fn rekeyed(node: &Node, token: &str, keys: &[String]) -> (Outcome, Vec<String>) {
    let ask = |request: Request| node.ask(&request.with_token(token)).ok_or_else(|| Failure::Unknown("no answer".to_owned()));
    // Cancels an earlier attempt, if there is one.
    let _ = ask(Request::new("DELETE", "sys/rekey/init"));
    let body = json!({"secret_shares": 3, "secret_threshold": 2, "require_verification": true});
    let started = match Outcome::of(ask(Request::new("PUT", "sys/rekey/init").with_body(body)), false, usual_refusal) {
        Outcome::Ok(reply) => reply,
        other => return (other, Vec::new()),
    };
    // New shares are only valid after their verification, so a lost response has no effect before that.
    let made = match give(&ask, "sys/rekey/update", keys, &started.body["nonce"], false) {
        Outcome::Ok(reply) => reply,
        other => return (other, Vec::new()),
    };
    let text = |value: &Json| value.as_str().unwrap_or_default().to_owned();
    let fresh: Vec<String> = made.body["keys_base64"].as_array().map(|keys| keys.iter().take(2).map(text).collect()).unwrap_or_default();
    (give(&ask, "sys/rekey/verify", &fresh, &made.body["verification_nonce"], true), fresh)
}

/// Sends key shares until the threshold is reached. An invalid set is rejected with its last share, and the next set is tried.
fn give(
    ask: &dyn Fn(Request) -> Result<crate::client::http::Reply, Failure>,
    path: &str,
    keys: &[String],
    nonce: &Json,
    changes: bool,
) -> Outcome {
    for (n, key) in keys.iter().enumerate() {
        let is_last = n + 1 == keys.len();
        let answer = ask(Request::new("PUT", path).with_body(json!({ "key": key, "nonce": nonce })));
        match Outcome::of(answer, changes && is_last, usual_refusal) {
            Outcome::Ok(reply) if reply.body["complete"] == true => return Outcome::Ok(reply),
            Outcome::Ok(_) => {}
            Outcome::Fail(..) if !is_last => {}
            other => return other,
        }
    }
    Outcome::Fail("the shares were not enough".to_owned(), None)
}

fn rotate(actor: &mut Actor<'_>) {
    let begun = actor.begin("rotate", Value::Nil);
    let outcome = Outcome::of(actor.ask(Request::new("PUT", "sys/rotate").with_body(json!({}))), true, usual_refusal);
    actor.end(&begun, &outcome, |_| Ok(Value::Nil));
}

/// Seals the active node, and unseals it after a failover.
fn reopen(actor: &mut Actor<'_>) {
    let Some(cluster) = actor.ctx.world.cluster(&actor.node().cluster) else { return };
    let Some(node) = cluster.active() else { return };
    let sealed = node.put("sys/seal", &cluster.token(), json!({})).map(|reply| u32::from(reply.status));
    let opened = node.unseal(|| cluster.all_keys(), std::time::Duration::from_secs(20)).is_ok();
    actor.note("reopen", Value::map([("sealed", Value::from(sealed)), ("opened", opened.into())]));
}
