//! Name resolution for the HTTP client.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use ureq::config::Config;
use ureq::http::Uri;
use ureq::http::uri::Authority;
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::NextTimeout;

const CACHE_TTL: Duration = Duration::from_secs(1);

/// Caches the last lookup: `ureq` resolves the host in a new thread for each request, also on an open connection.
#[derive(Debug)]
pub(crate) struct CachingResolver {
    /// Replaces the host of each URL, which then only names the expected certificate.
    pinned: Option<Uri>,
    last: Mutex<Option<Lookup>>,
}

#[derive(Debug)]
struct Lookup {
    authority: Option<Authority>,
    time: Instant,
    addresses: ResolvedSocketAddrs,
}

impl CachingResolver {
    pub(crate) fn new(pinned: Option<Uri>) -> Self {
        Self { pinned, last: Mutex::default() }
    }
}

impl Resolver for CachingResolver {
    fn resolve(&self, uri: &Uri, config: &Config, timeout: NextTimeout) -> Result<ResolvedSocketAddrs, ureq::Error> {
        let uri = self.pinned.as_ref().unwrap_or(uri);
        let last = || self.last.lock();
        if let Some(lookup) =
            last().as_ref().filter(|lookup| lookup.authority.as_ref() == uri.authority() && lookup.time.elapsed() < CACHE_TTL)
        {
            return Ok(lookup.addresses.clone());
        }
        let addresses = DefaultResolver::default().resolve(uri, config, timeout)?;
        *last() = Some(Lookup { authority: uri.authority().cloned(), time: Instant::now(), addresses: addresses.clone() });
        Ok(addresses)
    }
}
