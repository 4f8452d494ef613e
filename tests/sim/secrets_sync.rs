//! Secrets sync to a shop whose calls fail, or arrive late. Each copy ends with the value of its secret, and never goes back to an older one.
//!
//! The shop is the real KV engine, without a cluster.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt as _;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::clients::{Clients, ResponseOutcome};
use crate::net::now;
use crate::operator::{active_of, send_request, send_until_ok};
use crate::rng::Rng;
use crate::world::Simulation;
use coffer::sdk::external::web;
use coffer::sdk::harness::Harness;
use coffer::sdk::{Body, Operation};

/// The seeds that have a shop.
pub const SEEDS: Range<u64> = 500_000..600_000;

const DESTINATION: &str = "sys/sync/destinations/vault/shop";
const SECRETS: [&str; 4] = ["synced/a", "synced/b", "synced/deep/c", "synced/deep/d"];
/// Share of the calls that fail while there are faults.
const FAILURES_PERMILLE: u64 = 100;
/// Longer than the pause before the repetition of a call.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(400);

type Call = (Operation, String, Value);

/// The destination.
pub struct Shop {
    world: Arc<Simulation>,
    kv: Harness,
    rng: Rng,
    is_faulty: bool,
    /// Calls that have failed for their sender, and will still arrive.
    late: Vec<Call>,
    /// The highest value that each copy has had.
    highest: BTreeMap<&'static str, u64>,
}

impl Shop {
    fn respond(&mut self, request: &web::RecordedRequest) -> (u16, Value) {
        let Some(path) = request.path.strip_prefix("/v1/copies/") else {
            let mount = json!({ "path": "copies/", "accessor": "kv_shop", "options": { "version": "2" } });
            return (200, json!({ "auth": { "client_token": "token" }, "data": mount }));
        };
        let (operation, path) = match (request.method.as_str(), path.strip_suffix("?list=true")) {
            (_, Some(folder)) => (Operation::List, folder),
            ("GET", _) => (Operation::Read, path),
            ("DELETE", _) => (Operation::Delete, path),
            _ => (Operation::Update, path),
        };
        let call = (operation, path.to_owned(), serde_json::from_str(&request.body).unwrap_or_default());
        if !(self.is_faulty && self.rng.permille(FAILURES_PERMILLE)) {
            return self.apply(call);
        }
        self.late.push(call);
        (503, json!({ "errors": ["away"] }))
    }

    fn run(&mut self, (operation, path, data): Call) -> (u16, Value) {
        match self.kv.run(operation, &path, data).now_or_never().expect("the engine waits for nothing") {
            Err(error) => (400, json!({ "errors": [error.to_string()] })),
            Ok((txn, reply)) => {
                assert!(self.kv.commit(txn), "one call runs at a time");
                match reply.body {
                    Body::Data(data) => (200, json!({ "data": data })),
                    Body::Missing(data) => (404, json!({ "errors": [], "data": data })),
                    _ => (200, json!({})),
                }
            }
        }
    }

    fn apply(&mut self, call: Call) -> (u16, Value) {
        let response = self.run(call);
        // A forced promotion takes the secrets themselves back.
        let secrets: &[&str] = if self.world.plan.forces() { &[] } else { &SECRETS };
        for &secret in secrets {
            let Some(value) = self.value_of(secret) else { continue };
            if let Some(highest) = self.highest.insert(secret, value).filter(|highest| *highest > value) {
                self.world.fail(format!("the copy of {secret} has gone back from {highest} to {value}"));
            }
        }
        response
    }

    fn value_of(&mut self, secret: &str) -> Option<u64> {
        self.run((Operation::Read, format!("data/{secret}"), Value::Null)).1["data"]["data"]["v"].as_u64()
    }

    fn deliver_a_late_call(&mut self) -> bool {
        let call = (!self.late.is_empty()).then(|| self.late.swap_remove(self.rng.index(self.late.len())));
        call.map(|call| self.apply(call)).is_some()
    }
}

/// Creates the shop and its association, and starts a client in each cluster. `None` if the seed has no shop.
///
/// # Errors
/// If a request fails.
pub async fn start(clients: &Arc<Clients>) -> Result<Option<Arc<Mutex<Shop>>>, String> {
    let world = &clients.world;
    if !SEEDS.contains(&world.plan.seed) {
        return Ok(None);
    }
    let kind = coffer::engines::ALL.iter().find(|kind| kind.name == "kv").expect("KV is built in");
    let (kv, rng) = (Harness::new(kind, &[("version", "2")]), Rng::new(world.plan.seed, "shop"));
    let shop = Arc::new(Mutex::new(Shop { world: world.clone(), kv, rng, is_faulty: true, late: Vec::new(), highest: BTreeMap::new() }));
    let served = shop.clone();
    web::serve(&world.connector, "shop.example", 443, move |request| served.lock().respond(request));

    let (hosts, root) = (world.plan.first_members(0), world.root(0));
    let fields = json!({ "addresses": "https://shop.example", "mount": "copies", "role_id": "hq", "secret_id": "of the shop" });
    send_until_ok(world, &hosts, "POST", DESTINATION, &root, &fields).await?;
    let folder = json!({ "mount": "kv", "secret_name": "synced/" });
    send_until_ok(world, &hosts, "POST", &format!("{DESTINATION}/associations/set"), &root, &folder).await?;
    for cluster in 0..world.plan.sizes.len() {
        clients.spawn_task(change_secrets(clients.clone(), shop.clone(), cluster));
    }
    Ok(Some(shop))
}

/// The value of a secret is its version, so it only grows, whenever a write arrives.
async fn change_secrets(clients: Arc<Clients>, shop: Arc<Mutex<Shop>>, cluster: usize) {
    let mut rng = Rng::new(clients.world.plan.seed, &format!("synced secrets {cluster}"));
    while !clients.is_over.load(Ordering::Relaxed) {
        sleep(Duration::from_millis(rng.between(1, 600))).await;
        if rng.permille(200) {
            shop.lock().deliver_a_late_call();
        }
        let (secret, host, token) = (*rng.pick(&SECRETS), clients.any_host(cluster, &mut rng), clients.token(cluster));
        let path = format!("kv/data/{secret}");
        if rng.permille(150) {
            clients.send_and_classify(host, "DELETE", &path, &token, &Value::Null).await;
            continue;
        }
        let version = match clients.send_and_classify(host, "GET", &format!("kv/metadata/{secret}"), &token, &Value::Null).await {
            ResponseOutcome::Done(metadata) => metadata["data"]["current_version"].as_u64().unwrap_or(0),
            _ => 0,
        };
        let body = json!({ "options": { "cas": version }, "data": { "v": version + 1 } });
        clients.send_and_classify(host, "POST", &path, &token, &body).await;
    }
}

/// Ends the faults of the shop, and waits until its copies are those of the `primary`.
///
/// # Errors
/// With a copy that differs.
pub async fn check(world: &Simulation, shop: &Mutex<Shop>, primary: usize) -> Result<(), String> {
    shop.lock().is_faulty = false;
    while shop.lock().deliver_a_late_call() {}
    let end = now() + CONVERGENCE_TIMEOUT;
    for secret in SECRETS {
        loop {
            let (host, root) = (active_of(world, primary)?, world.root(primary));
            let read = send_request(world, host, "GET", &format!("kv/data/{secret}"), &root, &Value::Null).await;
            let copy = shop.lock().value_of(secret);
            match read {
                Ok((200 | 404, response)) if response["data"]["data"]["v"].as_u64() == copy => break,
                read if now() > end => {
                    let status = send_request(world, host, "GET", DESTINATION, &root, &Value::Null).await;
                    return Err(format!("the copy of {secret} is {copy:?}, but the secret {read:?}: {status:?}"));
                }
                _ => sleep(Duration::from_secs(1)).await,
            }
        }
    }
    Ok(())
}
