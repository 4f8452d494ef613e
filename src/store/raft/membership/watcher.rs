//! Watches openraft's metrics: publishes this node's status, changes the voters, and stops the process when
//! openraft has died. The metrics don't contain that state, but their channel closes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use openraft::Instant;
use openraft::RaftMetrics;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{ChangeMembers, ServerState};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::catch_up::CatchUp;
use super::joint_consensus::StalledChangeDetector;
use super::promotion::{Promotions, VoterSettingsSource};
use super::removal::RemovalNotice;
use super::voters::Step;
use super::{has_placements, is_committed, is_joint, unchanged_since};
use crate::apply::adapter::StateMachine;
use crate::config::LOAD_ENTRIES;
use crate::fatal::stop_process;
use crate::network::addresses::Addresses;
use crate::network::contact::{LeaderLastSeen, RoundTrips, contacts};
use crate::types::{LogId, Types, index_of};
use crate::{Peer, RaftStatus, metrics};
use coffer_types::{Index, NodeId, Term};

/// Delay after a failed promotion of a learner.
const PROMOTE_PAUSE: Duration = Duration::from_millis(200);

/// Interval at which a leader updates the metrics of its followers.
const MEASURE_EVERY: Duration = Duration::from_secs(1);

/// Interval of updates under load, unless term, role or membership change. Each update wakes all tasks that watch the status.
const UPDATE_UNDER_LOAD_EVERY: Duration = Duration::from_millis(20);

/// A leader without responses of a majority for this number of leases is not published as leader.
const LEASES_WITHOUT_QUORUM: u32 = 4;

/// Neither is a leader that was silent for this number of leases, or since this node started. Without a quorum, openraft keeps the last
/// leader in its metrics.
const SILENT_LEASES_MAX: u32 = 8;

/// Starts watching.
pub fn spawn(
    raft: openraft::Raft<Types, StateMachine>,
    me: NodeId,
    folder: PathBuf,
    catch_up: Arc<CatchUp>,
    removal_notice: watch::Receiver<bool>,
    transfer_target: watch::Receiver<Option<NodeId>>,
    closing: Arc<AtomicBool>,
    lease: Duration,
    round_trips: RoundTrips,
    leader_last_seen: Arc<LeaderLastSeen>,
    addresses: Addresses,
    voter_settings: Arc<OnceLock<VoterSettingsSource>>,
) -> (watch::Receiver<RaftStatus>, JoinHandle<()>) {
    // A node that was a member and is missing in the membership was removed. Before it was a member, it is joining.
    let was_member = folder.join(MEMBER).exists();
    let removal = RemovalNotice::load(&folder);
    let first = {
        let metrics = raft.metrics();
        let now = metrics.borrow_watched();
        let is_joining = !catch_up.is_covered_by(now.last_applied);
        status_of(&now, me, false, false, was_member, removal.is_in_force(&now), is_joining)
    };
    let (publish, status) = watch::channel(first);
    let watching = watch_metrics(
        raft,
        me,
        folder,
        catch_up,
        was_member,
        removal,
        removal_notice,
        transfer_target,
        closing,
        publish,
        lease,
        round_trips,
        leader_last_seen,
        addresses,
        voter_settings,
    );
    let task = tokio::spawn(watching);
    (status, task)
}

/// Exists once this node was a member.
const MEMBER: &str = "member";
async fn watch_metrics(
    raft: openraft::Raft<Types, StateMachine>,
    me: NodeId,
    folder: PathBuf,
    catch_up: Arc<CatchUp>,
    mut was_member: bool,
    mut removal: RemovalNotice,
    mut removal_notice: watch::Receiver<bool>,
    mut transfer_target: watch::Receiver<Option<NodeId>>,
    closing: Arc<AtomicBool>,
    publish: watch::Sender<RaftStatus>,
    lease: Duration,
    round_trips: RoundTrips,
    leader_last_seen: Arc<LeaderLastSeen>,
    addresses: Addresses,
    voter_settings: Arc<OnceLock<VoterSettingsSource>>,
) {
    let (mut changes, mut role_changes) = (raft.metrics(), raft.server_metrics());
    let mut promoting: Option<JoinHandle<()>> = None;
    let mut promotions = Promotions::new(voter_settings, round_trips.clone(), lease * LEASES_WITHOUT_QUORUM);
    let mut left_over = StalledChangeDetector::default();
    let mut part = ServerState::Learner;
    let mut is_told = false;
    let (mut measured, mut led, mut candidate_since) = (None, BTreeSet::new(), None);
    loop {
        let now = changes.borrow_watched().clone();
        addresses.follow(&now.membership_config);
        if let Err(fatal) = &now.running_state
            && !closing.load(Ordering::Acquire)
        {
            stop_process("run raft", fatal);
        }
        if std::mem::take(&mut is_told) {
            removal.record(&folder, &now);
        }
        let is_leader = now.state == ServerState::Leader && has_quorum(&now, lease);
        let is_heard = leader_last_seen.elapsed().is_some_and(|ago| ago < lease * SILENT_LEASES_MAX);
        let is_joining = !catch_up.is_covered_by(now.last_applied);
        let mut status = status_of(&now, me, is_leader, is_heard, was_member, removal.is_in_force(&now), is_joining);
        let (step, voting) = promotions.observe(&now);
        let (change, successor) = match step {
            Some(Step::Promote(learner)) => (Some(VoterChange::Promote(learner)), None),
            Some(Step::Demote(voter)) => (Some(VoterChange::Demote(voter)), None),
            Some(Step::TransferTo(voter)) => (None, Some(voter)),
            None => (None, None),
        };
        status.transfer_target = successor.or(*transfer_target.borrow_and_update()).filter(|_| is_leader);
        status.voting = voting;
        if !was_member && !is_joining && status.peers.iter().any(|peer| peer.id == me) {
            was_member = true;
            if let Err(error) = std::fs::write(folder.join(MEMBER), b"") {
                tracing::warn!(%error, "failed to store that this node is a member");
            }
        }
        metrics::set_indexes(status.committed.0, status.applied.0, status.peers.len());
        if measured.is_none_or(|at: std::time::Instant| at.elapsed() >= MEASURE_EVERY) {
            measured = Some(std::time::Instant::now());
            let names: BTreeMap<NodeId, String> = status.peers.iter().map(|peer| (peer.id, peer.member.name.clone())).collect();
            let acked = now.last_quorum_acked.as_ref().filter(|_| is_leader).map(|acked| acked.elapsed());
            metrics::followers(&contacts(&now, &round_trips, &leader_last_seen), acked, &names, &mut led);
        }
        if now.state != part {
            part = now.state;
            match part {
                ServerState::Candidate => candidate_since = Some(std::time::Instant::now()),
                _ => candidate_since.take().into_iter().for_each(|since| metrics::elected(since.elapsed())),
            }
            let name = match part {
                ServerState::Leader => "leader",
                ServerState::Candidate => "candidate",
                ServerState::Follower => "follower",
                ServerState::Learner => "learner",
                ServerState::Shutdown => "shutdown",
            };
            tracing::info!(part = name, term = status.term.0, leader = ?status.leader, "this node's role in the raft group changed");
            metrics::state_changed(name);
        }
        let is_left_over = left_over.is_stalled(&now, tokio::time::Instant::now());
        if promoting.as_ref().is_none_or(JoinHandle::is_finished) {
            let next = if is_left_over { Some(VoterChange::Finish) } else { change };
            promoting = next.map(|next| tokio::spawn(change_voters(raft.clone(), next, *now.membership_config.log_id())));
        }
        let is_under_load = status.applied.0 >= publish.borrow().applied.0.saturating_add(LOAD_ENTRIES as u64);
        publish.send_if_modified(|published| {
            let is_new = *published != status;
            *published = status;
            is_new
        });
        let next_change = async {
            if is_under_load {
                let _ = tokio::time::timeout(UPDATE_UNDER_LOAD_EVERY, role_changes.changed()).await;
            }
            changes.changed().await
        };
        let has_ended = tokio::select! {
            changed = next_change => changed.is_err(),
            // A leader can lose its majority, and a follower its leader, without any message.
            () = tokio::time::sleep(lease) => false,
            // The network holds the sender as long as the core runs.
            Ok(()) = removal_notice.changed() => {
                is_told = true;
                false
            }
            // The sender of transfer targets is never dropped.
            Ok(()) = transfer_target.changed() => false,
        };
        if has_ended {
            if closing.load(Ordering::Acquire) {
                return;
            }
            stop_process("run raft", &"the raft core has stopped");
        }
    }
}

/// Builds the status. `is_leader`: this node leads with a majority. `is_heard`: the present leader sent a message recently.
fn status_of(
    metrics: &RaftMetrics<Types>,
    me: NodeId,
    is_leader: bool,
    is_heard: bool,
    was_member: bool,
    removal_notice: bool,
    is_joining: bool,
) -> RaftStatus {
    // Only the committed membership counts: a change in progress may still fail. During a change of voters, only members of both sets are
    // shown as voters.
    let membership = metrics.committed_membership_config.membership();
    let votes = |id: &u64| membership.get_joint_config().iter().all(|voters| voters.contains(id));
    let mut peers: Vec<Peer> =
        membership.nodes().map(|(id, seat)| Peer { id: NodeId(*id), member: seat.member.clone(), is_voter: votes(id) }).collect();
    peers.sort_by(|a, b| a.member.name.cmp(&b.member.name).then(a.id.cmp(&b.id)));
    let is_member = metrics.membership_config.membership().get_node(&me.0).is_some() && !removal_notice;
    // A leader that removes itself leads until that is committed: after an earlier transfer, the caller of the removal would get no result.
    let goes_on = metrics.state == ServerState::Leader && !is_committed(metrics);
    RaftStatus {
        id: me,
        leader: metrics.current_leader.map(NodeId).filter(|leader| if *leader == me { is_leader } else { is_heard }),
        is_leader,
        term: Term(metrics.current_term),
        committed: Index(index_of(metrics.cluster_committed)),
        applied: Index(index_of(metrics.last_applied)),
        is_removed: was_member && !is_joining && !is_member && !goes_on && !peers.is_empty(),
        transfer_target: None,
        is_halfway: is_joint(metrics),
        is_joining,
        voting: None,
        peers,
    }
}

/// Reports whether a majority responded to this leader recently. openraft lets a leader keep that role without a connection to the others.
fn has_quorum(metrics: &RaftMetrics<Types>, lease: Duration) -> bool {
    let voters = metrics.membership_config.membership().voter_ids().count();
    voters <= 1 || metrics.last_quorum_acked.is_none_or(|acked| acked.elapsed() < lease * LEASES_WITHOUT_QUORUM)
}

/// A change of voters that the leader makes by itself.
#[derive(Clone, Copy, Debug)]
enum VoterChange {
    /// Proposes the second entry of a change that another leader began: the newer set alone.
    Finish,
    /// Makes this learner a voter.
    Promote(NodeId),
    /// Makes this voter a learner.
    Demote(NodeId),
}

/// Makes the change if `seen` is still the entry of the newest membership.
async fn change_voters(raft: openraft::Raft<Types, StateMachine>, next: VoterChange, seen: Option<LogId>) {
    let (change, keeps_former) = match next {
        // With placements, the change may be a demotion. The caller of a removal has got an error, and repeats it.
        VoterChange::Finish => (ChangeMembers::AddVoterIds(BTreeSet::new()), has_placements(&raft.metrics().borrow_watched())),
        VoterChange::Promote(learner) => (ChangeMembers::AddVoterIds([learner.0].into()), true),
        VoterChange::Demote(voter) => (ChangeMembers::RemoveVoters([voter.0].into()), true),
    };
    match (raft.change_membership_if(change, keeps_former, [unchanged_since(seen)]).await, next) {
        (Ok(_), VoterChange::Finish) => tracing::info!("finished a voter change of a previous leader"),
        (Ok(_), VoterChange::Promote(peer)) => tracing::info!(%peer, "a peer has caught up and became a voter"),
        (Ok(_), VoterChange::Demote(peer)) => tracing::info!(%peer, "a peer is no longer a voter, because of its zone or its version"),
        (Err(error), change) => {
            tracing::warn!(?change, %error, "failed to change the voters");
            // A leader that is transferring leadership rejects the change at once, and each attempt changes its metrics. Without a pause,
            // this would become a busy loop.
            tokio::time::sleep(PROMOTE_PAUSE).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use openraft::{Membership, StoredMembership};

    use super::*;
    use crate::types::log_id;

    #[test]
    fn a_leader_leads_until_its_own_removal_is_committed() {
        let members = |at: u64, ids: std::ops::RangeInclusive<u64>| {
            let seats: BTreeMap<u64, crate::types::MemberInfo> = ids.clone().map(|id| (id, Default::default())).collect();
            Arc::new(StoredMembership::new(Some(log_id(1, at)), Membership::new(vec![ids.collect()], seats).unwrap()))
        };
        let mut now = RaftMetrics::<Types>::new_initial(1);
        now.state = ServerState::Leader;
        (now.committed_membership_config, now.membership_config) = (members(1, 1..=3), members(9, 2..=3));
        assert!(!status_of(&now, NodeId(1), true, true, true, false, false).is_removed);
        now.committed_membership_config = now.membership_config.clone();
        assert!(status_of(&now, NodeId(1), true, true, true, false, false).is_removed);
    }
}
