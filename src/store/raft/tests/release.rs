//! Tests of the floor: nodes of other releases in the group.

use std::time::Duration;

use bytes::Bytes;
use openraft::raft::VoteRequest;

use crate::Consensus;
use crate::network::transport::RaftRpc;
use crate::network::wire::encode;
use crate::testing::{Group, StateLocation, wait_until, write};
use crate::types::{Types, Vote, log_id};
use coffer_state_machine::{Batch, Command, Op};
use coffer_types::release::{NAMES, upgraded_row};

/// Restarts a follower that has reported `before` with `names`. Returns whether it then gets entries and votes.
async fn returns_with(before: &'static [&'static str], names: &'static [&'static str], is_upgraded: bool) -> bool {
    let mut group = Group { wires: Default::default(), nodes: Vec::new(), tune: |_| {} };
    group.wires.lock().releases.insert(coffer_types::NodeId(3), before);
    group.form(StateLocation::Disk).await;
    let (leader, returning) = (group.leader(None).await, 2);
    assert_ne!(leader, returning);
    group.stop(returning).await;
    if is_upgraded {
        let ops = vec![Op::Put { key: upgraded_row(), value: Bytes::from_static(b"true") }];
        group.nodes[leader].raft().propose(&Command::Write(Batch { ops, ..Batch::default() })).await.unwrap();
    }
    write(&group.nodes[leader], "missed").await;
    tokio::time::sleep(Duration::from_millis(200)).await;
    group.wires.lock().releases.insert(group.nodes[returning].id, names);
    group.start(returning).await;

    let request = VoteRequest::<Types> { vote: Vote::new(9, 3), last_log_id: Some(log_id(8, 99)), leadership_transfer_from: None };
    let is_admitted = match group.nodes[leader].raft().receiver().call(RaftRpc::PreVote, encode(&request)).await {
        Ok(_) => true,
        Err(reason) => {
            assert!(reason.contains("node \"node-3\" runs") && reason.contains("upgrade"), "{reason}");
            tokio::time::sleep(Duration::from_secs(1)).await;
            assert!(!group.nodes[returning].has("missed"));
            write(&group.nodes[leader], "without it").await;
            group.wires.lock().releases.clear();
            false
        }
    };
    wait_until(&group.nodes[returning], |status| status.leader.is_some()).await;
    group.check_same().await;
    is_admitted
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_below_the_floor_gets_no_entries_and_no_votes_until_it_is_upgraded() {
    for before in [&NAMES[..], &NAMES[1..]] {
        assert!(!returns_with(before, &NAMES[2..], false).await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_previous_release_is_a_member_until_the_upgrade_is_finished() {
    assert!(returns_with(&NAMES[1..], &NAMES[1..], false).await);
    assert!(!returns_with(&NAMES[1..], &NAMES[1..], true).await);
}
