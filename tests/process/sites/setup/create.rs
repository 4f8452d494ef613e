//! `coffer site create`.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use super::Operator;
use crate::support::machines::{CREATE, EXEC, NEW_SET};
use crate::support::manual::page_blocks;

const KEYS: &str = ".config/coffer/set-keys";

#[test]
fn three_commands_make_a_protected_audited_set_with_backups() {
    let operator = Operator::new(4);
    let commands = [
        format!("coffer {CREATE} {NEW_SET} -admin=admin eu $m0 $m1"),
        format!("coffer {CREATE} us $m2"),
        format!("coffer {CREATE} ap $m3"),
    ];
    operator.prints(&commands[0], "You are logged in.");
    let keys = || {
        let files = fs::read_dir(operator.home.path().join(KEYS)).unwrap().map(Result::unwrap);
        let mut files = Vec::from_iter(
            files.map(|file| (file.file_name(), file.metadata().unwrap().permissions().mode() & 0o777, fs::read(file.path()).unwrap())),
        );
        files.sort();
        files
    };
    let before = keys();
    assert!(before.len() == 6 && before.iter().all(|(name, mode, _)| name != "root-token" && *mode == 0o600));
    operator.prints("coffer token lookup -format=json | grep creation_ttl", "43200");
    operator.prints("coffer list -format=json auth/token/accessors | grep -c '\"'", "1");
    operator.prints("find $d0 $d1 -name ca.key | wc -l", "0");
    operator
        .prints("coffer secrets enable kv && coffer read -field=retention sys/config/history && grep -c sys/mounts/kv audit.log", "259200");
    operator.eventually("ls backups", ".snap");

    operator.prints(&commands[1], "Writes wait for a second site");
    operator.prints("coffer read -field=durability sys/replication/config", "sync");
    operator.prints(&commands[2], "The set survives the loss of any one site.");
    commands.iter().for_each(|command| operator.prints(command, "Success!"));
    operator.eventually("coffer health", "any one site");
    assert_eq!(keys(), before);
    operator.prints("coffer jobs", "These sites have no jobs: ap, eu, us.");
    operator.run("coffer token create -site=us -policy=default && coffer lease revoke -site=us -sync -prefix auth/token/create");
    operator.prints("coffer jobs", "Site ID … revoke-prefix");

    operator.run("coffer write sys/replication/config auto_failover=false durability=async");
    operator.eventually("coffer health || [ $? = 3 ]", "less protection than intended");
    operator.run("$(coffer health | grep -o 'coffer write sys/replication/config [a-z_= -]*' | head -1 || true)");
    operator.eventually("coffer health", "any one site");
}

#[test]
fn a_machine_that_is_not_ready_is_named_before_anything_changes() {
    let operator = Operator::new(2);
    let output = operator.attempt(&format!("mkdir $d1/data && touch $d1/data/old && coffer {CREATE} {NEW_SET} eu $m0 $m1 127.0.0.1:1")).1;
    let expected = ["this machine has data", &format!("{}: `", operator.machines[1].address), "127.0.0.1:1: `", "Nothing was changed."];
    assert!(expected.iter().all(|part| output.contains(part)), "{output}");
    operator.fails("coffer site create -new -exec='echo Coffer v0.1.0 {host}' eu $m0", "install the same release");
    operator.fails(&format!("coffer {CREATE} eu $m0"), "begin one with -new");
    operator.fails(&format!("mkdir taken && coffer {CREATE} {NEW_SET} -keys=taken eu $m0"), "may have the keys of another set");
    operator.run("test ! -e .config && test ! -e $d0/data");
}

/// Kills the command after each change on a machine, once. The output of that step is lost.
fn create_with_kills(operator: &Operator, flags: &str, kills: usize) {
    let command = command_with_kills(operator, flags);
    (0..kills).for_each(|_| assert!(!operator.attempt(&command).0));
    operator.prints(&command, "Success!");
}

fn command_with_kills(operator: &Operator, flags: &str) -> String {
    let killer = r#"out=$(bash $MACHINES/ssh "$@") || exit
        mark=$HOME/killed-$(echo "$*" | cksum | cut -d' ' -f1)
        case "$*" in *version|*check*) ;; *) [ -e $mark ] || { touch $mark; kill -9 $(cat $HOME/pid); exit 1; } ;; esac
        echo "$out""#;
    fs::write(operator.home.path().join("killer"), killer).unwrap();
    format!("echo $$ >pid; export MACHINES; exec coffer site create -exec='bash killer {{address}} sudo coffer' {flags}")
}

#[test]
fn a_command_that_is_killed_after_each_step_continues_and_loses_no_key() {
    let operator = Operator::new(4);
    create_with_kills(&operator, &format!("{NEW_SET} -admin=admin -include=seal.hcl eu $m0 $m1"), 3);
    create_with_kills(&operator, "us $m2 $m3", 2);
    operator.prints("grep -l 'seal \"static\"' $d0/etc/coffer.hcl $d1/etc/coffer.hcl $d2/etc/coffer.hcl | wc -l", "2");
    operator.prints(&format!("ssh $m3 sudo systemctl restart coffer && cat {KEYS}/key-* | coffer operator unseal -all"), "true");
    operator.eventually("coffer health", "Healthy");
}

#[test]
fn a_dead_node_is_replaced_with_one_command_and_a_majority_stays() {
    let operator = Operator::new(5);
    let node = |line: &str| format!("coffer {}", CREATE.replace("site create", &format!("node {line}")));
    operator.run(&format!("coffer {CREATE} {NEW_SET} -include=seal.hcl eu $m0 $m1 && {} eu $m2", node("add")));
    let voters = "coffer operator raft list-peers | grep -c true";
    operator.eventually(voters, "3");
    operator.run("ssh $m0 sudo systemctl stop coffer");
    operator.eventually("coffer read -format=json sys/storage/raft/autopilot/state | grep -c 'healthy.: false'", "2");
    operator.fails("coffer node remove $m1", "would lack a majority");
    operator.prints(&format!("{} -dry-run $m0 $m3 && test ! -e $d3/data", node("replace")), "dry run");
    operator.prints(&format!("{} $m0 $m3", node("replace")), "has replaced");
    operator.eventually(voters, "3");
    operator.prints("coffer site nodes | grep -c -e $m0 -e $m3", "1");
    operator.eventually("coffer health", "Healthy");
    operator.fails(&format!("{} us $m4", node("add")), "use `site create`");
}

#[test]
fn the_runbook_leads_back_from_the_loss_of_all_sites() {
    let operator = Operator::new(7);
    operator.run(&format!("coffer {CREATE} {NEW_SET} -admin=admin eu $m0 && coffer {CREATE} us $m1 && coffer {CREATE} ap $m2"));
    operator
        .run("coffer secrets enable kv && coffer kv put kv/a v=retained && coffer backup save set.snap && coffer backup verify set.snap");
    operator.eventually("coffer backup list", "local … .snap");
    operator.prints("coffer status -site=us", "Cluster Name us");
    operator.fails("coffer status -site=mars", "has no site \"mars\"");
    operator.run("cp .config/coffer/set/ca.crt former.crt; ssh $m0 sudo systemctl stop coffer; ssh $m1 sudo systemctl stop coffer");

    let examples = [
        ("site create", CREATE),
        ("-admin=admin", &NEW_SET.replace("-new", "-admin=admin")),
        ("10.0.1.7 10.0.1.8 10.0.1.9", "$m3 $m4"),
        ("10.0.2.7 10.0.2.8 10.0.2.9", "$m5"),
        ("10.0.3.7 10.0.3.8 10.0.3.9", "$m6"),
    ];
    let commands = page_blocks("runbooks/replace-site", &examples).into_iter().find(|block| block.contains("-restore")).unwrap();
    operator.fails(&commands, "a node of the former set, responds");
    operator.fails(&commands.replace("set.snap", "former.crt"), "-restore: former.crt");
    operator
        .prints(&format!("ssh $m2 sudo systemctl stop coffer\n{commands}"), "It has the data … The set survives the loss of any one site.");
    operator.eventually("coffer kv get -ca-cert=former.crt -site=ap kv/a", "retained");
    operator.eventually("coffer health", "any one site");
    operator.prints("coffer site nodes | grep -c https", "4");
    operator.fails(&commands, "is set up already");
}

#[test]
fn a_restore_with_auto_unseal_continues_after_each_kill() {
    let operator = Operator::new(3);
    operator.run(&format!("coffer {CREATE} {NEW_SET} -include=seal.hcl eu $m0"));
    operator
        .run("coffer secrets enable kv && coffer backup save empty.snap && coffer kv put kv/a v=retained && coffer backup save set.snap");
    operator.run("ssh $m0 sudo systemctl stop coffer");
    let flags = format!("{} eu $m1 $m2", NEW_SET.replace("-new", "-restore=set.snap"));
    let command = command_with_kills(&operator, &flags);
    (0..2).for_each(|_| assert!(!operator.attempt(&command).0));
    operator.fails(&command.replace("set.snap", "empty.snap"), "has restored another snapshot than empty.snap");
    create_with_kills(&operator, &flags, 2);
    operator.prints("coffer kv get kv/a; grep -c unauthenticated $d1/etc/coffer.hcl || true", "retained … 0");
    operator.eventually("coffer health", "Healthy");
}

#[test]
fn the_keys_alone_give_a_root_token_while_the_primary_and_the_audit_device_are_away() {
    let operator = Operator::new(3);
    operator.run(&format!("coffer {CREATE} {NEW_SET} -admin=admin eu $m0 && coffer {CREATE} us $m1 $m2"));
    operator.run("cp $d1/etc/coffer.hcl before; ssh $m0 sudo systemctl stop coffer; rm .vault-token; mv .config/coffer/set-keys held");
    operator.run("rm audit.log; mkdir audit.log; ssh $m1 sudo systemctl restart coffer; ssh $m2 sudo systemctl restart coffer");
    operator.run("cat held/key-* | coffer operator unseal -all -site=us");
    let command = format!("coffer site root-token {EXEC} us");
    operator.prints(&command.replace(" us", " -dry-run us"), "dry run. … Keys needed: 3. In the folder: 0.");
    operator.fails(&format!("cat held/key-[12] | {command}"), "key 3 of 3");
    operator.fails(&format!("cat held/key-[12] held/admin-password | {command}"), "Error generating a root token");
    operator.prints(&format!("cat held/key-[245] | {command} >token; VAULT_TOKEN=$(cat token) coffer audit list -site=us"), "file/");
    operator.fails("VAULT_TOKEN=$(cat token) coffer secrets list -site=us", "Code: 500");
    operator.run("cmp before $d1/etc/coffer.hcl && ! grep unauthenticated $d2/etc/coffer.hcl");
    operator.eventually("coffer operator generate-root -site=us -status", "Code: 403");
}
