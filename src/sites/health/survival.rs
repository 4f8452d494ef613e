//! Decides which nodes and sites a set can spare now.

use crate::{Node, NodeState, Set, Site, SiteState};

/// The next step towards stopping a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Clearance {
    /// The node may stop.
    Stop,
    /// The node must transfer its leadership first.
    StepDown,
    /// The primary stops with the node, so this site must become the primary first.
    SwitchOver(String),
}

/// The reason why the set can't spare a node or a site.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum Refusal {
    #[error("the set has no site {0:?}")]
    UnknownSite(String),
    #[error("{0} would lose its quorum, because another of its nodes is down, sealed or behind")]
    NoQuorum(String),
    #[error("{0} would stop serving, and no other site could replace it")]
    OnlySite(String),
    #[error("no site accepts writes")]
    NoPrimary,
    #[error("{0} does not stream from the primary")]
    NotStreaming(String),
    #[error("at sync-strict, writes would stop: no other secondary is in sync")]
    LastInSync,
    #[error("automatic failover would lack a majority of its voters")]
    NoMajority,
    #[error("automatic failover is off, so no site would replace the primary")]
    NoAutoFailover,
    #[error("no site would replace the primary: {0}")]
    FailoverNotReady(String),
    #[error("a failover could lose acknowledged writes, because the durability is not sync-strict")]
    MayLoseWrites,
    #[error("the settings of the set are unknown")]
    UnknownSettings,
}

impl Set {
    /// Decides whether `node` of `site` may stop now without an outage of the set.
    ///
    /// # Errors
    /// If it may not.
    pub fn may_stop(&self, site: &Site, node: &Node) -> Result<Clearance, Refusal> {
        if !node.is_voter || node.state == NodeState::Unreachable {
            return Ok(Clearance::Stop);
        }
        let others = site.healthy_voters().filter(|other| other.name != node.name).count();
        if others >= site.quorum() {
            return Ok(if node.state == NodeState::Active { Clearance::StepDown } else { Clearance::Stop });
        }
        if site.voters().count() > site.quorum() {
            return Err(Refusal::NoQuorum(site.id.clone()));
        }
        // With one or two voters, the site stops with each of them.
        if self.primary().is_some_and(|primary| primary.id == site.id) {
            return self.successor().map(Clearance::SwitchOver).ok_or_else(|| Refusal::OnlySite(site.id.clone()));
        }
        self.may_lose(&site.id).map(|()| Clearance::Stop)
    }

    /// Decides whether the set would lose no acknowledged write, and accept writes without an operator, if the site `id` were lost now.
    ///
    /// # Errors
    /// If it would not.
    pub fn may_lose(&self, id: &str) -> Result<(), Refusal> {
        let site = self.site(id).ok_or_else(|| Refusal::UnknownSite(id.to_owned()))?;
        let primary = self.primary().ok_or(Refusal::NoPrimary)?;
        let settings = self.settings().ok_or(Refusal::UnknownSettings)?;
        if self.sites.len() == 1 {
            return Err(Refusal::OnlySite(id.to_owned()));
        }
        let mut others = self.sites.iter().filter(|other| other.id != id && other.id != primary.id);
        if let Some(other) = others.find(|other| other.state != SiteState::Streaming || other.drill_until_ms.is_some()) {
            return Err(Refusal::NotStreaming(other.id.clone()));
        }
        if site.id != primary.id {
            let is_alike = |other: &&Site| other.id != id && other.copy_of == site.copy_of;
            let has_spare = self.sites.iter().filter(is_alike).any(|other| primary.in_sync.contains(&other.id));
            if settings.is_strict() && primary.in_sync.contains(id) && !has_spare {
                return Err(Refusal::LastInSync);
            }
            let remaining = primary.failover_voters.iter().filter(|(voter, is_reached)| **is_reached && *voter != id).count();
            let has_majority = remaining * 2 > primary.failover_voters.len();
            return if settings.auto_failover && !has_majority { Err(Refusal::NoMajority) } else { Ok(()) };
        }
        if !settings.auto_failover {
            return Err(Refusal::NoAutoFailover);
        }
        if let Some(obstacle) = self.sites.iter().find_map(|site| site.failover_obstacle.clone()) {
            return Err(Refusal::FailoverNotReady(obstacle));
        }
        if settings.is_strict() { Ok(()) } else { Err(Refusal::MayLoseWrites) }
    }

    /// Returns the nearest secondary that can become the primary in a switchover.
    fn successor(&self) -> Option<String> {
        let is_candidate = |site: &&Site| site.state == SiteState::Streaming && !site.is_filtered && site.copy_of.is_none();
        self.sites.iter().filter(is_candidate).min_by_key(|site| site.lag_ms).map(|site| site.id.clone())
    }

    pub(crate) fn survives(&self) -> String {
        let nodes = match self.sites.iter().map(Site::failure_tolerance).min().unwrap_or(0) {
            0 => None,
            1 => Some("one node".to_owned()),
            count => Some(format!("{count} nodes")),
        };
        if self.sites.len() == 1 {
            return nodes
                .map_or("The cluster can't spare a node.".to_owned(), |nodes| format!("The cluster survives the loss of {nodes}."));
        }
        let running = || self.sites.iter().filter(|site| site.state != SiteState::Unreachable);
        let spare: Vec<&str> = running().map(|site| site.id.as_str()).filter(|id| self.may_lose(id).is_ok()).collect();
        let sites = match spare.len() {
            0 => None,
            count if count == self.sites.len() => Some("any one site".to_owned()),
            _ => Some(format!("the site {}", spare.join(" or "))),
        };
        let sentence = match (&nodes, sites) {
            (Some(nodes), Some(sites)) => format!("The set survives the loss of {nodes} at each site, and of {sites}."),
            (Some(nodes), None) => format!("The set survives the loss of {nodes} at each site, but it can't spare a site."),
            (None, Some(sites)) => format!("The set survives the loss of {sites}."),
            (None, None) => "The set can't spare a site.".to_owned(),
        };
        let fragile: Vec<&str> = running().filter(|site| site.failure_tolerance() == 0).map(|site| site.id.as_str()).collect();
        if fragile.is_empty() { sentence } else { format!("{sentence} If a node fails at {}, that site stops.", fragile.join(" or ")) }
    }
}
