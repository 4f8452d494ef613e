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
    site: Option<String>,
}

fn position_in(header: &str) -> Option<(u64, u64)> {
    let text = String::from_utf8(STANDARD.decode(header).ok()?).ok()?;
    let mut parts = text.rsplit(':');
    let generation = u64::from_str_radix(parts.next()?.get(..16)?, 16).ok()?;
    Some((generation, parts.next()?.parse().ok()?))
}

/// The latest `X-Vault-Index` of all responses.
#[derive(Debug, Default)]
pub struct Session(Mutex<Option<SeenIndex>>);

impl Session {
    /// Records the index of `response`. `site` is its sender, if that has reached the index.
    pub(super) fn observe(&self, site: Option<&str>, response: &ProxiedResponse) {
        let Some((_, value)) = response.headers.iter().find(|(name, _)| name == INDEX) else { return };
        let header = String::from_utf8_lossy(value).into_owned();
        let Some(position) = position_in(&header) else { return };
        let mut latest = self.0.lock();
        if latest.as_ref().is_none_or(|latest| latest.position <= position) {
            *latest = Some(SeenIndex { header, position, site: site.map(str::to_owned) });
        }
    }

    /// Returns the index that `site` must reach.
    pub(super) fn index_for(&self, site: &str) -> Option<String> {
        self.0.lock().as_ref().filter(|latest| latest.site.as_deref() != Some(site)).map(|latest| latest.header.clone())
    }

    /// Drops an index that no reachable site has.
    pub(super) fn reset(&self) {
        *self.0.lock() = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_site_that_lacks_the_write_that_it_acknowledged_must_reach_it_too() {
        let index = STANDARD.encode("v1:c:9:7:0000000000000001");
        let response = ProxiedResponse { status: 200, headers: vec![(INDEX.to_owned(), index.clone().into())], body: Default::default() };
        let session = Session::default();
        session.observe(None, &response);
        assert_eq!(session.index_for("s").as_ref(), Some(&index));
        session.observe(Some("s"), &response);
        assert_eq!((session.index_for("s"), session.index_for("t")), (None, Some(index)));
    }
}
