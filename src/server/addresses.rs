//! Addresses of this node: listeners, and the addresses announced to clients and other nodes. Derived from the listener if not configured.

use std::net::SocketAddr;

use super::config::{Config, ConfigError, StorageKind};
use coffer_types::host_and_port;

/// Announced addresses of this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdvertisedAddresses {
    /// URL of the API.
    pub api: String,
    /// Cluster address as `host:port`.
    pub cluster: String,
    /// `host:port` of the load balancer that other sites use instead of `cluster`.
    pub site: Option<String>,
    /// Warning for the operator if `api` is a guess that others may not be able to reach.
    pub warning: Option<String>,
}

/// Returns the address of the cluster port: as configured, or the port after that of the first TCP listener; any free port if no other node can
/// join.
///
/// # Errors
/// If the address of the first listener has no port.
pub fn cluster_bind(config: &Config) -> Result<String, ConfigError> {
    let listener = config.listeners.iter().find(|listener| listener.socket.is_none());
    let listener = listener.ok_or_else(|| ConfigError::whole("at least one TCP listener is required"))?;
    if let Some(address) = &listener.cluster_address {
        return Ok(address.clone());
    }
    // A cluster of one needs no fixed port.
    let is_alone = config.storage.as_ref().is_some_and(|storage| storage.kind != StorageKind::Raft);
    if is_alone && config.cluster_addr.is_none() {
        return Ok("127.0.0.1:0".to_owned());
    }
    let (host, port) = split(&listener.address)?;
    Ok(match port {
        0 => format!("{host}:0"),
        port => format!("{host}:{}", next(port)?),
    })
}

/// Returns the announced addresses, once the ports are bound.
///
/// # Errors
/// If an address is invalid.
pub fn advertised(config: &Config, api_bound: SocketAddr, cluster_bound: SocketAddr) -> Result<AdvertisedAddresses, ConfigError> {
    let listener = &config.listeners[config.api_listener()?];
    let mut warning = None;
    let api = match &config.api_addr {
        Some(addr) if addr.starts_with("http://") || addr.starts_with("https://") => addr.trim_end_matches('/').to_owned(),
        Some(addr) => return Err(ConfigError::whole(format!("api_addr must be a URL such as https://10.0.0.1:8200, but is {addr:?}"))),
        None => {
            let scheme = if listener.tls.is_some() { "https" } else { "http" };
            let (host, _) = split(&listener.address)?;
            let host = match api_bound.ip().is_unspecified() {
                true => {
                    warning = Some("api_addr is not set and the listener has no specific address: other nodes get 127.0.0.1".to_owned());
                    "127.0.0.1"
                }
                false => host,
            };
            format!("{scheme}://{host}:{}", api_bound.port())
        }
    };
    let cluster = match &config.cluster_addr {
        Some(addr) => {
            let bare = host_and_port(addr);
            split(bare)
                .map_err(|_| ConfigError::whole(format!("cluster_addr must be a URL such as https://10.0.0.1:8201, but is {addr:?}")))?;
            bare.to_owned()
        }
        None => {
            let authority = api.split_once("://").map_or(api.as_str(), |(_, rest)| rest);
            let host = match authority.rsplit_once(':') {
                Some((host, port)) if port.parse::<u16>().is_ok() => host,
                _ => authority,
            };
            format!("{host}:{}", cluster_bound.port())
        }
    };
    let site = config.site_addr.as_deref().map(site_addr).transpose()?;
    Ok(AdvertisedAddresses { api, cluster, site, warning })
}

fn site_addr(configured: &str) -> Result<String, ConfigError> {
    let bare = host_and_port(configured);
    let has_host = |addr: &http::uri::Authority| !["", "0.0.0.0", "[::]"].contains(&addr.host());
    if bare.parse().is_ok_and(|addr| has_host(&addr) && addr.port_u16().is_some_and(|port| port > 0)) && !bare.contains(['@', ',']) {
        return Ok(bare.to_owned());
    }
    Err(ConfigError::whole(format!(
        "site_addr must be one host and port that other sites reach, such as eu.example.com:8201, but is {configured:?}"
    )))
}

fn split(address: &str) -> Result<(&str, u16), ConfigError> {
    address
        .rsplit_once(':')
        .and_then(|(host, port)| Some((host, port.parse().ok()?)))
        .ok_or_else(|| ConfigError::whole(format!("{address:?} must be an address with a port, such as 127.0.0.1:8200")))
}

fn next(port: u16) -> Result<u16, ConfigError> {
    port.checked_add(1).ok_or_else(|| ConfigError::whole("the cluster port would be 65536: set cluster_address"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::config::{Listener, StorageConfig};

    #[test]
    fn site_addr_is_one_host_with_a_port() {
        assert_eq!(site_addr("https://eu.example.com:8201/").unwrap(), "eu.example.com:8201");
        assert_eq!(site_addr("[2001:db8::1]:8201").unwrap(), "[2001:db8::1]:8201");
        for invalid in ["eu.example.com", ":8201", "0.0.0.0:8201", "a:0", "a:8201,b:8201", "a b:8201"] {
            assert!(site_addr(invalid).is_err(), "{invalid}");
        }
    }

    #[track_caller]
    fn check(address: &str, api_addr: Option<&str>, cluster_addr: Option<&str>, expected: (&str, &str)) {
        let config = Config {
            listeners: vec![Listener { address: address.to_owned(), ..Listener::default() }],
            api_addr: api_addr.map(str::to_owned),
            cluster_addr: cluster_addr.map(str::to_owned),
            ..Config::default()
        };
        let bound = address.replace("localhost", "127.0.0.1").parse().unwrap();
        let cluster = cluster_bind(&config).unwrap().replace("localhost", "127.0.0.1").parse().unwrap();
        let got = advertised(&config, bound, cluster).unwrap();
        assert_eq!((got.api.as_str(), got.cluster.as_str()), expected);
    }

    #[test]
    fn a_cluster_of_one_uses_a_free_port() {
        let bound = |kind, cluster_addr: Option<&str>| {
            let config = Config {
                listeners: vec![Listener::default()],
                storage: Some(StorageConfig::new(kind, "/d".into())),
                cluster_addr: cluster_addr.map(str::to_owned),
                ..Config::default()
            };
            cluster_bind(&config).unwrap()
        };
        assert_eq!(bound(StorageKind::File, None), "127.0.0.1:0");
        assert_eq!(bound(StorageKind::File, Some("https://10.0.0.1:8201")), "127.0.0.1:8201");
        assert_eq!(bound(StorageKind::Raft, None), "127.0.0.1:8201");
    }

    #[test]
    fn addresses_are_derived_from_the_listener() {
        check("127.0.0.1:8200", None, None, ("http://127.0.0.1:8200", "127.0.0.1:8201"));
        check("localhost:8200", None, None, ("http://localhost:8200", "localhost:8201"));
        check("0.0.0.0:8200", None, None, ("http://127.0.0.1:8200", "127.0.0.1:8201"));
        check("0.0.0.0:8200", Some("https://a.example:443/"), None, ("https://a.example:443", "a.example:8201"));
        check("127.0.0.1:8200", None, Some("https://10.0.0.1:8201"), ("http://127.0.0.1:8200", "10.0.0.1:8201"));
    }
}
