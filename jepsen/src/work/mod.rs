//! Workloads: one file for each type of client.
//!
//! A workload prepares the store, runs one step at a time in each of its processes, reads everything at the end, and calls its checker.
//! Steps depend on the seed and on responses, never on time.

pub mod actor;
pub mod append;
pub mod applications;
pub mod audit;
pub mod burn;
pub mod canary;
mod compared;
pub mod context;
pub mod converge;
pub mod crossing;
pub mod family;
pub mod fence;
pub mod forward;
pub mod kv;
pub mod lease;
pub mod ledger;
pub mod policy;
pub mod prefix;
pub mod register;
pub mod run;
pub mod sampler;
pub mod seal;
pub mod session;
pub mod set;
pub mod suitable;
pub mod takeover;
pub mod uses;
pub mod wrap;

use crate::check::Verdict;
use crate::core::{History, InvalidOperation};
use crate::world::World;
use crate::world::node::Node;
use crate::world::topo::Part;
use actor::Actor;
use context::WorkloadContext;

/// A type of client with its checker.
pub trait Workload: Send + Sync {
    /// Name on the command line.
    fn name(&self) -> &'static str;

    /// Role of a cluster that the workload needs besides the first one.
    fn needs(&self) -> Option<Part> {
        None
    }

    /// Reports whether the workload needs `--protect`.
    fn needs_protection(&self) -> bool {
        false
    }

    /// Reports whether the checker must know which site has responded. A proxy would hide that, so the workload uses none.
    fn observes_sites(&self) -> bool {
        false
    }

    /// Reports whether the checker requires every acknowledged write. Faults that [discard
    /// writes](crate::nemesis::plan::discards_writes) then lead to a false verdict.
    fn requires_durability(&self) -> bool {
        true
    }

    /// Prepares the store.
    ///
    /// # Errors
    /// If a request is rejected.
    fn set_up(&self, _stage: &WorkloadContext) -> Result<(), String> {
        Ok(())
    }

    /// Number of concurrent processes.
    fn processes(&self, world: &World) -> usize {
        world.first().nodes.len() * 2
    }

    /// Minimum number of acknowledged operations that are sufficient for a verdict.
    fn enough(&self) -> usize {
        30
    }

    /// Selects the node of a process. By default, processes use all nodes of the first cluster in turn, including standbys.
    fn seat<'w>(&self, world: &'w World, slot: usize) -> &'w Node {
        let nodes = &world.first().nodes;
        &nodes[slot % nodes.len()]
    }

    /// Runs one step of a process.
    fn step(&self, actor: &mut Actor<'_>);

    /// Reads everything from a node, after all faults have ended. Runs for all nodes at once.
    fn finish(&self, _actor: &mut Actor<'_>) {}

    /// Checks the history, which only has the lines of this workload.
    fn check(&self, history: &History) -> Verdict;
}

/// Converts an invalid history to an unknown verdict: the harness is at fault.
pub fn decided(name: &str, result: Result<Verdict, InvalidOperation>) -> Verdict {
    result.unwrap_or_else(|malformed| Verdict::unknown(name, malformed.to_string()))
}

/// All workloads.
pub fn all() -> Vec<Box<dyn Workload>> {
    vec![
        Box::new(register::Register),
        Box::new(set::Set::default()),
        Box::new(append::Append),
        Box::new(uses::Uses::default()),
        Box::new(wrap::Wrap::default()),
        Box::new(family::Families::default()),
        Box::new(lease::Leases::default()),
        Box::new(policy::Policies::default()),
        Box::new(session::Sessions::default()),
        Box::new(seal::Seal::default()),
        Box::new(audit::Audit),
        Box::new(prefix::Prefix::default()),
        Box::new(forward::Forward),
        Box::new(canary::Canary),
        Box::new(crossing::Crossing::default()),
        Box::new(converge::Converge),
        Box::new(fence::Fence::default()),
        Box::new(ledger::Ledger::default()),
        Box::new(takeover::Takeover::default()),
        Box::new(applications::Applications::new(applications::COUNT)),
    ]
}

/// Finds a workload by name.
///
/// # Errors
/// With all names.
pub fn named(name: &str) -> Result<Box<dyn Workload>, String> {
    let mut all = all();
    match all.iter().position(|workload| workload.name() == name) {
        Some(at) => Ok(all.swap_remove(at)),
        None => {
            let names: Vec<&str> = all.iter().map(|workload| workload.name()).collect();
            Err(format!("no workload `{name}`: there are {}", names.join(", ")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::compose::for_workload;

    #[test]
    fn what_a_run_wrote_down_can_be_checked_again() {
        for workload in all() {
            // The workload itself checks whether unseal keys work.
            assert_eq!(for_workload(workload.name()).is_some(), workload.name() != "seal", "{}", workload.name());
        }
    }
}
