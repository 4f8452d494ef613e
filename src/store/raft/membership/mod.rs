//! Membership changes, as calls to openraft: join, change of address, removal, leadership transfer.
//!
//! A new peer is a learner first. The leader makes it a voter when it has caught up (`voters`), so a peer that never starts is part of no
//! quorum.

pub(crate) mod announce;
pub(crate) mod catch_up;
pub(crate) mod joint_consensus;
pub(crate) mod locate;
pub(crate) mod promotion;
pub(crate) mod removal;
pub(crate) mod voters;
pub(crate) mod watcher;

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, ForwardReason, RaftError};
use openraft::raft::Precondition;
use openraft::{ChangeMembers, Instant as _, RaftMetrics};

use super::apply::adapter::StateMachine;
use super::leader::lease::LeaderLease;
use super::network::addresses::Addresses;
use super::network::contact::RoundTrips;
use super::network::transport::Transport;
use super::types::{LogId, MemberInfo, Membership, Types};
use super::{Member, MembershipError};
use coffer_types::NodeId;
use coffer_types::limits::COMMIT_TIMEOUT;

type Core = openraft::Raft<Types, StateMachine>;
type Change = ChangeMembers<u64, MemberInfo>;

/// Timeout of a leadership transfer, which takes milliseconds or fails.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);
/// If the election of the target is slow, the former leader times out, and may win the next one.
const TRANSFER_ATTEMPTS: usize = 3;
/// Maximum number of entries that a transfer target may lack: the first entry of a new leader may not have reached all voters.
const TARGET_LAG_MAX: u64 = 2;
/// A voter that misses this number of heartbeats counts as down. A slow connection may take several heartbeats for one.
const HEARTBEATS_MISSED: u32 = 4;
/// How long a new leader waits for responses of the other voters.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a change that is in progress may take to commit.
const SETTLE_WAIT: Duration = Duration::from_secs(5);
/// Number of retries while another change, such as a promotion to voter, is in progress.
const BUSY_RETRIES: u32 = 50;
const BUSY_PAUSE: Duration = Duration::from_millis(100);
/// Retries while the leader has no lease. Few, because the caller has checked which voters respond.
const LEASE_RETRIES: u32 = 10;

/// Adds a peer, or updates its addresses. Returns when the group has accepted it as a learner.
pub async fn add(raft: &Core, id: NodeId, seat: MemberInfo) -> Result<(), MembershipError> {
    must_lead(raft)?;
    not_halfway(raft).await?;
    let (existing, is_learner) = {
        let metrics = raft.metrics();
        let now = metrics.borrow_watched();
        let membership = now.membership_config.membership();
        (membership.get_node(&id.0).cloned(), membership.non_write_voter_ids().any(|learner| learner == id.0))
    };
    if is_learner {
        // The peer may have an empty data folder. That is harmless for a learner, which is part of no quorum; a voter must be removed
        // first.
        let _ = raft.trigger().allow_next_revert(&id.0, true).await;
    }
    if existing.is_some_and(|existing| existing == seat) {
        return must_lead(raft);
    }
    let change = |now: &Membership| {
        let seats = [(id.0, seat.clone())].into();
        if now.membership().get_node(&id.0).is_some() { ChangeMembers::SetNodes(seats) } else { ChangeMembers::AddNodes(seats) }
    };
    change_members(raft, change, true).await
}

/// Changes the address of a member. The member keeps its vote and its data, so it must be the same node: if a node responds at the old
/// address, another one uses its name. Responses from an address that was found by a search don't count.
pub async fn relocate(raft: &Core, addresses: &Addresses, id: NodeId, member: Member) -> Result<(), MembershipError> {
    must_lead(raft)?;
    not_halfway(raft).await?;
    let now = raft.metrics().borrow_watched().clone();
    let seat = now.membership_config.membership().get_node(&id.0).cloned();
    let seat = seat.filter(|seat| seat.member.name == member.name).ok_or(MembershipError::Unknown)?;
    if seat.member == member {
        return Ok(());
    }
    let has_moved = (&seat.member.cluster_addr, &seat.member.api_addr) != (&member.cluster_addr, &member.api_addr);
    if has_moved && id.0 != now.id && has_answered(id.0, patience(raft), &now) && addresses.hint(id.0, &seat.member).is_none() {
        let text = format!("the node at {1} is already called {0:?}: node names must be unique", member.name, seat.member.cluster_addr);
        return Err(MembershipError::Busy(text));
    }
    tracing::info!(
        node = member.name,
        cluster_addr = member.cluster_addr,
        api_addr = member.api_addr,
        "the address or the placement of a member changed"
    );
    let seat = MemberInfo { member, ..seat };
    change_members(raft, |_| ChangeMembers::SetNodes([(id.0, seat.clone())].into()), true).await
}

/// Removes a peer.
pub async fn remove(raft: &Core, transport: &dyn Transport, id: NodeId) -> Result<(), MembershipError> {
    must_lead(raft)?;
    not_halfway(raft).await?;
    let (is_known, is_voter, voters) = {
        let metrics = raft.metrics();
        let now = metrics.borrow_watched();
        let membership = now.membership_config.membership();
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        (membership.get_node(&id.0).is_some(), voters.contains(&id.0), voters.len())
    };
    if !is_known {
        let settled = raft.wait(Some(SETTLE_WAIT)).metrics(is_committed, "the committed membership").await;
        let busy = || MembershipError::Busy("another membership change is not committed yet".to_owned());
        return Err(settled.map_or_else(|_| busy(), |_| MembershipError::Unknown));
    }
    if is_voter && voters == 1 {
        return Err(MembershipError::Busy("the last voter cannot be removed".to_owned()));
    }
    if is_voter {
        leaves_a_majority(raft, id).await?;
    }
    let change = |now: &Membership| {
        let is_voter = now.membership().voter_ids().any(|voter| voter == id.0);
        if is_voter { ChangeMembers::RemoveVoters([id.0].into()) } else { ChangeMembers::RemoveNodes([id.0].into()) }
    };
    tokio::select! {
        biased;
        result = change_members(raft, change, false) => result,
        () = removal::until_reported(raft, transport), if id.0 == *raft.node_id() => Ok(()),
    }
}

/// Waits until no change of voters is between its two entries: a peer that leaves by such a change is a member until the second entry,
/// which would remove it even if it has joined again.
async fn not_halfway(raft: &Core) -> Result<(), MembershipError> {
    let is_whole = |now: &RaftMetrics<Types>| !now.state.is_leader() || !is_joint(now);
    let settled = raft.wait(Some(SETTLE_WAIT)).metrics(is_whole, "no voter change in progress").await;
    settled.map(drop).map_err(|_| MembershipError::Busy("another voter change is not finished yet".to_owned()))
}

/// Reports whether a change of voters is between its two entries.
pub fn is_joint(now: &RaftMetrics<Types>) -> bool {
    now.membership_config.membership().get_joint_config().len() > 1
}

/// Reports whether a member has a zone or an upgrade version.
fn has_placements(now: &RaftMetrics<Types>) -> bool {
    now.membership_config.membership().nodes().any(|(_, seat)| !seat.member.placement.is_empty())
}

/// Reports whether the newest membership is committed. Otherwise the next leader may return to the one before.
pub fn is_committed(now: &RaftMetrics<Types>) -> bool {
    now.membership_config.log_id() == now.committed_membership_config.log_id()
}

/// Reports whether the voters that respond to this leader are a majority without `id`.
fn is_majority_without(id: NodeId, within: Duration, now: &RaftMetrics<Types>) -> bool {
    let (left, answering) = voters_without(id, within, now);
    answering > left / 2
}

/// Returns the number of voters besides `id`, and how many of them respond to this leader.
fn voters_without(id: NodeId, within: Duration, now: &RaftMetrics<Types>) -> (usize, usize) {
    let left: Vec<u64> = now.membership_config.membership().voter_ids().filter(|voter| *voter != id.0).collect();
    let responds = |voter: &&u64| **voter == now.id || has_answered(**voter, within, now);
    (left.len(), left.iter().filter(responds).count())
}

/// Checks that the remaining voters that respond are a majority. Otherwise neither this change nor any later one could commit.
async fn leaves_a_majority(raft: &Core, id: NodeId) -> Result<(), MembershipError> {
    let within = patience(raft);
    let is_majority = move |now: &RaftMetrics<Types>| is_majority_without(id, within, now);
    let majority = raft.wait(Some(CONTACT_TIMEOUT)).metrics(is_majority, "a majority without that voter").await;
    majority.map(|_| ()).map_err(|_| {
        let (left, answering) = voters_without(id, within, &raft.metrics().borrow_watched());
        MembershipError::Busy(format!(
            "only {answering} of the remaining {left} voters respond, which is no majority: writes would fail; \
             restart or remove the others first"
        ))
    })
}

/// Transfers leadership to `preferred` if that voter is up to date, or to another one that is.
///
/// A sealed voter is chosen only if all others are sealed too: it would have to transfer leadership again.
pub async fn transfer_leadership(
    raft: &Core,
    preferred: Option<NodeId>,
    peers: &RoundTrips,
    lease: &LeaderLease,
) -> Result<(), MembershipError> {
    for _ in 0..TRANSFER_ATTEMPTS {
        let term = begin_transfer(raft, preferred, peers, lease).await?;
        let is_decided = move |now: &RaftMetrics<Types>| now.current_term > term && now.current_leader.is_some();
        match raft.wait(Some(TRANSFER_TIMEOUT)).metrics(is_decided, "a leader after a transfer").await {
            Ok(now) if now.current_leader == Some(now.id) => tracing::info!("this node was elected again during a leadership transfer"),
            Ok(_) => return Ok(()),
            Err(_) => break,
        }
    }
    Err(MembershipError::Busy("no other voter became the leader in time".to_owned()))
}

/// Makes a voter start an election. Returns the term that this ends.
async fn begin_transfer(raft: &Core, preferred: Option<NodeId>, peers: &RoundTrips, lease: &LeaderLease) -> Result<u64, MembershipError> {
    let none = || MembershipError::Busy("no other voter can become the leader: none responds".to_owned());
    let within = patience(raft);
    // A leader that was just elected has received no responses yet.
    let is_heard = move |now: &RaftMetrics<Types>| !now.state.is_leader() || !reached(within, now).is_empty();
    let now = raft.wait(Some(CONTACT_TIMEOUT)).metrics(is_heard, "a voter that could take over").await.map_err(|_| none())?;
    must_lead(raft)?;
    let transfer_target = choose_target(&reached(within, &now), now.current_term, preferred, |id| peers.of(id).is_sealed() == Some(true));
    let transfer_target = transfer_target.ok_or_else(none)?;
    lease.end_for_transfer(now.current_term);
    raft.trigger().transfer_leader(transfer_target).await.map_err(|error| MembershipError::Busy(error.to_string()))?;
    Ok(now.current_term)
}

/// Returns the other voters that responded to this leader `within` this time, and the last entry of each. A transfer to a voter that is
/// down would leave the group without a leader for the length of an election.
fn reached(within: Duration, now: &RaftMetrics<Types>) -> Vec<(u64, u64)> {
    let voters: BTreeSet<u64> = now.membership_config.membership().voter_ids().filter(|voter| *voter != now.id).collect();
    let matched = now.replication.iter().flatten().filter_map(|(id, matched)| Some((*id, matched.as_ref()?.index)));
    matched.filter(|(id, _)| voters.contains(id) && has_answered(*id, within, now)).collect()
}

fn has_answered(voter: u64, within: Duration, now: &RaftMetrics<Types>) -> bool {
    let answered = now.heartbeat.as_ref().and_then(|acked| acked.get(&voter).copied().flatten());
    answered.is_some_and(|at| at.elapsed() < within)
}

fn patience(raft: &Core) -> Duration {
    crate::config::heartbeat_timeout(raft.config()) * HEARTBEATS_MISSED
}

/// Returns a voter that is nearly up to date. The choice varies with the term, as the first choice may have transferred leadership back.
fn choose_target(reached: &[(u64, u64)], term: u64, preferred: Option<NodeId>, is_sealed: impl Fn(u64) -> bool) -> Option<u64> {
    let furthest = reached.iter().map(|(_, index)| *index).max()?;
    let mut fit: Vec<u64> = reached.iter().filter(|(_, index)| index + TARGET_LAG_MAX >= furthest).map(|(id, _)| *id).collect();
    if fit.iter().any(|id| !is_sealed(*id)) {
        fit.retain(|id| !is_sealed(*id));
    }
    if let Some(NodeId(id)) = preferred.filter(|transfer_target| fit.contains(&transfer_target.0)) {
        return Some(id);
    }
    // Each transfer raises the term by one, so the parity of the term alone could always lead to the same voter.
    let spread = term.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
    let index = usize::try_from(spread).unwrap_or(0) % fit.len();
    fit.get(index).copied()
}

fn must_lead(raft: &Core) -> Result<(), MembershipError> {
    if raft.is_leader() { Ok(()) } else { Err(MembershipError::NotLeader) }
}

/// Applies `change` to the present membership, and retries it if that has changed.
async fn change_members(raft: &Core, change: impl Fn(&Membership) -> Change, retain: bool) -> Result<(), MembershipError> {
    let mut tries = 0;
    loop {
        not_halfway(raft).await?;
        let seen = raft.metrics().borrow_watched().membership_config.clone();
        let changed = raft.change_membership_if(change(&seen), retain, [unchanged_since(*seen.log_id())]);
        let error = match tokio::time::timeout(COMMIT_TIMEOUT, changed).await {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(error)) => error,
            Err(_) => return Err(MembershipError::Busy("no majority confirmed the change in time".to_owned())),
        };
        match error {
            // Late heartbeats: the leader has appended nothing, and usually has its lease again in a moment.
            RaftError::APIError(ClientWriteError::ForwardToLeader(to))
                if to.reason == ForwardReason::LeaseExpired && tries < LEASE_RETRIES => {}
            RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => return Err(MembershipError::NotLeader),
            RaftError::APIError(
                ClientWriteError::PreconditionFailed(_)
                | ClientWriteError::ChangeMembershipError(
                    ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_),
                ),
            ) if tries < BUSY_RETRIES => {}
            error => return Err(MembershipError::Busy(error.to_string())),
        }
        tries += 1;
        tokio::time::sleep(BUSY_PAUSE).await;
    }
}

/// Precondition: the membership of entry `seen` is still the newest. Otherwise a change between the two entries of a change of voters would
/// be undone.
pub(super) fn unchanged_since(seen: Option<LogId>) -> Precondition<Types> {
    Precondition::LastMembershipLogId { last_membership_log_id: seen }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use openraft::alias::InstantOf;
    use openraft::{Membership, StoredMembership};

    use super::super::types::log_id;
    use super::*;

    /// Metrics of leader 1 about the voters 2, 3 and 4 and the learner 5: the last entry of each, and the time since its last response.
    fn knows(of: &[(u64, Option<u64>, Option<Duration>)]) -> RaftMetrics<Types> {
        let seats: BTreeMap<u64, MemberInfo> = (1..=5).map(|id| (id, MemberInfo::default())).collect();
        let mut now = RaftMetrics::new_initial(1);
        now.membership_config = Arc::new(StoredMembership::new(None, Membership::new(vec![(1..=4).collect()], seats).unwrap()));
        now.replication = Some(of.iter().map(|(id, last, _)| (*id, last.map(|index| log_id(2, index)))).collect());
        let at = |ago: Duration| (InstantOf::<Types>::now() - ago).into();
        now.heartbeat = Some(of.iter().map(|(id, _, ago)| (*id, ago.map(at))).collect());
        now
    }

    #[test]
    fn only_voters_with_recent_responses_are_reachable() {
        let (recent, old) = (Some(Duration::ZERO), Some(Duration::from_secs(9)));
        let within = Duration::from_secs(4);
        let now = knows(&[(1, Some(7), recent), (2, Some(7), recent), (3, Some(7), old), (4, Some(6), recent), (5, Some(7), recent)]);
        assert_eq!(reached(within, &now), [(2, 7), (4, 6)], "neither the leader, nor 3, which is gone, nor 5, which has no vote");
        let now = knows(&[(2, None, None), (3, None, recent), (4, Some(6), None)]);
        assert_eq!(reached(within, &now), [], "a leader that was just elected has heard of nobody");
    }

    #[test]
    fn half_of_the_remaining_voters_is_no_majority() {
        let (recent, old, within) = (Some(Duration::ZERO), Some(Duration::from_secs(9)), Duration::from_secs(4));
        let answering = |third, fourth| knows(&[(2, None, recent), (3, None, third), (4, None, fourth)]);
        for (third, fourth, is_majority) in [(recent, recent, true), (recent, old, true), (old, recent, true), (old, old, false)] {
            assert_eq!(is_majority_without(NodeId(2), within, &answering(third, fourth)), is_majority);
        }
        // Without node 5, which doesn't vote, four voters remain, and two of them are half.
        assert!(!is_majority_without(NodeId(5), within, &answering(old, old)));
        assert!(is_majority_without(NodeId(5), within, &answering(recent, old)));
    }

    #[test]
    fn leadership_moves_to_a_sealed_voter_only_if_all_are_sealed() {
        let choose = |sealed: &[u64], preferred| choose_target(&[(2, 50), (3, 50)], 1, preferred, |id| sealed.contains(&id));
        assert_eq!((choose(&[2], None), choose(&[3], None)), (Some(3), Some(2)));
        assert_eq!(choose(&[2], Some(NodeId(2))), Some(3));
        assert_eq!(choose(&[2, 3], Some(NodeId(2))), Some(2));
    }

    #[test]
    fn transfer_targets_are_up_to_date_and_alternate() {
        let choose_target = |reached: &[(u64, u64)], term, preferred| choose_target(reached, term, preferred, |_| false);
        assert_eq!(choose_target(&[], 1, None), None);
        assert_eq!(choose_target(&[(2, 10), (3, 50)], 1, None), Some(3));
        assert_eq!(choose_target(&[(2, 10), (3, 50)], 1, Some(NodeId(2))), Some(3), "the preferred one lacks entries");
        assert!((1..20).all(|term| choose_target(&[(2, 50), (3, 49)], term, Some(NodeId(3))) == Some(3)));
        let targets =
            |first: u64, step: usize| (first..first + 20).step_by(step).filter_map(|term| choose_target(&[(2, 50), (3, 49)], term, None));
        for (first, step) in [(1, 1), (1, 2), (2, 2), (1, 3)] {
            assert!(
                targets(first, step).any(|transfer_target| transfer_target == 2)
                    && targets(first, step).any(|transfer_target| transfer_target == 3),
                "from {first} by {step}"
            );
        }
    }
}
