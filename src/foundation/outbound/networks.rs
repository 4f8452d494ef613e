//! The addresses to which a client may connect.

use std::net::IpAddr;
use std::sync::Arc;

use coffer_types::Cidr;

/// A rule for the addresses of servers. It applies after name resolution, because anyone can create a name for any address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum AllowedNetworks {
    /// Every address.
    #[default]
    All,
    /// Every address except loopback, link-local and the metadata services of clouds, which all trust their own machine.
    Remote,
    /// The addresses in these networks.
    Only(Arc<[Cidr]>),
    /// The addresses of the internet: no private ones, and none with a special purpose.
    Public,
    /// The addresses that both rules allow.
    Both(Arc<[AllowedNetworks; 2]>),
}

impl AllowedNetworks {
    /// Reports whether a connection to `address` is allowed.
    pub fn contains(&self, address: IpAddr) -> bool {
        match self {
            Self::All => true,
            Self::Remote => !is_of_machine(address.to_canonical()),
            Self::Only(networks) => networks.iter().any(|network| network.contains(address)),
            Self::Public => !is_of_machine(address.to_canonical()) && is_public(address.to_canonical()),
            Self::Both(rules) => rules.iter().all(|rule| rule.contains(address)),
        }
    }

    /// Reports whether the rule names its networks.
    pub(crate) fn is_list(&self) -> bool {
        match self {
            Self::All | Self::Remote | Self::Public => false,
            Self::Only(_) => true,
            Self::Both(rules) => rules.iter().any(Self::is_list),
        }
    }
}

/// Follows the registries of special-purpose addresses (RFC 6890).
fn is_public(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => {
            let is_special = matches!(address.octets(), [100, 64..128, ..] | [192, 0, 0, _] | [198, 18 | 19, ..] | [224..=255, ..]);
            !(is_special || address.is_private() || address.is_documentation())
        }
        IpAddr::V6(address) => match address.segments() {
            [0x2001, 0..0x200 | 0xdb8, ..] | [0x2002, ..] | [0x3fff, 0..0x1000, ..] => false,
            [first, ..] => (0x2000..0x4000).contains(&first),
        },
    }
}

fn is_of_machine(address: IpAddr) -> bool {
    match address {
        // A connection to 0.0.0.0 reaches loopback. The last two are the services of Alibaba Cloud and Azure.
        IpAddr::V4(address) => matches!(address.octets(), [0 | 127, ..] | [169, 254, ..] | [100, 100, 100, 200] | [168, 63, 129, 16]),
        // The prefixes are those of the services of AWS and Google Cloud.
        IpAddr::V6(address) => {
            let is_metadata = matches!(address.segments(), [0xfd00, 0xec2, ..] | [0xfd20, 0xce, ..]);
            address.is_loopback() || address.is_unspecified() || address.is_unicast_link_local() || is_metadata
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(networks: &AllowedNetworks, addresses: &str, expected: bool) {
        for address in addresses.split(' ') {
            assert_eq!(networks.contains(address.parse().unwrap()), expected, "{address}");
        }
    }

    #[test]
    fn remote_excludes_every_address_of_the_machine_and_its_metadata_service() {
        let own = "127.0.0.1 127.9.9.9 0.0.0.0 ::1 :: ::ffff:127.0.0.1 169.254.0.9 ::ffff:169.254.0.9 fe80::1 fd00:ec2::9 100.100.100.200";
        check(&AllowedNetworks::Remote, own, false);
        check(&AllowedNetworks::All, own, true);
        check(&AllowedNetworks::Remote, "10.0.0.1 192.0.2.1 100.64.0.1 fd00::1 2001:db8::1", true);
    }

    #[test]
    fn a_list_allows_only_its_networks() {
        let networks = AllowedNetworks::Only(["10.1.0.0/16", "127.0.0.2"].map(|network| network.parse().unwrap()).into());
        check(&networks, "10.1.2.3 ::ffff:10.1.2.3 127.0.0.2", true);
        check(&networks, "10.2.0.1 127.0.0.1 2001:db8::1", false);
        check(&AllowedNetworks::Only(Arc::default()), "10.1.2.3", false);
    }

    #[test]
    fn a_second_rule_only_narrows_the_first() {
        check(&AllowedNetworks::Public, "10.0.0.1 100.64.0.1 192.0.2.1 224.0.0.1 127.0.0.1 ::ffff:10.0.0.1 fd00::1 2001:db8::1", false);
        check(&AllowedNetworks::Public, "100.128.0.1 223.0.0.1 2600::1", true);
        let listed = AllowedNetworks::Only(["127.0.0.1", "10.0.0.1"].map(|network| network.parse().unwrap()).into());
        let both = AllowedNetworks::Both([AllowedNetworks::Remote, listed].into());
        check(&both, "10.0.0.1", true);
        check(&both, "127.0.0.1 10.0.0.2", false);
    }
}
