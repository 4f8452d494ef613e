//! Addresses of nodes and ids of sites, restricted to what is safe in certificates and configuration files.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

const PORT_DEFAULT: u16 = 8200;
const HOST_BYTES_MAX: usize = 253;
const LABEL_BYTES_MAX: usize = 63;

/// Maximum number of nodes in one invitation.
pub const INVITED_NODES_MAX: usize = 16;

/// Checks the id of a new site.
///
/// # Errors
/// With a text for the operator.
pub fn check_site_id(id: &str) -> Result<(), String> {
    if is_label(id) {
        return Ok(());
    }
    Err(format!("{id:?} is no valid name of a site: use at most {LABEL_BYTES_MAX} lower-case letters, digits and inner hyphens"))
}

fn is_label(text: &str) -> bool {
    let has_valid_bytes = text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    (1..=LABEL_BYTES_MAX).contains(&text.len()) && has_valid_bytes && !text.starts_with('-') && !text.ends_with('-')
}

/// Host and port of a node's API. The node's cluster port is the next one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeAddress {
    host: String,
    port: u16,
}

impl NodeAddress {
    /// Parses `HOST`, `HOST:PORT`, or a URL with `https`.
    ///
    /// # Errors
    /// With a text for the operator.
    pub fn parse(text: &str) -> Result<Self, String> {
        let invalid = || {
            let text = coffer_types::without_credentials(text);
            format!("{text:?} is no address of a node: use a host name or an IP address, with an optional :PORT below 65535")
        };
        let lower_case = text.to_ascii_lowercase();
        let bare = lower_case.strip_prefix("https://").unwrap_or(&lower_case).trim_end_matches('/');
        let (host, port) = match bare.rsplit_once(':') {
            Some((host, port)) if !bare.ends_with(']') && bare.parse::<Ipv6Addr>().is_err() => (host, port.parse().map_err(|_| invalid())?),
            _ => (bare, PORT_DEFAULT),
        };
        let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        let ends_with_number = host.rsplit('.').next().is_some_and(|label| label.bytes().all(|byte| byte.is_ascii_digit()));
        let host = match host.parse::<IpAddr>() {
            Ok(ip) if !ip.is_unspecified() => ip.to_string(),
            Err(_) if host.len() <= HOST_BYTES_MAX && host.split('.').all(is_label) && !ends_with_number => host.to_owned(),
            _ => return Err(invalid()),
        };
        if (1..u16::MAX).contains(&port) { Ok(Self { host, port }) } else { Err(invalid()) }
    }

    /// Returns the host name, or the IP address without brackets.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Reports whether the host of `other` is below this one's name, so that an authority for this node is valid for it too.
    pub fn is_above(&self, other: &Self) -> bool {
        other.host.strip_suffix(&self.host).is_some_and(|labels| labels.ends_with('.'))
    }

    /// Returns the port of the API.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the URL of the API.
    pub fn api_url(&self) -> String {
        format!("https://{self}")
    }

    /// Returns the URL of the cluster port.
    pub fn cluster_url(&self) -> String {
        Self { host: self.host.clone(), port: self.port + 1 }.api_url()
    }

    /// Returns the name of the node in its cluster.
    pub fn node_id(&self) -> String {
        if self.port == PORT_DEFAULT { self.host.clone() } else { format!("{}-{}", self.host, self.port) }
    }
}

impl fmt::Display for NodeAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_have_one_form() {
        for (text, url) in [
            ("EU1.example.com", "https://eu1.example.com:8200"),
            ("https://eu1:443/", "https://eu1:443"),
            ("10.0.0.1", "https://10.0.0.1:8200"),
            ("0::1", "https://[::1]:8200"),
            ("[::1]", "https://[::1]:8200"),
            ("[::1]:9", "https://[::1]:9"),
        ] {
            assert_eq!(NodeAddress::parse(text).unwrap().api_url(), url);
        }
        assert_eq!(NodeAddress::parse("a:8300").unwrap().cluster_url(), "https://a:8301");
    }

    #[test]
    fn addresses_that_are_unsafe_in_certificates_or_files_are_rejected() {
        for text in
            ["", "*.a", ".a", "a..b", "a\"b", "a b", "http://a", "a/b", "a:0", "a:65535", "a:", "0.0.0.0", "10.0.0.256", "u@a", "-a"]
        {
            assert!(NodeAddress::parse(text).is_err(), "{text}");
        }
    }
}
