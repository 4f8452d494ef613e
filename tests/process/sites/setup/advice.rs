//! Causes findings in a set from `site create`, follows their advice, and sees them end.

use serde_json::Value;

use super::Operator;
use crate::support::TIMEOUT;
use crate::support::machines::{CREATE, EXEC, NEW_SET};
use coffer_testkit::wait_for;

const KEY: &str = ".config/coffer/set-keys/key-1";

fn findings(operator: &Operator) -> Option<Vec<Value>> {
    let report: Value = serde_json::from_str(&operator.attempt("coffer health -format=json 2>/dev/null").1).ok()?;
    report["findings"].as_array().cloned()
}

/// Waits for the finding `name` whose message has `part`, and returns its advice.
#[track_caller]
fn advice(operator: &Operator, name: &str, part: &str) -> String {
    let is_it = |finding: &Value| finding["name"] == name && finding["message"].as_str().unwrap().contains(part);
    let Ok(finding) = wait_for(name, TIMEOUT, || findings(operator)?.into_iter().find(is_it)) else {
        panic!("no {name} with {part:?}:\n{}", operator.attempt("coffer health").1)
    };
    finding["advice"].as_str().unwrap().to_owned()
}

/// Returns the commands in an advice, with the flag that reaches these machines.
fn commands(advice: &str) -> Vec<String> {
    let commands = advice.split('`').skip(1).step_by(2).filter(|text| text.starts_with("coffer "));
    let with_exec =
        |text: &str| ["node add", "site resume"].iter().fold(text.to_owned(), |text, name| text.replace(name, &format!("{name} {EXEC}")));
    commands.map(|text| format!("{} <{KEY}", with_exec(text))).collect()
}

#[track_caller]
fn ends(operator: &Operator) {
    operator.eventually("coffer health", "Healthy.");
}

#[test]
fn the_advice_for_sites_works() {
    let operator = Operator::new(3);
    operator
        .run(&format!("coffer {CREATE} {NEW_SET} -key-shares=1 -admin=admin eu $m0 && coffer {CREATE} us $m1 && coffer {CREATE} ap $m2"));

    operator.run("ssh $m2 sudo systemctl stop coffer");
    let unseal = commands(&advice(&operator, "site_unreachable", "ap")).remove(0);
    operator.run(&format!("ssh $m2 sudo systemctl restart coffer; {unseal}"));
    ends(&operator);

    operator.run("ssh $m0 sudo systemctl stop coffer");
    assert!(advice(&operator, "failover", "from eu").starts_with("Start and unseal eu"));
    assert!(advice(&operator, "unfenced_primary", "").starts_with("Start that site"));
    operator.run(&format!("ssh $m0 sudo systemctl restart coffer; {unseal}"));
    ends(&operator);
    operator.run(&commands(&advice(&operator, "failover", "from eu"))[0]);
    operator.eventually("coffer health | grep -c '(failover)' || true", "0");
    ends(&operator);

    operator.run("ssh $m1 sudo systemctl stop coffer; ssh $m2 sudo systemctl stop coffer");
    assert!(advice(&operator, "no_secondary_in_sync", "").starts_with("Start a secondary"));
    assert!(advice(&operator, "failover_not_ready", "").starts_with("Resolve the findings"));
    operator.run(&format!("ssh $m1 sudo systemctl restart coffer; ssh $m2 sudo systemctl restart coffer; {unseal}"));
    ends(&operator);

    operator.run("coffer write sys/replication/config auto_failover=false intended=true");
    operator.run("coffer write sys/replication/performance/primary/revoke-secondary id=ap");
    operator.run(&commands(&advice(&operator, "protection_lowered", "The intended site ap"))[1]);
    ends(&operator);
}

#[test]
fn the_advice_for_nodes_works() {
    let operator = Operator::new(4);
    operator.run(&format!("coffer {CREATE} {NEW_SET} -key-shares=1 eu $m0 $m1 $m2"));
    operator.eventually("coffer health", "loss of one node");

    operator.run("cp $d1/etc/coffer.hcl before; echo 'uii = true' >>$d1/etc/coffer.hcl; ssh $m1 sudo systemctl restart coffer");
    assert!(advice(&operator, "no_failure_tolerance", "").starts_with("Repair its other nodes"));
    let unseal = commands(&advice(&operator, "node_sealed", "")).remove(0);
    operator.run(&unseal);
    assert!(advice(&operator, "unknown_setting", "uii").contains("remove them, and restart"));
    operator.run(&format!("cp before $d1/etc/coffer.hcl; ssh $m1 sudo systemctl restart coffer; {unseal}"));
    ends(&operator);

    operator.run("cp .config/coffer/set/nodes all; grep -v $m2 all >.config/coffer/set/nodes");
    let line = advice(&operator, "checklist", "Your list of nodes lacks").split('`').nth(1).unwrap().to_owned();
    operator.run(&format!("echo '{line}' >>.config/coffer/set/nodes; cmp all .config/coffer/set/nodes"));

    operator.run("coffer operator raft remove-peer $(coffer operator raft list-peers | awk -v port=${m2##*:} '$1 ~ port { print $1 }')");
    operator.run("grep -v $m2 all >.config/coffer/set/nodes");
    operator.run(&commands(&advice(&operator, "protection_lowered", "2 of its 3 intended nodes"))[0].replace("ADDRESS", "$m3"));
    ends(&operator);
    operator.run("coffer node remove $m3");
    ends(&operator);
}

#[test]
fn the_advice_for_settings_works() {
    let operator = Operator::new(1);
    operator.run(&format!("coffer {CREATE} {NEW_SET} -key-shares=1 eu $m0"));
    for (fault, feature, choice) in [
        ("write sys/config/history retention=0", "history", 0),
        ("audit disable file", "audit", 0),
        ("delete sys/storage/raft/snapshot-auto/set-config/local", "backups", 1),
    ] {
        operator.run(&format!("coffer {fault}"));
        operator.run(&commands(&advice(&operator, "protection_lowered", feature))[choice].replace("FILE", "$HOME/second.log"));
        ends(&operator);
    }

    operator.run("rm second.log; mkdir second.log; sh $MACHINES/unit $d0 reload");
    assert!(advice(&operator, "reload_failed", "audit device file/").ends_with("send the node SIGHUP."));
    operator.run("rmdir second.log; sh $MACHINES/unit $d0 reload");
    ends(&operator);

    operator.run(&format!("rm second.log; mkdir second.log; ssh $m0 sudo systemctl restart coffer; coffer operator unseal <{KEY}"));
    let list = commands(&advice(&operator, "audit_device_failing", "requests are rejected")).remove(0);
    operator.prints(&list, "Is a directory");
    operator.run("rmdir second.log");
    operator.eventually("coffer secrets list && coffer health", "Healthy.");

    operator.run("coffer audit enable -path=reads file file_path=$HOME/reads.log filter='operation == read'; coffer audit disable file");
    operator.run(&commands(&advice(&operator, "audit_incomplete", ""))[0].replace("FILE", "$HOME/rest.log"));
    ends(&operator);

    operator.run("coffer secrets enable pki; coffer write pki/root/generate/internal common_name=old key_type=ec ttl=1h");
    assert!(advice(&operator, "issuer_expires", "pki/").contains("make it the default"));
    operator.run("coffer secrets tune -max-lease-ttl=9000h pki");
    operator.run("coffer write pki/root/generate/internal common_name=new issuer_name=new key_type=ec ttl=8000h");
    operator.run("coffer write pki/config/issuers default=new");
    ends(&operator);

    for (field, error) in [
        ("intended_features=bakups", "no \"bakups\""),
        ("'intended_nodes=eu=a;b'", "intended_nodes:"),
        ("outage_unheard=no", "write or refuse"),
    ] {
        operator.fails(&format!("coffer write sys/replication/config {field}"), error);
    }
}

#[test]
fn a_primary_that_returns_alone_waits_until_it_is_resumed() {
    let operator = Operator::new(2);
    operator.run(&format!("coffer {CREATE} {NEW_SET} -key-shares=1 eu $m0 && coffer {CREATE} us $m1 && coffer secrets enable kv"));
    operator.fails(&format!("coffer site resume {EXEC} eu"), "no primary whose wait");
    operator.run("ssh $m1 sudo systemctl stop coffer; ssh $m0 sudo systemctl restart coffer");
    operator.run(&format!("coffer operator unseal -all -site=eu <{KEY}"));
    let resume = commands(&advice(&operator, "no_primary", "us may have replaced it")).remove(0);
    operator.fails("coffer kv put kv/a v=1", "Code: 503");
    operator.prints(&format!("VAULT_TOKEN=expired {resume}"), "accepts shared writes");
    operator.prints("coffer kv put kv/a v=resumed; coffer kv get kv/a", "resumed");
    operator.prints("coffer list -format=json auth/token/accessors | grep -c '\"'", "1");
    operator.run(&format!("ssh $m1 sudo systemctl restart coffer; coffer operator unseal -all <{KEY}"));
    ends(&operator);
}
