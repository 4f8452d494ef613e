//! The sites that this node calls. Callers with the same addresses and credentials share their connections: the probes of a voter keep the
//! connection open that a promotion will need.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;

use super::channel::Channel;
use super::connection::{Lane, SiteDialer};
use super::route::Route;
use coffer_crypto::cert::PeerCredentials;
use coffer_types::host_and_port;

pub(super) const LANES: [Lane; 3] = [Lane::Control, Lane::Data, Lane::Stream];
/// A lane is closed after one to two such periods without a call, unless a replication link to its site is open.
const IDLE_PERIOD: Duration = Duration::from_secs(120);

pub(super) struct SiteRoutes {
    addrs: BTreeSet<String>,
    identity: Arc<PeerCredentials>,
    /// By lane.
    routes: [Route; 3],
    was_used: [AtomicBool; 3],
}

impl SiteRoutes {
    pub fn route(&self, lane: Lane) -> &Route {
        &self.routes[lane as usize]
    }

    /// Closes the lanes without a call since the last time. Reports whether any other is left.
    fn close_idle_lanes(&self) -> bool {
        let mut is_used = false;
        for (route, was_used) in self.routes.iter().zip(&self.was_used) {
            if was_used.swap(false, Ordering::Relaxed) {
                is_used = true;
            } else {
                route.clear();
            }
        }
        is_used
    }
}

type Sites = Mutex<Vec<Arc<SiteRoutes>>>;

#[derive(Clone)]
pub(super) struct Pool {
    pub dialer: Arc<dyn SiteDialer>,
    sites: Arc<Sites>,
}

impl Pool {
    pub fn new(dialer: Arc<dyn SiteDialer>) -> Self {
        Self { dialer, sites: Arc::default() }
    }

    pub fn channel(&self, addrs: &[String], identity: &PeerCredentials, lane: Lane) -> Channel {
        let mut unique = BTreeSet::new();
        let addrs = addrs.iter().map(|addr| host_and_port(addr).to_owned()).filter(|addr| unique.insert(addr.clone())).collect();
        let site = self.site(unique, identity);
        site.was_used[lane as usize].store(true, Ordering::Relaxed);
        Channel { site, lane, addrs }
    }

    fn site(&self, addrs: BTreeSet<String>, identity: &PeerCredentials) -> Arc<SiteRoutes> {
        let mut sites = self.sites.lock();
        if let Some(site) = sites.iter().find(|site| site.addrs == addrs && *site.identity == *identity) {
            return site.clone();
        }
        let identity = Arc::new(identity.clone());
        let estimator = Arc::default();
        let routes = LANES.map(|lane| Route::new(self.dialer.clone(), identity.clone(), lane, Arc::clone(&estimator)));
        let site = Arc::new(SiteRoutes { addrs, identity, routes, was_used: Default::default() });
        tokio::spawn(expire(Arc::downgrade(&self.sites), Arc::downgrade(&site)));
        sites.push(site.clone());
        site
    }
}

/// Removes `site` once it is idle.
async fn expire(sites: Weak<Sites>, site: Weak<SiteRoutes>) {
    loop {
        tokio::time::sleep(IDLE_PERIOD).await;
        let Some(sites) = sites.upgrade() else { return };
        let mut sites = sites.lock();
        let has_callers = site.strong_count() > 1;
        let Some(site) = site.upgrade() else { return };
        if !has_callers && !site.close_idle_lanes() {
            sites.retain(|other| !Arc::ptr_eq(other, &site));
            return;
        }
    }
}
