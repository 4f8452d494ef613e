//! `http-01` (RFC 8555, 8.3): the host serves the key authorization at port 80, or redirects to a host that does.

use std::net::IpAddr;
use std::time::Duration;

use ::http::header::LOCATION;
use url::{Host, Url};

use super::Check;
use crate::pki::acme::identifier::Identifier;
use crate::pki::acme::problem::{CONNECTION, INCORRECT_RESPONSE, Problem};
use coffer_sdk::external::{ExternalRequest, ExternalResponse, TlsTrust, call_once};

const REDIRECTS_MAX: usize = 5;
/// Maximum length of a response. A key authorization has about a hundred characters.
const ANSWER_BYTES_MAX: usize = 4096;
/// Timeout per address, which leaves time for the next one.
const PATIENCE: Duration = Duration::from_secs(3);

fn wrong(text: impl Into<String>) -> Problem {
    Problem::new(INCORRECT_RESPONSE, text)
}

/// Returns the URL that `location` redirects to from `url`, and the host to call: HTTP or HTTPS at their default ports only, so that a redirect
/// cannot reach other services.
fn redirected(url: &Url, location: &str) -> Option<(Url, Identifier)> {
    let next = url.join(location).ok()?;
    let is_web = next.port().is_none() && ["http", "https"].contains(&next.scheme()) && next.username().is_empty();
    let host = match next.host().filter(|_| is_web)? {
        Host::Domain(name) => Identifier::Dns(name.to_owned()),
        Host::Ipv4(address) => Identifier::Ip(address.into()),
        Host::Ipv6(address) => Identifier::Ip(IpAddr::from(address).to_canonical()),
    };
    Some((next, host))
}

impl Check<'_> {
    pub(super) async fn http(&self) -> Result<(), Problem> {
        let mut addresses = self.addresses(self.identifier).await?;
        let host = match self.identifier {
            Identifier::Ip(IpAddr::V6(address)) => format!("[{address}]"),
            other => other.text(),
        };
        let url = format!("http://{host}/.well-known/acme-challenge/{}", self.token);
        let mut url = Url::parse(&url).map_err(|_| wrong(format!("{url} is not a valid URL")))?;
        for _ in 0..=REDIRECTS_MAX {
            let response = self.get(&url, &addresses).await?;
            match response.status {
                200 if response.body.trim_ascii_end() == self.key_authorization.as_bytes() => return Ok(()),
                200 => return Err(wrong(format!("the response of {url} is not the key authorization"))),
                301..=303 | 307 | 308 => {
                    let location = response.headers.get(LOCATION).and_then(|location| location.to_str().ok()).unwrap_or_default();
                    let next = redirected(&url, location);
                    let (next, host) =
                        next.ok_or_else(|| wrong(format!("{url} redirects to something else than HTTP or HTTPS at port 80 or 443")))?;
                    if next.host() != url.host() {
                        addresses = self.addresses(&host).await?;
                    }
                    url = next;
                }
                status => return Err(wrong(format!("{url} responds with status {status}"))),
            }
        }
        Err(wrong(format!("{host} redirects more than {REDIRECTS_MAX} times")))
    }

    /// Returns the response of the first address that has one.
    async fn get(&self, url: &Url, addresses: &[IpAddr]) -> Result<ExternalResponse, Problem> {
        let trust = TlsTrust { insecure_skip_verify: true, ..TlsTrust::default() };
        let mut last = Problem::new(CONNECTION, "there is no address");
        for at in addresses {
            let requested = ExternalRequest {
                url: url.to_string(),
                at: Some(*at),
                longest: ANSWER_BYTES_MAX,
                patience: PATIENCE,
                ..ExternalRequest::default()
            };
            match call_once(self.connector, requested, &trust).await {
                Ok(response) => return Ok(response),
                Err(error) => last = Problem::new(CONNECTION, error.0),
            }
        }
        Err(last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirects_lead_to_web_servers_at_default_ports_only() {
        let from = Url::parse("http://a.example/x").unwrap();
        for (location, expected) in [
            ("/y", Some("http://a.example/y")),
            ("https://a.example/y", Some("https://a.example/y")),
            ("https://A.example:443/y", Some("https://a.example/y")),
            ("http://a.example:8200/v1/sys/init", None),
            ("//b.example/y", Some("http://b.example/y")),
            ("https://b.example:8443/y", None),
            ("http://a.example@b.example/", None),
            ("file:///etc/passwd", None),
        ] {
            assert_eq!(redirected(&from, location).as_ref().map(|(url, _)| url.as_str()), expected, "{location}");
        }
        let host = |location| redirected(&from, location).unwrap().1;
        assert_eq!(host("http://[::ffff:127.0.0.1]/"), Identifier::Ip("127.0.0.1".parse().unwrap()));
    }
}
