//! Addresses of listeners: clients dial `host:port`, operators write URLs.

use std::net::SocketAddr;

/// The URL of a cluster listener's address, which may be a URL already. An empty address stays empty.
pub fn url_of(addr: &str) -> String {
    if addr.is_empty() || addr.contains("://") { addr.to_owned() } else { format!("https://{addr}") }
}

/// The `host:port` of an address that may be written as a URL, with or without a slash at the end.
pub fn host_and_port(addr: &str) -> &str {
    addr.split_once("://").map_or(addr, |(_, rest)| rest).trim_end_matches('/')
}

/// Selects the address to listen on from those that a name resolves to: IPv4 is preferred, as servers in Go do. `localhost` is 127.0.0.1
/// then, whichever address the machine returns first.
pub fn listening(addresses: impl IntoIterator<Item = SocketAddr>) -> Option<SocketAddr> {
    addresses.into_iter().min_by_key(SocketAddr::is_ipv6)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_resolve_to_ipv4_first() {
        let of = |addresses: &[&str]| listening(addresses.iter().map(|text| text.parse().unwrap())).map(|address| address.to_string());
        assert_eq!(of(&["[::1]:1", "127.0.0.1:1", "127.0.0.2:1"]).as_deref(), Some("127.0.0.1:1"));
        assert_eq!(of(&["[::1]:1"]).as_deref(), Some("[::1]:1"));
        assert_eq!(of(&[]), None);
    }

    #[test]
    fn addresses_may_be_written_as_urls() {
        for written in ["https://a:8201", "https://a:8201/", "http://a:8201//", "a:8201/", "a:8201"] {
            assert_eq!(host_and_port(written), "a:8201", "{written}");
        }
        assert_eq!(host_and_port("https://[::1]:8201/"), "[::1]:8201");
        assert_eq!(host_and_port(""), "");
    }
}
