//! Monotonic reads across sites: the next site waits until it has what the last one has returned.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use parking_lot::Mutex;

use crate::ProxiedResponse;
use coffer_types::site_headers::INDEX;

#[derive(Debug)]
struct SeenIndex {
    header: String,
    /// Generation and record.
    position: (u64, u64),
    /// Address of a site that has reached it.
    site: String,
}

fn position_in(header: &str) -> Option<(u64, u64)> {
    let text = String::from_utf8(STANDARD.decode(header).ok()?).ok()?;
    let mut parts = text.rsplit(':');
    let generation = u64::from_str_radix(parts.next()?.get(..16)?, 16).ok()?;
    Some((generation, parts.next()?.parse().ok()?))
}

/// The latest `X-Vault-Index` of all responses.
#[derive(Debug, Default)]
pub(super) struct Session(Mutex<Option<SeenIndex>>);

impl Session {
    pub fn observe(&self, site: &str, response: &ProxiedResponse) {
        let Some((_, value)) = response.headers.iter().find(|(name, _)| name == INDEX) else { return };
        let header = String::from_utf8_lossy(value).into_owned();
        let Some(position) = position_in(&header) else { return };
        let mut latest = self.0.lock();
        if latest.as_ref().is_none_or(|latest| latest.position <= position) {
            *latest = Some(SeenIndex { header, position, site: site.to_owned() });
        }
    }

    /// Returns the index that `site` must reach.
    pub fn index_for(&self, site: &str) -> Option<String> {
        self.0.lock().as_ref().filter(|latest| latest.site != site).map(|latest| latest.header.clone())
    }

    /// Drops an index that no reachable site has.
    pub fn reset(&self) {
        *self.0.lock() = None;
    }
}
