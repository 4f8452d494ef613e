//! Short runs of `jepsen` on real clusters.

use std::process::Command;

use crate::support::scripts::{run, succeeds};
use coffer_testkit::cluster::program;
use coffer_testkit::require;

#[track_caller]
pub fn jepsen(args: &[&str]) {
    let jepsen = program().with_file_name("jepsen");
    require("jepsen", succeeds(&jepsen, &["probe"]));
    let folder = tempfile::tempdir().unwrap().keep();
    let mut command = Command::new(jepsen);
    run(command.args(args).arg("--coffer").arg(program()).arg("--out").arg(folder.join("run")));
    // The records of a failed run remain.
    std::fs::remove_dir_all(folder).unwrap();
}

/// Injects faults into real clusters and checks the history. A verdict of "unknown" fails too.
#[track_caller]
fn run_jepsen(topology: &str, workloads: &str, nemeses: &str, seconds: &str) {
    jepsen(&["run", "--topo", topology, "--workload", workloads, "--nemesis", nemeses, "--time", seconds, "--seed", "1"]);
}

#[test]
fn one_cluster_survives_faults() {
    run_jepsen("3", "register,set", "partition,kill,pause,freeze", "40");
}

#[test]
fn two_clusters_survive_faults() {
    run_jepsen("P3+S3", "set,prefix,canary,crossing,converge", "partition,kill", "40");
}

#[test]
fn a_dr_secondary_takes_over() {
    run_jepsen("P1+S1+D1", "takeover", "dr", "20");
}

mod haproxy {
    use super::jepsen;

    #[test]
    fn a_distant_site_with_a_silent_machine_takes_over() {
        jepsen(&["distance", "silent-failover", "--balancers"]);
    }
}

#[test]
fn a_secondary_behind_a_thin_line_catches_up() {
    jepsen(&["distance", "catch-up", "--kbit", "512", "--secrets", "120"]);
}
