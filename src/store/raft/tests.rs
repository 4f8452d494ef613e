//! Tests of a Raft group with three nodes in one process.

mod clocks;
mod latency;
mod release;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::{VoteRequest, VoteResponse};
use parking_lot::Mutex;

use super::apply::adapter::stored_state;
use super::network::receiver::UNAPPLIED_BYTES_MAX;
use super::network::transport::RaftRpc;
use super::network::wire::{decode, encode_vote_request};
use super::testing::{Group, MessageDirection, Node, StateLocation, member, options, put, wait_until, write};
use super::types::{Types, Vote, log_id as id};
use super::{CommitError, Consensus, MembershipError, RaftConfig, StartError};
use coffer_types::{NodeId, Term};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_commit_on_all_nodes_and_only_the_leader_accepts_them() {
    let group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let leader = group.leader(None).await;
    for number in 0..20 {
        write(&group.nodes[leader], &format!("a/{number}")).await;
    }
    group.nodes[leader].raft().read_barrier().await.unwrap();
    assert!(group.nodes[leader].has("a/19"), "a write is applied on the leader when it is answered");
    group.check_same().await;
    let follower = (leader + 1) % 3;
    let refused = group.nodes[follower].raft().propose(&put("b", "b")).await.unwrap_err();
    assert_eq!(refused, CommitError::NotLeader { leader: Some(group.nodes[leader].id) });
    assert!(group.nodes[follower].raft().read_barrier().await.is_err());
    assert!(group.nodes[leader].raft().log_counts().syncs.load(std::sync::atomic::Ordering::Relaxed) > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_reads_every_acknowledged_write() {
    let group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let leader = group.leader(None).await;
    for number in 0..50 {
        let path = format!("a/{number}");
        write(&group.nodes[leader], &path).await;
        for node in &group.nodes {
            node.raft().read_index().await.unwrap();
            assert!(node.has(&path), "{path} on node {}", node.id);
        }
    }
    // Reads that arrive while a message is under way share the next one.
    let follower = &group.nodes[(leader + 1) % 3];
    group.wires.lock().all_take = Duration::from_millis(20);
    let before = group.wires.lock().read_index_requests;
    let reads = futures::future::join_all((0..100).map(|_| follower.raft().read_index())).await;
    assert!(reads.iter().all(Result::is_ok));
    let requests = group.wires.lock().read_index_requests - before;
    assert!((1..=2).contains(&requests), "{requests} messages for 100 reads");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_leader_that_cannot_apply_serves_reads_and_no_follower_is_ahead_of_it() {
    let group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let at = group.leader(None).await;
    let (leader, follower) = (&group.nodes[at], &group.nodes[(at + 1) % 3]);
    write(leader, "a").await;
    let first = leader.raft().openraft().metrics().borrow_watched().last_log_index.unwrap();
    leader.held.0.store(true, Ordering::Release);
    let second_write = async {
        // The gate holds the leader after it has stored `b`.
        while !leader.has("b") {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        write(leader, "c").await;
    };
    let reads = async {
        wait_until(leader, |status| status.committed.0 >= first + 2).await;
        // Heartbeats have a commit index too.
        tokio::time::sleep(Duration::from_millis(200)).await;
        let (is_follower_ahead, read) = (follower.has("c"), leader.raft().read_index().await);
        leader.held.0.store(false, Ordering::Release);
        (is_follower_ahead, read.is_ok())
    };
    let ((), (), outcome) = tokio::join!(write(leader, "b"), second_write, reads);
    assert_eq!(outcome, (false, true));
    wait_until(follower, |status| status.applied.0 >= first + 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_follower_accepts_entries_only_as_fast_as_it_applies_them() {
    let group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let at = group.leader(None).await;
    let (leader, follower) = (&group.nodes[at], &group.nodes[(at + 1) % 3]);
    let last_index = |node: &Node| node.raft().openraft().metrics().borrow_watched().last_log_index.unwrap();
    let (first, limit) = (last_index(leader), UNAPPLIED_BYTES_MAX >> 20);
    follower.held.0.store(true, Ordering::Release);
    for _ in 0..3 * limit {
        leader.raft().propose(&put("large", &"x".repeat(1 << 20))).await.unwrap();
    }
    let accepted = last_index(follower).saturating_sub(first);
    follower.held.0.store(false, Ordering::Release);
    assert!(accepted < 2 * limit, "{accepted} MiB");
    group.check_same().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_is_behind_or_cut_off_rejects_reads() {
    let group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let leader = group.leader(None).await;
    let (behind, cut_off) = ((leader + 1) % 3, (leader + 2) % 3);
    group.nodes[behind].held.0.store(true, std::sync::atomic::Ordering::Release);
    write(&group.nodes[leader], "a").await;
    write(&group.nodes[leader], "b").await;
    assert!(group.nodes[behind].raft().read_index().await.is_err());
    group.nodes[behind].held.0.store(false, std::sync::atomic::Ordering::Release);
    group.cut(cut_off, true);
    write(&group.nodes[leader], "c").await;
    assert!(group.nodes[cut_off].raft().read_index().await.is_err());
    group.cut(cut_off, false);
    for at in [behind, cut_off] {
        let reads_again = async {
            while group.nodes[at].raft().read_index().await.is_err() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(20), reads_again).await.unwrap();
        assert!(group.nodes[at].has("c"));
    }
}

/// Happens when a leader's disk hangs while the others commit, and its process stops after flushing the state.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_state_is_ahead_of_its_log_takes_a_snapshot_at_startup() {
    let mut group = Group::of_three(StateLocation::Disk, |_| {}).await;
    let last = (group.leader(None).await + 1) % 3;
    group.stop(last).await;
    let folder = group.nodes[last].folder.path().join("raft");
    let files = |folder: &Path| -> Vec<(std::path::PathBuf, Vec<u8>)> {
        let segments = std::fs::read_dir(folder.join("log")).unwrap().map(|file| file.unwrap().path());
        segments.chain([folder.join("acknowledged")]).map(|file| (file.clone(), std::fs::read(&file).unwrap())).collect()
    };
    let before = files(&folder);
    group.start(last).await;
    let leader = group.leader(None).await;
    for number in 0..20 {
        write(&group.nodes[leader], &format!("a/{number}")).await;
    }
    group.check_same().await;
    // Also flushes the state.
    group.stop(last).await;
    before.iter().for_each(|(file, bytes)| std::fs::write(file, bytes).unwrap());
    group.start(last).await;
    wait_until(&group.nodes[last], |status| status.leader.is_some()).await;
    group.check_same().await;
    let (purged, snapshot) = {
        let metrics = group.nodes[last].raft().openraft().metrics();
        let now = metrics.borrow_watched();
        (now.purged, now.snapshot)
    };
    assert!(purged.is_some() && purged <= snapshot, "purged {purged:?}, snapshot {snapshot:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failover_loses_no_acknowledged_write() {
    let mut group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let first = group.leader(None).await;
    for number in 0..20 {
        write(&group.nodes[first], &format!("a/{number}")).await;
    }
    group.stop(first).await;
    let second = group.leader(None).await;
    assert_ne!(first, second);
    write(&group.nodes[second], "b").await;
    for number in 0..20 {
        assert!(group.nodes[second].has(&format!("a/{number}")));
    }
    group.start(first).await;
    wait_until(&group.nodes[first], |status| status.leader.is_some()).await;
    group.check_same().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disconnected_leader_serves_no_reads_and_commits_nothing() {
    let group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let old = group.leader(None).await;
    group.nodes[old].raft().read_barrier().await.unwrap();
    group.cut(old, true);
    // The lease of the last responses must expire.
    let proving = async {
        let mut proved = std::time::Instant::now();
        loop {
            let sent_at = std::time::Instant::now();
            if group.nodes[old].raft().read_barrier().await.is_err() {
                return proved;
            }
            proved = sent_at;
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let writing = async {
        let new = group.leader(Some(old)).await;
        write(&group.nodes[new], "b").await;
        std::time::Instant::now()
    };
    let (proved, written) = tokio::join!(proving, writing);
    assert!(proved < written, "it proved to lead after another did");
    assert!(group.nodes[old].raft().read_barrier().await.is_err());
    assert!(!group.nodes[old].has("b"));
    wait_until(&group.nodes[old], |status| !status.is_leader && status.leader.is_none()).await;
    group.cut(old, false);
    wait_until(&group.nodes[old], |status| !status.is_leader && status.leader.is_some()).await;
    group.check_same().await;
    assert!(group.nodes[old].has("b"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_confirms_reads_with_either_follower() {
    let group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let leader = group.leader(None).await;
    for silent in [(leader + 1) % 3, (leader + 2) % 3] {
        group.hold(leader, silent, MessageDirection::Requests, true);
        group.nodes[leader].raft().read_barrier().await.unwrap();
        group.hold(leader, silent, MessageDirection::Requests, false);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_for_another_term_is_not_appended() {
    let group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let leader = &group.nodes[group.leader(None).await];
    leader.raft().read_barrier().await.unwrap();
    let term = leader.raft().leading_term().unwrap();
    let rejected = leader.raft().propose_in(Some(Term(term.0 - 1)), &put("a", "a")).await;
    assert_eq!(rejected.unwrap_err(), CommitError::NotLeader { leader: None });
    leader.raft().propose_in(Some(term), &put("b", "b")).await.unwrap();
    assert!(!leader.has("a") && leader.has("b"));
}

/// Simulates a suspended process: responses have queued up, and another node leads. The first response commits an entry, which the leader
/// announces, and openraft attributes the second response to that message: see `leader::lease`.
#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn old_responses_grant_no_lease_even_if_they_commit_an_entry() {
    // Streams without responses are closed after ten heartbeats, long before another node can lead.
    let tune = |options: &mut RaftConfig| {
        options.heartbeat_interval = Duration::from_millis(250);
        options.election_timeout = (Duration::from_millis(260), Duration::from_millis(300));
    };
    let group = Group::of_three(StateLocation::Memory, tune).await;
    let old = group.leader(None).await;
    let others = [(old + 1) % 3, (old + 2) % 3];
    others.iter().for_each(|other| group.hold(*other, old, MessageDirection::Answers, true));
    let last = |at: usize| group.nodes[at].raft().openraft().metrics().borrow_watched().last_log_index;
    let before = last(old);
    let cut = |is_cut| {
        for (from, to) in others.into_iter().flat_map(|other| [(old, other), (other, old)]) {
            group.hold(from, to, MessageDirection::Requests, is_cut);
        }
    };
    let written = async { group.nodes[old].raft().propose(&put("a", "a")).await };
    let proved = async {
        while last(old) == before || others.iter().any(|other| last(*other) < last(old)) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        cut(true);
        let new = group.leader(Some(old)).await;
        write(&group.nodes[new], "b").await;
        for other in others {
            group.hold(other, old, MessageDirection::Answers, false);
            tokio::time::sleep(Duration::from_millis(30)).await;
        }
        let proved = tokio::time::timeout(Duration::from_millis(200), group.nodes[old].raft().read_barrier()).await;
        cut(false);
        proved
    };
    let (written, proved) = tokio::join!(written, proved);
    assert!(written.is_ok(), "the first answer commits: {written:?}");
    assert!(!matches!(proved, Ok(Ok(()))), "it proved to lead after another did");
}

/// With openraft's defaults, this test loses acknowledged writes: see `config`.
#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_leader_that_restarts_immediately_loses_no_acknowledged_write() {
    let mut group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let acknowledged = Arc::new(Mutex::new(BTreeSet::new()));
    for round in 0..3 {
        let leader = group.leader(None).await;
        let raft = group.nodes[leader].raft.take().unwrap();
        let raft = Arc::new(raft);
        let writers: Vec<_> = (0..16)
            .map(|writer| {
                let (raft, acknowledged) = (raft.clone(), acknowledged.clone());
                tokio::spawn(async move {
                    for number in 0.. {
                        let path = format!("a/{round}/{writer}/{number}");
                        match raft.propose(&put(&path, &path)).await {
                            Ok(_) => acknowledged.lock().insert(path),
                            Err(_) => return,
                        };
                    }
                })
            })
            .collect();
        let before = acknowledged.lock().len();
        while acknowledged.lock().len() < before + 200 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        raft.crash().await;
        for writer in writers {
            writer.await.unwrap();
        }
        group.nodes[leader].raft = Arc::into_inner(raft);
        group.crash(leader).await;
        group.start(leader).await;
    }
    let leader = group.leader(None).await;
    write(&group.nodes[leader], "last").await;
    group.check_same().await;
    for path in acknowledged.lock().iter() {
        assert!(group.nodes[leader].has(path), "{path} was acknowledged");
    }
}

/// Maximum lease duration for tests in which it must not expire.
const LEASE_MAX: Duration = Duration::from_secs(120);

/// Restarted nodes wait for the expiration of the lease that they may have granted. The holder of the lease need not wait.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_complete_restart_the_last_leader_is_elected_before_any_follower_campaigns() {
    let lengthen = |options: &mut RaftConfig| options.election_timeout = (Duration::from_secs(2), Duration::from_secs(3));
    let mut group = Group::of_three(StateLocation::Memory, lengthen).await;
    let leader = group.leader(None).await;
    write(&group.nodes[leader], "a").await;
    group.check_same().await;
    for at in 0..3 {
        group.crash(at).await;
    }
    // The last leader starts first, when no other node can respond.
    for at in [leader, (leader + 1) % 3, (leader + 2) % 3] {
        group.start(at).await;
    }
    assert_eq!(group.leader(None).await, leader);
    write(&group.nodes[leader], "b").await;
    group.check_same().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_node_votes_for_no_other_node_before_its_granted_lease_expires() {
    let mut group = Group::of_three(StateLocation::Memory, |options| options.election_timeout.1 = LEASE_MAX).await;
    let leader = group.leader(None).await;
    write(&group.nodes[leader], "a").await;
    let (at, other) = ((leader + 1) % 3, (leader + 2) % 3);
    group.crash(at).await;
    // No heartbeat renews the lease.
    group.cut(at, true);
    group.start(at).await;
    let receiver = group.nodes[at].raft().receiver();
    let request = encode_vote_request(&VoteRequest::<Types>::new(Vote::new(99, group.nodes[other].id.0), Some(id(98, 999))));
    for call in [RaftRpc::PreVote, RaftRpc::Vote] {
        let response: VoteResponse<Types> = decode(&receiver.call(call, request.clone()).await.unwrap()).unwrap();
        assert!(!response.vote_granted, "{response:?}");
    }
}

/// Another node may have the entry too, and commit it later as leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_outcome_of_an_overwritten_entry_is_unknown() {
    let group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let old = group.leader(None).await;
    group.cut(old, true);
    let change = put("lost", "lost");
    let losing = group.nodes[old].raft().propose(&change);
    let healing = async {
        let new = group.leader(Some(old)).await;
        write(&group.nodes[new], "kept").await;
        group.cut(old, false);
    };
    let (lost, ()) = tokio::join!(losing, healing);
    assert!(matches!(lost, Err(CommitError::Unknown)), "{lost:?}");
    group.check_same().await;
    assert!(group.nodes[old].has("kept") && !group.nodes[old].has("lost"));
}

/// After the connections of a leader break, the next election waits only for the lease. openraft's own elections are disabled here.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_broken_connections_is_replaced_when_its_lease_expires() {
    let mut group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let leader = group.leader(None).await;
    write(&group.nodes[leader], "a").await;
    group.check_same().await;
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    let broke = |group: &Group| others.iter().for_each(|at| group.nodes[*at].raft().receiver().leader_disconnected());
    for at in others {
        group.nodes[at].raft().openraft().runtime_config().elect(false);
    }
    // A running leader keeps leading after its connections have broken.
    broke(&group);
    for number in 0..10 {
        write(&group.nodes[leader], &format!("b/{number}")).await;
        tokio::time::sleep(options(NodeId(1), group.nodes[leader].folder.path()).election_timeout.1 / 4).await;
    }
    assert_eq!(group.leader(None).await, leader);
    group.crash(leader).await;
    // A fast election gives up after two leases, which a busy machine can exceed. The ordinary election that would follow is disabled here.
    let next = async {
        loop {
            broke(&group);
            if let Ok(next) = tokio::time::timeout(Duration::from_secs(3), group.leader(None)).await {
                break next;
            }
        }
    };
    let next = tokio::time::timeout(Duration::from_secs(60), next).await.expect("a fast election succeeds");
    assert_ne!(next, leader);
    write(&group.nodes[next], "c").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_crashed_after_installing_a_snapshot_takes_its_own_at_startup() {
    let mut group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let leader = group.leader(None).await;
    let behind = (leader + 1) % 3;
    write(&group.nodes[leader], "a").await;
    group.check_same().await;
    group.nodes[behind].raft().openraft().trigger().snapshot().await.unwrap();
    wait_for_snapshot(&group.nodes[behind], 0).await;
    group.stop(behind).await;
    for number in 0..5 {
        write(&group.nodes[leader], &format!("b/{number}")).await;
    }
    let (folder, applied) = (tempfile::tempdir().unwrap(), stored_state(&*group.nodes[leader].store).unwrap().0.unwrap());
    group.nodes[leader].store.checkpoint(&folder.path().join("state")).unwrap();
    group.nodes[behind].store.install(&folder.path().join("state")).unwrap();
    group.start(behind).await;
    wait_for_snapshot(&group.nodes[behind], applied.index).await;
    write(&group.nodes[leader], "c").await;
    group.check_same().await;
}

async fn wait_for_snapshot(node: &Node, from: u64) {
    let is_there = move |now: &openraft::RaftMetrics<super::types::Types>| now.snapshot.is_some_and(|id| id.index >= from);
    node.raft().openraft().wait(Some(Duration::from_secs(20))).metrics(is_there, "a snapshot").await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_is_transferred() {
    let group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let old = group.leader(None).await;
    write(&group.nodes[old], "a").await;
    group.nodes[old].raft().hand_over().await.unwrap();
    let new = group.leader(None).await;
    assert_ne!(old, new);
    write(&group.nodes[new], "b").await;
    assert_eq!(group.nodes[old].raft().hand_over().await, Err(MembershipError::NotLeader));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_is_repeated_if_the_former_leader_wins_the_election() {
    let group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let old = group.leader(None).await;
    let node = &group.nodes[old];
    write(node, "a").await;
    let term = node.raft().status().borrow().term;
    let hold_votes = |is_held| {
        for candidate in [(old + 1) % 3, (old + 2) % 3] {
            (0..3).for_each(|voter| group.hold(voter, candidate, MessageDirection::Votes, is_held));
        }
    };
    hold_votes(true);
    let (transferred, ()) = tokio::join!(node.raft().hand_over(), async {
        wait_until(node, |status| status.is_leader && status.term > term).await;
        hold_votes(false);
    });
    assert_eq!(transferred, Ok(()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_new_leader_serves_reads_after_applying_all_committed_entries() {
    let group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let old = group.leader(None).await;
    let transfer_target = &group.nodes[(old + 1) % 3];
    transfer_target.held.0.store(true, Ordering::Release);
    // The first entry blocks the apply loop of the transfer target. The others commit the second one, which is not applied there.
    write(&group.nodes[old], "a").await;
    write(&group.nodes[old], "b").await;
    // On a busy machine, the other node may be elected instead of the target, and then transfers leadership.
    let mut leader = old;
    for _ in 0..5 {
        group.nodes[leader].raft().transfer_to(transfer_target.id).await.unwrap();
        leader = group.leader(None).await;
        if group.nodes[leader].id == transfer_target.id {
            break;
        }
    }
    wait_until(transfer_target, |status| status.is_leader).await;
    tokio::select! {
        proved = transfer_target.raft().read_barrier() => assert!(proved.is_err() || transfer_target.has("b"), "it read an old state"),
        () = tokio::time::sleep(Duration::from_millis(500)) => {}
    }
    transfer_target.held.0.store(false, Ordering::Release);
    transfer_target.raft().read_barrier().await.unwrap();
    assert!(transfer_target.has("b"));
}

/// The old leader can't learn of the new one, and its last responses would still grant a lease.
#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_transfer_ends_the_lease() {
    let tune = |options: &mut RaftConfig| options.election_timeout = (Duration::from_millis(1000), Duration::from_millis(1100));
    let group = Group::of_three(StateLocation::Memory, tune).await;
    let old = group.leader(None).await;
    write(&group.nodes[old], "a").await;
    group.nodes[old].raft().read_barrier().await.unwrap();
    let others = [(old + 1) % 3, (old + 2) % 3];
    others.iter().for_each(|other| group.hold(*other, old, MessageDirection::Requests, true));
    let proved = async {
        let new = group.leader(Some(old)).await;
        write(&group.nodes[new], "b").await;
        let proved = tokio::time::timeout(Duration::from_millis(100), group.nodes[old].raft().read_barrier()).await;
        others.iter().for_each(|other| group.hold(*other, old, MessageDirection::Requests, false));
        proved
    };
    let (transferred, proved) = tokio::join!(group.nodes[old].raft().transfer_to(group.nodes[others[0]].id), proved);
    transferred.unwrap();
    assert!(!matches!(proved, Ok(Ok(()))), "it proved to lead after another did");
}

/// openraft keeps reporting the last leader. A standby that used this would report itself as healthy and forward requests to a stopped
/// node.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_leader_is_not_reported_even_without_a_quorum() {
    let mut group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let leader = group.leader(None).await;
    let left = (leader + 1) % 3;
    wait_until(&group.nodes[left], |status| status.leader.is_some()).await;
    group.crash((leader + 2) % 3).await;
    group.crash(leader).await;
    wait_until(&group.nodes[left], |status| status.leader.is_none()).await;
    // Permanently, and not only during an election.
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(group.nodes[left].raft().status().borrow().leader, None);
    // Also after a restart, although the vote for it is stored.
    group.crash(left).await;
    group.start(left).await;
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert_eq!(group.nodes[left].raft().status().borrow().leader, None);
    group.start(leader).await;
    wait_until(&group.nodes[left], |status| status.leader.is_some()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_membership_change_waits_while_the_leader_has_no_lease() {
    let group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let raft = group.nodes[group.leader(None).await].raft();
    (0..3).for_each(|node| group.cut(node, true));
    // The lease lasts as long as the longest election timeout.
    tokio::time::sleep(Duration::from_millis(700)).await;
    let added = tokio::time::timeout(Duration::from_millis(100), raft.add_peer(NodeId(9), member(NodeId(9)), false)).await;
    assert!(added.is_err() || !raft.openraft().is_leader(), "{added:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_are_removed_and_updated() {
    let mut group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let leader = group.leader(None).await;
    let raft = group.nodes[leader].raft();
    assert_eq!(raft.remove_peer(NodeId(9)).await, Err(MembershipError::Unknown));
    let other = group.nodes[(leader + 1) % 3].id;
    let moved = super::Member { api_addr: "http://elsewhere".to_owned(), ..member(other) };
    raft.add_peer(other, moved.clone(), true).await.unwrap();
    raft.add_peer(other, moved.clone(), true).await.unwrap();
    wait_until(&group.nodes[leader], |status| status.peers.iter().any(|peer| peer.member == moved && peer.is_voter)).await;
    raft.remove_peer(other).await.unwrap();
    wait_until(&group.nodes[leader], |status| status.peers.len() == 2).await;
    // The removed node receives no more entries, and is notified when it requests votes.
    let removed = (leader + 1) % 3;
    wait_until(&group.nodes[removed], |status| status.is_removed).await;
    write(&group.nodes[leader], "a").await;
    // It stores the notice, which is still valid after a restart without contact to other nodes.
    group.stop(removed).await;
    group.cut(removed, true);
    group.start(removed).await;
    wait_until(&group.nodes[removed], |status| status.is_removed).await;
    // A leader can remove itself. Another node leads then.
    let own = group.nodes[leader].id;
    group.nodes[leader].raft().remove_peer(own).await.unwrap();
    wait_until(&group.nodes[leader], |status| status.is_removed).await;
    let last = (leader + 2) % 3;
    wait_until(&group.nodes[last], |status| status.is_leader).await;
    write(&group.nodes[last], "b").await;
    let refused = group.nodes[last].raft().remove_peer(group.nodes[last].id).await;
    assert!(matches!(refused, Err(MembershipError::Busy(_))), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_deposed_during_its_removal_reports_the_outcome() {
    let group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let at = group.leader(None).await;
    let last = (at + 2) % 3;
    let leader = &group.nodes[at];
    leader.raft().remove_peer(group.nodes[(at + 1) % 3].id).await.unwrap();
    group.wires.lock().all_take = Duration::from_millis(50);
    let lose_acknowledgement = async {
        leader.raft().openraft().wait(None).voter_ids([group.nodes[last].id.0], "the removal").await.unwrap();
        group.hold(last, at, MessageDirection::Answers, true);
        group.nodes[last].raft().openraft().wait(None).voter_ids([group.nodes[last].id.0], "its arrival").await.unwrap();
        // Without heartbeats, the last voter elects itself.
        group.hold(at, last, MessageDirection::Requests, true);
        wait_until(&group.nodes[last], |status| status.is_leader).await;
        group.hold(at, last, MessageDirection::Requests, false);
    };
    let (removed, ()) = tokio::join!(leader.raft().remove_peer(leader.id), lose_acknowledgement);
    assert_eq!(removed, Ok(()));
    wait_until(&group.nodes[last], |status| status.is_leader && status.peers.len() == 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_votes_after_the_stabilization_time() {
    let mut group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let time = Arc::new(Mutex::new(Duration::from_secs(3600)));
    for node in &group.nodes {
        let time = time.clone();
        node.raft()
            .set_voter_settings(Box::new(move || Some(super::VoterSettings { stabilization_time: *time.lock(), ..Default::default() })));
    }
    let leader = group.leader(None).await;
    group.add_node(NodeId(4), StateLocation::Memory).await;
    let leader = &group.nodes[leader];
    leader.raft().add_peer(NodeId(4), member(NodeId(4)), true).await.unwrap();
    wait_until(&group.nodes[3], |status| status.peers.len() == 4 && !status.is_joining).await;
    tokio::time::sleep(Duration::from_millis(300)).await;
    let voters = |status: &super::RaftStatus| status.peers.iter().filter(|peer| peer.is_voter).count();
    assert_eq!(voters(&leader.raft().status().borrow()), 3);
    *time.lock() = Duration::from_millis(500);
    wait_until(leader, |status| voters(status) == 4).await;
}

/// The new node catches up while the removal is not committed.
#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_voter_is_removed_while_another_joins() {
    let mut group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let leader = group.leader(None).await;
    let (gone, comes) = (group.nodes[(leader + 1) % 3].id, group.nodes.len());
    group.add_node(NodeId(4), StateLocation::Memory).await;
    group.hold(leader, comes, MessageDirection::Requests, true);
    let raft = group.nodes[leader].raft();
    raft.add_peer(NodeId(4), member(NodeId(4)), true).await.unwrap();
    group.wires.lock().all_take = Duration::from_millis(50);
    // The removal needs the remaining follower.
    let holds = |is_held| group.hold((leader + 2) % 3, leader, MessageDirection::Answers, is_held);
    let catches_up = async {
        let remaining = [leader, (leader + 2) % 3].map(|at| group.nodes[at].id.0);
        raft.openraft().wait(None).voter_ids(remaining, "the removal").await.unwrap();
        holds(true);
        group.hold(leader, comes, MessageDirection::Requests, false);
        tokio::time::sleep(Duration::from_millis(200)).await;
        holds(false);
    };
    assert_eq!(tokio::join!(raft.remove_peer(gone), catches_up).0, Ok(()));
    let is_done = |status: &super::RaftStatus| status.peers.len() == 3 && status.peers.iter().all(|peer| peer.is_voter && peer.id != gone);
    wait_until(&group.nodes[leader], is_done).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reachable_voter_is_not_removed_if_the_others_have_no_quorum() {
    let mut group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let leader = group.leader(None).await;
    let (gone, alive) = ((leader + 1) % 3, (leader + 2) % 3);
    write(&group.nodes[leader], "a").await;
    group.stop(gone).await;
    // The last response expires.
    tokio::time::sleep(Duration::from_secs(2)).await;
    let refused = group.nodes[leader].raft().remove_peer(group.nodes[alive].id).await;
    let Err(MembershipError::Busy(why)) = refused else { panic!("{refused:?}") };
    assert!(why.contains("only 1 of the remaining 2 voters respond"), "{why}");
    // No change is stuck in progress.
    write(&group.nodes[leader], "b").await;
    group.nodes[leader].raft().remove_peer(group.nodes[gone].id).await.unwrap();
    write(&group.nodes[leader], "c").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_replays_its_log_when_it_restarts() {
    let mut group = Group { wires: Arc::default(), nodes: Vec::new(), tune: |_| {} };
    group.add_node(NodeId(1), StateLocation::Memory).await;
    group.nodes[0].raft().bootstrap(member(NodeId(1))).await.unwrap();
    group.nodes[0].raft().bootstrap(member(NodeId(1))).await.unwrap();
    for number in 0..50 {
        write(&group.nodes[0], &format!("a/{number}")).await;
    }
    let term = group.nodes[0].raft().status().borrow().term;
    group.crash(0).await;
    assert!(!group.nodes[0].has("a/1"), "the state was in memory");
    group.start(0).await;
    wait_until(&group.nodes[0], |status| status.is_leader).await;
    assert!(group.nodes[0].raft().status().borrow().term > term, "it leads anew, and not on: see `config`");
    group.nodes[0].raft().read_barrier().await.unwrap();
    assert!((0..50).all(|number| group.nodes[0].has(&format!("a/{number}"))));
    let last = group.nodes[0].raft().openraft().metrics().borrow_watched().last_log_index;
    let stored = super::apply::adapter::stored_state(&*group.nodes[0].store).unwrap().0;
    assert_eq!(stored.map(|id| id.index), last, "the entry with which it began to lead counts, though it has no command");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_error_for_a_log_of_another_version_names_the_version() {
    let mut group = Group { wires: Arc::default(), nodes: Vec::new(), tune: |_| {} };
    group.add_node(NodeId(1), StateLocation::Memory).await;
    group.nodes[0].raft().bootstrap(member(NodeId(1))).await.unwrap();
    group.crash(0).await;
    let node = &group.nodes[0];
    let segment = super::log::file::segment_path(&node.folder.path().join("raft/log"), 1);
    let mut bytes = std::fs::read(&segment).unwrap();
    let len = u32::from_be_bytes(bytes[..4].try_into().unwrap()) as usize;
    bytes[9] = 1;
    let crc = crc32fast::hash(&bytes[8..8 + len]);
    bytes[4..8].copy_from_slice(&crc.to_be_bytes());
    std::fs::write(&segment, bytes).unwrap();
    std::fs::write(segment.with_file_name("0-not-ours.log"), "a file that is no segment").unwrap();
    let transport = Arc::new(super::testing::MemTransport::new(node.id, group.wires.clone()));
    let started = super::start(options(node.id, node.folder.path()), node.store.clone(), transport, Arc::new(super::NoObserver)).await;
    assert!(matches!(started, Err(StartError::Format { found: 1 })), "{:?}", started.err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_contains_the_position_of_its_last_entry() {
    let mut group = Group { wires: Arc::default(), nodes: Vec::new(), tune: |_| {} };
    group.add_node(NodeId(1), StateLocation::Memory).await;
    group.nodes[0].raft().bootstrap(member(NodeId(1))).await.unwrap();
    for number in 0..3 {
        write(&group.nodes[0], &format!("a/{number}")).await;
        let stored = super::apply::adapter::stored_state(&*group.nodes[0].store).unwrap().0.map(|id| id.index);
        // openraft's metrics lag slightly behind the log.
        let is_last = move |now: &openraft::RaftMetrics<super::types::Types>| now.last_log_index == stored;
        let metrics = group.nodes[0].raft().openraft().wait(Some(Duration::from_secs(20)));
        metrics.metrics(is_last, "what was answered is applied").await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_log_lost_acknowledged_entries_does_not_start() {
    let mut group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let leader = group.leader(None).await;
    for number in 0..20 {
        write(&group.nodes[leader], &format!("a/{number}")).await;
    }
    group.check_same().await;
    let at = (leader + 1) % 3;
    group.stop(at).await;
    let folder = group.nodes[at].folder.path().to_owned();
    let segment = super::log::file::segment_path(&folder.join("raft/log"), 1);
    let len = std::fs::metadata(&segment).unwrap().len();
    std::fs::File::options().write(true).open(&segment).unwrap().set_len(len - 200).unwrap();
    let node = &group.nodes[at];
    let transport = Arc::new(super::testing::MemTransport::new(node.id, group.wires.clone()));
    let started = super::start(options(node.id, &folder), node.store.clone(), transport, Arc::new(super::NoObserver)).await;
    assert!(matches!(started, Err(StartError::LogTooShort { .. })));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_far_behind_catches_up_from_a_snapshot() {
    let mut group = Group::of_three(StateLocation::Disk, |options| {
        options.snapshot_entries = 100;
        options.log_keep_entries = 10;
        // Concurrent tests may slow down snapshots. Elections are not part of this test.
        options.election_timeout = (Duration::from_secs(3), Duration::from_secs(6));
    })
    .await;
    let leader = group.leader(None).await;
    let away = (leader + 1) % 3;
    group.stop(away).await;
    for number in 0..400 {
        write(&group.nodes[leader], &format!("a/{number}")).await;
    }
    // The log retains entries for a node that stopped recently, and is purged after writes only.
    let is_purged = || group.nodes[leader].raft().openraft().metrics().borrow_watched().purged.is_some_and(|id| id.index > 200);
    let deadline = tokio::time::Instant::now() + Duration::from_secs(20);
    while !is_purged() {
        assert!(tokio::time::Instant::now() < deadline, "the log is not purged");
        write(&group.nodes[leader], "more").await;
    }
    // Longer than the timeout of other messages.
    group.wires.lock().snapshots_take = Duration::from_secs(1);
    group.start(away).await;
    let committed = group.nodes[leader].raft().status().borrow().committed;
    wait_until(&group.nodes[away], |status| status.applied >= committed).await;
    assert!(group.nodes[away].has("a/0") && group.nodes[away].has("a/399"));
    let snapshot_end = group.nodes[away].raft().openraft().get_snapshot().await.unwrap().and_then(|snapshot| snapshot.meta.last_log_id);
    assert!(snapshot_end.is_some_and(|id| id.index > 200), "what it was caught up with it can hand on");
    write(&group.nodes[leader], "b").await;
    group.check_same().await;
    // The installed snapshot is durable, and the node can restart with it.
    group.stop(away).await;
    group.start(away).await;
    write(&group.nodes[leader], "c").await;
    group.check_same().await;
}
