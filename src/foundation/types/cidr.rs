//! Networks as operators write them: `10.0.0.0/8`, or a single address.

use std::net::IpAddr;
use std::str::FromStr;

/// A network, or a single address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cidr {
    network: IpAddr,
    bits: u8,
}

/// Text that isn't a network.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not an address or a CIDR block")]
pub struct CidrError(String);

impl FromStr for Cidr {
    type Err = CidrError;

    fn from_str(text: &str) -> Result<Self, CidrError> {
        let read = || {
            let (network, bits) = text.split_once('/').map_or((text, None), |(network, bits)| (network, Some(bits)));
            let network: IpAddr = network.parse().ok()?;
            let all = if network.is_ipv4() { 32 } else { 128 };
            let bits = bits.map_or(Some(all), |bits| bits.parse().ok())?;
            (bits <= all).then_some(Self { network, bits })
        };
        read().ok_or_else(|| CidrError(text.chars().take(64).collect()))
    }
}

impl Cidr {
    /// Reports whether the network contains `address`. IPv4 addresses mapped into IPv6 are IPv4 addresses.
    pub fn contains(self, address: IpAddr) -> bool {
        let (network, address, all) = match (self.network, address.to_canonical()) {
            (IpAddr::V4(network), IpAddr::V4(address)) => (u128::from(network.to_bits()), u128::from(address.to_bits()), 32),
            (IpAddr::V6(network), IpAddr::V6(address)) => (network.to_bits(), address.to_bits(), 128),
            _ => return false,
        };
        let first = |bits: u128| bits.checked_shr(all - u32::from(self.bits)).unwrap_or(0);
        first(network) == first(address)
    }

    /// Returns the first address followed by the network mask, both in network byte order.
    pub fn address_and_mask(self) -> Vec<u8> {
        let address = match self.network {
            IpAddr::V4(address) => address.octets().to_vec(),
            IpAddr::V6(address) => address.octets().to_vec(),
        };
        let mask = u128::MAX.checked_shl(128 - u32::from(self.bits)).unwrap_or(0).to_be_bytes();
        address.iter().zip(mask).map(|(byte, mask)| byte & mask).chain(mask.into_iter().take(address.len())).collect()
    }

    /// Reports whether the network contains all of `inner`.
    pub fn holds(self, inner: Self) -> bool {
        self.bits <= inner.bits && self.contains(inner.network)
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
}
