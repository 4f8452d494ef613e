//! Limits the number of unfinished handshakes, in total and for each address, so that no unauthenticated client can block the port.
//!
//! Not here: time limit of a handshake (`listener`).

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;

/// Maximum number of unfinished handshakes.
const HALF_OPEN_MAX: usize = 1024;
/// Maximum number from one address. Nodes that share an address (on a test machine, or behind NAT) need fewer at a time.
const HALF_OPEN_PER_ADDR_MAX: usize = 64;

/// Counts unfinished handshakes.
#[derive(Clone, Debug, Default)]
pub(super) struct HandshakeLimiter(Arc<Mutex<Counts>>);

#[derive(Debug, Default)]
struct Counts {
    total: usize,
    by_addr: HashMap<IpAddr, usize>,
}

/// One unfinished handshake. It ends when this is dropped.
#[derive(Debug)]
pub(super) struct HandshakeGuard(HandshakeLimiter, IpAddr);

impl HandshakeLimiter {
    /// Registers a connection from `addr`; `None` if there are too many.
    pub fn enter(&self, addr: IpAddr) -> Option<HandshakeGuard> {
        let mut counts = self.0.lock();
        let from_addr = counts.by_addr.get(&addr).copied().unwrap_or(0);
        if counts.total >= HALF_OPEN_MAX || from_addr >= HALF_OPEN_PER_ADDR_MAX {
            return None;
        }
        counts.total += 1;
        counts.by_addr.insert(addr, from_addr + 1);
        Some(HandshakeGuard(self.clone(), addr))
    }
}

impl Drop for HandshakeGuard {
    fn drop(&mut self) {
        let mut counts = self.0.0.lock();
        counts.total -= 1;
        if let Some(count) = counts.by_addr.get_mut(&self.1) {
            *count -= 1;
            if *count == 0 {
                counts.by_addr.remove(&self.1);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addr(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    #[test]
    fn one_address_cannot_block_others() {
        let half_open = HandshakeLimiter::default();
        let mut held: Vec<_> = std::iter::from_fn(|| half_open.enter(addr(1))).collect();
        assert_eq!(held.len(), HALF_OPEN_PER_ADDR_MAX);
        assert!(half_open.enter(addr(2)).is_some());
        held.pop();
        assert!(half_open.enter(addr(1)).is_some());
        drop(held);
        assert!(half_open.0.lock().by_addr.is_empty());
    }

    #[test]
    fn the_total_is_limited() {
        let half_open = HandshakeLimiter::default();
        let held: Vec<_> = (0..=255).flat_map(|last| std::iter::from_fn(|| half_open.enter(addr(last))).collect::<Vec<_>>()).collect();
        assert_eq!(held.len(), HALF_OPEN_MAX);
    }
}
