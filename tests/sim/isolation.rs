//! Isolates a secondary of a healthy set, which must report its lag, and then catch up.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use crate::convergence::{wait_for_response, wait_for_streaming};
use crate::nemesis::cut;
use crate::net::HostId;
use crate::operator::{active_of, send_until_ok};
use crate::rng::Rng;
use crate::world::Simulation;

const STATUS: &str = "sys/replication/performance/status";
/// Time for which the secondary is isolated, and the lag in seconds that it must report at least.
const CUT_FOR: Duration = Duration::from_secs(8);
const LAG_SECONDS_MIN: f64 = 5.0;

/// Isolates a random secondary, if there is one.
///
/// # Errors
/// With the step that failed.
pub async fn run(world: &Arc<Simulation>, primary: usize) -> Result<(), String> {
    let secondaries = world.plan.clusters_but(&[primary]);
    if secondaries.is_empty() {
        return Ok(());
    }
    let mut rng = Rng::new(world.plan.seed, "isolation");
    let secondary = *rng.pick(&secondaries);
    let (ours, theirs) = (world.plan.all_of(primary), world.plan.all_of(secondary));
    let links: Vec<(HostId, HostId)> = ours.iter().flat_map(|a| theirs.iter().flat_map(|b| [(*a, *b), (*b, *a)])).collect();
    cut(world, &links, true);
    let response = check_reported_lag(world, secondary).await;
    let missing = json!({ "data": { "v": "while it was cut off" } });
    send_until_ok(world, &world.expected_hosts(primary), "POST", "kv/data/apart", &world.root(primary), &missing).await?;
    cut(world, &links, false);
    response?;
    wait_for_streaming(world, primary).await
}

/// Checks that an isolated secondary reports its replication lag.
async fn check_reported_lag(world: &Simulation, secondary: usize) -> Result<(), String> {
    tokio::time::sleep(CUT_FOR).await;
    let is_expected = |status: u16, response: &Value| status == 200 && response["data"]["lag_seconds"].as_f64() >= Some(LAG_SECONDS_MIN);
    wait_for_response(world, active_of(world, secondary)?, ("GET", STATUS, ""), &Value::Null, is_expected).await
}
