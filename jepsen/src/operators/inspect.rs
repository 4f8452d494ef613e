//! The state of the sites, read from their disks. Steps choose their sites by it, and the oracle finds out who could know what.

use std::collections::BTreeSet;
use std::sync::Arc;

use coffer::state_machine::ReplicationRole;
use coffer::storage::{MemStore, StateStore};
use coffer::types::{KeyPrefix, Scope};

use super::Sites;
use super::ledger::secret_in;
use super::script::SiteKind;
use crate::operator::active;
use crate::rng::Rng;

impl Sites {
    pub fn all(&self) -> std::ops::Range<usize> {
        0..self.script.sites.len()
    }

    /// Returns the store of the active node, or else of a member.
    pub fn store(&self, site: usize) -> Arc<MemStore> {
        self.world.slot(active(&self.world, site).unwrap_or_else(|| self.world.plan.all_of(site)[0])).store()
    }

    pub fn role(&self, site: usize) -> ReplicationRole {
        self.store(site).role()
    }

    pub fn dr_role(&self, site: usize) -> ReplicationRole {
        self.store(site).dr_role()
    }

    pub fn is_up(&self, site: usize) -> bool {
        active(&self.world, site).is_some()
    }

    /// Reports whether the site has neither a DR primary nor a DR successor that it knows.
    pub fn is_in_service(&self, site: usize) -> bool {
        let role = self.dr_role(site);
        !role.is_secondary() && role.may_write(Scope::Shared)
    }

    pub fn accepts_shared_writes(&self, site: usize) -> bool {
        let role = self.role(site);
        self.is_in_service(site) && role.is_primary() && role.may_write(Scope::Shared)
    }

    pub fn is_filtered(&self, site: usize) -> bool {
        self.store(site).positions().performance.is_filtered()
    }

    /// Returns the site that accepts shared writes in the latest generation.
    pub fn primary(&self) -> Option<usize> {
        self.all().filter(|site| self.accepts_shared_writes(*site)).max_by_key(|site| self.role(*site).generation())
    }

    /// Returns the first site of a DR pair. Both have the same tokens, local mounts and filter.
    pub fn lineage(&self, site: usize) -> usize {
        match self.script.sites[site] {
            SiteKind::DrSecondaryOf(original) => original,
            _ => site,
        }
    }

    /// Returns the other site of a DR pair.
    pub fn dr_peer(&self, site: usize) -> Option<usize> {
        self.all().find(|other| *other != site && self.lineage(*other) == self.lineage(site))
    }

    /// Picks a running site for which `fits` holds.
    pub fn pick(&self, rng: &mut Rng, fits: impl Fn(usize) -> bool) -> Option<usize> {
        let sites: Vec<usize> = self.all().filter(|site| self.is_up(*site) && fits(*site)).collect();
        (!sites.is_empty()).then(|| *rng.pick(&sites))
    }

    /// Picks a site that accepts shared writes: after a partition, there may be two.
    pub fn pick_primary(&self, rng: &mut Rng) -> Option<usize> {
        self.pick(rng, |site| self.accepts_shared_writes(site))
    }

    /// Picks a site for a client: mostly a primary.
    pub fn pick_for_client(&self, rng: &mut Rng) -> Option<usize> {
        let primary = self.pick_primary(rng).filter(|_| rng.permille(600));
        primary.or_else(|| self.pick(rng, |site| self.is_in_service(site) && self.role(site).set().is_some()))
    }

    /// Returns the paths of a site's rows.
    pub fn rows(&self, site: usize, scope: Scope) -> Vec<Arc<str>> {
        self.store(site).reader().list(&KeyPrefix::new(scope, ""), None, usize::MAX).expect("memory can be read")
    }

    /// Returns the numbers of the secrets that a site has in `scopes`. Diverged writes are of the scope `Node`.
    pub fn secrets(&self, site: usize, scopes: &[Scope]) -> BTreeSet<usize> {
        scopes.iter().flat_map(|scope| self.rows(site, *scope)).filter_map(|path| secret_in(&path)).collect()
    }
}
