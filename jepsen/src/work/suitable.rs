//! Rejects combinations of workloads, topology and faults whose verdict would mean nothing.

use crate::nemesis::fault::Fault;
use crate::nemesis::plan::{Plan, discards_writes};
use crate::world::topo::{Part, Topology};

use super::{Workload, all};

/// Checks that each workload has the clusters that it needs, and only faults that it allows.
///
/// # Errors
/// If a workload is not suitable, with a suitable topology or workload.
pub fn check(workloads: &[Box<dyn Workload>], topology: &Topology, faults: &[String]) -> Result<(), String> {
    for workload in workloads {
        let name = workload.name();
        if workload.needs().is_some_and(|part| !topology.has(part)) {
            let example = if workload.needs() == Some(Part::DrSecondary) { "P1+S1+D1" } else { "P3+S3" };
            return Err(format!("`{name}` needs another cluster: --topo {example}"));
        }
        if let Some(fault) = faults.iter().find(|fault| workload.requires_durability() && discards_writes(fault)) {
            let all = all();
            let allowed = all.iter().filter(|other| !other.requires_durability() && other.needs().is_none_or(|part| topology.has(part)));
            let names: Vec<&str> = allowed.map(|other| other.name()).collect();
            return Err(format!("`{fault}` may discard acknowledged writes, but `{name}` requires them. Use {}", names.join(", ")));
        }
    }
    Ok(())
}

/// Checks that workloads and faults fit a set with or without `--protect`.
///
/// # Errors
/// With the first that doesn't.
pub fn check_protection(workloads: &[Box<dyn Workload>], topology: &Topology, plan: &Plan, is_protected: bool) -> Result<(), String> {
    let secondaries = topology.clusters.iter().filter(|(_, part, _)| *part == Part::Secondary).count();
    if is_protected && (secondaries < 2 || topology.has(Part::DrSecondary)) {
        return Err("--protect needs two secondaries, and no DR secondary: --topo P3+S3+S3".to_owned());
    }
    let unsuitable_workload =
        workloads.iter().find(|workload| workload.needs_protection() && !is_protected).map(|workload| workload.name());
    let is_unsuitable =
        |fault: &&Fault| if is_protected { fault.is_across() } else { matches!(fault, Fault::LosePrimary | Fault::Switchover) };
    match unsuitable_workload.or_else(|| plan.faults().find(is_unsuitable).map(Fault::kind)) {
        None => Ok(()),
        Some(name) if is_protected => {
            Err(format!("`{name}` needs fixed roles, but with --protect the sites elect their primary: use switchover or lose-primary"))
        }
        Some(name) => Err(format!("`{name}` needs --topo P3+S3+S3 --protect")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::Rng;
    use crate::nemesis::plan::Demand;
    use crate::work::named;

    fn verdict(workload: &str, topology: &str, fault: &str) -> Result<(), String> {
        check(&[named(workload).unwrap()], &topology.parse().unwrap(), &[fault.to_owned()])
    }

    #[test]
    fn protection_is_needed_or_in_the_way() {
        for (workload, topology, fault, is_protected, expected) in [
            ("applications", "P1+S1+S1", "lose-primary", true, ""),
            ("applications", "P1+S1+S1", "kill", false, "`applications` needs --topo P3+S3+S3 --protect"),
            ("register", "P1+S1+S1", "lose-primary", false, "`lose-primary` needs --topo"),
            ("register", "P3+S3", "kill", true, "two secondaries"),
            ("register", "P1+S1+S1", "role", true, "`role` needs fixed roles"),
            ("fence", "P1+S1+S1", "lose-primary", true, ""),
        ] {
            let demand = Demand { kinds: vec![fault.to_owned()], topology: topology.parse().unwrap(), seconds: 1, hands: 1 };
            let plan = Plan::new(&demand, &Rng::new(1)).unwrap();
            let error = check_protection(&[named(workload).unwrap()], &demand.topology, &plan, is_protected).err().unwrap_or_default();
            assert!(error.contains(expected) && error.is_empty() == expected.is_empty(), "{workload} {fault}: {error}");
        }
    }

    #[test]
    fn unsuitable_combinations_are_rejected() {
        for (workload, topology, fault, expected) in [
            ("session", "P1+S1+D1", "dr", Some("Use audit, canary, crossing, converge, fence, ledger, takeover")),
            ("register", "P3+S3", "recover", Some("may discard acknowledged writes")),
            ("takeover", "P3+S3", "kill", Some("--topo P1+S1+D1")),
            ("session", "P3+S3", "kill", None),
            ("ledger", "P3+S3", "replace", None),
        ] {
            let found = verdict(workload, topology, fault);
            match expected {
                None => assert_eq!(found, Ok(())),
                Some(text) => assert!(found.as_ref().is_err_and(|error| error.contains(text)), "{found:?}"),
            }
        }
    }
}
