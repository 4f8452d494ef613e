//! A removal is in force at a site once that site has its record. The response names the others: a header all of them, and a warning
//! those that are late or away. A warning changes the status 204 to 200, so a healthy set has none.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::sites::Sites;
use crate::base::{Footprint, MissingSites, Response, SiteSet as _};
use coffer_sdk::{EngineError, Request, Revocation, Route};
use coffer_state_machine::WalLog;
use coffer_types::limits::FAILOVER_POLL_INTERVAL;
use coffer_types::site_headers::{ALL_SITES, UNCONFIRMED_SITES};
use coffer_types::{Scope, WalIndex};

/// Time limit for the confirmations of all sites. Vault's clients give up after a minute.
const ALL_SITES_TIMEOUT: Duration = Duration::from_secs(30);
const UNREPORTED: &str = "No primary has reported which sites have this change. A site that lacks it still accepts what was removed.";

/// A successful write whose response depends on the other sites.
pub struct SiteCheck {
    /// The last record of the write, if this cluster has committed it.
    written: Option<WalIndex>,
    reported: Option<MissingSites>,
    waits_for_all: bool,
}

/// Reports whether `request` asks for the confirmations of all sites.
pub fn waits_for_all_sites(request: &Request) -> Result<bool, EngineError> {
    match request.headers.get(ALL_SITES) {
        None => Ok(false),
        Some(values) if values.iter().all(|value| value == "true") => Ok(request.operation.is_write()),
        Some(_) => Err(EngineError::invalid("invalid X-Coffer-All-Sites header: its only value is true")),
    }
}

impl SiteCheck {
    /// Returns `None` for a request that is no removal, or has changed only local rows.
    pub fn of(footprint: &Footprint, route: Option<&Route>, waits_for_all: bool) -> Option<Self> {
        let state = &mut *footprint.state();
        // A job revokes the leases below a prefix, so the footprint lacks their rows.
        let has_job = route.is_some_and(|route| route.revocation == Some(Revocation::Prefix));
        let is_local = state.scope == Some(Scope::Local) && state.missing_sites.is_none() && !has_job;
        (waits_for_all || state.is_removal && !is_local).then(|| Self {
            written: state.written[WalLog::Performance as usize].map(|mark| mark.wal).filter(|_| !has_job),
            reported: state.missing_sites.take(),
            waits_for_all,
        })
    }
}

impl Sites {
    /// Adds the sites that lack a write to its `response`.
    ///
    /// # Errors
    /// If the request waits for all sites, and one of them doesn't confirm it in time.
    pub async fn name_missing_sites(&self, check: SiteCheck, response: &mut Response) -> Result<(), EngineError> {
        if !self.has_other_sites() {
            return Ok(());
        }
        // A removal that has found nothing relies on an earlier one, which may be the last record.
        let applied = self.context.store.positions().performance.wal;
        let wal = check.written.unwrap_or_else(|| response.written.map_or(applied, |written| written.performance.wal.max(applied)));
        if check.waits_for_all {
            return self.until_all_confirm(wal).await;
        }
        let missing = match check.reported {
            Some(reported) if self.context.store.role().is_secondary() => Some(reported),
            _ => self.sites_without(wal).await,
        };
        let Some(MissingSites { late, unconfirmed }) = missing else {
            response.warnings.push(UNREPORTED.to_owned());
            return Ok(());
        };
        let own_id = self.own_id();
        let mut unconfirmed = unconfirmed.unwrap_or_else(|| late.clone());
        unconfirmed.retain(|id| *id != own_id || applied < wal);
        if !unconfirmed.is_empty() {
            response.headers.push((UNCONFIRMED_SITES, unconfirmed.join(",")));
        }
        unconfirmed.retain(|id| late.contains(id));
        if !unconfirmed.is_empty() {
            let sites = unconfirmed.join(", ");
            response
                .warnings
                .push(format!("These sites are late or not connected, and accept what was removed until they catch up: {sites}."));
        }
        Ok(())
    }

    async fn until_all_confirm(&self, wal: WalIndex) -> Result<(), EngineError> {
        let deadline = Instant::now() + ALL_SITES_TIMEOUT;
        loop {
            let reason = match self.sites_without(wal).await.and_then(|missing| missing.unconfirmed) {
                Some(sites) if sites.is_empty() => return Ok(()),
                Some(sites) => format!("these sites have not confirmed it: {}", sites.join(", ")),
                None => "no primary has reported which sites have it".to_owned(),
            };
            if Instant::now() >= deadline {
                return Err(EngineError::AsFailure(format!(
                    "the write is committed, but {reason}. Each site applies it when it catches up"
                )));
            }
            sleep(FAILOVER_POLL_INTERVAL).await;
        }
    }

    /// Returns `None` if no primary responds.
    async fn sites_without(&self, wal: WalIndex) -> Option<MissingSites> {
        let role = self.context.store.role();
        if role.may_write(Scope::Shared) {
            Some(self.secondaries_without(Some(wal)))
        } else if role.is_secondary() && !self.is_cut_off() {
            self.primary.missing_sites(Some(wal)).await
        } else {
            None
        }
    }

    /// On the primary: returns the secondaries that lack the record `wal`. All lack a record that is not written yet, which is `None`.
    pub fn secondaries_without(&self, wal: Option<WalIndex>) -> MissingSites {
        let (streams, generation) = (&self.replication.streams, self.context.store.role().generation());
        let has_record =
            |id: &String| streams.acknowledgement(id).zip(wal).is_some_and(|(ack, wal)| ack.generation == generation && ack.wal >= wal);
        let mut unconfirmed = self.replication.site.activated_secondaries();
        unconfirmed.retain(|id| !has_record(id));
        MissingSites { late: unconfirmed.iter().filter(|id| streams.is_late(id)).cloned().collect(), unconfirmed: Some(unconfirmed) }
    }
}
