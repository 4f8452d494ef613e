//! The part of the health report that replication knows: the state of this cluster, and the responses of the other members.

use std::sync::Weak;
use std::time::Duration;

use async_trait::async_trait;
use coffer_health::{Settings, Site, SiteState, Takeover};
use coffer_sdk::EngineError;
use coffer_types::Timestamp;
use futures::future::join_all;

use crate::set::Replication;
use crate::set::peers::RESPONSE_TIME;
use crate::set::peers::reply_in;
use crate::set::protocol::{CallError, GetHealth, HealthScope, MemberState, MemberStatus};
use crate::set::record::{Member, members};
use crate::set::site::is_revocation;

/// Collects facts for another member.
#[async_trait]
pub trait HealthSource: Send + Sync {
    /// Returns the sites of `scope`, beginning with this one.
    async fn sites(&self, scope: HealthScope) -> Result<Vec<Site>, EngineError>;
}

/// Returns by how much a clock that showed `theirs_ms` between `sent` and `received` is at least ahead. Negative if it is behind.
pub(crate) fn clock_skew_ms(theirs_ms: u64, sent: Timestamp, received: Timestamp) -> Option<i64> {
    theirs_ms.checked_signed_diff(theirs_ms.clamp(sent.0, received.0.max(sent.0)))
}

impl HealthScope {
    /// Each scope includes the time that its member waits for a silent member of the next one.
    fn response_time(self) -> Duration {
        match self {
            Self::Site => RESPONSE_TIME,
            Self::Copies => 3 * RESPONSE_TIME,
            Self::Set => 5 * RESPONSE_TIME,
        }
    }
}

fn site_of(id: &str, status: MemberStatus) -> Site {
    let state = match status.state {
        MemberState::Active => SiteState::Primary,
        MemberState::Demoting => SiteState::Demoting,
        MemberState::Fenced => SiteState::Fenced,
        MemberState::Streaming => SiteState::Streaming,
        MemberState::Syncing => SiteState::Syncing,
        MemberState::Disconnected => SiteState::Disconnected,
        MemberState::Unknown => SiteState::Unknown,
    };
    let MemberStatus { api_addr, generation, lag_ms, is_filtered, in_sync, .. } = status;
    Site { id: id.to_owned(), api_address: api_addr, state, generation, lag_ms, is_filtered, in_sync, ..Site::default() }
}

impl Replication {
    pub(crate) fn set_health_source(&self, source: Weak<dyn HealthSource>) {
        let _ = self.health_source.set(source);
    }

    pub(in crate::set) async fn serve_health(&self, scope: HealthScope) -> Result<Vec<Site>, EngineError> {
        let source = self.health_source.get().and_then(Weak::upgrade);
        source.ok_or_else(|| EngineError::Unavailable("this node is stopping".to_owned()))?.sites(scope).await
    }

    /// Returns the state of this cluster in this type of replication.
    pub(crate) fn own_health(&self) -> Result<Site, EngineError> {
        let site = site_of(&self.site.own_id(&mut self.site.begin()?)?, self.own_status()?);
        let failover = self.supervisor.failover_status();
        let voters = failover["voters"].as_array().into_iter().flatten();
        Ok(Site {
            state: if self.site.role().set().is_some() { site.state } else { SiteState::Standalone },
            failover_obstacle: failover["reason"].as_str().map(str::to_owned),
            failover_voters: voters.filter_map(|voter| Some((voter["id"].as_str()?.to_owned(), voter["reachable"] == true))).collect(),
            closed_reason: self.gate.staleness(),
            is_revoked: self.streams.describe().get("last_error").and_then(|error| error.as_str()).is_some_and(is_revocation),
            ..site
        })
    }

    /// Returns the number of replaced primaries that may not know of the promotion.
    pub(crate) fn unfenced_primaries(&self) -> usize {
        self.controller.unacknowledged_primaries().len()
    }

    /// Adds the facts that a cluster has in both types of replication.
    pub(crate) fn add_duties(&self, site: &mut Site) {
        site.in_sync.extend(self.in_sync.in_sync_secondaries());
        site.lacks_in_sync_secondary |= self.in_sync.is_in_sync() == Some(false);
        site.unfenced_primaries += self.unfenced_primaries();
        if !self.site.is_dr() && self.site.role().is_active_primary() {
            site.compromised_sites = self.compromised_sites();
        }
        if !self.site.is_dr() {
            site.awaited_sites = self.controller.overdue_clusters();
        }
        site.diverged_writes += self.reconciler.count_diverged_writes();
        let promotion = self.site.role_record().ok().and_then(|record| record.promotion).filter(|_| self.site.role().is_active_primary());
        let takeover = promotion.map(|promotion| Takeover {
            at_ms: promotion.at_ms,
            from: promotion.former_primary,
            cause: promotion.cause,
            is_lossless: promotion.is_lossless,
            lag_ms: promotion.behind_ms,
        });
        site.takeover = [site.takeover.take(), takeover].into_iter().flatten().max_by_key(|takeover| takeover.at_ms);
    }

    pub(crate) fn health_settings(&self) -> Settings {
        let policy = self.gate.policy();
        Settings {
            durability: policy.config.durability.to_string(),
            auto_failover: self.gate.has_auto_failover(),
            portable_tokens: policy.config.portable.is_in_use(),
            unmet_intent: policy.config.unmet_intent(),
            description: policy.config.description.clone(),
            ..Settings::default()
        }
    }

    /// Queries the other members for the sites of `scope`. A member that doesn't respond is listed too.
    pub(crate) async fn member_health(&self, scope: HealthScope) -> Result<Vec<Site>, EngineError> {
        let members = members(&mut self.site.begin()?, self.log)?;
        let mut sites = join_all(members.iter().map(|(id, member)| self.query_health(id, member, scope))).await.concat();
        for id in self.site.known_secondaries().into_iter().filter(|id| !members.contains_key(id)) {
            let state = if self.streams.is_streaming(&id) { SiteState::Streaming } else { SiteState::Disconnected };
            sites.push(Site { id, state, error: Some("it has never connected".to_owned()), ..Site::default() });
        }
        Ok(sites)
    }

    /// Reports whether this cluster monitors all sites. If each site of a large set did, every pair would have a connection.
    pub(crate) fn monitors_set(&self) -> Result<bool, EngineError> {
        let directory = self.site.directory()?;
        Ok(self.site.role().is_primary() || directory.hubs.contains(&directory.own_id))
    }

    /// Of a secondary: queries only its primary.
    pub(crate) async fn primary_health(&self) -> Result<Vec<Site>, EngineError> {
        let directory = self.site.directory()?;
        let Some(id) = &directory.primary else { return Ok(Vec::new()) };
        Ok(self.query_health(id, &directory.members[id], HealthScope::Site).await)
    }

    async fn query_health(&self, id: &str, member: &Member, scope: HealthScope) -> Vec<Site> {
        let request = self.peers.send(&member.site, GetHealth(scope));
        let health = async { reply_in::<GetHealth>(self.peers.within(&member.site, scope.response_time(), request).await?) };
        tokio::pin!(health);
        // The status measures the clock, and fails sooner.
        let status = self.status_and_skew(member);
        tokio::pin!(status);
        let ((status, clock_skew_ms), response) = tokio::select! {
            response = &mut health => (status.await, Some(response)),
            result = &mut status => {
                let response = if result.0.is_ok() { Some(health.await) } else { None };
                (result, response)
            }
        };
        let status = match status {
            Ok(status) => status,
            Err(error) => {
                let api_address = member.site.api_addr.clone();
                return vec![Site { id: id.to_owned(), api_address, state: SiteState::Unreachable, error: Some(error), ..Site::default() }];
            }
        };
        let without_facts = |error: String| vec![Site { error: Some(error), ..site_of(id, status) }];
        let mut sites = match response {
            Some(Ok(sites)) if !sites.is_empty() => sites,
            Some(Err(CallError::Rejected(error))) => without_facts(error.to_string()),
            _ => without_facts("it has not reported them".to_owned()),
        };
        if let Some(site) = sites.first_mut() {
            let round_trip = self.peers.distance(&member.site).round_trip;
            site.round_trip_ms = round_trip.and_then(|time| u64::try_from(time.as_millis()).ok());
            site.clock_skew_ms = clock_skew_ms;
        }
        sites
    }
}
