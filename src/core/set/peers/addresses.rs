//! Tests the way back before an activation: the primary connects to the addresses of the new secondary.

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;

use super::Peers;
use super::release::unsupported_primary;
use crate::set::protocol::{CallError, CheckAddrs, SiteState};
use crate::set::record::{KnownPrimary, Site, members, own_authority};
use crate::set::site::cannot;
use coffer_crypto::cert::{PeerCredentials, SECONDARY_LIFE};
use coffer_sdk::EngineError;

const WITHOUT_WAY_BACK: &str = "Replication works without that, but switchovers and the settings of sys/replication/config need it. \
                                Open the cluster ports to the other sites, or set site_addr to a load balancer before them.";

impl Peers {
    /// Of a cluster that joins `set`: requests the test from `primary`. Returns a warning if it fails for the addresses of the nodes.
    ///
    /// # Errors
    /// If it fails for a configured `site_addr`, or the primary's release is unsupported.
    pub async fn request_addr_check(&self, primary: &KnownPrimary, set: &str) -> Result<Option<String>, EngineError> {
        let call = CheckAddrs(self.site.own_site(&mut self.site.begin()?)?);
        let ours = SiteState { set: set.to_owned(), ..SiteState::default() };
        match (self.call_primary_as(ours, primary, call).await, &self.site.site_addr) {
            (Ok(()), _) => Ok(None),
            (Err(CallError::Rejected(EngineError::Unsupported)), _) => Err(unsupported_primary()),
            (Err(CallError::Rejected(EngineError::Invalid(reason))), None) => Ok(Some(format!("{reason}. {WITHOUT_WAY_BACK}"))),
            (Err(CallError::Rejected(EngineError::Invalid(reason))), Some(_)) => {
                Err(cannot(&format!("{reason}. Correct site_addr or the load balancer, and repeat the call with the same token")))
            }
            (Err(_), None) => Ok(None),
            (Err(error), Some(addr)) => Ok(Some(format!("The primary has not tested site_addr ({addr}): {}.", error.reason()))),
        }
    }

    /// Of a primary: checks that an address of `site` leads to the cluster that is being activated as `id`.
    pub async fn check_addrs(&self, id: &str, site: &Site) -> Result<(), EngineError> {
        if !site.is_within_limits() {
            return Err(cannot("invalid site"));
        }
        let mut txn = self.site.begin()?;
        let own_id = self.site.own_id(&mut txn)?;
        let own = own_authority(&mut txn)?.issue(&self.site.peer_id(&own_id), self.ctx.now(), SECONDARY_LIFE);
        let own = own.map_err(|error| EngineError::Internal(error.to_string()))?;
        let trusting = |ca_pem: &str| PeerCredentials { ca_pem: ca_pem.to_owned(), ..own.clone() };
        let expected = trusting(&site.ca_pem);
        let mut others = vec![(own_id.clone(), own.clone())];
        others.extend(members(&mut txn, self.log)?.into_iter().map(|(id, member)| (id, trusting(&member.site.ca_pem))));

        let mut checks: FuturesUnordered<_> = site.cluster_addrs.iter().map(|addr| self.check_addr(addr, &expected, &others)).collect();
        let mut reasons = Vec::new();
        while let Some(checked) = checks.next().await {
            let Err(reason) = checked else { return Ok(()) };
            reasons.push(reason);
        }
        reasons.sort();
        Err(cannot(&format!("The primary {own_id:?} does not reach {id:?} ({})", reasons.join("; "))))
    }

    async fn check_addr(&self, addr: &str, expected: &PeerCredentials, others: &[(String, PeerCredentials)]) -> Result<(), String> {
        let Err(reason) = self.member_client.check_addr(addr, expected).await else { return Ok(()) };
        if self.member_client.probe(addr).await.is_ok() {
            let results = join_all(others.iter().map(|(_, identity)| self.member_client.check_addr(addr, identity))).await;
            if let Some(((id, _), _)) = others.iter().zip(results).find(|(_, result)| result.is_ok()) {
                return Err(format!("{addr} leads to {id:?}"));
            }
        }
        Err(format!("{addr}: {reason}"))
    }
}
