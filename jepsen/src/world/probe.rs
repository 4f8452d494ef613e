//! Tries which faults this machine supports, in temporary namespaces.

use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use super::link::Link;
use super::netns::{Namespace, command};
use super::rule::{CERTAIN, Rule};
use super::switch::Switch;
use super::{disk, process};
use crate::core::Rng;

/// Long enough for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout of a connection that must fail.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(200);

/// A row of the table.
pub struct Finding {
    /// The type of fault.
    pub fault: &'static str,
    /// The mechanism.
    pub tool: &'static str,
    /// The observation, or the reason why the fault is not possible.
    pub seen: Result<String, String>,
    /// Whether runs require it.
    pub is_needed: bool,
}

/// Tries all types of faults. The process must have left the machine's network before.
pub fn run(folder: &Path) -> Vec<Finding> {
    let finding = |fault, tool, is_needed, seen| Finding { fault, tool, seen, is_needed };
    vec![
        finding("network of one's own, no way out", "network namespace", true, no_way_out()),
        finding("any packet fault, seeded", "TUN and user-space switch", true, delay()),
        finding("one-way cut", "switch", true, one_way()),
        finding("kernel's own packet faults", "tc netem (not used)", false, netem()),
        finding("crash, pause", "SIGKILL, SIGSTOP", true, pause()),
        finding("disk full", "small tmpfs", false, full(folder)),
        finding("disk that lies or breaks", "FUSE", false, exists("/dev/fuse")),
    ]
}

/// Creates two namespaces that are connected by a switch.
fn pair() -> Result<(Switch, Namespace, Namespace), String> {
    let (a, b) = (Namespace::new()?, Namespace::new()?);
    let links = vec![Link::new(&a, Ipv4Addr::new(198, 18, 0, 1))?, Link::new(&b, Ipv4Addr::new(198, 18, 0, 2))?];
    Ok((Switch::start(links, &Rng::new(1)), a, b))
}

/// Measures how long a connection from the first to the second namespace takes.
fn connect(a: &Namespace, b: &Namespace, timeout: Duration) -> Result<Duration, String> {
    let listener = b.run(|| TcpListener::bind("198.18.0.2:9")).map_err(|error| error.to_string())?;
    let address = listener.local_addr().map_err(|error| error.to_string())?;
    let begin = Instant::now();
    let stream = a.run(|| std::net::TcpStream::connect_timeout(&address, timeout));
    stream.map(|_| begin.elapsed()).map_err(|error| error.to_string())
}

fn no_way_out() -> Result<String, String> {
    let inside = Namespace::new()?;
    let address = std::net::SocketAddr::from(([192, 0, 2, 1], 9));
    match inside.run(|| std::net::TcpStream::connect_timeout(&address, Duration::from_millis(300))) {
        Err(error) if error.kind() == std::io::ErrorKind::NetworkUnreachable => Ok("the rest of the world is unreachable".to_owned()),
        other => Err(format!("it is not closed: {other:?}")),
    }
}

fn delay() -> Result<String, String> {
    let (switch, a, b) = pair()?;
    let plain = connect(&a, &b, TIMEOUT)?;
    let late = Rule { delay_us: 50_000, ..Rule::default() };
    switch.set([((0, 1), late.clone()), ((1, 0), late)]);
    let slow = connect(&a, &b, TIMEOUT)?;
    if slow < Duration::from_millis(100) {
        return Err(format!("50 ms each way took {slow:?}"));
    }
    Ok(format!("a connection takes {plain:.1?}; with 50 ms each way {slow:.1?}"))
}

fn one_way() -> Result<String, String> {
    let (switch, a, b) = pair()?;
    switch.set([((1, 0), Rule { loss: CERTAIN, ..Rule::default() })]);
    let count = |pair| switch.counts().get(&pair).copied().unwrap_or_default();
    let deadline = Instant::now() + TIMEOUT;
    while count((1, 0)).lost == 0 && Instant::now() < deadline {
        if connect(&a, &b, ATTEMPT_TIMEOUT).is_ok() {
            return Err("packets pass".to_owned());
        }
    }
    let (there, back) = (count((0, 1)), count((1, 0)));
    if there.delivered == 0 || back.lost == 0 {
        return Err(format!("there {there:?}, back {back:?}"));
    }
    Ok(format!("{} packets there, none of {} back", there.delivered, back.lost))
}

fn netem() -> Result<String, String> {
    let inside = Namespace::new()?;
    inside.run(|| command("tc", &["qdisc", "add", "dev", "lo", "root", "netem", "delay", "1ms"]))?;
    Ok("works".to_owned())
}

fn pause() -> Result<String, String> {
    let mut child = Command::new("sleep").arg("600").spawn().map_err(|error| error.to_string())?;
    let stopped = process::stop(&child);
    child.kill().and_then(|()| child.wait()).map_err(|error| error.to_string())?;
    stopped.map(|()| "stopped and killed a process".to_owned())
}

fn full(folder: &Path) -> Result<String, String> {
    let place = folder.join("probe-disk");
    disk::small(&place, 2)?;
    let filled = disk::fill(&place);
    let refused = std::fs::write(place.join("more"), "more").map_err(|error| error.to_string());
    let unmounted = nix::mount::umount(&place).map_err(|error| error.to_string());
    // The folder is empty, or does not exist.
    let _ = std::fs::remove_dir(&place);
    filled.and(unmounted)?;
    refused.map_or_else(Ok, |()| Err("a full disk takes more".to_owned()))
}

fn exists(path: &str) -> Result<String, String> {
    std::fs::metadata(path).map(|_| format!("{path} is there")).map_err(|error| format!("{path}: {error}"))
}
