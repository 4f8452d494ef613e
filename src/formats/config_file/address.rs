//! Addresses of a configuration, which may have a template: `http://{{ GetPrivateIP }}:8200`.

use std::net::IpAddr;

use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;
use serde_json::Value;

use coffer_template::addresses::{DIALECT, InterfaceAddress};
use coffer_template::{Delimiters, Host, OnMissingKey, Template};

/// Fills in the template of an address, if it has one.
///
/// # Errors
/// With the reason: a mistake in the template, or no interface that it selects.
pub fn fill_address(address: &str) -> Result<String, String> {
    fill(address, interfaces)
}

fn fill(address: &str, interfaces: fn() -> Result<Vec<InterfaceAddress>, String>) -> Result<String, String> {
    if !address.contains("{{") {
        return Ok(address.to_owned());
    }
    let error = |why: &dyn std::fmt::Display| format!("failed to render the template {address:?}: {why}");
    let template = Template::parse(address, &Delimiters::default(), &DIALECT).map_err(|why| error(&why))?;
    // An IPv6 address before a port needs brackets.
    let has_port = address.contains("}}:");
    let filled =
        template.render_text(&mut Machine { interfaces, has_port }, &Value::Null, OnMissingKey::Fail).map_err(|why| error(&why))?;
    Ok(filled.trim().to_owned())
}

/// The network interfaces, for a template.
struct Machine {
    interfaces: fn() -> Result<Vec<InterfaceAddress>, String>,
    has_port: bool,
}

impl Host for Machine {
    fn call(&mut self, _: &str, _: &[Value]) -> Result<Value, String> {
        Ok((self.interfaces)()?.into_iter().map(Value::from).collect())
    }

    fn print(&mut self, text: String) -> Result<String, String> {
        let text = text.trim();
        if text.is_empty() {
            return Err("no network interface has a matching address".to_owned());
        }
        if text.contains(char::is_whitespace) {
            return Err(format!("the template selects several addresses ({text}), but exactly one is required"));
        }
        let is_ipv6 = text.parse().is_ok_and(|address: IpAddr| address.is_ipv6());
        Ok(if is_ipv6 && self.has_port { format!("[{text}]") } else { text.to_owned() })
    }
}

fn interfaces() -> Result<Vec<InterfaceAddress>, String> {
    const FLAGS: [(InterfaceFlags, &str); 5] = [
        (InterfaceFlags::IFF_UP, "up"),
        (InterfaceFlags::IFF_BROADCAST, "broadcast"),
        (InterfaceFlags::IFF_LOOPBACK, "loopback"),
        (InterfaceFlags::IFF_MULTICAST, "multicast"),
        (InterfaceFlags::IFF_POINTOPOINT, "point-to-point"),
    ];
    let routes = std::fs::read_to_string("/proc/net/route").unwrap_or_default();
    let default = default_interface(&routes);
    let all = getifaddrs().map_err(|error| format!("failed to read the network interfaces: {error}"))?;
    let read = |one: nix::ifaddrs::InterfaceAddress| {
        let ip = |address: nix::sys::socket::SockaddrStorage| {
            let v4 = address.as_sockaddr_in().map(|address| IpAddr::V4(address.ip()));
            v4.or_else(|| address.as_sockaddr_in6().map(|address| IpAddr::V6(address.ip())))
        };
        let prefix = match one.netmask.and_then(ip) {
            Some(IpAddr::V4(mask)) => mask.to_bits().count_ones(),
            Some(IpAddr::V6(mask)) => mask.to_bits().count_ones(),
            None => 0,
        };
        Some(InterfaceAddress {
            address: ip(one.address?)?,
            prefix,
            flags: FLAGS.iter().filter(|(flag, _)| one.flags.contains(*flag)).map(|(_, name)| *name).collect(),
            is_default: default.as_ref() == Some(&one.interface_name),
            name: one.interface_name,
        })
    };
    Ok(all.filter_map(read).collect())
}

/// The interface of the default route in `/proc/net/route`.
fn default_interface(routes: &str) -> Option<String> {
    let mut routes = routes.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>());
    routes.find(|fields| fields.get(1) == Some(&"00000000")).and_then(|fields| fields.first().map(|name| (*name).to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine() -> Result<Vec<InterfaceAddress>, String> {
        let up = ["up", "broadcast"];
        let all = [
            ("lo", "127.0.0.1", 8, false),
            ("docker0", "172.17.0.1", 16, false),
            ("eth0", "fe80::1", 64, true),
            ("eth0", "fd00::5", 64, true),
            ("eth0", "10.1.2.3", 24, true),
            ("eth1", "2a00::7", 64, false),
        ];
        let address = |(name, address, prefix, is_default): (&str, &str, u32, bool)| InterfaceAddress {
            name: name.to_owned(),
            address: address.parse().unwrap(),
            prefix,
            flags: up.to_vec(),
            is_default,
        };
        Ok(all.into_iter().map(address).collect())
    }

    #[test]
    fn templates_select_an_address_of_this_machine() {
        for (template, expected) in [
            ("http://127.0.0.1:8200", "http://127.0.0.1:8200"),
            ("http://{{ GetPrivateIP }}:8200", "http://10.1.2.3:8200"),
            ("https://{{ GetPublicIP }}:8200", "https://[2a00::7]:8200"),
            ("{{ GetPublicIP }}", "2a00::7"),
            (r#"{{ GetInterfaceIP "docker0" }}:8200"#, "172.17.0.1:8200"),
            (r#"{{ GetAllInterfaces | include "network" "10.0.0.0/8" | attr "address" }}:8200"#, "10.1.2.3:8200"),
            (
                r#"{{ GetAllInterfaces | include "name" "^eth" | include "type" "ipv6" | exclude "flags" "link-local unicast" | sort "address" | limit 1 | join "address" " " }}"#,
                "2a00::7",
            ),
            (r#"{{ GetPrivateInterfaces | include "type" "IPv4" | exclude "rfc" "6598" | attr "address" }}"#, "10.1.2.3"),
            (r#"{{ range GetDefaultInterfaces | include "size" "24" }}{{ attr "address" . }}{{ end }}"#, "10.1.2.3"),
            (
                r#"{{ with $x := GetAllInterfaces | sort "default,type,size" | unique "name" | offset 0 }}{{ attr "name" $x }}{{ end }}"#,
                "eth0",
            ),
        ] {
            assert_eq!(fill(template, machine).as_deref(), Ok(expected), "{template}");
        }
    }

    #[test]
    fn a_template_without_an_address_is_an_error() {
        for (template, part) in [
            (r#"http://{{ GetInterfaceIP "eth9" }}:8200"#, "no network interface has"),
            ("{{ GetPrivateIPs }}", "several addresses"),
            ("{{ GetPrivatIP }}", "function \"GetPrivatIP\" not defined"),
            ("{{ GetPrivateIP", "unclosed action"),
            (r#"{{ GetAllInterfaces | include "rfc" "1" | attr "address" }}"#, "RFC 1 is not supported"),
        ] {
            let error = fill(template, machine).unwrap_err();
            assert!(error.contains(part) && error.contains("failed to render the template"), "{template}: {error}");
        }
    }

    #[test]
    fn reads_the_interfaces_of_this_machine() {
        assert!(interfaces().unwrap().iter().any(|one| one.address.is_loopback() && one.flags.contains(&"up")));
        let routes = "Iface\tDestination\tGateway\neth1\t0000000A\t0\neth0\t00000000\t0101A8C0\n";
        assert_eq!(default_interface(routes).as_deref(), Some("eth0"));
    }
}
