//! Checks `sys/health`, which load balancers rely on: a standby that reports itself healthy must know an active node, and that node must
//! have been active recently.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use coffer::core::NodeState;
use coffer::raft::Consensus;
use serde_json::Value;

use crate::net::{HostId, now};
use crate::operator::send_request;
use crate::trace;
use crate::world::{Simulation, Slot};

/// Interval at which the active nodes are recorded.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// Nodes are queried once in this many samples.
const SAMPLES_PER_QUERY: u32 = 8;
/// Time limit for a standby to detect that the active node is gone.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// Status of `sys/health` for a standby that can forward requests.
const HEALTHY_STANDBY: u16 = 429;
/// Number of `sys/leader` queries between two health queries. Equal responses mean that the leader didn't change in between.
const LEADER_QUERIES: usize = 3;

/// Observations of a host: the time at which it was last active, and the active node that it has reported since a point in time.
#[derive(Clone, Default)]
struct HostObservations {
    active_at: Duration,
    reported_leader: Option<(HostId, Duration)>,
}

type Observations = Arc<Mutex<Vec<HostObservations>>>;

/// Checks all nodes until the simulation ends.
pub async fn watch(world: Arc<Simulation>) {
    let observations: Observations = Arc::new(Mutex::new(vec![HostObservations::default(); world.slots.len()]));
    for sample in 0..u32::MAX {
        tokio::time::sleep(SAMPLE_INTERVAL).await;
        for slot in &world.slots {
            if is_leading(slot) {
                observations.lock().expect("no holder of this lock panics")[slot.id.0].active_at = now();
            }
        }
        if sample % SAMPLES_PER_QUERY == 0 {
            for host in world.slots.iter().filter(|slot| slot.running().is_some()).map(|slot| slot.id) {
                tokio::spawn(check_node(world.clone(), host, observations.clone()));
            }
        }
    }
}

async fn check_node(world: Arc<Simulation>, host: HostId, observations: Observations) {
    let begun = now();
    let mut reported_leader = Vec::new();
    for _ in 0..LEADER_QUERIES {
        if !reports_healthy_standby(&world, host).await {
            observations.lock().expect("no holder of this lock panics")[host.0].reported_leader = None;
            return;
        }
        let Ok((200, leader)) = send_request(&world, host, "GET", "sys/leader", "", &Value::Null).await else { return };
        reported_leader.push(leader["leader_address"].as_str().unwrap_or_default().to_owned());
    }
    if !reports_healthy_standby(&world, host).await {
        return;
    }
    let name = trace::name(host);
    if reported_leader.iter().all(String::is_empty) {
        return world.fail(format!("{name} reports itself as a healthy standby, but knows no active node"));
    }
    let leader = world.slots.iter().find(|slot| reported_leader.iter().all(|reported_leader| *reported_leader == world.api_addr(slot.id)));
    let mut observations = observations.lock().expect("no holder of this lock panics");
    observations[host.0].reported_leader = leader.map(|slot| match observations[host.0].reported_leader {
        Some((before, since)) if before == slot.id => (before, since),
        _ => (slot.id, begun),
    });
    if let (Some(slot), Some((_, since))) = (leader, observations[host.0].reported_leader) {
        let inactive_for = begun.saturating_sub(observations[slot.id.0].active_at.max(since));
        if inactive_for > DETECTION_TIMEOUT && !is_leading(slot) {
            let inactive_for = inactive_for.as_millis();
            world.fail(format!(
                "{name} reports itself as a healthy standby of {}, which has not been active for {inactive_for} ms",
                trace::name(slot.id)
            ));
        }
    }
}

/// Reports whether a node is active, or about to become active.
fn is_leading(slot: &Slot) -> bool {
    slot.running().is_some_and(|running| running.core.node_state() == NodeState::Active || running.raft.status().borrow().is_leader)
}

async fn reports_healthy_standby(world: &Simulation, host: HostId) -> bool {
    matches!(send_request(world, host, "GET", "sys/health", "", &Value::Null).await, Ok((HEALTHY_STANDBY, _)))
}
