//! What surrounds real and simulated sites alike: partial faults, and a message broker.

use std::sync::Arc;
use std::time::Duration;

/// A fault that leaves a site running, and lets small messages pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PartialFault {
    /// Each sync takes this long.
    SlowDisk(Duration),
    /// The site's data disks have no free space.
    FullDisk,
    /// Each message between the site and another one is delayed by this time.
    Stall(Duration),
    /// The site's line has this many bytes per second.
    ThinLine(u64),
    /// The site with this number rejects the site's calls, but can call it.
    OneWay(usize),
    /// The site's uplink drops large packets.
    LargePackets,
    /// The site's wall clocks are ahead by this many seconds.
    ClockJump(i64),
}

/// An HTTP request to the message broker.
pub struct BrokerRequest<'a> {
    /// The calling site.
    pub site: Option<usize>,
    /// The method.
    pub method: &'a str,
    /// The path.
    pub path: &'a str,
    /// The header `Authorization`.
    pub authorization: &'a str,
    /// The body.
    pub body: &'a str,
}

/// Serves a request to the message broker, and returns its status.
pub type BrokerHandler = Arc<dyn Fn(&BrokerRequest<'_>) -> u16 + Send + Sync>;
