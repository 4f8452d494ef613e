//! Addresses of clients behind load balancers: `X-Forwarded-For`, from authorized addresses only.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use bytes::Bytes;
use http::HeaderMap;

use super::forwarded_cert::ForwardedCert;
use super::response::HttpResponse;
use coffer_types::Cidr;

/// `x_forwarded_for_*` of a listener.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ForwardedFor {
    /// Load balancers. Without any, the header is ignored.
    pub authorized: Vec<Cidr>,
    /// Number of load balancers behind the first one.
    pub hop_skips: usize,
    /// Reject the header from other addresses instead of ignoring it.
    pub reject_not_authorized: bool,
    /// Reject requests without the header.
    pub reject_not_present: bool,
    /// The header with the client's certificate.
    pub client_cert: Option<ForwardedCert>,
}

impl ForwardedFor {
    /// The address of a client behind a load balancer; `None` if `peer` is the client.
    ///
    /// # Errors
    /// The response to return, with Vault's texts.
    pub fn client(&self, peer: SocketAddr, headers: &HeaderMap) -> Result<Option<SocketAddr>, HttpResponse> {
        if self.authorized.is_empty() {
            return Ok(None);
        }
        let wrong = |text: String| Err(HttpResponse::error(400, text));
        let lines = headers.get_all("x-forwarded-for").iter().map(|line| line.to_str().unwrap_or("?"));
        let hops: Vec<&str> = lines.flat_map(|line| line.split(',')).map(str::trim).filter(|hop| !hop.is_empty()).collect();
        if hops.is_empty() {
            return match self.reject_not_present {
                true => wrong("missing x-forwarded-for header and configured to reject when not present".to_owned()),
                false => Ok(None),
            };
        }
        if !self.authorized.iter().any(|network| network.contains(peer.ip())) {
            return match self.reject_not_authorized {
                true => wrong("client address not authorized for x-forwarded-for and configured to reject connection".to_owned()),
                false => Ok(None),
            };
        }
        let Some(client) = hops.iter().rev().nth(self.hop_skips) else {
            return wrong(format!(
                "malformed x-forwarded-for configuration or request, hops to skip ({}) would skip before earliest chain link (chain length {})",
                self.hop_skips,
                hops.len()
            ));
        };
        match address(client, peer.port()) {
            Some(client) => Ok(Some(client)),
            None => wrong("malformed x-forwarded-for header: it does not name an address".to_owned()),
        }
    }

    /// The certificate that a client has presented to a load balancer. The load balancer's own certificate isn't the client's.
    ///
    /// # Errors
    /// The response to return, if the header is invalid.
    pub fn certificates(&self, headers: &HeaderMap) -> Result<Arc<[Bytes]>, HttpResponse> {
        self.client_cert.as_ref().map_or_else(|| Ok(Arc::default()), |header| header.read(headers))
    }
}

/// Parses an address, to which some load balancers add the port.
fn address(text: &str, port: u16) -> Option<SocketAddr> {
    let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    let address = bare.parse::<IpAddr>().map(|ip| SocketAddr::new(ip, port)).or_else(|_| text.parse()).ok()?;
    Some(SocketAddr::new(address.ip().to_canonical(), address.port()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const STRICT: ForwardedFor =
        ForwardedFor { authorized: Vec::new(), hop_skips: 0, reject_not_authorized: true, reject_not_present: true, client_cert: None };
    const PEER: &str = "10.0.0.1:99";

    #[track_caller]
    fn check(rules: &ForwardedFor, lines: &[&str], expected: Result<&str, &str>) {
        let headers = lines.iter().map(|line| (http::HeaderName::from_static("x-forwarded-for"), line.parse().unwrap())).collect();
        match (rules.client(PEER.parse().unwrap(), &headers), expected) {
            (Ok(client), Ok(address)) => {
                assert_eq!(client.map_or_else(|| PEER.to_owned(), |client| client.to_string()), address, "{lines:?}");
            }
            (Err(response), Err(part)) => {
                assert!(
                    response.status == 400 && String::from_utf8_lossy(response.body()).contains(part),
                    "{lines:?}: {:?}",
                    response.body()
                );
            }
            (got, _) => panic!("{lines:?}: {got:?}"),
        }
    }

    #[test]
    fn a_balancer_says_who_the_client_is() {
        let authorized = vec!["10.0.0.0/8".parse().unwrap()];
        let rules = ForwardedFor { authorized: authorized.clone(), ..ForwardedFor::default() };
        check(&rules, &["1.2.3.4"], Ok("1.2.3.4:99"));
        check(&rules, &["1.2.3.4, 5.6.7.8"], Ok("5.6.7.8:99"));
        check(&rules, &["1.2.3.4", "5.6.7.8"], Ok("5.6.7.8:99"));
        check(&rules, &["1.2.3.4:5"], Ok("1.2.3.4:5"));
        check(&rules, &["2001:db8::1"], Ok("[2001:db8::1]:99"));
        check(&rules, &["[2001:db8::1]"], Ok("[2001:db8::1]:99"));
        check(&rules, &["::ffff:1.2.3.4"], Ok("1.2.3.4:99"));
        check(&rules, &["unknown"], Err("does not name an address"));
        check(&rules, &[], Ok("10.0.0.1:99"));
        let behind_another = ForwardedFor { hop_skips: 1, ..rules.clone() };
        check(&behind_another, &["1.2.3.4, 5.6.7.8"], Ok("1.2.3.4:99"));
        check(&behind_another, &["1.2.3.4"], Err("hops to skip (1) would skip before earliest chain link (chain length 1)"));
        check(&ForwardedFor { authorized, ..STRICT }, &[""], Err("missing x-forwarded-for header"));
    }

    #[test]
    fn nobody_else_is_believed() {
        let authorized = vec!["192.168.0.1".parse().unwrap()];
        check(&ForwardedFor { authorized: authorized.clone(), ..ForwardedFor::default() }, &["1.2.3.4"], Ok("10.0.0.1:99"));
        check(&ForwardedFor { authorized, ..STRICT }, &["1.2.3.4"], Err("not authorized"));
        check(&STRICT, &["1.2.3.4"], Ok("10.0.0.1:99"));
        check(&STRICT, &[], Ok("10.0.0.1:99"));
    }
}
