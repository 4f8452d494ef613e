//! Chooses the nodes that `cleanup_dead_servers` removes. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Map, Value};

use coffer_types::{NodeId, Ttl};

/// Result of one health check of a node.
#[derive(Clone, Copy)]
pub(super) struct Observation {
    pub(super) id: NodeId,
    pub(super) is_voter: bool,
    pub(super) is_alive: bool,
}

/// Time for which the active node has seen each node fail. It adds up health checks instead of comparing clocks, so a pause of the whole
/// cluster makes no node dead.
#[derive(Default)]
pub(super) struct DeadServerDetector(BTreeMap<NodeId, Duration>);

impl DeadServerDetector {
    /// Records a health check, which stands for `interval`. Returns a node to remove.
    pub(super) fn observe(&mut self, nodes: &[Observation], interval: Duration, settings: &Map<String, Value>) -> Option<NodeId> {
        let failed = || nodes.iter().filter(|node| !node.is_alive);
        self.0 = failed().map(|node| (node.id, self.0.get(&node.id).copied().unwrap_or_default() + interval)).collect();
        if settings.get("cleanup_dead_servers")? != true {
            return None;
        }
        let threshold = Ttl::parse(settings.get("dead_server_last_contact_threshold")?.as_str()?).ok()?.duration();
        let min_quorum = usize::try_from(settings.get("min_quorum")?.as_u64()?).ok()?;
        let has_spare_voter = nodes.iter().filter(|node| node.is_voter).count() > min_quorum;
        failed().find(|node| self.0[&node.id] > threshold && (has_spare_voter || !node.is_voter)).map(|node| node.id)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Each text is a check, 40 s apart, with a letter for each node: `V` is a voter, `L` a learner, and lower case has failed.
    fn removed(is_enabled: bool, checks: &[&str]) -> Option<u64> {
        let settings = json!({ "cleanup_dead_servers": is_enabled, "dead_server_last_contact_threshold": "1m0s", "min_quorum": 3 });
        let mut detector = DeadServerDetector::default();
        checks.iter().find_map(|check| {
            let node = |(id, letter): (u64, char)| Observation {
                id: NodeId(id),
                is_voter: "Vv".contains(letter),
                is_alive: letter.is_uppercase(),
            };
            let nodes: Vec<_> = (0..).zip(check.chars()).map(node).collect();
            detector.observe(&nodes, Duration::from_secs(40), settings.as_object().unwrap()).map(|id| id.0)
        })
    }

    #[test]
    fn nodes_are_removed_after_the_threshold_down_to_the_minimum_of_voters() {
        assert_eq!(removed(true, &["VVVv", "VVVv"]), Some(3));
        assert_eq!(removed(false, &["VVVv", "VVVv"]), None);
        assert_eq!(removed(true, &["VVVv", "VVVV", "VVVv"]), None);
        assert_eq!(removed(true, &["VVvL", "VVvL"]), None);
        assert_eq!(removed(true, &["VVvl", "VVvl"]), Some(3));
    }
}
