//! Hosts with the addresses of the manual, 150 ms apart. Each has its own network, files and processes, an `sshd` and `sudo`, so that
//! pages run as they are printed. Only systemd is replaced: see `tests/hosts`.

use std::path::Path;
use std::process::Stdio;

use super::TIMEOUT;
use super::manual::bash;
use super::scripts::succeeds;
use coffer_testkit::cluster::{Process, program, tied};
use coffer_testkit::{checkout, require, require_programs, wait_until};

/// The operator's computer, at the first site.
const OPERATOR: &str = "10.0.1.100";
const CLIENT: &str = r#"for key in host user; do ssh-keygen -q -t ed25519 -N '' -f $key; done
echo "* $(cat host.pub)" >known_hosts
printf '%s\n' 'User alice' 'BatchMode yes' "IdentityFile $HOME/user" "UserKnownHostsFile $HOME/known_hosts" >ssh_config
mkdir bin; printf '#!/bin/sh\nexec /usr/bin/ssh -F %s "$@"' $HOME/ssh_config >bin/ssh; chmod +x bin/ssh"#;

/// Bash code that moves its script to the operator's computer. Nothing after it runs in another network, where the manual's addresses
/// may be those of real machines.
pub const PRELUDE: &str = r#"export PATH=$HOME/bin:$PATH
[ /proc/self/ns/net -ef $HOME/net/10.0.1.100 ] || exec nsenter --net=$HOME/net/10.0.1.100 bash -c "$BASH_EXECUTION_STRING"
"#;

/// Starts the network and the hosts, which end with the returned processes.
pub fn start(home: &Path, addresses: &[String]) -> Vec<Process> {
    let jepsen = program().with_file_name("jepsen");
    require("jepsen", succeeds(&jepsen, &["probe"]));
    require_programs("ssh", ["sshd", "ssh"]);
    require_programs("sudo", ["sudo"]);
    assert!(bash(home, CLIENT).status.success());

    let mut network = Process::new(home.join("network.log"));
    let mut command = network.command(&jepsen);
    network.start(command.args(["network", "--out", "net"]).args(addresses).arg(OPERATOR).current_dir(home).stdin(Stdio::piped()));
    wait_until("the hosts are connected", TIMEOUT, || home.join("net").join(OPERATOR).exists());
    let boot = |address: &String| {
        let mut host = Process::new(home.join(format!("{address}.log")));
        let mut command = tied(Path::new("nsenter"));
        let log = std::fs::File::create(host.log_path()).unwrap();
        command.arg(format!("--net=net/{address}")).args(["unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]);
        command.arg(checkout().join("tests/hosts/boot.sh")).arg(home).arg(program()).current_dir(home).stderr(log);
        host.start(command.env_clear().env("PATH", "/usr/local/bin:/usr/sbin:/usr/bin"));
        host
    };
    let mut processes = Vec::from_iter(addresses.iter().map(boot));
    for host in &processes {
        let is_up = coffer_testkit::wait_for("sshd listens", TIMEOUT, || host.log_tail().contains("Server listening").then_some(()));
        assert!(is_up.is_ok(), "{}", host.log_tail());
    }
    processes.push(network);
    processes
}
