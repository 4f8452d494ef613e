//! The Helm chart on a real kubelet.

use crate::support::scripts::{run, script};

#[test]
fn the_scenarios_of_the_chart_pass() {
    let versions = format!("\nversion: {0}\nappVersion: {0}\n", env!("CARGO_PKG_VERSION"));
    assert!(std::fs::read_to_string("deploy/chart/Chart.yaml").unwrap().contains(&versions));
    run(&mut script("tests/kubernetes/run.sh"));
}
