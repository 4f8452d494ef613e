//! Follows the tutorials without root.
//!
//! A machine is a folder and a pair of ports on loopback. `ssh`, `sudo` and `systemctl` are simulated.

use std::fs;

use crate::support::TIMEOUT;
use crate::support::machines::{CREATE, Machine, NEW_SET, ssh_function};
use crate::support::manual::shows;
use crate::support::tutorial::{blocks, run};
use coffer_testkit::cluster::{Process, program};
use coffer_testkit::{WithoutCloud, free_ports, require_programs, wait_until};

#[test]
fn an_application_reads_its_first_secret() {
    require_programs("openssl", ["curl"]);
    let home = tempfile::tempdir().unwrap();
    let address = format!("127.0.0.1:{}", free_ports());
    let localize = |text: &str| text.replace("127.0.0.1:8200", &address);
    let mut server = Process::new(home.path().join("server.log"));
    for block in blocks("first-secret") {
        let expected = localize(&block.expected_output);
        if let Some(flags) = block.code.strip_prefix("coffer server -dev ") {
            let mut command = server.command(&program());
            command.args(["server", "-dev", flags.trim(), &format!("-dev-listen-address={address}")]);
            server.start(command.without_cloud().env("HOME", home.path()));
            wait_until("the server has started", TIMEOUT, || shows(&fs::read_to_string(server.log_path()).unwrap(), &expected));
        } else {
            run(home.path(), &localize(&block.code), &expected);
        }
    }
}

mod alone {
    use super::*;

    #[test]
    fn three_sites_survive_the_loss_of_one() {
        let folder = tempfile::tempdir().unwrap();
        let home = folder.path();
        let hosts = (1..=3).flat_map(|site| (1..=3).map(move |node| format!("10.0.{site}.{node}")));
        let machines = Vec::from_iter(hosts.map(|host| (host, Machine::new(home))));
        let localize = |text: &str| {
            let text = machines.iter().fold(text.to_owned(), |text, (host, machine)| text.replace(host, &machine.address));
            assert!(!text.contains("10.0."), "only loopback addresses may remain: {text}");
            text.replace(" -new ", &format!(" {NEW_SET} ")).replace("site create", CREATE)
        };
        for block in blocks("three-sites") {
            run(home, &format!("{}{}", ssh_function(home), localize(&block.code)), &localize(&block.expected_output));
        }
    }
}
