//! Trial of an audit device before it is enabled: on each node of this cluster, because any of them can become active, and on each secondary
//! if the device is shared. A node whose only device fails rejects all requests.
//!
//! Not here: enabling the device (`api::audit`), calls to other nodes and clusters (`cluster`, `set`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;

use super::table::{AuditRow, AuditTable};
use super::watch::TestEvent;
use crate::base::NodeContext;
use crate::set::{Replication, Upstream};
use coffer_sdk::EngineError;
use coffer_shipping::{AuditProbe, AuditReport, AuditTrial, AuditTrialResult};
use coffer_types::Scope;

/// Time limit for the response of a node: longer than its own limit for a hanging disk.
const NODE_MAX: Duration = Duration::from_secs(4);

/// Runs trials on all nodes.
#[derive(Clone)]
pub struct AuditTrials {
    /// Node context, for the members of this cluster.
    pub context: Arc<NodeContext>,
    /// Device table, for trials on this node.
    pub table: Arc<AuditTable>,
    /// Client for other nodes.
    pub upstream: Arc<dyn Upstream>,
    /// Client for secondaries.
    pub replication: Arc<Replication>,
}

impl AuditTrials {
    /// Tries a device on this node.
    pub async fn here(&self, kind: String, options: BTreeMap<String, String>) -> AuditTrialResult {
        let row = AuditRow { kind, description: String::new(), options, salt: hex::encode([0; 32]) };
        match self.table.test(&row, &TestEvent::own().event(self.context.now())).await {
            Ok(()) => AuditTrialResult::Works,
            Err(problem) => AuditTrialResult::Fails(problem.to_string()),
        }
    }

    /// Tries a device on all other nodes of this cluster.
    async fn on_others(&self, kind: &str, options: &BTreeMap<String, String>) -> BTreeMap<String, AuditTrialResult> {
        let raft = self.context.raft.status().borrow().clone();
        let others = raft.peers.into_iter().filter(|peer| peer.id != raft.id);
        let answers = others.map(async |peer| {
            let asked = timeout(NODE_MAX, self.upstream.try_audit(&peer.member, kind, options)).await;
            let answer = asked.unwrap_or_else(|_| AuditTrialResult::Unknown("no response in time".to_owned()));
            (format!("node {}", peer.member.name), answer)
        });
        join_all(answers).await.into_iter().collect()
    }

    /// Tries the device of `row`, which works on this node, on all other nodes and secondaries. Returns a warning with the names of those
    /// that could not be reached, if any.
    ///
    /// # Errors
    /// If the device fails on any of them, with the names and the solution.
    pub async fn elsewhere(&self, row: &AuditRow, scope: Scope) -> Result<Option<String>, EngineError> {
        let secondaries =
            async { if scope == Scope::Shared { self.replication.try_audit(&row.kind, &row.options).await } else { BTreeMap::new() } };
        let (mut responses, secondaries) = tokio::join!(self.on_others(&row.kind, &row.options), secondaries);
        responses.extend(secondaries);
        evaluate(&responses)
    }
}

#[async_trait::async_trait]
impl AuditProbe for AuditTrials {
    fn report(&self) -> AuditReport {
        let health = self.table.health();
        AuditReport { failing: health.failing, is_blocked: health.is_total, tried: None }
    }

    /// Tries a device on all nodes of this secondary, for the primary.
    async fn run_trial(&self, AuditTrial { kind, options, .. }: &AuditTrial) -> AuditTrialResult {
        let (here, others) = tokio::join!(self.here(kind.clone(), options.clone()), self.on_others(kind, options));
        let failing = others.into_iter().find_map(|(name, response)| match response {
            AuditTrialResult::Fails(why) => Some(AuditTrialResult::Fails(format!("{name}: {why}"))),
            _ => None,
        });
        if here == AuditTrialResult::Works { failing.unwrap_or(here) } else { here }
    }
}

fn evaluate(responses: &BTreeMap<String, AuditTrialResult>) -> Result<Option<String>, EngineError> {
    let (mut failing, mut unknown) = (Vec::new(), Vec::new());
    for (name, response) in responses {
        match response {
            AuditTrialResult::Works => {}
            AuditTrialResult::Fails(why) => failing.push(format!("{name} ({why})")),
            AuditTrialResult::Unknown(why) => unknown.push(format!("{name} ({why})")),
        }
    }
    if !failing.is_empty() {
        return Err(EngineError::Invalid(format!(
            "the audit device was not enabled: it works on this node, but fails on {}. Make its destination writable there, or enable a \
             separate device in each cluster with local=true",
            failing.join(", ")
        )));
    }
    let warning = format!(
        "The audit device could not be tried on {}. Requests are rejected there if it fails and is the only device.",
        unknown.join(", ")
    );
    Ok((!unknown.is_empty()).then_some(warning))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_failure_rejects_the_device_and_unreachable_nodes_are_named() {
        let judged = |responses: &[(&str, AuditTrialResult)]| {
            let responses = responses.iter().map(|(name, response)| ((*name).to_owned(), response.clone())).collect();
            evaluate(&responses).map_err(|error| error.to_string())
        };
        let works = ("node a", AuditTrialResult::Works);
        let unknown = ("secondary eu", AuditTrialResult::Unknown("not connected".to_owned()));
        assert_eq!(judged(std::slice::from_ref(&works)), Ok(None));
        let warning = judged(&[works.clone(), unknown.clone()]).unwrap().unwrap();
        assert!(warning.contains("secondary eu (not connected)") && !warning.contains("node a"), "{warning}");
        let refused = judged(&[works, unknown, ("node b", AuditTrialResult::Fails("no space".to_owned()))]).unwrap_err();
        assert!(refused.contains("node b (no space)") && refused.contains("local=true") && !refused.contains("eu"), "{refused}");
    }
}
