//! Recovery from quorum loss: adds an entry to the log of a remaining node that names the members with which the group continues.
//!
//! No majority agreed on that entry, so it begins a new [`epoch`]: old nodes that return can't lead the recovered ones, nor vote for them
//! (`receiver`). `peers.json` contains the new members until the recovery is done, so that the next start completes an interrupted one. Not
//! here: the format of that file (`peers_file`), the operator's confirmation (`server`).

pub(crate) mod epoch;
pub(crate) mod fence;
pub(crate) mod peers_file;
pub(crate) mod unrecovered_writes;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::Path;
use std::pin::pin;

use futures::StreamExt;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{EntryPayload, RaftLogReader};

use super::apply::adapter::stored_state;
use super::log::{self, LOG, LogStore};
use super::types::{Entry, LogId, MemberInfo, Membership, Vote, log_id};
use super::{Peer, RaftConfig, StartError};
use crate::log::file::unsupported_format;
use crate::membership::catch_up::CatchUp;
use coffer_files::{Access, sync_folder};
use coffer_pool::run_blocking;
use coffer_storage::StateStore;
use coffer_types::{Index, NodeId, Term};
use peers_file::FILE;
use unrecovered_writes::add_recovery_point;

/// Log state and membership of a stopped node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoppedNodeState {
    /// The last entry of the log. Of two nodes of a group, the one with the greater last entry has every acknowledged write that the other
    /// has.
    pub last: (Term, Index),
    /// The last entry that the node knows to be committed.
    pub committed: Index,
    /// The members of the group, from the last membership in the log.
    pub members: Vec<Peer>,
}

/// The log of a stopped node, with the positions that follow from the log and the state.
struct StoppedNodeLog {
    log: LogStore,
    last: LogId,
    committed: Option<LogId>,
    membership: Membership,
}

/// Inspects a stopped node. Changes nothing, except for what every start cleans up.
///
/// # Errors
/// If the data can't be read, or there is none.
pub async fn inspect(options: &RaftConfig, store: &dyn StateStore) -> Result<StoppedNodeState, StartError> {
    let stopped = StoppedNodeLog::open(options, store).await?;
    stopped.log.control().stop().await;
    let place = |id: LogId| (Term(*id.leader_id), Index(id.index));
    let committed = stopped.committed.map_or(Index(0), |id| Index(id.index));
    Ok(StoppedNodeState { last: place(stopped.last), committed, members: peers_of(&stopped.membership) })
}

/// Makes a stopped node the only member of its group.
///
/// # Errors
/// If the node is no member, or its folder can't be written.
pub async fn recover_as_only_member(options: &RaftConfig, store: &dyn StateStore) -> Result<(), StartError> {
    let members = inspect(options, store).await?.members;
    let me = members.into_iter().find(|peer| peer.id == options.node_id);
    let me = me.ok_or_else(|| StartError::Members("this node is not a member of the cluster in its log".to_owned()))?;
    let new_members = peers_file::write(&[Peer { is_voter: true, ..me }]);
    write_whole(&options.folder, &new_members).map_err(|source| StartError::Io { action: "write peers.json", source })?;
    apply_peers_file(options, store).await.map(drop)
}

/// Applies `peers.json`, if it exists, and removes it. Returns the new members.
///
/// # Errors
/// If the group couldn't continue with these members. Nothing has changed then.
pub(super) async fn apply_peers_file(options: &RaftConfig, store: &dyn StateStore) -> Result<Option<Vec<Peer>>, StartError> {
    let io = |action: &'static str| move |source: io::Error| StartError::Io { action, source };
    let file = options.folder.join(FILE);
    let text = match fs::read(&file) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(io("read peers.json")(error)),
    };
    let mut stopped = StoppedNodeLog::open(options, store).await?;
    let members = peers_of(&stopped.membership);
    let new_members = peers_file::read(&text, options.node_id, &members);
    let new_members = new_members.map_err(|why| StartError::Members(format!("{}: {why}", file.display())));
    // The members in the log of a node that was still joining may be those of an earlier time.
    let has_joined = CatchUp::load(&options.folder, stopped.log.control()).is_ok_and(|catch_up| catch_up.is_complete());
    let recovered = match &new_members {
        // The recovery was done, and the process stopped before it removed the file.
        Ok(peers) if *peers == members && !is_halfway(&stopped.membership) && has_joined => Ok(()),
        Ok(peers) => stopped.recover(options, peers).await.map_err(io("write the raft log")),
        Err(_) => Ok(()),
    };
    // Also syncs the log.
    stopped.log.control().stop().await;
    let peers = new_members?;
    recovered?;
    CatchUp::remove(&options.folder).map_err(io("remove the progress of joining"))?;
    fs::remove_file(&file).and_then(|()| sync_folder(&options.folder)).map_err(io("remove peers.json"))?;
    Ok(Some(peers))
}

impl StoppedNodeLog {
    async fn open(options: &RaftConfig, store: &dyn StateStore) -> Result<Self, StartError> {
        let io = |action: &'static str| move |source: io::Error| StartError::Io { action, source };
        let (applied, mut membership) = stored_state(store).map_err(io("read the last applied entry"))?;
        let (folder, disk) = (options.folder.clone(), options.disk.clone());
        let opened = run_blocking(move || match unsupported_format(&*disk, &folder.join(LOG)).map_err(io("open the raft log"))? {
            Some(found) => Err(StartError::Format { found }),
            None => log::open(&disk, &folder, applied),
        });
        let mut log = opened.await.map_err(|error| StartError::Raft(error.to_string()))??;
        let read = async {
            let state = log.get_log_state().await?;
            let committed = log.read_committed().await?.max(applied);
            let mut reader = log.get_log_reader().await;
            let mut entries = pin!(reader.entries_stream(applied.map_or(0, |id| id.index + 1)..).await);
            while let Some(entry) = entries.next().await {
                let entry = entry?;
                if let EntryPayload::Membership(members) = entry.payload {
                    membership = Membership::new(Some(entry.log_id), members);
                }
            }
            Ok::<_, io::Error>((state.last_log_id.max(applied), committed))
        };
        match read.await.map_err(io("read the raft log")) {
            Ok((Some(last), committed)) if membership.log_id().is_some() => Ok(Self { log, last, committed, membership }),
            found => {
                log.control().stop().await;
                found.and(Err(StartError::Members("this node has no cluster data".to_owned())))
            }
        }
    }

    /// Appends the entry that recovers the group. The vote is stored first: a leader's term is never below that of its last entry.
    async fn recover(&mut self, options: &RaftConfig, peers: &[Peer]) -> io::Result<()> {
        // The own vote is from an interrupted recovery, or from an election in the epoch of the last entry.
        let led = self.log.control().vote().filter(|vote| vote.leader_id.voted_for != options.node_id.0);
        let (term, voted) = epoch::next(*self.last.leader_id, led.map_or(0, |vote| vote.leader_id.term));
        add_recovery_point(&options.folder, epoch::of(term), self.last)?;
        let voters: BTreeSet<u64> = peers.iter().filter(|peer| peer.is_voter).map(|peer| peer.id.0).collect();
        let seat = |peer: &Peer| (peer.id.0, MemberInfo { member: peer.member.clone(), wants_vote: peer.is_voter });
        let seats: BTreeMap<u64, MemberInfo> = peers.iter().map(seat).collect();
        let members = openraft::Membership::new(vec![voters], seats).map_err(io::Error::other)?;
        if self.log.get_log_state().await?.last_log_id < Some(self.last) {
            // A snapshot was installed that the log doesn't reach.
            self.log.purge(self.last).await?;
        }
        if self.log.control().vote().is_none_or(|vote| vote.leader_id.term < voted) {
            self.log.save_vote(&Vote::new(voted, options.node_id.0)).await?;
        }
        let entry = Entry { log_id: log_id(term, self.last.index + 1), payload: EntryPayload::Membership(members) };
        self.log.append([entry], IOFlushed::noop()).await
    }
}

fn is_halfway(membership: &Membership) -> bool {
    membership.membership().get_joint_config().len() > 1
}

/// Returns the members, in order of their ids.
fn peers_of(membership: &Membership) -> Vec<Peer> {
    let voters: BTreeSet<u64> = membership.membership().voter_ids().collect();
    let peer = |(id, seat): (&u64, &MemberInfo)| Peer { id: NodeId(*id), member: seat.member.clone(), is_voter: voters.contains(id) };
    membership.membership().nodes().map(peer).collect()
}

/// Writes `peers.json`. A crash leaves the complete file or none.
fn write_whole(folder: &Path, bytes: &[u8]) -> io::Result<()> {
    coffer_files::replace(&folder.join(FILE), bytes, Access::default())
}

#[cfg(test)]
mod tests {
    use super::super::Consensus;
    use super::super::testing::{Group, StateLocation, options, wait_until, write};
    use super::*;

    fn options_of(group: &Group, at: usize) -> RaftConfig {
        options(group.nodes[at].id, group.nodes[at].folder.path())
    }

    /// Creates a group of three nodes with some writes, and stops it. Returns the state of the first node.
    async fn stopped() -> (Group, StoppedNodeState) {
        let mut group = Group::of_three(StateLocation::Disk, |_| {}).await;
        let leader = group.leader(None).await;
        write(&group.nodes[leader], "before").await;
        group.check_same().await;
        for at in 0..3 {
            group.stop(at).await;
        }
        let remains = inspect(&options_of(&group, 0), &*group.nodes[0].store).await.unwrap();
        (group, remains)
    }

    /// Stops all nodes. Restarted nodes read their logs from files, which are deleted with the group.
    async fn stop_all(mut group: Group) {
        for at in 0..group.nodes.len() {
            if group.nodes[at].raft.is_some() {
                group.stop(at).await;
            }
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn after_a_recovery_old_nodes_cannot_rejoin() {
        let (mut group, remains) = stopped().await;
        assert_eq!(remains.members.len(), 3);
        assert!(remains.last.1 >= remains.committed && remains.committed > Index(0));
        recover_as_only_member(&options_of(&group, 0), &*group.nodes[0].store).await.unwrap();
        group.start(0).await;
        wait_until(&group.nodes[0], |status| status.is_leader && status.peers.len() == 1).await;
        assert!(group.nodes[0].has("before"));
        write(&group.nodes[0], "alone").await;

        // Together they have a majority of the members that they know.
        group.start(1).await;
        group.start(2).await;
        for node in &group.nodes[1..] {
            wait_until(node, |status| status.is_removed).await;
        }
        write(&group.nodes[0], "undisturbed").await;
        let status = group.nodes[0].raft().status().borrow().clone();
        assert!(status.is_leader && !group.nodes[1].has("undisturbed"), "{status:?}");
        stop_all(group).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn old_nodes_count_writes_that_the_recovered_group_lacks() {
        let (mut group, _) = stopped().await;
        recover_as_only_member(&options_of(&group, 0), &*group.nodes[0].store).await.unwrap();
        // The recovered node is down, and the others have a majority of the members that they know.
        group.start(1).await;
        group.start(2).await;
        let leader = group.leader(None).await;
        for n in 0..7 {
            write(&group.nodes[leader], &format!("later-{n}")).await;
        }
        group.check_same().await;
        group.start(0).await;
        let has_counted = async |node: &super::super::testing::Node| {
            while node.raft().unrecovered_writes().is_none() {
                tokio::time::sleep(std::time::Duration::from_millis(10)).await;
            }
            node.raft().unrecovered_writes()
        };
        for (at, node) in group.nodes.iter().enumerate().skip(1) {
            let counted = tokio::time::timeout(std::time::Duration::from_secs(20), has_counted(node)).await;
            assert_eq!(counted, Ok(Some(7)), "node {at}");
        }
        assert_eq!(group.nodes[0].raft().unrecovered_writes(), None);
        group.stop(1).await;
        group.start(1).await;
        assert_eq!(group.nodes[1].raft().unrecovered_writes(), Some(7), "it is stored");
        assert!(group.nodes[1].has("later-6"), "the writes are kept");
        stop_all(group).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn an_interrupted_recovery_is_completed_once() {
        let (mut group, before) = stopped().await;
        let (options, store) = (options_of(&group, 0), group.nodes[0].store.clone());
        let me = before.members.iter().find(|peer| peer.id == options.node_id).unwrap().clone();
        let expected = peers_file::write(&[me]);
        // The vote was saved, and the entry was not.
        let stopped = StoppedNodeLog::open(&options, &*store).await.unwrap();
        let mut log = stopped.log;
        log.save_vote(&Vote::new(epoch::next(before.last.0.0, 0).1, options.node_id.0)).await.unwrap();
        log.control().stop().await;
        for _ in 0..2 {
            // The second time, the file was left after the recovery.
            write_whole(&options.folder, &expected).unwrap();
            assert_eq!(apply_peers_file(&options, &*store).await.unwrap().unwrap().len(), 1);
            let after = inspect(&options, &*store).await.unwrap();
            assert_eq!((after.last.1, epoch::of(after.last.0.0)), (Index(before.last.1.0 + 1), 1));
        }
        assert_eq!(apply_peers_file(&options, &*store).await.unwrap(), None);
        group.start(0).await;
        wait_until(&group.nodes[0], |status| status.is_leader && status.peers.len() == 1).await;
        stop_all(group).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_node_that_was_still_joining_recovers_in_a_new_epoch() {
        let (mut group, before) = stopped().await;
        let (options, store) = (options_of(&group, 0), group.nodes[0].store.clone());
        // The log ends in epoch 0, and the leader is of epoch 1. The second time, this node is the only member in its log already.
        let mut leads = epoch::next(before.last.0.0, 0).1;
        for expected in [2, 3] {
            let mut log = StoppedNodeLog::open(&options, &*store).await.unwrap().log;
            log.save_vote(&Vote::new_committed(leads, 9)).await.unwrap();
            let catch_up = serde_json::to_vec(&log_id(leads, 9_999)).unwrap();
            std::fs::write(options.folder.join("catch-up.json"), catch_up).unwrap();
            log.control().stop().await;
            recover_as_only_member(&options, &*store).await.unwrap();
            let last = inspect(&options, &*store).await.unwrap().last;
            assert_eq!(epoch::of(last.0.0), expected);
            leads = last.0.0 + 1;
        }
        group.start(0).await;
        wait_until(&group.nodes[0], |status| status.is_leader && status.peers.len() == 1).await;
        stop_all(group).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn two_of_three_nodes_recover_with_the_same_file() {
        let (mut group, before) = stopped().await;
        let left: Vec<Peer> = before.members.iter().filter(|peer| peer.id != group.nodes[2].id).cloned().collect();
        for at in 0..2 {
            write_whole(&options_of(&group, at).folder, &peers_file::write(&left)).unwrap();
            group.start(at).await;
        }
        let leader = group.leader(None).await;
        write(&group.nodes[leader], "after").await;
        group.check_same().await;
        assert_eq!(group.nodes[leader].raft().status().borrow().peers.len(), 2);
        stop_all(group).await;
    }
}
