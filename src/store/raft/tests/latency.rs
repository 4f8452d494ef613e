//! Tests of slow connections, and of the leadership transfer to a node with faster ones.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::Consensus;
use crate::log::hooked_disk::hooked_disk;
use crate::testing::{Group, StateLocation, wait_until, write};

/// Heartbeats may take longer than their interval. If they timed out earlier, none would ever succeed on slow connections, and an idle
/// leader would lose its lease.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_works_if_round_trips_exceed_the_heartbeat_interval() {
    let group = Group::of_three(StateLocation::Memory, |_| {}).await;
    group.wires.lock().all_take = Duration::from_millis(120);
    let leader = group.leader(None).await;
    write(&group.nodes[leader], "a").await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert!(group.nodes[leader].raft().status().borrow().is_leader);
    write(&group.nodes[leader], "b").await;
    group.nodes[leader].raft().read_barrier().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_is_elected_just_below_the_longest_round_trip() {
    let mut group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let old = group.leader(None).await;
    // The limit is five sixths of the shortest election timeout.
    group.wires.lock().all_take = Duration::from_millis(240);
    group.crash(old).await;
    assert_ne!(group.leader(Some(old)).await, old);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_slow_connections_publishes_a_transfer_target() {
    let group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let old = group.leader(None).await;
    assert_eq!(group.nodes[old].raft().status().borrow().transfer_target, None);
    group.slow_down(old);
    wait_until(&group.nodes[old], |status| status.transfer_target.is_some()).await;
    let transfer_target = group.nodes[old].raft().status().borrow().transfer_target;
    group.nodes[old].raft().hand_over().await.unwrap();
    let new = group.leader(None).await;
    assert_eq!(Some(group.nodes[new].id), transfer_target);
    wait_until(&group.nodes[old], |status| status.transfer_target.is_none()).await;
    write(&group.nodes[new], "a").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_disks_cause_no_leadership_transfer() {
    static DELAY_MS: AtomicU64 = AtomicU64::new(0);
    let group = Group::of_three(StateLocation::Memory, |options| {
        options.disk = hooked_disk(|_, _| std::thread::sleep(Duration::from_millis(DELAY_MS.load(Ordering::Relaxed))));
        options.election_timeout = (Duration::from_secs(2), Duration::from_secs(3));
    })
    .await;
    DELAY_MS.store(100, Ordering::Relaxed);
    let leader = &group.nodes[group.leader(None).await];
    // Five seconds: time for several checks of the leader, and a measurement.
    for _ in 0..50 {
        write(leader, "a").await;
        assert_eq!(leader.raft().status().borrow().transfer_target, None);
    }
}

/// The leader's pings time out, and those between the followers don't.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slightly_slower_connections_cause_no_leadership_transfer() {
    let group = Group::of_three(StateLocation::Memory, |options| {
        options.heartbeat_interval = Duration::from_millis(35);
        options.election_timeout = (Duration::from_secs(2), Duration::from_secs(3));
    })
    .await;
    group.wires.lock().all_take = Duration::from_millis(28);
    group.slow_down(group.leader(None).await);
    let leader = &group.nodes[group.leader(None).await];
    let steps = async {
        // A measurement asks two followers. The second one begins after the leader has evaluated the first.
        while group.wires.lock().latency_requests <= 2 {
            tokio::time::sleep(Duration::from_millis(10)).await;
            assert_eq!(leader.raft().status().borrow().transfer_target, None);
        }
    };
    tokio::time::timeout(Duration::from_secs(60), steps).await.unwrap();
}

/// By then, the connections may be fast again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unused_transfer_target_is_published_for_a_limited_time() {
    let group = Group::of_three(StateLocation::Memory, |_| {}).await;
    let leader = group.leader(None).await;
    group.slow_down(leader);
    wait_until(&group.nodes[leader], |status| status.transfer_target.is_some()).await;
    wait_until(&group.nodes[leader], |status| status.transfer_target.is_none() && status.is_leader).await;
}
