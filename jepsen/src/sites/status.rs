//! The state of each site, from the status of its active node. Operators ask for it often, so it is cached for a moment.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use serde_json::Value;
use tokio::task::block_in_place;

use super::lock;
use crate::operators::testbed::{Mode, Position, Role, SiteState};
use crate::world::cluster::Cluster;

const MAX_AGE: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Default)]
struct CachedStatus {
    /// When it was requested and received.
    times: Option<(Instant, Instant)>,
    active: Option<usize>,
    state: SiteState,
}

pub struct StatusCache {
    sites: Vec<Mutex<CachedStatus>>,
    invalidated_at: Mutex<Instant>,
}

impl StatusCache {
    pub fn new(sites: usize) -> Self {
        Self { sites: (0..sites).map(|_| Mutex::default()).collect(), invalidated_at: Mutex::new(Instant::now()) }
    }

    pub fn invalidate(&self) {
        *lock(&self.invalidated_at) = Instant::now();
    }

    /// Returns the position of the site's active node in its cluster, and the last state that any active node has reported.
    pub fn of(&self, site: usize, cluster: &Cluster) -> (Option<usize>, SiteState) {
        let invalidated_at = *lock(&self.invalidated_at);
        block_in_place(|| {
            let mut cached = lock(&self.sites[site]);
            if cached.times.is_none_or(|(requested, received)| requested <= invalidated_at || received.elapsed() > MAX_AGE) {
                let (requested, reported) = (Instant::now(), request(cluster));
                let state = reported.map_or(cached.state, |(_, state)| state);
                *cached = CachedStatus { times: Some((requested, Instant::now())), active: reported.map(|(active, _)| active), state };
            }
            (cached.active, cached.state)
        })
    }
}

fn request(cluster: &Cluster) -> Option<(usize, SiteState)> {
    let leader = cluster.leader()?;
    let reply = leader.get("sys/replication/status", "").filter(|reply| reply.status == 200)?;
    let (performance, dr) = (&reply.body["data"]["performance"], &reply.body["data"]["dr"]);
    let state = SiteState {
        role: role_in(performance),
        dr_role: role_in(dr),
        position: position_in(performance, "last_performance_wal"),
        dr_position: position_in(dr, "last_dr_wal"),
        is_filtered: performance["paths_filter"].is_string(),
    };
    Some((cluster.nodes.iter().position(|node| node.name == leader.name)?, state))
}

fn role_in(status: &Value) -> Role {
    let mode = match status["mode"].as_str() {
        Some("primary") => Mode::Primary,
        Some("bootstrapping") => Mode::Bootstrapping,
        Some("secondary") => Mode::Secondary,
        _ => Mode::Disabled,
    };
    Role { mode, generation: status["generation"].as_u64().unwrap_or_default(), fenced_by: status["fenced_by_generation"].as_u64() }
}

fn position_in(status: &Value, last_record: &str) -> Position {
    let digest = status["merkle_root"].as_str().and_then(|root| u64::from_str_radix(root.get(..16)?, 16).ok());
    Position { wal: status[last_record].as_u64().unwrap_or_default(), digest: digest.unwrap_or_default() }
}
