//! Catch-up of a new node: until its log has all entries that the leader had applied when the node joined, the node starts no election,
//! and votes only for candidates that have them.
//!
//! The id of a node is a hash of its name, so a node that lost its data returns with the same id. The old entries that it receives contain
//! memberships in which that id votes, possibly as the only voter. openraft would elect the node at once, and the node would acknowledge
//! writes without the group.
//!
//! Not here: removal of the former voter before the node joins (`core::node::seal::join`).

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;

use crate::apply::adapter::StateMachine;
use crate::log::LogControl;
use crate::network::wire::encode;
use crate::types::{LogId, Types, Vote};
use coffer_files::Access;

/// Exists once a leader has contacted this node. Contains the commit index that it sent then, or `null` while that is unknown.
const FILE: &str = "catch-up.json";

/// Progress of this node.
pub struct CatchUp {
    folder: PathBuf,
    log: LogControl,
    progress: Mutex<Progress>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Progress {
    /// No leader has contacted this node. It belongs to no group, unless it starts one.
    Empty,
    /// The node needs all entries up to this one. `None` while no leader has reported it.
    Joining(Option<LogId>),
    Complete,
}

impl CatchUp {
    /// Reads the stored progress.
    ///
    /// # Errors
    /// If the file can't be read.
    pub fn load(folder: &Path, log: LogControl) -> io::Result<Self> {
        let progress = match fs::read(folder.join(FILE)) {
            Ok(text) => Progress::Joining(serde_json::from_slice(&text)?),
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Err(_) if log.last().is_none() => Progress::Empty,
            Err(_) => Progress::Complete,
        };
        Ok(Self { folder: folder.to_owned(), log, progress: Mutex::new(progress) })
    }

    /// Removes the stored progress: the group continues with the entries of this node.
    ///
    /// # Errors
    /// If the file can't be removed.
    pub fn remove(folder: &Path) -> io::Result<()> {
        match fs::remove_file(folder.join(FILE)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Records a message from the leader that `vote` names, before openraft receives it.
    ///
    /// # Errors
    /// If the progress can't be stored. Then the message must be rejected.
    pub fn contacted(&self, vote: &Vote, committed: Option<LogId>) -> io::Result<()> {
        let mut progress = self.progress.lock();
        match *progress {
            Progress::Joining(None) => {}
            Progress::Empty if self.log.last().is_none() => {}
            _ => return Ok(()),
        }
        // A new leader doesn't know which earlier entries are committed until it has committed one of its own term.
        let upto = committed.filter(|id| *id.leader_id == vote.leader_id.term);
        if *progress != Progress::Joining(upto) {
            coffer_files::replace(&self.folder.join(FILE), &encode(&upto), Access::default())?;
            *progress = Progress::Joining(upto);
        }
        Ok(())
    }

    /// Reports whether the entries up to `last` are all that this node needs.
    pub fn is_covered_by(&self, last: Option<LogId>) -> bool {
        match *self.progress.lock() {
            Progress::Empty => last.is_some(),
            Progress::Joining(upto) => upto.is_some() && last >= upto,
            Progress::Complete => true,
        }
    }

    /// Reports whether this node may start elections.
    pub fn is_complete(&self) -> bool {
        self.is_covered_by(self.log.last())
    }

    /// Reports whether this node may vote for a candidate whose log ends with `last`. The vote of a node that still catches up can be
    /// needed for a majority.
    pub fn may_elect(&self, last: Option<LogId>) -> bool {
        let is_empty = *self.progress.lock() == Progress::Empty;
        self.is_complete() || (!is_empty && self.is_covered_by(last))
    }

    /// Waits until this node may start elections, or Raft has stopped.
    pub async fn completed(&self, raft: &openraft::Raft<Types, StateMachine>) {
        let mut changes = raft.metrics();
        while !self.is_complete() && changes.changed().await.is_ok() {}
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use futures::future::join_all;

    use super::*;
    use crate::Consensus;
    use crate::log;
    use crate::log::disk::{LogFileSystem, SystemDisk};
    use crate::testing::{Group, Node, StateLocation, member, wait_until, write};
    use crate::types::log_id;
    use coffer_types::NodeId;

    #[tokio::test]
    async fn a_new_node_votes_only_for_candidates_with_the_entries_that_were_committed_when_it_joined() {
        let folder = tempfile::tempdir().unwrap();
        let store = log::open(&(Arc::new(SystemDisk) as Arc<dyn LogFileSystem>), folder.path(), None).unwrap();
        let load = || CatchUp::load(folder.path(), store.control()).unwrap();
        let (catch_up, leader) = (load(), Vote::new_committed(3, 1));
        let votes =
            |catch_up: &CatchUp| [log_id(2, 99), log_id(3, 9), log_id(3, 10), log_id(4, 11)].map(|last| catch_up.may_elect(Some(last)));
        assert_eq!(votes(&catch_up), [false; 4], "it belongs to no group");
        for early in [None, Some(log_id(2, 8))] {
            catch_up.contacted(&leader, early).unwrap();
            assert_eq!(votes(&catch_up), [false; 4], "the leader may not know all committed entries yet");
        }
        assert_eq!(votes(&load()), [false; 4]);
        catch_up.contacted(&leader, Some(log_id(3, 10))).unwrap();
        catch_up.contacted(&leader, Some(log_id(3, 20))).unwrap();
        assert_eq!(votes(&catch_up), [false, false, true, true]);
        assert_eq!(votes(&load()), [false, false, true, true], "it is stored");
        assert!(!catch_up.is_complete());
        store.control().stop().await;
    }

    fn last_index(node: &Node) -> u64 {
        node.raft().openraft().metrics().borrow_watched().last_log_index.unwrap_or(0)
    }

    /// Checks that a node without connections doesn't lead: it must not elect itself.
    async fn check_follows(node: &Node) {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let status = node.raft().status().borrow().clone();
        assert!(!status.is_leader, "{status:?}");
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_node_that_lost_its_data_elects_nobody_while_it_receives_old_entries() {
        let mut group = Group { wires: Default::default(), nodes: Vec::new(), tune: |_| {} };
        group.add_node(NodeId(1), StateLocation::Disk).await;
        group.nodes[0].raft().bootstrap(member(NodeId(1))).await.unwrap();
        // More entries than one message has, so that the node receives some of them as the only voter.
        join_all((0..1_000).map(async |n| write(&group.nodes[0], &format!("alone-{n}")).await)).await;
        for number in 2..=3 {
            group.add_node(NodeId(number), StateLocation::Disk).await;
            group.nodes[0].raft().add_peer(NodeId(number), member(NodeId(number)), true).await.unwrap();
        }
        wait_until(&group.nodes[0], |status| status.peers.iter().filter(|peer| peer.is_voter).count() == 3).await;
        group.nodes[0].raft().hand_over().await.unwrap();
        let leader = group.leader(None).await;
        group.nodes[leader].raft().remove_peer(NodeId(1)).await.unwrap();
        group.stop(0).await;
        group.nodes.remove(0);

        group.wires.lock().all_take = Duration::from_millis(30);
        group.add_node(NodeId(1), StateLocation::Disk).await;
        let leader = leader - 1;
        let term = group.nodes[leader].raft().status().borrow().term;
        group.nodes[leader].raft().add_peer(NodeId(1), member(NodeId(1)), true).await.unwrap();
        while last_index(&group.nodes[2]) == 0 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        group.cut(2, true);
        assert!(last_index(&group.nodes[2]) < 1_000, "it has received some of the entries");
        check_follows(&group.nodes[2]).await;
        group.stop(2).await;
        group.start(2).await;
        check_follows(&group.nodes[2]).await;
        assert!(!group.nodes[2].raft().status().borrow().is_removed);

        group.cut(2, false);
        group.wires.lock().all_take = Duration::ZERO;
        wait_until(&group.nodes[2], |status| status.peers.iter().filter(|peer| peer.is_voter).count() == 3).await;
        write(&group.nodes[leader], "together").await;
        group.check_same().await;
        assert_eq!(group.nodes[leader].raft().status().borrow().term, term, "nobody else was elected");
        for at in 0..3 {
            group.stop(at).await;
        }
    }
}
