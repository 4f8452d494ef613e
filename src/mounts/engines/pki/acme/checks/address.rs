//! Address resolution and the address check: a host is resolved once, so that the address that was checked is the one that is called.

use std::net::IpAddr;

use super::Check;
use crate::pki::acme::identifier::Identifier;
use crate::pki::acme::problem::{CONNECTION, DNS, Problem};

/// Maximum number of addresses that are tried per host.
const ADDRESSES_MAX: usize = 4;

impl Check<'_> {
    /// Returns the addresses of `identifier` that may be called.
    ///
    /// # Errors
    /// If there is none.
    pub(super) async fn addresses(&self, identifier: &Identifier) -> Result<Vec<IpAddr>, Problem> {
        let mut result = match identifier {
            Identifier::Ip(address) => vec![*address],
            Identifier::Dns(host) if self.config.resolver().is_some() => self.addresses_of(host).await?,
            Identifier::Dns(host) => self.connector.resolve(host).await.map_err(|error| Problem::new(DNS, error.0))?,
        };
        let name = identifier.text();
        if result.is_empty() {
            return Err(Problem::new(DNS, format!("{name} has no address")));
        }
        result.retain(|address| self.config.may_ask(*address));
        result.truncate(ADDRESSES_MAX);
        let text =
            || format!("{name} is at an address that this server does not call: see challenge_permitted_ip_ranges of its configuration");
        if result.is_empty() { Err(Problem::new(CONNECTION, text())) } else { Ok(result) }
    }
}
