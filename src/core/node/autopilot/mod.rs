//! Autopilot: health of the cluster's nodes, measured by the active node. It removes dead nodes, if an operator enables that.
//!
//! Not here: the API (`api::raft`), response times of peers and the choice of voters (`raft`).

mod dead_servers;
mod placements;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use serde_json::{Map, Value, json};

use crate::base::{ActiveNodeService, BackgroundTask, NodeContext, StartError, keys};
use coffer_barrier::{BarrierError, Txn};
use coffer_raft::{Peer, PeerContact, PeerContacts, RaftStatus, VoterSettings};
use coffer_rules::{CatchUpMeter, LogSample};
use coffer_types::{API_VERSION, NodeId, Timestamp, Ttl, go_duration};
use dead_servers::{DeadServerDetector, Observation};

const HEALTHY: &str = "vault.autopilot.healthy";
const FAILURE_TOLERANCE: &str = "vault.autopilot.failure_tolerance";
const NODE_HEALTHY: &str = "vault.autopilot.node.healthy";

/// Interval of health checks.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// Returns the stored settings, or the defaults.
///
/// # Errors
/// If it cannot be read.
pub fn settings(txn: &mut Txn) -> Result<Map<String, Value>, BarrierError> {
    let stored = txn.get(&keys::autopilot())?;
    let stored = stored.and_then(|row| serde_json::from_slice(row.expose()).ok());
    Ok(stored.unwrap_or_else(|| {
        coffer_types::object(json!({
            "cleanup_dead_servers": false,
            "dead_server_last_contact_threshold": "24h0m0s",
            "disable_upgrade_migration": false,
            "last_contact_threshold": "10s",
            "max_trailing_logs": 1000,
            "min_quorum": 0,
            "server_stabilization_time": "0s",
        }))
    }))
}

/// Returns the settings that decide who votes; `None` if this node can't read the stored ones, because it is sealed.
fn voter_settings(ctx: &NodeContext) -> Option<VoterSettings> {
    if ctx.store.get(&keys::autopilot()).ok()?.is_none() {
        return Some(VoterSettings::default());
    }
    let settings = settings(&mut ctx.begin().ok()?).ok()?;
    let time = settings.get("server_stabilization_time").and_then(Value::as_str).and_then(|text| Ttl::parse(text).ok());
    Some(VoterSettings {
        stabilization_time: time.unwrap_or(Ttl::ZERO).duration(),
        last_contact_threshold: Thresholds::of(&settings).last_contact,
        migrates: settings.get("disable_upgrade_migration") != Some(&Value::Bool(true)),
    })
}

/// Limits beyond which a node is unhealthy.
#[derive(Clone, Copy, Debug)]
struct Thresholds {
    last_contact: Duration,
    trailing: u64,
}

impl Thresholds {
    fn of(settings: &Map<String, Value>) -> Self {
        let contact = settings.get("last_contact_threshold").and_then(Value::as_str).and_then(|text| Ttl::parse(text).ok());
        let trailing = settings.get("max_trailing_logs").and_then(Value::as_u64);
        Self { last_contact: contact.unwrap_or(Ttl(10)).duration(), trailing: trailing.unwrap_or(1000) }
    }
}

/// How long each follower needs for the entries that it lacks. Writes would wait that long if they needed its vote.
type CatchUpTimes = BTreeMap<NodeId, (CatchUpMeter, Duration)>;

/// Present health of a node.
#[derive(Clone, Debug)]
struct Server {
    peer: Peer,
    is_leader: bool,
    contact: Option<PeerContact>,
    node_status: &'static str,
    is_healthy: bool,
}

/// Judges the nodes. The leader is healthy: it leads, so a majority responds to it. Another node is healthy if it responds in time, lacks
/// few entries, will have them in time, and is unsealed, because a sealed node can't take over.
fn judge(raft: &RaftStatus, contacts: &PeerContacts, catch_up: &CatchUpTimes, thresholds: Thresholds) -> Vec<Server> {
    let server = |peer: &Peer| {
        let is_leader = raft.leader == Some(peer.id);
        let contact = contacts.peers.get(&peer.id).copied();
        let node_status = match contact.and_then(|contact| contact.answered) {
            _ if is_leader => "alive",
            Some(ago) if ago <= thresholds.last_contact => "alive",
            Some(_) => "failed",
            None => "unknown",
        };
        let lacks = contacts.last.0.saturating_sub(contact.map_or(0, |contact| contact.matched.0));
        let is_sealed = contact.is_some_and(|contact| contact.is_sealed == Some(true));
        let is_slow = lacks > 0 && catch_up.get(&peer.id).is_some_and(|(_, time)| *time > thresholds.last_contact);
        let is_healthy = is_leader || node_status == "alive" && lacks <= thresholds.trailing && !is_slow && !is_sealed;
        Server { peer: peer.clone(), is_leader, contact, node_status, is_healthy }
    };
    raft.peers.iter().map(server).collect()
}

/// Returns how many healthy voters may fail before there is no quorum.
fn failure_tolerance(servers: &[Server]) -> usize {
    let voters = servers.iter().filter(|server| server.peer.is_voter);
    let (all, healthy) = voters.fold((0, 0), |(all, healthy), voter| (all + 1, healthy + usize::from(voter.is_healthy)));
    usize::saturating_sub(healthy, all / 2 + 1)
}

/// Autopilot of one node. Runs while the node is active.
pub struct Autopilot {
    ctx: Arc<NodeContext>,
    /// Since when each node has had its present health, by this node's clock.
    seen: Mutex<BTreeMap<NodeId, (bool, Timestamp)>>,
    catch_up: Mutex<CatchUpTimes>,
    task: BackgroundTask,
}

impl fmt::Debug for Autopilot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Autopilot")
    }
}

impl Autopilot {
    /// Creates the autopilot. It serves requests at once, and sets metrics once it is started.
    pub fn new(ctx: Arc<NodeContext>) -> Arc<Self> {
        // The context owns the log, so a strong reference would be a cycle.
        let weak = Arc::downgrade(&ctx);
        ctx.raft.set_voter_settings(Box::new(move || voter_settings(&*weak.upgrade()?)));
        Arc::new(Self { ctx, seen: Mutex::default(), catch_up: Mutex::default(), task: BackgroundTask::default() })
    }

    /// Returns the nodes, with the time since which each has had its present health.
    fn look(&self, settings: &Map<String, Value>) -> Vec<(Server, Timestamp)> {
        let now = self.ctx.now();
        let contacts = self.ctx.raft.contacts();
        let servers = judge(&self.ctx.raft.status().borrow(), &contacts, &self.catch_up.lock(), Thresholds::of(settings));
        let mut seen = self.seen.lock();
        seen.retain(|id, _| servers.iter().any(|server| server.peer.id == *id));
        let since = |server: Server| {
            let (was, since) = seen.entry(server.peer.id).or_insert((server.is_healthy, now));
            if *was != server.is_healthy {
                (*was, *since) = (server.is_healthy, now);
            }
            let since = *since;
            (server, since)
        };
        servers.into_iter().map(since).collect()
    }

    /// Returns the response of `autopilot/state`.
    pub fn state(&self, settings: &Map<String, Value>) -> Value {
        shown(&self.look(settings), &self.ctx.raft.status().borrow())
    }

    /// Returns the nodes, each with whether it is healthy.
    pub(crate) fn peers(&self, settings: &Map<String, Value>) -> Vec<(Peer, bool)> {
        self.look(settings).into_iter().map(|(server, _)| (server.peer, server.is_healthy)).collect()
    }

    fn measure_catch_up(&self, at: Duration) {
        let contacts = self.ctx.raft.contacts();
        let mut catch_up = self.catch_up.lock();
        catch_up.retain(|id, _| contacts.peers.contains_key(id));
        for (id, contact) in &contacts.peers {
            let (meter, time) = catch_up.entry(*id).or_default();
            *time = meter.estimate(LogSample { at, end: contacts.last.0, acknowledged: contact.matched.0 });
        }
    }

    /// Sets the metrics, and removes a dead node.
    async fn check(&self, detector: &mut DeadServerDetector) {
        let Ok(settings) = self.ctx.begin().map_err(drop).and_then(|mut txn| settings(&mut txn).map_err(drop)) else { return };
        let servers: Vec<Server> = self.look(&settings).into_iter().map(|(server, _)| server).collect();
        let truth = |is: bool| if is { 1.0 } else { 0.0 };
        metrics::gauge!(HEALTHY).set(truth(servers.iter().all(|server| server.is_healthy)));
        metrics::gauge!(FAILURE_TOLERANCE).set(f64::from(u32::try_from(failure_tolerance(&servers)).unwrap_or(u32::MAX)));
        for server in &servers {
            metrics::gauge!(NODE_HEALTHY, "node_id" => server.peer.member.name.clone()).set(truth(server.is_healthy));
        }
        let observe = |Server { peer, node_status, .. }: &Server| Observation {
            id: peer.id,
            is_voter: peer.is_voter,
            is_alive: *node_status == "alive",
        };
        let dead = detector.observe(&servers.iter().map(observe).collect::<Vec<_>>(), LOOK_EVERY, &settings);
        if let Some(Server { peer, .. }) = servers.iter().find(|server| Some(server.peer.id) == dead) {
            let node = peer.member.name.as_str();
            match self.ctx.raft.remove_peer(peer.id).await {
                Ok(()) => {
                    metrics::gauge!(NODE_HEALTHY, "node_id" => node.to_owned()).set(f64::NAN);
                    tracing::warn!(node, "dead node removed from the cluster");
                }
                Err(error) => tracing::warn!(node, %error, "failed to remove a dead node"),
            }
        }
    }
}

#[async_trait]
impl ActiveNodeService for Arc<Autopilot> {
    fn name(&self) -> &'static str {
        "autopilot"
    }

    fn runs_on_dr_secondary(&self) -> bool {
        true
    }

    async fn start(&self) -> Result<(), StartError> {
        let autopilot = self.clone();
        self.task.start(async move {
            let (mut tick, mut detector) = (tokio::time::interval(LOOK_EVERY), DeadServerDetector::default());
            tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
            let began = tokio::time::Instant::now();
            loop {
                tick.tick().await;
                autopilot.measure_catch_up(began.elapsed());
                autopilot.check(&mut detector).await;
            }
        });
        Ok(())
    }

    async fn stop(&self) {
        self.task.stop().await;
        self.catch_up.lock().clear();
        // Only the active node has these numbers.
        metrics::gauge!(HEALTHY).set(f64::NAN);
        metrics::gauge!(FAILURE_TOLERANCE).set(f64::NAN);
        let names: BTreeMap<NodeId, String> =
            self.ctx.raft.status().borrow().peers.iter().map(|peer| (peer.id, peer.member.name.clone())).collect();
        for (id, _) in std::mem::take(&mut *self.seen.lock()) {
            if let Some(name) = names.get(&id) {
                metrics::gauge!(NODE_HEALTHY, "node_id" => name.clone()).set(f64::NAN);
            }
        }
    }
}

fn shown(servers: &[(Server, Timestamp)], raft: &RaftStatus) -> Value {
    let names = |voters: bool| -> Vec<&str> {
        let of_kind = servers.iter().filter(|(server, _)| server.peer.is_voter == voters);
        of_kind.map(|(server, _)| server.peer.member.name.as_str()).collect()
    };
    let all: Vec<Server> = servers.iter().map(|(server, _)| server.clone()).collect();
    let each: Map<String, Value> =
        servers.iter().map(|(server, since)| (server.peer.member.name.clone(), server_shown(server, *since, raft))).collect();
    let mut state = json!({
        "healthy": all.iter().all(|server| server.is_healthy),
        "failure_tolerance": failure_tolerance(&all),
        "leader": raft.leader_peer().map_or("", |peer| peer.member.name.as_str()),
        "voters": names(true),
        "non_voters": names(false),
        "servers": each,
    });
    if let Some(voting) = &raft.voting {
        placements::describe(&mut state, &all, voting);
    }
    state
}

fn server_shown(server: &Server, since: Timestamp, raft: &RaftStatus) -> Value {
    let status = match (server.is_leader, server.peer.is_voter) {
        (true, _) => "leader",
        (false, true) => "voter",
        (false, false) => "non-voter",
    };
    let mut data = json!({
        "id": server.peer.member.name,
        "name": server.peer.member.name,
        "address": server.peer.member.cluster_addr,
        "node_status": server.node_status,
        "healthy": server.is_healthy,
        "stable_since": since.rfc3339(),
        "status": status,
        "version": API_VERSION,
        "node_type": if server.peer.is_voter { "voter" } else { "read-replica" },
    });
    // Omitted for a node that has not responded yet.
    if server.is_leader {
        data["last_contact"] = json!("0s");
        data["last_term"] = json!(raft.term.0);
        data["last_index"] = json!(raft.committed.0);
    } else if let Some((contact, ago)) = server.contact.and_then(|contact| Some((contact, contact.answered?))) {
        data["last_contact"] = json!(go_duration(ago));
        data["last_term"] = json!(contact.matched_term.0);
        data["last_index"] = json!(contact.matched.0);
        if let Some(is_sealed) = contact.is_sealed {
            data["sealed"] = json!(is_sealed);
        }
    }
    data
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_raft::Member;
    use coffer_types::{Index, Term};

    fn cluster(votes: &[bool]) -> RaftStatus {
        let peer = |(n, is_voter): (usize, &bool)| {
            let name = ["a", "b", "c", "d"][n].to_owned();
            Peer { id: NodeId(n as u64 + 1), member: Member { name, ..Member::default() }, is_voter: *is_voter }
        };
        let peers = votes.iter().enumerate().map(peer).collect();
        RaftStatus {
            id: NodeId(1),
            leader: Some(NodeId(1)),
            is_leader: true,
            term: Term(3),
            committed: Index(5000),
            peers,
            ..RaftStatus::default()
        }
    }

    /// `others`: seconds since the last response, and the last entry.
    #[track_caller]
    fn check(votes: &[bool], others: &[Option<(u64, u64)>], healthy: &[bool], tolerance: usize) -> Value {
        let raft = cluster(votes);
        let contact = |(n, known): (usize, &Option<(u64, u64)>)| {
            let answered = known.map(|(secs, _)| Duration::from_millis(secs * 1000 + 250));
            let matched = Index(known.map_or(0, |(_, matched)| matched));
            (NodeId(n as u64 + 2), PeerContact { answered, matched, matched_term: Term(2), ..PeerContact::default() })
        };
        let contacts = PeerContacts { last: Index(5000), peers: others.iter().enumerate().map(contact).collect(), leader: None };
        let servers = judge(&raft, &contacts, &CatchUpTimes::new(), Thresholds { last_contact: Duration::from_secs(10), trailing: 1000 });
        assert_eq!(servers.iter().map(|server| server.is_healthy).collect::<Vec<_>>(), healthy);
        assert_eq!(failure_tolerance(&servers), tolerance);
        let servers: Vec<(Server, Timestamp)> = servers.into_iter().map(|server| (server, Timestamp(1))).collect();
        shown(&servers, &raft)
    }

    #[test]
    fn a_node_that_needs_long_for_few_entries_tolerates_no_failure() {
        let contact = |matched| PeerContact { answered: Some(Duration::ZERO), matched: Index(matched), ..PeerContact::default() };
        for (matched, seconds, tolerance) in [(4900, 10, 1), (4900, 26, 0), (5000, 26, 1)] {
            let peers = BTreeMap::from([(NodeId(2), contact(5000)), (NodeId(3), contact(matched))]);
            let contacts = PeerContacts { last: Index(5000), peers, leader: None };
            let catch_up = CatchUpTimes::from([(NodeId(3), (CatchUpMeter::default(), Duration::from_secs(seconds)))]);
            let servers = judge(&cluster(&[true; 3]), &contacts, &catch_up, Thresholds::of(&Map::new()));
            assert_eq!(failure_tolerance(&servers), tolerance, "{matched} {seconds}");
        }
    }

    #[test]
    fn a_sealed_node_tolerates_no_failure() {
        let raft = cluster(&[true; 3]);
        let contact = |is_sealed| PeerContact { answered: Some(Duration::ZERO), matched: Index(5000), is_sealed, ..PeerContact::default() };
        for (reported, tolerance) in [([None, None], 1), ([Some(false); 2], 1), ([Some(true), Some(false)], 0), ([Some(true); 2], 0)] {
            let peers = BTreeMap::from([(NodeId(2), contact(reported[0])), (NodeId(3), contact(reported[1]))]);
            let contacts = PeerContacts { last: Index(5000), peers, leader: None };
            let servers =
                judge(&raft, &contacts, &CatchUpTimes::new(), Thresholds { last_contact: Duration::from_secs(10), trailing: 1000 });
            assert_eq!(failure_tolerance(&servers), tolerance, "{reported:?}");
            assert_eq!(servers.iter().all(|server| server.is_healthy), tolerance == 1, "{reported:?}");
        }
    }

    #[test]
    fn a_node_is_healthy_if_it_answers_in_time_and_lacks_little() {
        check(&[true], &[], &[true], 0);
        let state = check(&[true, true, true], &[Some((0, 5000)), Some((1, 4000))], &[true, true, true], 1);
        assert_eq!((&state["healthy"], &state["servers"]["b"]["last_contact"]), (&json!(true), &json!("250ms")));
        assert_eq!((&state["servers"]["c"]["last_index"], &state["servers"]["c"]["last_term"]), (&json!(4000), &json!(2)));
        let state = check(&[true, true, true], &[Some((75, 5000)), Some((0, 5000))], &[true, false, true], 0);
        assert_eq!((&state["servers"]["b"]["node_status"], &state["servers"]["b"]["last_contact"]), (&json!("failed"), &json!("1m15.25s")));
        check(&[true, true, true], &[Some((0, 3999)), Some((0, 5000))], &[true, false, true], 0);
        let one_away = [Some((75, 5000)), Some((0, 5000)), Some((0, 5000))];
        check(&[true; 4], &one_away, &[true, false, true, true], 0);
        let state = check(&[true, true, false], &[Some((0, 5000)), None], &[true, true, false], 0);
        assert_eq!((&state["healthy"], &state["servers"]["c"]["node_status"]), (&json!(false), &json!("unknown")));
        assert!(state["servers"]["c"].get("last_contact").is_none());
        assert_eq!(
            (&state["voters"], &state["non_voters"], &state["servers"]["c"]["status"]),
            (&json!(["a", "b"]), &json!(["c"]), &json!("non-voter"))
        );
    }
}
