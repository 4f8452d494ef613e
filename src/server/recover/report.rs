//! Report before a recovery: the state of the node, the members that are dropped, and what may be lost.

use std::fmt;
use std::path::Path;

use coffer_raft::{Peer, StoppedNodeState};
use coffer_types::{Index, NodeId, Term};

/// A stopped node, and the nodes to compare it with.
pub struct RecoveryReport<'f> {
    pub me: NodeId,
    pub name: &'f str,
    pub folder: &'f Path,
    pub remains: &'f StoppedNodeState,
    /// Other remaining nodes, with the last entry of each.
    pub others: &'f [(String, (Term, Index))],
    /// Members that will be removed but still respond.
    pub answering: Vec<NodeId>,
}

impl RecoveryReport<'_> {
    /// Reports whether the node is the only member already.
    pub fn is_alone(&self) -> bool {
        matches!(&self.remains.members[..], [Peer { id, is_voter: true, .. }] if *id == self.me)
    }

    fn fate(&self, peer: &Peer) -> &'static str {
        match peer.id == self.me {
            true => "becomes the only member",
            false if self.answering.contains(&peer.id) => {
                "is removed, but RESPONDS: stop this node first, or check whether the cluster is really lost"
            }
            false => "is removed",
        }
    }
}

impl fmt::Display for RecoveryReport<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (term, last) = self.remains.last;
        writeln!(f, "Node          {} in {}", self.name, self.folder.display())?;
        writeln!(f, "Last entry    {} of term {}", last.0, term.0)?;
        writeln!(f, "Committed     {}\n", self.remains.committed.0)?;
        let mut members: Vec<&Peer> = self.remains.members.iter().collect();
        members.sort_by_key(|peer| &peer.member.name);
        let names = members.iter().map(|peer| peer.member.name.len()).max().unwrap_or(0);
        let addrs = members.iter().map(|peer| peer.member.cluster_addr.len()).max().unwrap_or(0);
        for peer in members {
            writeln!(f, "{:names$}    {:addrs$}    {}", peer.member.name, peer.member.cluster_addr, self.fate(peer))?;
        }
        if self.is_alone() {
            return Ok(());
        }
        writeln!(f, "\nThis node lacks writes after entry {}. If the other nodes acknowledged any, recovery loses them.", last.0)?;
        for (name, (term, index)) in self.others {
            let verdict = match (*term, *index).cmp(&self.remains.last) {
                std::cmp::Ordering::Greater => "NEWER than this node's: recover that node instead",
                std::cmp::Ordering::Equal => "the same as this node's",
                std::cmp::Ordering::Less => "older than this node's",
            };
            writeln!(f, "{name}: last entry {} of term {}, {verdict}.", index.0, term.0)?;
        }
        if self.others.is_empty() {
            write!(
                f,
                "If other nodes remain, recover the one whose last entry has the highest term, and among those the highest index: use \
                 -dry-run on each node, or -compare."
            )?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_raft::Member;

    #[test]
    fn the_report_names_nodes_with_newer_data_and_running_nodes() {
        let peer = |name: &str| {
            let member =
                Member { name: name.to_owned(), cluster_addr: format!("{name}:8201"), api_addr: String::new(), ..Default::default() };
            Peer { id: NodeId::of_name(name), member, is_voter: true }
        };
        let remains = StoppedNodeState { last: (Term(7), Index(40)), committed: Index(39), members: vec![peer("a"), peer("b"), peer("c")] };
        let others = [("b".to_owned(), (Term(7), Index(41))), ("c".to_owned(), (Term(6), Index(50)))];
        let report = RecoveryReport {
            me: NodeId::of_name("a"),
            name: "a",
            folder: Path::new("/data"),
            remains: &remains,
            others: &others,
            answering: vec![NodeId::of_name("c")],
        };
        let text = report.to_string();
        for part in [
            "Node          a in /data\nLast entry    40 of term 7\nCommitted     39\n",
            "a    a:8201    becomes the only member\nb    b:8201    is removed\nc    c:8201    is removed, but RESPONDS",
            "lacks writes after entry 40",
            "b: last entry 41 of term 7, NEWER",
            "c: last entry 50 of term 6, older",
        ] {
            assert!(text.contains(part), "{text}");
        }
        assert!(!report.is_alone());
        let alone = StoppedNodeState { members: vec![peer("a")], ..remains.clone() };
        assert!(RecoveryReport { remains: &alone, ..report }.is_alone());
    }
}
