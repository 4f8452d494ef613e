//! Short runs of `jepsen` on real clusters.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;

use crate::support::scripts::{run, succeeds};
use coffer_testkit::cluster::program;
use coffer_testkit::{require, wait_until};

const TIMEOUT: Duration = Duration::from_secs(60);
/// Time in which all sites report a new fault.
const REPORT_AGE_NANOS: u64 = 7_000_000_000;

#[track_caller]
pub fn jepsen(args: &[&str]) {
    jepsen_then(args, |_| {});
}

/// Runs `check` on the folder of the run.
#[track_caller]
fn jepsen_then(args: &[&str], check: impl FnOnce(&Path)) {
    let jepsen = program().with_file_name("jepsen");
    require("jepsen", succeeds(&jepsen, &["probe"]));
    let folder = tempfile::tempdir().unwrap().keep();
    let mut command = Command::new(jepsen);
    run(command.args(args).arg("--coffer").arg(program()).arg("--out").arg(folder.join("run")));
    let processes = std::fs::read_to_string(folder.join("run/processes")).unwrap_or_default();
    for pid in processes.lines().filter_map(|line| line.split(' ').next()) {
        let command = || std::fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        wait_until("no node outlives the run", TIMEOUT, || !command().contains(folder.to_str().unwrap()));
    }
    check(&folder.join("run"));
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

/// Runs applications at the README's three sites.
#[track_caller]
fn run_protected(topology: &str, nemeses: &str, check: impl FnOnce(&Path)) {
    let sites = ["run", "--topo", topology, "--protect", "--round-trip", "150", "--proxy", "--rate", "20"];
    jepsen_then(&[&sites[..], &["--nemesis", nemeses, "--time", "1", "--seed", "2"]].concat(), check);
}

fn lines(run: &Path, file: &str) -> Vec<Value> {
    std::fs::read_to_string(run.join(file)).unwrap().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn a_ready_set_survives_the_loss_of_its_primary_and_porcupine_agrees() {
    run_protected("P3+S3+S3", "lose-primary", |folder| {
        run(Command::new(program().with_file_name("jepsen")).arg("check").arg(folder).args(["--with", "porcupine"]));
    });
}

#[test]
fn tokens_and_policies_keep_their_promises_across_a_failover() {
    let sites = ["run", "--topo", "P1+S1+S1", "--protect", "--round-trip", "40", "--proxy", "--rate", "60"];
    jepsen(&[&sites[..], &["--workload", "uses,wrap,family,policy", "--nemesis", "lose-primary", "--time", "30", "--seed", "1"]].concat());
}

#[test]
fn porcupine_rejects_a_stale_read_and_a_refused_write_that_appears() {
    for (fixture, verdict) in
        [("good/versioned-unknown-write-seen", "true"), ("bad/versioned-stale-read", "false"), ("bad/versioned-aborted-read", "false")]
    {
        let path = format!("{}/jepsen/fixtures/{fixture}.edn", env!("CARGO_MANIFEST_DIR"));
        let output = Command::new(program().with_file_name("jepsen")).args(["check", &path, "--with", "porcupine"]).output().unwrap();
        assert!(String::from_utf8_lossy(&output.stdout).contains(&format!("{verdict}  porcupine")), "{fixture}: {output:?}");
    }
}

#[test]
fn no_site_is_ready_while_a_takeover_would_fail() {
    run_protected("P1+S1+S1", "slow-disk@secondary,thin-line@secondary,one-way@secondary", |folder| {
        let (history, samples) = (lines(folder, "history.jsonl"), lines(folder, "samples.jsonl"));
        for fault in ["slow-disk", "thin-line", "one-way"] {
            let time_of = |f: String| history.iter().find(|op| op["f"] == f && !op["outcome"].is_null()).unwrap()["time"].as_u64().unwrap();
            let reported = time_of(format!("start-{fault}")) + REPORT_AGE_NANOS..time_of(format!("stop-{fault}"));
            let mut during = samples.iter().filter(|sample| reported.contains(&sample["t"].as_u64().unwrap()));
            assert!(during.clone().any(|sample| sample["ready"] == false), "{fault}: no site has reported");
            assert_eq!(during.find(|sample| sample["ready"] == true), None, "{fault}");
        }
    });
}

#[test]
fn a_primary_that_loses_large_packets_is_replaced() {
    run_protected("P1+S1+S1", "large-packets@primary", |folder| {
        assert!(lines(folder, "samples.jsonl").iter().any(|sample| sample["cluster"] != "p" && sample["mode"] == "primary"));
    });
}

#[test]
fn one_wrong_clock_ends_no_token_and_no_lease() {
    run_protected("P1+S1+S1", "clock-jump@primary,clock-jump@secondary", |_| {});
}

mod ssh {
    mod sudo {
        mod manual;
    }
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
