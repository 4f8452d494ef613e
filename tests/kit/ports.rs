//! Ports on loopback that no other test uses, in this process or in another one.

use std::net::TcpListener;
use std::ops::Range;

use parking_lot::Mutex;

/// Below the system's range for outgoing connections, which could take a port while its server is down.
const PORTS: Range<u16> = 20_000..32_768;
const BLOCK_LEN: u16 = 32;

/// The ports of the last reserved block that have not been returned yet.
static UNUSED: Mutex<Range<u16>> = Mutex::new(0..0);

/// Returns the first of two free consecutive ports. Both stay reserved until this process exits.
pub fn free_ports() -> u16 {
    let mut unused = UNUSED.lock();
    loop {
        let (Some(first), Some(second)) = (unused.next(), unused.next()) else {
            *unused = reserve_block();
            continue;
        };
        if listen(first).is_some() && listen(second).is_some() {
            return first;
        }
    }
}

/// A listener on the first port of a block is its lock, which the system releases when the process exits.
fn reserve_block() -> Range<u16> {
    let blocks = PORTS.step_by(BLOCK_LEN.into());
    let count = blocks.len();
    // Processes begin at different blocks, so a block is rarely reused while a killed test's servers are exiting.
    for first in blocks.cycle().skip(std::process::id() as usize % count).take(count) {
        if let Some(lock) = listen(first) {
            std::mem::forget(lock);
            return first + 1..first + BLOCK_LEN;
        }
    }
    panic!("all ports in {PORTS:?} are reserved");
}

fn listen(port: u16) -> Option<TcpListener> {
    TcpListener::bind(("127.0.0.1", port)).ok()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// The lock is the system's, so a second reservation in this process behaves like one in another process.
    #[test]
    fn a_port_is_returned_once_and_lies_in_no_other_reservation() {
        let reserved: Vec<_> = (0..20).map(|_| reserve_block()).collect();
        let returned = (0..100).map(|_| free_ports()).flat_map(|first| [first, first + 1]);
        let mut seen = BTreeSet::new();
        for port in reserved.into_iter().flatten().chain(returned) {
            assert!(seen.insert(port), "{port} is used twice");
        }
    }
}
