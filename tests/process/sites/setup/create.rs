//! `coffer site create`.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use super::Operator;
use crate::support::machines::{CREATE, NEW_SET};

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

#[test]
fn a_command_that_is_killed_after_each_step_continues_and_loses_no_key() {
    let operator = Operator::new(4);
    // Kills the command after each change on a machine, once. The output of that step is lost.
    let killer = r#"out=$(bash $MACHINES/ssh "$@") || exit
        mark=$HOME/killed-$(echo "$*" | cksum | cut -d' ' -f1)
        case "$*" in *version|*check*) ;; *) [ -e $mark ] || { touch $mark; kill -9 $(cat $HOME/pid); exit 1; } ;; esac
        echo "$out""#;
    fs::write(operator.home.path().join("killer"), killer).unwrap();
    for (flags, kills) in [(format!("{NEW_SET} -admin=admin -include=seal.hcl eu $m0 $m1"), 3), ("us $m2 $m3".to_owned(), 2)] {
        let command = format!("echo $$ >pid; export MACHINES; exec coffer site create -exec='bash killer {{address}} sudo coffer' {flags}");
        (0..kills).for_each(|_| assert!(!operator.attempt(&command).0));
        operator.prints(&command, "Success!");
    }
    operator.prints("grep -l 'seal \"static\"' $d0/etc/coffer.hcl $d1/etc/coffer.hcl $d2/etc/coffer.hcl | wc -l", "2");
    operator.prints(&format!("ssh $m3 sudo systemctl restart coffer && cat {KEYS}/key-* | coffer operator unseal -all"), "true");
    operator.eventually("coffer health", "Healthy");
}
