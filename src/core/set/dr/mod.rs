//! Disaster recovery (DR) replication: what performance replication doesn't have.
//!
//! A DR secondary is a complete copy of a cluster and serves no clients. Its promotion takes over the role of that cluster, so performance
//! secondaries follow the promoted cluster from the same position. The replaced cluster rejects all writes, and can become a DR secondary.
//!
//! Not here: the copied rows and what a DR secondary may write (`state_machine::dr`), operation tokens (`node::seal`).

pub mod operation_token;
pub mod token_expiry;

use crate::set::site::cannot;
use coffer_sdk::{EngineError, Operation};
use coffer_types::Generation;

const PATH_DISABLED: &str = "path disabled in replication DR secondary mode";

/// The error of a path that a DR secondary doesn't serve. Vault's clients know the text; other calls of replication get a hint.
pub fn path_disabled(path: &str) -> EngineError {
    let is_role = path.starts_with("sys/replication/");
    let hint = if is_role { ": use sys/replication/dr/secondary/promote or sys/replication/dr/secondary/disable first" } else { "" };
    cannot(&format!("{PATH_DISABLED}{hint}"))
}

/// Reports whether a DR secondary serves `operation` at `path`.
pub fn is_served(operation: Operation, path: &str) -> bool {
    let below = path.strip_prefix("sys/replication/").unwrap_or_default();
    let is_status = matches!(below, "status" | "performance/status" | "dr/status" | "topology") || path == "sys/health/report";
    let is_operation = below == "dr/switchover" || below.strip_prefix("dr/secondary/").is_some_and(|operation| operation != "enable");
    let is_raft = path.strip_prefix("sys/storage/raft/").is_some_and(|below| is_raft_operation(operation, below));
    is_status || is_operation || is_raft || is_scrape(operation, path)
}

/// Reports whether a request reads the metrics of a node.
fn is_scrape(operation: Operation, path: &str) -> bool {
    (operation, path) == (Operation::Read, "sys/metrics")
}

/// The error of a cluster that its DR secondary has replaced in the generation `by`.
pub fn replaced(by: Generation) -> EngineError {
    EngineError::Unavailable(format!(
        "this primary was replaced: generation {by} took over. It serves no clients, because its tokens and secrets may be outdated. Use the \
         cluster that sys/replication/dr/status names"
    ))
}

/// Reports whether a replaced DR primary serves `path`: operators need it to demote the cluster, or to watch it.
pub fn is_served_when_replaced(path: &str) -> bool {
    let needed = ["sys/replication/", "sys/storage/raft/", "sys/internal/ui/resultant-acl", "sys/capabilities-self"];
    needed.iter().any(|prefix| path.starts_with(prefix))
        || matches!(path, "sys/seal" | "sys/step-down" | "sys/ha-status" | "sys/health/report" | "sys/metrics")
}

/// Operations on the nodes of a DR secondary. It saves snapshots, but restores none.
fn is_raft_operation(operation: Operation, path: &str) -> bool {
    let is_of_nodes = matches!(path, "configuration" | "remove-peer" | "autopilot/state" | "autopilot/configuration");
    let is_setup = path.starts_with("bootstrap/") || path.starts_with("snapshot-auto/credentials/");
    is_of_nodes || is_setup || (operation, path) == (Operation::Read, "snapshot")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dr_secondary_serves_its_operations_and_nothing_else() {
        use Operation::{Read, Update};
        for (operation, path) in [
            (Read, "sys/replication/status"),
            (Read, "sys/replication/dr/status"),
            (Update, "sys/replication/dr/secondary/promote"),
            (Update, "sys/replication/dr/secondary/generate-operation-token/attempt"),
            (Update, "sys/storage/raft/remove-peer"),
            (Read, "sys/storage/raft/snapshot"),
            (Read, "sys/metrics"),
        ] {
            assert!(is_served(operation, path), "{path}");
        }
        for (operation, path) in [
            (Read, "sys/mounts"),
            (Read, "secret/x"),
            (Update, "sys/replication/dr/secondary/enable"),
            (Update, "sys/replication/dr/primary/enable"),
            (Update, "sys/generate-root"),
            (Update, "sys/storage/raft/snapshot"),
            (Update, "sys/storage/raft/snapshot-force"),
        ] {
            assert!(!is_served(operation, path), "{path}");
        }
    }
}
