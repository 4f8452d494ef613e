//! An operator's computer with machines. In its scripts, `$m0`, `$m1`, … are their addresses, and `$d0`, `$d1`, … their folders.

use std::fs;

use tempfile::TempDir;

use super::machines::{Machine, ssh_function};
use super::manual::{bash, shows};
use super::{TIMEOUT, hosts};
use coffer_testkit::cluster::Process;

const FUNCTIONS: &str = r#"
join() { ssh $1 sudo coffer setup -join=- -address=$1 -timeout=2m "${@:3}" <$2; }
unseal() { coffer operator unseal -address=$1 "$(sed -n 's/^Unseal Key 1: //p' keys)"; }
login() { sed -n 's/^Password of admin: //p' keys | coffer login -method=userpass "$@" username=admin; }
"#;
const STATIC_SEAL: &str = "seal \"static\" {\n  current_key_id = \"one\"\n  current_key = \"file://KEY_FILE\"\n}\n";

pub struct Operator {
    pub machines: Vec<Machine>,
    /// The network and its hosts, if the operator has those instead of machines.
    hosts: Vec<Process>,
    pub home: TempDir,
}

impl Operator {
    pub fn new(machines: usize) -> Self {
        let home = tempfile::tempdir().unwrap();
        let key_file = home.path().join("seal.key");
        fs::write(&key_file, "5a".repeat(32)).unwrap();
        fs::write(home.path().join("seal.hcl"), STATIC_SEAL.replace("KEY_FILE", &key_file.display().to_string())).unwrap();
        Self { machines: Vec::from_iter((0..machines).map(|_| Machine::new(home.path()))), hosts: Vec::new(), home }
    }

    /// Has [`hosts`] at `addresses`, and reaches them with the real `ssh`.
    pub fn with_hosts(addresses: &[String]) -> Self {
        let operator = Self::new(0);
        Self { hosts: hosts::start(operator.home.path(), addresses), ..operator }
    }

    /// Returns Bash code after which `ssh` reaches the machines or hosts.
    pub fn prelude(&self) -> String {
        if self.hosts.is_empty() { ssh_function(self.home.path()) } else { hosts::PRELUDE.to_owned() }
    }

    /// Sets up `$m0` as the site `eu`, and logs in.
    pub fn with_first_node(machines: usize, flags: &str) -> Self {
        let operator = Self::new(machines);
        operator.run(&format!(
            "ssh $m0 sudo coffer setup -site=eu -address=$m0 -admin=admin -key-shares=1 {flags} >keys
             mv $d0/.config . && login"
        ));
        operator
    }

    pub fn attempt(&self, commands: &str) -> (bool, String) {
        let variable =
            |(number, machine): (usize, &Machine)| format!("m{number}={} d{number}={}\n", machine.address, machine.folder.display());
        let variables: String = self.machines.iter().enumerate().map(variable).collect();
        let script = format!("exec 2>&1\nset -eo pipefail\n{}{FUNCTIONS}{variables}{commands}", self.prelude());
        let result = bash(self.home.path(), &script);
        (result.status.success(), String::from_utf8_lossy(&result.stdout).into_owned())
    }

    #[track_caller]
    pub fn run(&self, commands: &str) -> String {
        let (is_success, output) = self.attempt(commands);
        assert!(is_success, "{commands}\n{output}");
        output
    }

    #[track_caller]
    pub fn prints(&self, commands: &str, expected: &str) {
        let output = self.run(commands);
        assert!(shows(&output, expected), "{commands}\nexpected: {expected}\n{output}");
    }

    #[track_caller]
    pub fn fails(&self, commands: &str, expected: &str) {
        let (is_success, output) = self.attempt(commands);
        assert!(!is_success && shows(&output, expected), "{commands}\nexpected: {expected}\n{output}");
    }

    #[track_caller]
    pub fn eventually(&self, commands: &str, expected: &str) {
        let mut output = String::new();
        let result = coffer_testkit::wait_for(commands, TIMEOUT, || {
            output = self.attempt(commands).1;
            shows(&output, expected).then_some(())
        });
        assert!(result.is_ok(), "{commands}\nexpected: {expected}\n{output}");
    }

    #[track_caller]
    pub fn check_untouched(&self, machine: usize) {
        self.run(&format!(
            "test ! -e $d{machine}/data; cmp $d{machine}/etc/coffer.hcl {}/deploy/package/coffer.hcl",
            coffer_testkit::checkout().display()
        ));
    }
}
