//! Follows the tutorials, and compares each output with the `text` block after its commands, in which `…` stands for any text.
//!
//! A machine is a folder and a pair of ports on loopback. `apt`, `sudo` and `systemctl` are simulated.

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::time::{Duration, Instant};

use crate::support::manual::{bash, shows};
use coffer_testkit::cluster::{Node, Process, program};
use coffer_testkit::{WithoutCloud, free_ports, require_programs, wait_until};

const TIMEOUT: Duration = Duration::from_secs(90);

struct Block {
    language: String,
    code: String,
    expected_output: String,
}

fn blocks(name: &str) -> Vec<Block> {
    let page = fs::read_to_string(format!("docs/tutorials/{name}.md")).unwrap();
    let mut blocks: Vec<Block> = Vec::new();
    for fenced in page.split("```").skip(1).step_by(2) {
        match fenced.split_once('\n').unwrap() {
            ("mermaid", _) => {}
            ("text", output) => output.clone_into(&mut blocks.last_mut().unwrap().expected_output),
            (language, code) => blocks.push(Block { language: language.to_owned(), code: code.to_owned(), expected_output: String::new() }),
        }
    }
    assert!(blocks.iter().any(|block| !block.expected_output.is_empty()), "{name} shows no output");
    blocks
}

/// Runs commands in the reader's shell, which keeps its exported variables. They must succeed, unless the page shows an error.
fn run(home: &Path, commands: &str, expected: &str) {
    let script = format!("exec 2>&1\nset -eo pipefail\ntouch .exports\n. ./.exports\n{commands}\nexport -p >.exports");
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let result = bash(home, &script);
        let output = String::from_utf8_lossy(&result.stdout);
        if result.status.success() != expected.contains("Error") && shows(&output, expected) {
            return;
        }
        assert!(commands.contains("# repeat until") && Instant::now() < deadline, "{commands}\nexpected:\n{expected}\nprinted:\n{output}");
        std::thread::sleep(Duration::from_millis(250));
    }
}

#[test]
fn an_application_reads_its_first_secret() {
    require_programs("openssl", ["curl"]);
    let home = tempfile::tempdir().unwrap();
    let address = format!("127.0.0.1:{}", free_ports());
    let localize = |text: &str| text.replace("127.0.0.1:8200", &address);
    let mut server = Process::new(home.path().join("server.log"));
    for block in blocks("first-secret") {
        let expected = localize(&block.expected_output);
        if let Some(flags) = block.code.strip_prefix("make dev ARGS=") {
            let mut command = server.command(&program());
            command.args(["server", "-dev", flags.trim(), &format!("-dev-listen-address={address}")]);
            server.start(command.without_cloud().env("HOME", home.path()));
            wait_until("the server has started", TIMEOUT, || shows(&fs::read_to_string(server.log_path()).unwrap(), &expected));
        } else {
            run(home.path(), &localize(&block.code), &expected);
        }
    }
}

/// Runs a command that the page shows with the name of a machine.
fn run_on(machine: &mut Node, home: &Path, command: &str) {
    match command.strip_prefix("sudo ").unwrap() {
        "apt install ./coffer_*.deb" | "systemctl enable coffer" => {}
        "systemctl restart coffer" => {
            machine.spawn();
            wait_until("the node listens", TIMEOUT, || TcpStream::connect(("127.0.0.1", machine.port)).is_ok());
        }
        "systemctl stop coffer" => machine.kill(),
        other => {
            assert!(other.starts_with("install "), "{other}");
            run(home, &other.replace(" -g coffer", " ").replace("install ", "install -D "), "");
        }
    }
}

mod alone {
    use super::*;

    #[test]
    fn three_sites_survive_the_loss_of_one() {
        require_programs("openssl", ["openssl"]);
        let folder = tempfile::tempdir().unwrap();
        let home = folder.path();
        let mut machines = ["eu", "us", "ap"].map(|name| Node::new(home, name, name, free_ports(), &[]));
        let ports = machines.each_ref().map(|machine| machine.port);
        let localize = |text: &str| {
            let mut text = text.to_owned();
            for (number, port) in (1..).zip(ports) {
                text = text.replace(&format!("10.0.{number}.1:8200"), &format!("127.0.0.1:{port}"));
                text = text.replace(&format!("10.0.{number}.1"), "127.0.0.1");
            }
            assert!(!text.contains("10.0."), "only loopback addresses may remain: {text}");
            text
        };
        // The page has the files of `eu`.
        let for_machine = |text: &str, machine: &Node| {
            let address = format!("127.0.0.1:{}", machine.port);
            text.replace("eu", &machine.name)
                .replace("0.0.0.0:8200", &address)
                .replace("10.0.1.1:8200", &address)
                .replace("10.0.1.1:8201", &format!("127.0.0.1:{}", machine.port + 1))
                .replace("/etc/coffer", &format!("{}-etc", machine.folder().display()))
                .replace("/var/lib/coffer", &machine.folder().display().to_string())
        };
        for block in blocks("three-sites") {
            if block.language == "hcl" {
                machines.iter().for_each(|machine| fs::write(machine.config(), for_machine(&block.code, machine)).unwrap());
            } else if block.code.contains("$ sudo ") {
                for (target, command) in block.code.lines().map(|line| line.split_once("$ ").unwrap()) {
                    for machine in machines.iter_mut().filter(|machine| target == "each" || target == machine.name) {
                        let command = for_machine(command, machine);
                        run_on(machine, home, &command);
                    }
                }
            } else {
                run(home, &localize(&block.code).replace("/etc/coffer", "$HOME/$site-etc"), &localize(&block.expected_output));
            }
        }
    }
}
