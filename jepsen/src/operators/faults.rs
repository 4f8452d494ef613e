//! Faults of whole sites, of the links between them, and of their nodes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join;
use tokio::time::sleep;

use super::Sites;
use super::testbed::{DiskFault, Scope};
use crate::core::Rng;

impl Sites {
    /// Reports whether the site has no fault of its nodes.
    pub fn is_intact(&self, site: usize) -> bool {
        self.ledger().reachable_since[site].is_some()
    }

    pub fn set_intact(&self, site: usize, is_intact: bool) {
        self.ledger().reachable_since[site] = is_intact.then(|| self.now());
    }

    /// Picks a site without a fault: mostly a primary.
    fn pick_victim(&self, rng: &mut Rng) -> Option<usize> {
        let primary = self.pick_primary(rng).filter(|site| self.is_intact(*site) && rng.chance(0.5));
        primary.or_else(|| self.pick(rng, |site| self.is_intact(site)))
    }

    pub async fn lose_site(&self, rng: &mut Rng) -> Option<()> {
        let site = self.pick_victim(rng).filter(|_| self.all().filter(|site| self.is_up(*site)).count() > 1)?;
        self.stop(site).await;
        Some(())
    }

    pub async fn stop(&self, site: usize) {
        self.set_intact(site, false);
        self.ledger().lost.insert(site);
        self.testbed.stop(site).await;
    }

    pub async fn return_site(&self, rng: &mut Rng) -> Option<()> {
        let lost = Vec::from_iter(self.ledger().lost.clone());
        self.restart(*rng.pick(&lost)?).await;
        Some(())
    }

    /// Starts the nodes of a lost site, and waits until one is active.
    pub async fn restart(&self, site: usize) {
        let seals = {
            let mut ledger = self.ledger();
            ledger.started[site] = self.now();
            ledger.lost.remove(&site);
            ledger.seals.get(&site).copied().unwrap_or_default()
        };
        self.testbed.start(site, seals).await;
        // The checks at the end report a site that doesn't return.
        let _ = self.wait("the site is up", Duration::from_secs(10), || self.is_up(site)).await;
        self.set_intact(site, true);
    }

    fn set_link(&self, one: usize, other: usize, is_cut: bool) {
        let mut ledger = self.ledger();
        for (from, to) in [(one, other), (other, one)] {
            self.testbed.set_link(from, to, is_cut);
            if is_cut {
                ledger.cut_links.insert((from, to));
            } else if ledger.cut_links.remove(&(from, to)) {
                ledger.reachable_since[from] = ledger.reachable_since[from].map(|_| self.now());
            }
        }
    }

    pub fn isolate_site(&self, rng: &mut Rng) -> Option<()> {
        self.pick_victim(rng).map(|site| self.set_isolated(site, true))
    }

    pub fn set_isolated(&self, site: usize, is_isolated: bool) {
        self.all().filter(|other| *other != site).for_each(|other| self.set_link(site, other, is_isolated));
    }

    pub fn cut_link(&self, rng: &mut Rng) -> Option<()> {
        let site = self.pick_victim(rng)?;
        self.set_link(site, self.pick(rng, |other| other != site)?, true);
        Some(())
    }

    pub fn cut_one_way(&self, rng: &mut Rng) -> Option<()> {
        let site = self.pick_victim(rng)?;
        let other = self.pick(rng, |other| other != site)?;
        let (from, to) = *rng.choose(&[(site, other), (other, site)]);
        self.set_link(from, to, true);
        self.testbed.set_link(to, from, false);
        Some(())
    }

    pub async fn flap_links(&self, rng: &mut Rng) -> Option<()> {
        let site = self.pick_victim(rng)?;
        for is_isolated in [true, false].repeat(3) {
            self.set_isolated(site, is_isolated);
            sleep(Duration::from_millis(rng.between(100, if is_isolated { 3500 } else { 1200 }))).await;
        }
        Some(())
    }

    pub fn pause_site(self: &Arc<Self>, rng: &mut Rng) -> Option<()> {
        self.pick_victim(rng).map(|site| self.pause(site, Duration::from_millis(rng.between(500, 10_000))))
    }

    pub fn pause(self: &Arc<Self>, site: usize, duration: Duration) {
        let sites = self.clone();
        self.set_intact(site, false);
        self.testbed.set_paused(site, true);
        tokio::spawn(async move {
            sleep(duration).await;
            sites.testbed.set_paused(site, false);
            sites.set_intact(site, true);
        });
    }

    pub fn impair_disks(self: &Arc<Self>, site: usize, fault: DiskFault, duration: Duration) {
        let sites = self.clone();
        self.testbed.trace(format_args!("the disks of site {site} are {fault:?}"));
        self.set_intact(site, false);
        tokio::spawn(async move {
            sites.testbed.impair_disks(site, fault, duration).await;
            sites.set_intact(site, true);
        });
    }

    pub fn close_firewall(self: &Arc<Self>, site: usize, duration: Duration) {
        let sites = self.clone();
        self.testbed.trace(format_args!("site {site} accepts no connections"));
        self.set_intact(site, false);
        tokio::spawn(async move {
            sites.testbed.close_firewall(site, duration).await;
            sites.set_intact(site, true);
        });
    }

    pub fn impair_site(self: &Arc<Self>, rng: &mut Rng) -> Option<()> {
        let site = self.pick_victim(rng)?;
        let duration = Duration::from_millis(rng.between(500, 10_000));
        if rng.chance(0.5) {
            self.close_firewall(site, duration);
        } else {
            self.impair_disks(site, *rng.choose(self.testbed.disk_faults()), duration);
        }
        Some(())
    }

    pub fn reconnect(&self) -> Option<()> {
        let links = self.ledger().cut_links.clone();
        links.iter().for_each(|(one, other)| self.set_link(*one, *other, false));
        links.first().map(drop)
    }

    /// Starts a fault that ends by itself.
    pub fn node_fault(self: &Arc<Self>, rng: &mut Rng) -> Option<()> {
        let (site, seed, sites) = (self.pick_victim(rng)?, rng.next_u64(), self.clone());
        self.set_intact(site, false);
        tokio::spawn(async move {
            sites.testbed.node_fault(site, seed).await;
            sleep(Duration::from_secs(3)).await;
            sites.set_intact(site, true);
        });
        Some(())
    }

    /// Loses all nodes of a site but one that has missed the last writes, and recovers the cluster from that one.
    pub async fn recover_quorum(&self, rng: &mut Rng) -> Option<()> {
        let site = self.pick(rng, |site| self.script.nodes(site) > 1 && self.is_intact(site))?;
        let (path, lag) = (format!("{}/", self.ledger().new_name("m")), Duration::from_millis(rng.between(100, 2000)));
        let mount = if self.is_in_service(site) && self.role(site).is_member() { self.enable_at(site, &path, true).await } else { None };
        // Only a DR secondary can save a local secret, so no other site hides its failure.
        let write_locally = async {
            sleep(lag / 2).await;
            self.write_to(site, mount?).await
        };
        self.set_intact(site, false);
        let lost_earlier = self.lost_local_secrets();
        let (survivor, _) = join(self.testbed.lose_quorum(site, lag), write_locally).await;
        if let Some(survivor) = survivor {
            self.release_secrets_of(site).await;
            // This loss excuses no earlier one.
            lost_earlier.into_iter().for_each(|number| self.ledger().secrets[number].is_released = false);
            self.testbed.recover_quorum(site, survivor).await.ok()?;
        }
        self.set_intact(site, true);
        survivor.map(drop)
    }

    /// Returns the promised local secrets that no site stores or has set aside; none if rows can't be inspected.
    fn lost_local_secrets(&self) -> Vec<usize> {
        let by_site: Option<Vec<_>> = self.all().map(|site| self.stored_secrets(site, &[Scope::Local, Scope::Node])).collect();
        let Some(by_site) = by_site else { return Vec::new() };
        let (stored, ledger) = (BTreeSet::from_iter(by_site.into_iter().flatten()), self.ledger());
        let local = ledger.secrets.iter().enumerate().filter(|(_, secret)| ledger.mounts[secret.mount].local_to.is_some());
        local.filter(|(number, secret)| ledger.is_promised(secret) && !stored.contains(number)).map(|(number, _)| number).collect()
    }
}
