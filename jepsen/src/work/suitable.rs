//! Rejects combinations of workloads, topology and faults whose verdict would mean nothing.

use crate::nemesis::plan::discards_writes;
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::work::named;

    fn verdict(workload: &str, topology: &str, fault: &str) -> Result<(), String> {
        check(&[named(workload).unwrap()], &topology.parse().unwrap(), &[fault.to_owned()])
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
