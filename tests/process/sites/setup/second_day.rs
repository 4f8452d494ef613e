//! Changes to a set from `site create`, and the advice of `coffer health` in it.

use nix::sys::signal::Signal;

use super::Operator;
use crate::support::advice::advice;
use crate::support::machines::{CREATE, EXEC, NEW_SET};

const KEYS: &str = "cat .config/coffer/set-keys/key-*";

#[test]
fn one_command_changes_the_seal_of_all_nodes_and_another_one_changes_it_back() {
    let operator = Operator::new(4);
    operator.run(&format!("coffer {CREATE} {NEW_SET} -admin=admin eu $m0 $m1 $m2"));
    operator.eventually("coffer health", "loss of one node");
    let configure = |flags: &str| format!("{KEYS} | coffer site configure {EXEC} {flags}");
    operator.run("cp $d1/etc/coffer.hcl before; echo 'default_lease_ttl = \"soon\"' >invalid.hcl");
    operator.fails(&configure("-timeout=15s invalid.hcl"), "its former configuration again");
    operator.run("cmp before $d1/etc/coffer.hcl && ! grep soon $d0/etc/coffer.hcl $d2/etc/coffer.hcl");

    operator.prints(&configure("seal.hcl"), "Restarted 3 nodes");
    operator.run(&format!(
        "coffer node add {EXEC} eu $m3; for machine in $m0 $m1 $m2 $m3; do ssh $machine sudo systemctl restart coffer; done"
    ));
    operator.eventually("coffer health", "Healthy");

    operator.run("sed 's/^}/  disabled = \"true\"\\n}/' seal.hcl >disabled.hcl; : >empty.hcl");
    operator.prints(&configure("disabled.hcl"), "Restarted 4 nodes");
    operator.prints(&format!("{}; coffer status", configure("-site=eu empty.hcl")), "Restarted 4 nodes … Seal Type shamir");
}

#[test]
fn a_node_moves_with_its_data_and_can_be_removed_afterwards() {
    let operator = Operator::new(3);
    operator.run(&format!("coffer {CREATE} {NEW_SET} eu $m0 $m1 $m2"));
    operator.eventually("coffer health", "loss of one node");
    let new = operator.machines[0].address.replace("127.0.0.1", "127.0.0.2");
    operator.fails(&format!("coffer node move {EXEC} $m0 $m1"), "the address of a listed node");
    operator.fails(&format!("coffer node move {EXEC} $m1 {new}"), "this machine is not the node");
    for _ in 0..2 {
        operator.prints(&format!("coffer node move {EXEC} $m0 {new}"), "has moved");
    }
    operator.eventually(&format!("coffer health && coffer status -address={new}"), "Healthy … Sealed false");
    operator.run(&format!("coffer node remove {new}"));
    operator.eventually("coffer operator raft list-peers | grep -c true", "2");
}

#[test]
fn health_tells_a_frozen_node_from_a_stopped_one_and_its_advice_repairs_both() {
    let operator = Operator::new(3);
    operator.run(&format!("coffer {CREATE} {NEW_SET} -include=seal.hcl eu $m0 $m1 $m2"));
    operator.eventually("coffer health", "loss of one node");
    operator.machines[2].signal(Signal::SIGSTOP);
    operator.eventually("coffer health || true", "its process is frozen. Restart it.");
    operator.run("ssh $m2 sudo systemctl stop coffer");
    operator.eventually("coffer health || true", "its server is not running. Start it. If it is lost: `coffer node replace");
    operator.run("ssh $m2 sudo systemctl restart coffer");
    operator.eventually("coffer health", "Healthy");
}

#[test]
fn health_notices_a_snapshot_that_is_gone_and_a_folder_that_the_next_primary_can_not_write() {
    let operator = Operator::new(3);
    operator.run(&format!("coffer {CREATE} {NEW_SET} eu $m0 $m2 && coffer {CREATE} us $m1"));
    operator.eventually("mv backups/*.snap . && echo moved", "moved");
    operator.eventually("coffer health || true", "its newest file is gone");
    operator.run("mv *.snap backups");
    operator.eventually("coffer health", "Healthy");
    operator.run("mv backups saved && touch backups");
    assert!(advice(&operator, "backup_not_ready", "As the primary, us could not save").contains("must be writable"));
    assert!(advice(&operator, "backup_not_ready", "As the active node").starts_with("A folder must be writable"));
    operator.run("rm backups && mv saved backups");
    operator.eventually("coffer health", "Healthy");
}

#[test]
fn a_failed_reload_stops_a_restart_until_the_advice_is_followed() {
    let operator = Operator::new(3);
    operator.run(&format!("coffer {CREATE} {NEW_SET} -include=seal.hcl eu $m0 $m1 $m2"));
    operator.run("cp $d1/etc/coffer.hcl before; echo '{' >>$d1/etc/coffer.hcl; sh $MACHINES/unit $d1 reload");
    operator.eventually("coffer health || true", "could not reload … Correct the file, and send the node SIGHUP.");
    operator.fails("coffer operator restart -all -dry-run", "Nothing was restarted. warning (reload_failed)");
    operator.run("cp before $d1/etc/coffer.hcl; sh $MACHINES/unit $d1 reload");
    operator.eventually("coffer health && coffer operator restart -all -dry-run", "Healthy … survives each restart");
}

#[test]
fn a_machine_with_another_seal_is_told_so_at_once() {
    let operator = Operator::with_first_node(2, "-include=seal.hcl");
    operator.fails("coffer site invite -add eu $m1 >eu; join $m1 eu", "mismatching seal types … the seal of the other nodes");
    operator.prints("join $m1 eu -include=seal.hcl", "is a node of the site");
}

#[test]
fn the_names_of_a_site_reach_all_its_certificates() {
    let operator = Operator::new(4);
    let accepts = |machine: &str, name: &str| format!("coffer status -address={machine} -tls-server-name={name}");
    operator.fails(&format!("coffer {CREATE} {NEW_SET} -names='*.example.com' eu $m0"), "is no host name");
    operator.run(&format!("coffer {CREATE} {NEW_SET} -names=eu.example.com,10.9.9.9 eu $m0 && coffer node add {EXEC} eu $m1"));
    operator.fails(&format!("coffer {CREATE} -names=example.com us $m2"), "a name below the other … Nothing was changed.");
    operator.fails("coffer site invite us a.eu.example.com", "a name below the other");
    operator.fails("coffer site invite -add -names=vault.example.org eu $m3", "-add keeps the names");
    operator.run(&format!("coffer {CREATE} -names=us.example.com us $m2"));
    for (machine, name) in [("$m0", "eu.example.com"), ("$m1", "10.9.9.9"), ("$m2", "us.example.com")] {
        operator.run(&accepts(machine, name));
    }
    operator.fails(&accepts("$m2", "eu.example.com"), "not valid for name");
    operator.prints("coffer site config haproxy", "verifyhost eu.example.com … verifyhost us.example.com");

    operator.run(&format!("coffer {CREATE} -names=vault.example.org eu $m0"));
    operator.fails(&accepts("$m1", "eu.example.com"), "not valid for name");
    operator.run(&accepts("$m1", "vault.example.org"));
    operator.prints("coffer operator raft list-peers", "This command went to the site \"eu\"");
    assert!(
        !operator.run("coffer operator raft list-peers -site=eu; coffer replication topology; coffer health || true").contains("went to")
    );
}

#[test]
fn a_sealed_node_does_not_replace_its_own_lost_site() {
    let operator = Operator::new(2);
    operator.run(&format!("coffer {CREATE} {NEW_SET} eu $m0 && coffer {CREATE} us $m1 && coffer {CREATE} -lost=us us $m1"));
    operator.run("sh $MACHINES/unit $d1 restart");
    operator.eventually("coffer status -address=$m1 || true", "Sealed … true");
    operator.fails(&format!("coffer {CREATE} -lost=us us $m1"), "has the data of a former node … Nothing was changed.");
}
