//! A replication set of clusters with one node each.

use std::path::Path;
use std::thread;

use serde_json::json;

use super::performance::{activate, replication_put, start_primary};
use super::{Cluster, dr};

/// Builds a set around the primary of [`start_primary`].
pub struct Set<'s> {
    folder: &'s Path,
    members: Vec<(&'s str, Role<'s>)>,
}

enum Role<'s> {
    Secondary,
    Filtered { denied_path: &'s str },
    DrSecondary,
}

impl<'s> Set<'s> {
    pub fn new(folder: &'s Path) -> Self {
        Self { folder, members: Vec::new() }
    }

    pub fn secondary(self, id: &'s str) -> Self {
        self.member(id, Role::Secondary)
    }

    /// Adds a secondary whose filter denies a new KV mount at `denied_path`.
    pub fn filtered(self, id: &'s str, denied_path: &'s str) -> Self {
        self.member(id, Role::Filtered { denied_path })
    }

    pub fn dr_secondary(self, id: &'s str) -> Self {
        self.member(id, Role::DrSecondary)
    }

    fn member(mut self, id: &'s str, role: Role<'s>) -> Self {
        self.members.push((id, role));
        self
    }

    /// Starts all clusters in parallel, and waits until the members stream. Returns the primary first. Each cluster has its `token`.
    #[track_caller]
    pub fn start<const N: usize>(self) -> [Cluster; N] {
        assert_eq!(N, 1 + self.members.len(), "the set has a primary and its members");
        let mut clusters: Vec<Cluster> = thread::scope(|scope| {
            let mut threads = vec![scope.spawn(|| start_primary(self.folder))];
            threads.extend(self.members.iter().map(|(id, _)| scope.spawn(|| Cluster::start(self.folder, id, 1))));
            threads.into_iter().map(|thread| thread.join().expect("the cluster starts")).collect()
        });
        let (primary, members) = clusters.split_first_mut().unwrap();
        for (member, (id, role)) in members.iter_mut().zip(&self.members) {
            member.token = join(primary, member, id, role);
        }
        clusters.try_into().unwrap_or_else(|_| unreachable!("the length was checked"))
    }
}

/// Activates `member`, and returns a token that is valid there.
fn join(primary: &Cluster, member: &Cluster, id: &str, role: &Role<'_>) -> String {
    let (node, root) = (primary.active(), &primary.root);
    match role {
        Role::Secondary => activate(node, root, member, id),
        Role::Filtered { denied_path } => {
            node.put_ok(&format!("sys/mounts/{}", denied_path.trim_end_matches('/')), root, &json!({"type": "kv"}));
            replication_put(node, root, &format!("primary/paths-filter/{id}"), &json!({"mode": "deny", "paths": denied_path}));
            activate(node, root, member, id)
        }
        Role::DrSecondary => {
            dr::add_dr_secondary(node, root, member, id);
            root.clone()
        }
    }
}
