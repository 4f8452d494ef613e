//! Networks as operators write them: `10.0.0.0/8`, or a single address.

use std::net::IpAddr;
use std::str::FromStr;

use ipnet::IpNet;

/// A network, or a single address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Cidr(IpNet);

/// Text that isn't a network.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not an address or a CIDR block")]
pub struct CidrError(String);

impl FromStr for Cidr {
    type Err = CidrError;

    fn from_str(text: &str) -> Result<Self, CidrError> {
        let read = || {
            let (network, bits) = text.split_once('/').map_or((text, None), |(network, bits)| (network, Some(bits)));
            // The parser of `ipnet` rejects lengths such as `/008`, which stored networks may have.
            let network: IpAddr = network.parse().ok()?;
            match bits {
                Some(bits) => IpNet::new(network, bits.parse().ok()?).ok(),
                None => Some(network.into()),
            }
        };
        read().map(Self).ok_or_else(|| CidrError(text.chars().take(64).collect()))
    }
}

impl Cidr {
    /// Reports whether the network contains `address`. IPv4 addresses mapped into IPv6 are IPv4 addresses.
    pub fn contains(self, address: IpAddr) -> bool {
        self.0.contains(&address.to_canonical())
    }

    /// Returns the first address followed by the network mask, both in network byte order.
    pub fn address_and_mask(self) -> Vec<u8> {
        match self.0 {
            IpNet::V4(net) => [net.network().octets(), net.netmask().octets()].concat(),
            IpNet::V6(net) => [net.network().octets(), net.netmask().octets()].concat(),
        }
    }

    /// Reports whether the network contains all of `inner`.
    pub fn holds(self, inner: Self) -> bool {
        self.0.prefix_len() <= inner.0.prefix_len() && self.contains(inner.0.addr())
    }

    /// Reports whether one of `networks` contains `address`. An empty list admits every address; an unknown address is in no network.
    pub fn is_address_allowed(networks: &[String], address: Option<IpAddr>) -> bool {
        let is_in = |address| networks.iter().any(|network| network.parse().is_ok_and(|network: Self| network.contains(address)));
        networks.is_empty() || address.is_some_and(is_in)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(cidr: &str, address: &str, expected: bool) {
        assert_eq!(cidr.parse::<Cidr>().unwrap().contains(address.parse().unwrap()), expected, "{cidr} {address}");
    }

    #[test]
    fn a_network_contains_its_addresses() {
        check("10.0.0.0/8", "10.1.2.3", true);
        check("10.0.0.0/8", "11.1.2.3", false);
        check("10.0.0.0/008", "10.1.2.3", true);
        check("10.0.0.5", "10.0.0.5", true);
        check("10.0.0.5", "10.0.0.6", false);
        check("0.0.0.0/0", "10.0.0.6", true);
        check("10.0.0.0/8", "::ffff:10.1.2.3", true);
        check("::1", "::1", true);
        check("fd00::/8", "fd12::1", true);
        check("::/0", "10.0.0.1", false);
        for text in ["nonsense", "10.0.0.0/x", "10.0.0.0/33", "::/129", "10.0.0.0/", ""] {
            assert!(text.parse::<Cidr>().is_err(), "{text}");
        }
    }

    #[test]
    fn host_bits_are_ignored() {
        let cidr = |text: &str| text.parse::<Cidr>().unwrap();
        check("10.1.2.3/8", "10.0.0.0", true);
        assert_eq!(cidr("10.1.130.3/17").address_and_mask(), [10, 1, 128, 0, 255, 255, 128, 0]);
        assert_eq!(cidr("::1/0").address_and_mask(), [0; 32]);
        assert!(cidr("10.1.2.3/8").holds(cidr("10.0.0.0/9")) && !cidr("10.0.0.0/9").holds(cidr("10.1.2.3/8")));
    }
}
