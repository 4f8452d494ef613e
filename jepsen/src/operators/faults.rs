//! Faults of whole sites, of the links between them, and of their nodes.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::sleep;

use super::Sites;
use crate::clients::Clients;
use crate::disk::CrashLoss;
use crate::nemesis::FaultRun;
use crate::net::{HostId, now};
use crate::operator::{STEP, active, is_complete, join};
use crate::plan::Fault;
use crate::rng::Rng;
use crate::world::HostCommand;

/// Faults of `nemesis` that lose no acknowledged write.
const NODE_FAULTS: [Fault; 7] =
    [Fault::Kill, Fault::PowerLoss, Fault::SlowDisk, Fault::DiskFull, Fault::SlowApply, Fault::Pause, Fault::BadNetwork];

impl Sites {
    /// Picks a site without a fault: mostly a primary.
    fn pick_victim(&self, rng: &mut Rng) -> Option<usize> {
        let is_intact = |site: usize| self.ledger().reachable_since[site].is_some();
        let primary = self.pick_primary(rng).filter(|site| is_intact(*site) && rng.permille(500));
        primary.or_else(|| self.pick(rng, is_intact))
    }

    fn stop(&self, hosts: &[HostId]) {
        for host in hosts {
            self.world.slot(*host).set_should_run(false);
            self.world.send_command(HostCommand::Down(*host, CrashLoss::Power));
        }
    }

    fn start(&self, host: HostId) {
        self.world.slot(host).set_should_run(true);
        self.world.send_command(HostCommand::Start(host));
    }

    pub async fn lose_site(&self, rng: &mut Rng) -> Option<()> {
        let site = self.pick_victim(rng).filter(|_| self.all().filter(|site| self.is_up(*site)).count() > 1)?;
        self.ledger().reachable_since[site] = None;
        self.stop(&self.world.plan.all_of(site));
        sleep(Duration::from_millis(20)).await;
        Some(())
    }

    pub fn is_lost(&self, site: usize) -> bool {
        self.world.expected_hosts(site).is_empty()
    }

    pub async fn return_site(&self, rng: &mut Rng) -> Option<()> {
        let lost: Vec<usize> = self.all().filter(|site| self.is_lost(*site)).collect();
        self.restart(*lost.get(rng.index(lost.len().max(1)))?).await;
        Some(())
    }

    /// Starts the nodes of a lost site, and waits until one is active.
    pub async fn restart(&self, site: usize) {
        self.ledger().started[site] = now();
        self.world.plan.all_of(site).into_iter().for_each(|host| self.start(host));
        // The checks at the end report a site that doesn't return.
        let _ = self.world.wait("the site is up", Duration::from_secs(10), || self.is_up(site)).await;
        self.ledger().reachable_since[site] = Some(now());
    }

    fn set_link(&self, one: usize, other: usize, is_cut: bool) {
        for (from, to) in [(one, other), (other, one)] {
            for host in self.world.plan.all_of(from) {
                self.world.plan.all_of(to).into_iter().for_each(|peer| self.world.net.cut(host, peer, is_cut));
            }
            let mut ledger = self.ledger();
            if is_cut {
                ledger.cut_links.insert((from, to));
            } else if ledger.cut_links.remove(&(from, to)) {
                ledger.reachable_since[from] = ledger.reachable_since[from].map(|_| now());
            }
        }
    }

    pub fn isolate_site(&self, rng: &mut Rng) -> Option<()> {
        let site = self.pick_victim(rng)?;
        self.all().filter(|other| *other != site).for_each(|other| self.set_link(site, other, true));
        Some(())
    }

    pub fn cut_link(&self, rng: &mut Rng) -> Option<()> {
        let site = self.pick_victim(rng)?;
        self.set_link(site, self.pick(rng, |other| other != site)?, true);
        Some(())
    }

    pub fn reconnect(&self) -> Option<()> {
        let links = self.ledger().cut_links.clone();
        links.iter().for_each(|(one, other)| self.set_link(*one, *other, false));
        links.first().map(drop)
    }

    /// Starts a fault that ends by itself.
    pub fn node_fault(self: &Arc<Self>, rng: &mut Rng) -> Option<()> {
        let (site, fault, sites) = (self.pick_victim(rng)?, *rng.pick(&NODE_FAULTS), self.clone());
        let run = FaultRun { world: self.world.clone(), clients: Clients::new(self.world.clone()), rng: Rng::new(rng.number(), "fault") };
        self.ledger().reachable_since[site] = None;
        tokio::spawn(async move {
            run.run_in(site, fault).await;
            sleep(Duration::from_secs(3)).await;
            sites.ledger().reachable_since[site] = Some(now());
        });
        Some(())
    }

    /// Loses all nodes of a site but one that has missed the last writes, and recovers the cluster from that one.
    pub async fn recover_quorum(&self, rng: &mut Rng) -> Option<()> {
        let world = &self.world;
        let fits = |site: usize| world.plan.sizes[site] > 1 && is_complete(world, site) && self.ledger().reachable_since[site].is_some();
        let site = self.pick(rng, fits)?;
        let leader = active(world, site)?;
        let (survivors, lost): (Vec<HostId>, Vec<HostId>) = {
            let hosts = world.plan.all_of(site);
            let survivor = *hosts.iter().find(|host| **host != leader)?;
            hosts.into_iter().partition(|host| *host == survivor)
        };
        self.ledger().reachable_since[site] = None;
        self.stop(&survivors);
        sleep(Duration::from_millis(rng.between(100, 2000))).await;
        self.stop(&lost);
        lost.iter().for_each(|host| world.send_command(HostCommand::Wipe(*host)));
        sleep(Duration::from_millis(50)).await;
        world.rolled_back(site);
        self.release_secrets_of(site);
        world.slot(survivors[0]).recovers.store(true, Ordering::Relaxed);
        self.start(survivors[0]);
        world.wait("the recovered node is active", STEP, || self.is_up(site)).await.ok()?;
        for host in lost {
            self.start(host);
            sleep(Duration::from_millis(200)).await;
            join(world, host, survivors[0]).await.ok()?;
        }
        self.ledger().reachable_since[site] = Some(now());
        Some(())
    }
}
