//! Plan of a batch: one sequence with its cells, and another with faults that lead to their failpoints.

use crate::core::Rng;
use crate::nemesis::fault::Fault;
use crate::nemesis::plan::{Plan, ScheduledFault};
use crate::world::topo::Topology;

use super::cells::Cell;

/// Time for a failpoint to be hit, in milliseconds.
const WAIT_MS: u64 = 4000;
/// Time for a failpoint to be hit that a concurrent fault leads to, in milliseconds.
const WAIT_LONG_MS: u64 = 15_000;

/// Creates the plan: the cells in their order, and about as many concurrent faults.
pub fn plan(cells: &[Cell], meanwhile: &[Fault], topology: &Topology, mut rng: Rng) -> Plan {
    let for_ms = if meanwhile.is_empty() { WAIT_MS } else { WAIT_LONG_MS };
    let mut hands = vec![acts(cells.iter().map(|cell| (cell.cluster.clone(), cell.fault())), for_ms, &mut rng)];
    if !meanwhile.is_empty() {
        let first = &topology.clusters[0].0;
        let faults = meanwhile.iter().cycle().take(cells.len());
        let mut acts = acts(faults.map(|fault| (first.clone(), fault.clone())), 500, &mut rng);
        // Each concurrent fault happens at least once, because coverage requires it. Further ones happen as long as there are cells.
        acts.iter_mut().skip(meanwhile.len()).for_each(|act| act.is_spare = true);
        hands.push(acts);
    }
    Plan { hands }
}

/// Schedules faults without gaps. Each waits for the end of the previous one.
fn acts(faults: impl Iterator<Item = (String, Fault)>, for_ms: u64, rng: &mut Rng) -> Vec<ScheduledFault> {
    let act = |((cluster, fault), n): (_, u64)| ScheduledFault {
        at_ms: 2000 + n * 1000,
        for_ms,
        cluster,
        fault,
        dice: rng.next_u64() >> 1,
        is_spare: false,
    };
    faults.zip(0..).map(act).collect()
}

/// Finds concurrent faults by name.
///
/// # Errors
/// For an unknown name, or without a second cluster.
pub fn meanwhile(names: &[String], topology: &Topology) -> Result<Vec<Fault>, String> {
    if !names.is_empty() && !topology.is_replicated() {
        return Err(format!("{} takes two clusters: --topo P3+S3", names.join(", ")));
    }
    let known = [Fault::Role, Fault::Forced, Fault::Revoke, Fault::Reseed];
    let one = |name: &String| {
        let kinds = known.each_ref().map(Fault::kind).join(", ");
        let found = known.iter().find(|fault| fault.kind() == name).cloned();
        found.ok_or_else(|| format!("unknown concurrent fault `{name}`, expected one of {kinds}"))
    };
    names.iter().map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nemesis::target::Target;

    #[test]
    fn what_is_done_meanwhile_ends_with_the_cells_but_is_done_once() {
        let topology: Topology = "P3+S3".parse().unwrap();
        let faults = meanwhile(&["role".to_owned(), "reseed".to_owned()], &topology).unwrap();
        let cell = Cell { place: "wipe.begin".to_owned(), cluster: "s".to_owned(), target: Target::Active, hit: 1 };
        let plan = plan(&vec![cell; 4], &faults, &topology, Rng::new(1));
        let kinds = |hand: usize| plan.hands[hand].iter().map(|act| (act.fault.kind(), act.is_spare)).collect::<Vec<_>>();
        assert_eq!(kinds(0), [("failpoint", false); 4]);
        assert_eq!(kinds(1), [("role", false), ("reseed", false), ("role", true), ("reseed", true)]);
    }

    #[test]
    fn meanwhile_takes_two_clusters_and_a_known_name() {
        assert!(meanwhile(&["role".to_owned()], &"3".parse().unwrap()).unwrap_err().contains("--topo P3+S3"));
        assert!(meanwhile(&["rule".to_owned()], &"P1+S1".parse().unwrap()).unwrap_err().contains("role, forced"));
        assert_eq!(meanwhile(&[], &"3".parse().unwrap()), Ok(Vec::new()));
    }
}
