//! Automatic failover between three sites. On a busy machine, a set may also fail over between the steps.

use nix::sys::signal::Signal;
use serde_json::json;

use crate::support::auto_failover::wait_until_ready;
use crate::support::follow::blocks;
use crate::support::load::{Load, check_all};
use crate::support::manual::run_commands;
use crate::support::roles::TIMEOUT;
use crate::support::switchover::{replication, wait_until_healthy};
use crate::support::sync_replication::{CONFIG, check, put_eventually};
use coffer_testkit::cluster::Cluster;
use coffer_testkit::cluster::performance::{API, activate, start_primary, status, wait_for_streaming};
use coffer_testkit::wait_until;

#[test]
fn three_sites_survive_the_loss_of_each_primary_without_an_operator() {
    let folder = tempfile::tempdir().unwrap();
    let mut sites = [start_primary(folder.path()), Cluster::start(folder.path(), "second", 1), Cluster::start(folder.path(), "third", 1)];
    let (a, root, keys) = (&sites[0].nodes[0], sites[0].root.clone(), sites[0].keys.clone());
    let tokens = [root.clone(), activate(a, &root, &sites[1], "second"), activate(a, &root, &sites[2], "third")];
    wait_until_healthy(a, &root, "performance", 3);
    check(a.put(CONFIG, &root, &json!({"failover_priority": "fourth"})), 400, "no member");
    check(a.put(CONFIG, &root, &json!({"failover_timeout": 0})), 400, "must be between 1s and 10m");
    put_eventually(a, &root, CONFIG, &json!({"auto_failover": true, "durability": "sync-strict", "failover_cooldown": 0}));
    wait_until_ready(a, status);
    run_commands(folder.path(), &sites[0], &blocks("Three sites", "sh").concat());
    check(a.put(&format!("{API}/primary/disable"), &root, &json!({})), 400, "set auto_failover=false");

    let loads = [0, 1, 2].map(|at| Load::start(&format!("site{at}"), &sites[at], &tokens[at]));
    for signal in [Signal::SIGKILL, Signal::SIGSTOP] {
        sites.iter().for_each(|site| wait_until_ready(&site.nodes[0], status));
        let primary = sites.iter().position(|site| status(&site.nodes[0])["mode"] == "primary").unwrap();
        sites[primary].nodes[0].signal(signal);
        (0..3).filter(|at| *at != primary).for_each(|at| loads[at].wait_for_writes());
        if signal == Signal::SIGKILL {
            sites[primary].nodes[0].kill();
            sites[primary].restart(0, &keys);
        } else {
            sites[primary].nodes[0].signal(Signal::SIGCONT);
        }
        wait_for_streaming(&sites[primary].nodes[0]);
        loads[primary].wait_for_writes();
    }
    let written = loads.map(|load| load.stop().written).concat();
    for (site, token) in sites.iter().zip(&tokens) {
        put_eventually(&site.nodes[0], token, "shared/last", &json!({"v": "last"}));
        check_all(&site.nodes[0], token, &written);
    }
    let shows_group = || replication(&sites[0].nodes[0], &root, &["topology"]).1.contains("Automatic failover: ready");
    wait_until("the command shows the group", TIMEOUT, shows_group);
}
