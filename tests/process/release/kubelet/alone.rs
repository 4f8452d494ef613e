//! The Helm chart on a real kubelet.

use crate::support::scripts::{run, script};

#[test]
fn the_scenarios_of_the_chart_pass() {
    run(&mut script("tests/kubernetes/run.sh"));
}
