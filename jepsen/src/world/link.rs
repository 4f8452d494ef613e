//! The network device of a node: a TUN device whose other end is the switch.
//!
//! Not here: what happens to packets (`switch`, `rule`).

use std::io;
use std::net::Ipv4Addr;
use std::os::fd::{AsFd, BorrowedFd};

use tun_rs::{DeviceBuilder, SyncDevice};

use super::netns::{Namespace, command};

/// MTU of all links, which is also the size of the switch's buffer.
pub const MTU: u16 = 1500;
/// Prefix length of the addresses. The block is reserved for benchmarks (RFC 2544), so that no real network uses it.
pub const PREFIX_LENGTH: u8 = 15;

/// The switch's end of a node's link.
pub struct Link {
    /// Address of the node.
    pub address: Ipv4Addr,
    device: SyncDevice,
}

impl Link {
    /// Creates the device in `namespace`, with a route to the complete test network.
    ///
    /// # Errors
    /// Without `/dev/net/tun`, or the tool `ip`.
    pub fn new(namespace: &Namespace, address: Ipv4Addr) -> Result<Self, String> {
        let device = namespace.run(|| {
            let device = DeviceBuilder::new().name("test0").build_sync().map_err(|error| format!("make a TUN device: {error}"))?;
            command("ip", &["addr", "add", &format!("{address}/{PREFIX_LENGTH}"), "dev", "test0"])?;
            command("ip", &["link", "set", "test0", "mtu", &MTU.to_string(), "txqueuelen", "2000", "up"])?;
            // The default of Linux, whatever that of this machine is: BBR would hide the cost of lost packets.
            let network = Ipv4Addr::from_bits(address.to_bits() & (u32::MAX << (32 - PREFIX_LENGTH)));
            command("ip", &["route", "change", &format!("{network}/{PREFIX_LENGTH}"), "dev", "test0", "congctl", "cubic"])?;
            Ok::<_, String>(device)
        })?;
        device.set_nonblocking(true).map_err(|error| format!("set up a TUN device: {error}"))?;
        Ok(Self { address, device })
    }

    /// Reads the next packet that the node sent. Returns its length.
    pub fn receive(&self, buffer: &mut [u8]) -> Option<usize> {
        self.device.recv(buffer).ok().filter(|length| *length > 0)
    }

    /// Delivers a packet to the node. If the queue is full, the packet is lost, as in a real network.
    pub fn deliver(&self, packet: &[u8]) -> io::Result<usize> {
        self.device.send(packet)
    }
}

impl AsFd for Link {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.device.as_fd()
    }
}
