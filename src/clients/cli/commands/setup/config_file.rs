//! The text of the configuration file that `setup` writes.

use std::net::{IpAddr, ToSocketAddrs};
use std::path::Path;

use serde_json::json;

use super::machine::Machine;
use coffer_authority::NodeAddress;

/// Returns the address that the API listens on. Behind NAT, the node's own address belongs to no interface, so it is not used.
pub fn listen_address(address: &NodeAddress) -> String {
    match address.host().parse::<IpAddr>() {
        Ok(ip) if ip.is_loopback() => address.to_string(),
        Ok(IpAddr::V6(_)) => format!("[::]:{}", address.port()),
        _ if address.host() == "localhost" => format!("127.0.0.1:{}", address.port()),
        Err(_) if has_only_ipv6(address) => format!("[::]:{}", address.port()),
        _ => format!("0.0.0.0:{}", address.port()),
    }
}

fn has_only_ipv6(address: &NodeAddress) -> bool {
    (address.host(), address.port()).to_socket_addrs().is_ok_and(|mut resolved| resolved.all(|socket| socket.is_ipv6()))
}

/// Returns the configuration of a node of `site`. `peers` are the API URLs of that site's nodes.
pub fn render(machine: &Machine, site: &str, peers: &[String], has_ca_file: bool, of_site: Option<&str>) -> String {
    let Machine { address, .. } = machine;
    let quoted = |path: &Path| json!(path.display().to_string());
    let (api_url, cluster_url) = (address.api_url(), address.cluster_url());
    let renewal = if machine.has_own_certificate { "" } else { "\n  # The node renews this certificate while it is unsealed." };
    let mut text = format!(
        r#"# Written by `coffer setup`. You can edit it: docs/reference/configuration.md describes every key.

cluster_name = {}
api_addr     = "{api_url}"
cluster_addr = "{cluster_url}"

listener "tcp" {{
  address = "{}"
{renewal}
  tls_cert_file = {}
  tls_key_file  = {}
}}

storage "raft" {{
  path    = {}
  node_id = "{}"
"#,
        json!(site),
        listen_address(address),
        quoted(&machine.cert_file),
        quoted(&machine.key_file),
        quoted(&machine.data_folder),
        address.node_id(),
    );
    for peer in peers.iter().filter(|peer| **peer != api_url) {
        text.push_str(&format!("\n  retry_join {{\n    leader_api_addr     = {}\n", json!(peer)));
        if has_ca_file {
            text.push_str(&format!("    leader_ca_cert_file = {}\n", quoted(&machine.ca_file())));
        }
        text.push_str("  }\n");
    }
    text.push_str("}\n");
    if let Some(included) = machine.included.as_deref().or(of_site) {
        text.push_str(&format!("\n{}\n", included.trim()));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_addresses_are_listened_on_directly() {
        for (address, expected) in
            [("127.0.0.2:1", "127.0.0.2:1"), ("::1", "[::1]:8200"), ("fd00::1", "[::]:8200"), ("eu1", "0.0.0.0:8200")]
        {
            assert_eq!(listen_address(&NodeAddress::parse(address).unwrap()), expected);
        }
    }
}
