//! Causes findings in a set from `site create`, follows their advice, and sees them end.

use std::time::Duration;

use super::Operator;
use crate::support::TIMEOUT;
use crate::support::advice::{KEY, advice, advice_within, commands, ends};
use crate::support::machines::{CREATE, EXEC, NEW_SET};
use crate::support::manual::page_blocks;
use crate::support::move_out::Api;
use crate::support::secrets_sync::{Line, accept, enable_kv, put};
use coffer_testkit::cluster::Cluster;

const HOUR: Duration = Duration::from_secs(3600);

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

    operator.run("ssh $m1 sudo systemctl stop coffer");
    assert!(advice(&operator, "node_unreachable", "its server is not running").starts_with("Start it."));
    operator.run(&format!("ssh $m1 sudo systemctl restart coffer; {unseal}"));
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

    operator.run("coffer write sys/replication/config intended_features=history,offsite-backups");
    operator.run("coffer write sys/storage/raft/snapshot-auto/set-config/local storage_type=local path_prefix=$HOME/backups interval=1h local_max_space=1000000000");
    operator.run(&commands(&advice(&operator, "protection_lowered", "lost with their machines"))[0]);
    ends(&operator);

    operator.run("coffer backup save set.snap; coffer backup restore -force -hold set.snap");
    let status = commands(&advice(&operator, "rotations_held", "")).remove(0);
    operator.run(&format!("$({status} 2>&1 | grep -o 'coffer delete sys/hold')"));
    ends(&operator);

    operator.run("coffer write -f sys/replication/dr/primary/enable");
    operator.eventually("coffer replication dr-token -ttl=48h", "token_duration");
    operator.run(&commands(&advice(&operator, "dr_token_expires", ""))[0]);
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
    for flag in ["-dry-run", ""] {
        operator.fails(&format!("coffer site resume {flag} {EXEC} eu"), "no primary whose wait");
    }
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

#[test]
fn the_advice_for_a_secondary_without_its_primary_works() {
    let operator = Operator::new(2);
    operator.run(&format!("coffer {CREATE} {NEW_SET} -key-shares=1 -admin=admin eu $m0 && coffer {CREATE} us $m1"));
    operator.run("coffer write sys/replication/config max_staleness=70s portable=true");
    operator.run("coffer login -method=userpass username=admin password=@.config/coffer/set-keys/admin-password");
    operator.eventually("coffer token lookup -site=us", "admin");
    operator.run("ssh $m0 sudo systemctl stop coffer");
    assert!(advice_within(&operator, "replication_lag", "of us", "", 2 * TIMEOUT).starts_with("Check its link"));
    assert_eq!(advice(&operator, "site_closed", "us refuses"), "Repair its link to the primary.");
    operator.run(&format!("ssh $m0 sudo systemctl restart coffer; coffer operator unseal -all <{KEY}"));
    ends(&operator);
}

#[test]
fn the_advice_for_a_primary_that_was_replaced_by_hand_works() {
    let operator = Operator::new(2);
    operator.run(&format!("coffer {CREATE} {NEW_SET} -key-shares=1 -admin=admin eu $m0 && coffer {CREATE} us $m1"));
    operator.run("coffer write sys/replication/config portable=true; coffer secrets enable kv");
    operator.run("coffer login -method=userpass username=admin password=@.config/coffer/set-keys/admin-password");
    operator.eventually("coffer secrets list -site=us", "kv/");
    operator.run("ssh $m1 sudo systemctl stop coffer");
    operator.eventually("coffer kv put kv/late v=only-at-eu && echo written", "written");
    operator.run(&format!(
        "ssh $m0 sudo systemctl stop coffer; ssh $m1 sudo systemctl restart coffer; coffer operator unseal -all -site=us <{KEY}"
    ));
    operator.eventually("coffer write -site=us sys/replication/performance/secondary/promote force=true && echo promoted", "promoted");
    operator.run(&format!("ssh $m0 sudo systemctl restart coffer; coffer operator unseal -all <{KEY}"));

    let status = commands(&advice_within(&operator, "secondary_disconnected", "eu was replaced", "-site=us", TIMEOUT)).remove(0);
    operator.prints(&status, "Demote it, then point it to its successor.");
    let runbook = page_blocks("runbooks/site", &[("eu$ ", "VAULT_ADDR=https://$m0 "), ("us$ ", "VAULT_ADDR=https://$m1 ")]).remove(2);
    let [demote, invite, follow, ..] = Vec::from_iter(runbook.lines())[..] else { panic!("{runbook}") };
    operator.run(demote);
    operator.eventually(
        &format!("{invite} >token; {} && echo follows", follow.replace("TOKEN", "@token ca_file=$d0/etc/set-ca.crt")),
        "follows",
    );

    let [list, hand_over] = &commands(&advice(&operator, "diverged_writes", "eu"))[..] else { panic!("two commands") };
    operator.prints(list, "kv/late");
    operator.run(hand_over);
    ends(&operator);
    operator.prints("coffer kv get -site=us kv/late", "only-at-eu");
}

#[test]
fn the_advice_for_clocks_and_slow_disks_works() {
    let operator = Operator::new(3);
    operator.machines.iter().for_each(|machine| machine.distort(Duration::ZERO, Duration::ZERO));
    operator.run(&format!("coffer {CREATE} {NEW_SET} -key-shares=1 eu $m0 $m1 $m2"));
    operator.eventually("coffer health", "loss of one node");
    operator.machines[2].distort(HOUR, Duration::ZERO);
    assert!(advice(&operator, "clock_skew", "ahead of").starts_with("Synchronize the clocks"));
    operator.machines[2].distort(Duration::ZERO, Duration::ZERO);
    ends(&operator);

    operator.run("coffer operator raft autopilot set-config -max-trailing-logs=5; coffer secrets enable kv");
    operator.machines[2].distort(Duration::ZERO, Duration::from_secs(15));
    operator.run("for number in {1..10}; do coffer kv put kv/$number v=1; done");
    assert!(advice(&operator, "node_behind", "").contains("check its log, disk and network"));
    operator.machines[2].distort(Duration::ZERO, Duration::ZERO);
    ends(&operator);
}

#[test]
fn the_advice_for_backups_works() {
    let operator = Operator::new(1);
    operator.machines[0].distort(Duration::ZERO, Duration::ZERO);
    operator.run(&format!("coffer {CREATE} {NEW_SET} -key-shares=1 eu $m0"));
    operator.run("coffer write sys/storage/raft/snapshot-auto/set-config/local interval=5s");
    operator.eventually("coffer read -field=last_snapshot_url sys/storage/raft/snapshot-auto/status/local", ".snap");
    operator.eventually("mv backups saved && touch backups && echo broken", "broken");
    assert!(advice(&operator, "backup_failing", "can't write to").starts_with("A folder must be writable"));
    operator.machines[0].distort(HOUR, Duration::ZERO);
    assert!(advice(&operator, "backup_old", "").starts_with("A folder must be writable"));
    operator.run("rm backups && mkdir backups");
    ends(&operator);
}

#[test]
fn the_advice_for_seals_works() {
    let operator = Operator::new(1);
    operator.run(
        r#"cat seal.hcl - >self.hcl <<'END'
initialize "login" {
  request "policy" {
    operation = "update"
    path = "sys/policies/acl/default"
    data = { policy = "path \"*\" { capabilities = [\"read\", \"update\", \"sudo\"] }" }
  }
  request "method" {
    operation = "update"
    path = "sys/auth/userpass"
    data = { type = "userpass" }
  }
  request "user" {
    operation = "update"
    path = "auth/userpass/users/admin"
    data = { password = "first" }
  }
}
END
        mkdir -p .config/coffer/set $d0/data; echo "http://$m0 # eu" >.config/coffer/set/nodes
        printf 'api_addr = "http://%s"\nlistener "tcp" {\naddress = "%s"\ntls_disable = true\n}\n' $m0 $m0 >$d0/etc/coffer.hcl
        printf 'cluster_addr = "https://127.0.0.1:%s"\nstorage "raft" { path = "%s" }\n' $((${m0##*:} + 1)) $d0/data >>$d0/etc/coffer.hcl
        cat self.hcl >>$d0/etc/coffer.hcl; ssh $m0 sudo systemctl restart coffer"#,
    );
    operator.eventually("coffer login -method=userpass username=admin password=first", "Success!");
    assert!(advice(&operator, "no_recovery_keys", "").ends_with("docs/tasks/self-init.md#recovery-keys."));
    let page = page_blocks("tasks/self-init", &[]).remove(1);
    let (create, verify) = page.split_once('\n').unwrap();
    operator.run(&format!("VAULT_FORMAT=json {create} | grep -A3 keys_base64 | tail -n 3 | tr -d '\", ' >shares"));
    operator.run(&format!("for key in $(cat shares); do {} $key; done", verify.split('#').next().unwrap()));
    ends(&operator);
}

#[test]
fn the_advice_for_a_failing_auto_unseal_service_works() {
    let operator = Operator::new(4);
    operator.run(&format!(
        r#"export COFFER_SET=$HOME/kms; coffer {CREATE} {NEW_SET} -key-shares=1 kms $m3
        coffer secrets enable transit; coffer write -f transit/keys/unseal
        printf 'seal "transit" {{\naddress = "https://%s"\ntoken = "%s"\nkey_name = "unseal"\nmount_path = "transit"\ntls_ca_cert = "%s"\n}}\n' \
          $m3 $(cat .vault-token) $HOME/kms/ca.crt >transit.hcl"#
    ));
    operator.run(&format!("coffer {CREATE} {NEW_SET} -key-shares=1 -include=transit.hcl eu $m0 $m1 $m2"));
    operator.eventually("coffer health", "loss of one node");
    operator.run("ssh $m3 sudo systemctl stop coffer; ssh $m2 sudo systemctl restart coffer");
    assert!(advice(&operator, "auto_unseal_failing", "").starts_with("Repair the service"));
    assert!(advice(&operator, "node_sealed", "its auto-unseal service fails").ends_with("The node then unseals itself."));
    operator.run("ssh $m3 sudo systemctl restart coffer; COFFER_SET=kms coffer operator unseal -all <kms-keys/key-1");
    ends(&operator);
}

mod alone {
    use super::*;

    #[test]
    fn the_advice_for_a_drill_and_for_a_lost_site_works() {
        let operator = Operator::new(4);
        operator.run(&format!(
            "coffer {CREATE} {NEW_SET} -key-shares=1 -admin=admin eu $m0 && coffer {CREATE} us $m1 && coffer {CREATE} ap $m2"
        ));
        operator.run("coffer write sys/replication/drill site=ap duration=5s");
        assert_eq!(advice_within(&operator, "drill", "ap", "-site=ap", TIMEOUT), "Wait: the drill ends by itself.");
        operator.eventually("sleep 5; coffer health", "Healthy.");

        operator.run("ssh $m2 sudo systemctl stop coffer");
        let replace = commands(&advice(&operator, "site_unreachable", "ap")).remove(1);
        operator.fails(&replace.replace("ADDRESS…", "$m2"), "has the data of a former node … Nothing was changed.");
        operator.fails(&replace.replace("ADDRESS…", "$m3").replace("=ap", "=ap,us"), "responds … Nothing was changed.");
        for _ in 0..2 {
            operator.prints(&replace.replace("ADDRESS…", "$m3"), "The set is protected.");
        }
        ends(&operator);
    }
}

#[test]
fn the_advice_for_secrets_sync_works() {
    let (operator, folder) = (Operator::new(1), tempfile::tempdir().unwrap());
    let shop = Cluster::start(folder.path(), "shop", 1);
    let (shop, line) = (Api::of(&shop), Line::to(shop.nodes[0].port));
    enable_kv(shop);
    operator.run(&format!(
        "coffer {CREATE} {NEW_SET} -key-shares=1 eu $m0; coffer secrets enable -path=tills kv-v2; coffer kv put tills/a v=1
        echo '{}' | coffer sync add shop tills/ - addresses={} max_delay=1s",
        accept(shop, folder.path(), ""),
        line.server.url
    ));

    line.block(Some(""));
    operator.run("coffer kv put tills/a v=2");
    let check = commands(&advice(&operator, "secrets_sync_behind", "503")).remove(0);
    line.block(None);
    operator.run(&check);
    ends(&operator);

    put(shop, "b", "foreign");
    operator.run("coffer kv put tills/b v=1");
    let check = commands(&advice(&operator, "secrets_sync_refused", "delete it there")).remove(0);
    shop.call("DELETE", "secret/metadata/b", "");
    operator.run(&check);
    ends(&operator);
}
