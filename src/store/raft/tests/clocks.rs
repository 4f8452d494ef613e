//! Tests of a node that starts with a wrong clock.

use std::sync::Arc;
use std::time::Duration;

use crate::testing::{Group, Node, StateLocation, wait_until};
use crate::{ClockStanding, Consensus, RaftConfig};
use coffer_types::{Clock, NodeId, SystemClock, Timestamp};

struct TwoHoursAhead;

impl Clock for TwoHoursAhead {
    fn now(&self) -> Timestamp {
        Timestamp(SystemClock.now().0 + 7_200_000)
    }
}

fn first_node_is_ahead(config: &mut RaftConfig) {
    if config.node_id == NodeId(1) {
        config.clock = Arc::new(TwoHoursAhead);
    }
}

async fn wait_for_standing(node: &Node, standing: ClockStanding) {
    let reached = async {
        while node.raft().clock_standing() != standing {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), reached).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_a_wrong_clock_names_a_successor_and_doubts_its_time_without_a_majority() {
    let mut group = Group::of_three(StateLocation::Memory, first_node_is_ahead).await;
    wait_for_standing(&group.nodes[0], ClockStanding::Outvoted).await;
    wait_for_standing(&group.nodes[1], ClockStanding::Agreed).await;
    let skew_ms = group.nodes[0].raft().echoes()[&NodeId(2)].skew_ms;
    assert!(skew_ms.abs_diff(-7_200_000) < 10_000, "{skew_ms}");
    wait_until(&group.nodes[0], |status| !status.is_leader || status.transfer_target.is_some()).await;

    group.stop(2).await;
    wait_for_standing(&group.nodes[0], ClockStanding::Disputed).await;
    wait_until(&group.nodes[0], |status| status.transfer_target.is_none()).await;
}
