//! Unseal keys and root tokens, and the operator's scripts that use them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use coffer::core::NodeState;
use serde_json::{Value, json};

use crate::disk::CrashLoss;
use crate::net::{HostId, now};
use crate::operator::{STEP, active, is_unsealed, send_request};
use crate::rng::Rng;
use crate::trace;
use crate::world::Simulation;

/// Secrets that the operator stores in a safe.
#[derive(Debug, Default)]
pub struct SealSecrets {
    /// The root token of each cluster.
    roots: Vec<String>,
    /// For every seal that is or may be in force: enough key shares to unseal. The newest is last.
    seals: Vec<Vec<String>>,
    /// The first key shares of each cluster.
    initial: BTreeMap<usize, Vec<String>>,
}

impl Simulation {
    /// Returns the root token of a cluster, or an empty string before it exists.
    pub fn root(&self, cluster: usize) -> String {
        self.seal_secrets().roots.get(cluster).cloned().unwrap_or_default()
    }

    /// Sets the root token of a cluster.
    pub fn set_root_token(&self, cluster: usize, token: String) {
        let mut safe = self.seal_secrets();
        if safe.roots.len() <= cluster {
            safe.roots.resize(cluster + 1, String::new());
        }
        safe.roots[cluster] = token;
    }

    /// Adds key shares that may unseal nodes from now on.
    pub fn add_unseal_keys(&self, shares: Vec<String>) {
        self.seal_secrets().seals.push(shares);
    }

    /// Returns the key shares of each seal, the newest first.
    pub fn seals(&self) -> Vec<Vec<String>> {
        self.seal_secrets().seals.iter().rev().cloned().collect()
    }

    /// Records the key shares with which a cluster was initialized.
    pub fn set_initial_shares(&self, cluster: usize, shares: Vec<String>) {
        self.seal_secrets().initial.insert(cluster, shares.clone());
        self.add_unseal_keys(shares);
    }

    /// Returns the key shares with which a cluster was initialized.
    pub fn initial_shares(&self, cluster: usize) -> Vec<String> {
        self.seal_secrets().initial[&cluster].clone()
    }

    /// Returns all key shares that ever existed.
    pub fn shares(&self) -> Vec<String> {
        self.seal_secrets().seals.concat()
    }

    fn seal_secrets(&self) -> std::sync::MutexGuard<'_, SealSecrets> {
        self.seal_secrets.lock().expect("no holder of this lock panics")
    }
}

/// Submits key shares to a node. The node's state shows whether they were correct.
async fn submit_shares(world: &Simulation, host: HostId, shares: &[String]) {
    let status = send_request(world, host, "PUT", "sys/unseal", "", &json!({ "reset": true })).await;
    let migrate = status.is_ok_and(|(_, status)| status["migration"] == true);
    for share in shares {
        let _ = send_request(world, host, "PUT", "sys/unseal", "", &json!({ "key": share, "migrate": migrate })).await;
    }
}

/// Unseals a node: tries the key shares of each seal in turn.
///
/// # Errors
/// If no shares unseal the node within `STEP`.
pub async fn unseal(world: &Simulation, host: HostId) -> Result<(), String> {
    let end = now() + STEP;
    while now() < end {
        for shares in world.seals() {
            if let Some(NodeState::Sealed) = world.slot(host).running().map(|running| running.core.node_state()) {
                submit_shares(world, host, &shares).await;
            }
            // A joining node stays sealed until it has received the leader's state.
            tokio::time::sleep(Duration::from_millis(200)).await;
            if is_unsealed(world, host) {
                return Ok(());
            }
        }
    }
    Err(format!("{} cannot be unsealed", trace::name(host)))
}

/// An operator's script that runs until the simulation ends: unseals sealed nodes, and repeats failed joins.
pub async fn unseal_continuously(world: Arc<Simulation>) {
    let mut rng = Rng::new(world.plan.seed, "keep open");
    let busy: Arc<Mutex<BTreeSet<HostId>>> = Arc::default();
    loop {
        tokio::time::sleep(Duration::from_millis(rng.between(300, 900))).await;
        for slot in &world.slots {
            let Some(running) = slot.running() else { continue };
            let (world, host, shares) = (world.clone(), slot.id, rng.pick(&world.seals()).clone());
            // With many sites, one random seal would rarely be the right one.
            let seals = if world.plan.script.is_some() { world.seals() } else { vec![shares] };
            let leader = match running.core.node_state() {
                NodeState::Sealed => None,
                // The node crashed before it was a member, and must join again.
                NodeState::Uninitialized if slot.should_run() && rng.permille(100) => match active(&world, slot.cluster) {
                    Some(leader) => Some(leader),
                    None => continue,
                },
                _ => continue,
            };
            // Two concurrent scripts would mix their shares.
            if !busy.lock().expect("no holder of this lock panics").insert(host) {
                continue;
            }
            let busy = busy.clone();
            tokio::spawn(async move {
                let has_joined = match leader {
                    Some(leader) => matches!(send_join(&world, host, leader).await, Ok((200, _))),
                    None => true,
                };
                for (number, shares) in seals.iter().enumerate() {
                    if has_joined && (number == 0 || !is_unsealed(&world, host)) {
                        submit_shares(&world, host, shares).await;
                    }
                }
                busy.lock().expect("no holder of this lock panics").remove(&host);
            });
        }
    }
}

async fn send_join(world: &Simulation, host: HostId, leader: HostId) -> Result<(u16, Value), crate::net::CallError> {
    let body = json!({ "leader_api_addr": world.api_addr(leader) });
    send_request(world, host, "PUT", "sys/storage/raft/join", "", &body).await
}

/// Generates a root token with the unseal keys.
///
/// # Errors
/// If no token is generated within `STEP`.
pub async fn create_root_token(world: &Simulation, cluster: usize) -> Result<(), String> {
    let end = now() + STEP;
    let mut last = String::new();
    while now() < end {
        tokio::time::sleep(Duration::from_millis(300)).await;
        let Some(host) = active(world, cluster) else { continue };
        for shares in world.seals() {
            match generate_root_token(world, host, &shares).await {
                Ok((encoded, otp)) => {
                    let token = coffer::core::node::seal::decode_token(&encoded, &otp)?;
                    world.set_root_token(cluster, token.expose().clone());
                    return Ok(());
                }
                Err(reason) => last = reason,
            }
        }
    }
    Err(format!("failed to generate a root token: {last}"))
}

/// Generates a root token on a node. Returns the encoded token and its one-time password.
///
/// # Errors
/// With the last response, if the shares are rejected.
async fn generate_root_token(world: &Simulation, host: HostId, shares: &[String]) -> Result<(String, String), String> {
    // Cancel an earlier attempt.
    if let Ok((200, left)) = send_request(world, host, "GET", "sys/generate-root/attempt", "", &Value::Null).await {
        let _ = send_request(world, host, "DELETE", "sys/generate-root/attempt", "", &json!({ "nonce": left["nonce"] })).await;
    }
    let attempt = match send_request(world, host, "PUT", "sys/generate-root/attempt", "", &json!({})).await {
        Ok((200, attempt)) => attempt,
        other => return Err(format!("{other:?}")),
    };
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mut last = "no share was submitted".to_owned();
    for share in shares {
        let body = json!({ "key": share, "nonce": attempt["nonce"] });
        match send_request(world, host, "PUT", "sys/generate-root/update", "", &body).await {
            Ok((200, done)) if done["complete"] == true => {
                if let Ok((200, again)) = send_request(world, host, "PUT", "sys/generate-root/update", "", &body).await {
                    world.fail(format!("{} accepts another share after the root token was generated: {again}", trace::name(host)));
                }
                return Ok((text(&done["encoded_token"]), text(&attempt["otp"])));
            }
            other => last = format!("{other:?}"),
        }
    }
    Err(last)
}

/// Replaces the key shares of a cluster's seal, in half of the cases with the root key. In half of the cases the node crashes shortly before or after that.
pub async fn rekey(world: &Simulation, cluster: usize, rng: &mut Rng) {
    let numbers = *rng.pick(&[(1, 1), (2, 2), (3, 2)]);
    let crash_after = rng.permille(500).then(|| Duration::from_micros(rng.between(0, 60_000)));
    rekey_to(world, cluster, numbers, rng.permille(500), crash_after).await;
}

/// Replaces the key shares of a cluster's seal, and verifies the new ones. Returns true if they are in force.
pub async fn rekey_to(
    world: &Simulation,
    cluster: usize,
    (shares, threshold): (usize, usize),
    replace_root_key: bool,
    crash_after: Option<Duration>,
) -> bool {
    let Some(host) = active(world, cluster) else { return false };
    let root = world.root(cluster);
    let call = async |method: &str, path: &str, body: Value| match send_request(world, host, method, path, &root, &body).await {
        Ok((200..300, response)) => Some(response),
        _ => None,
    };
    let request = json!({ "secret_shares": shares, "secret_threshold": threshold, "require_verification": true, "replace_root_key": replace_root_key });
    let mut done = None;
    for shares in world.seals() {
        // Cancel an earlier attempt.
        let _ = call("DELETE", "sys/rekey/init", Value::Null).await;
        let Some(attempt) = call("PUT", "sys/rekey/init", request.clone()).await else { return false };
        for share in shares {
            done = call("PUT", "sys/rekey/update", json!({ "key": share, "nonce": attempt["nonce"] })).await;
        }
        done = done.filter(|response| response["complete"] == true);
        if done.is_some() {
            break;
        }
    }
    let Some(done) = done else { return false };
    let unique_value: Vec<String> =
        done["keys_base64"].as_array().into_iter().flatten().filter_map(Value::as_str).take(threshold).map(str::to_owned).collect();
    world.add_unseal_keys(unique_value.clone());
    world.count_fault("rekey");
    if world.trust_epoch(cluster).is_some() && generate_root_token(world, host, &unique_value).await.is_ok() {
        world.fail(format!("{} generates a root token for unverified shares", trace::name(host)));
    }
    let Some((last, others)) = unique_value.split_last() else { return false };
    let verification = |share: &str| json!({ "key": share, "nonce": done["verification_nonce"] });
    for share in others {
        let _ = call("PUT", "sys/rekey/verify", verification(share)).await;
    }
    let crash = async {
        let Some(after) = crash_after else { return };
        tokio::time::sleep(after).await;
        world.restart_host(host, CrashLoss::Process, Duration::from_secs(1)).await;
    };
    let (done, ()) = tokio::join!(call("PUT", "sys/rekey/verify", verification(last)), crash);
    // A cluster that may follow another one can get an older seal with its data.
    let is_done = done.is_some_and(|response| response["complete"] == true);
    if is_done && world.trust_epoch(cluster).is_some() {
        check_old_shares_are_invalid(world, host, &unique_value).await;
    }
    is_done
}

/// Checks that the replaced key shares are rejected.
async fn check_old_shares_are_invalid(world: &Simulation, host: HostId, unique_value: &[String]) {
    for shares in world.seals().into_iter().skip_while(|shares| shares != unique_value).skip(1) {
        if generate_root_token(world, host, &shares).await.is_ok() {
            world.fail(format!("{} generates a root token for replaced shares", trace::name(host)));
        }
    }
}
