//! The state of the sites. Steps choose their sites by it, and the oracle finds out who could know what.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde_json::Value;

use super::Sites;
use super::ledger::secret_in;
use super::script::SiteKind;
use super::testbed::{Position, Role, Scope};
use crate::core::Rng;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Sites {
    pub fn all(&self) -> impl Iterator<Item = usize> + Clone {
        (0..self.script.sites.len()).filter(|site| !self.is_erased[*site].load(Ordering::Relaxed))
    }

    pub fn now(&self) -> Duration {
        self.testbed.now()
    }

    /// Waits until `holds` returns true.
    ///
    /// # Errors
    /// After `timeout`.
    pub async fn wait(&self, what: &str, timeout: Duration, mut holds: impl FnMut() -> bool) -> Result<(), String> {
        let deadline = self.now() + timeout;
        while !holds() {
            if self.now() > deadline {
                return Err(format!("timed out after {} s, waiting until {what}", timeout.as_secs()));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    pub fn role(&self, site: usize) -> Role {
        self.testbed.state(site).role
    }

    pub fn dr_role(&self, site: usize) -> Role {
        self.testbed.state(site).dr_role
    }

    pub fn position(&self, site: usize) -> Position {
        self.testbed.state(site).position
    }

    pub fn dr_position(&self, site: usize) -> Position {
        self.testbed.state(site).dr_position
    }

    pub fn is_up(&self, site: usize) -> bool {
        self.testbed.is_up(site)
    }

    /// Reports whether the site has neither a DR primary nor a DR successor that it knows.
    pub fn is_in_service(&self, site: usize) -> bool {
        let role = self.dr_role(site);
        !role.is_member() || role.is_active_primary()
    }

    pub fn accepts_shared_writes(&self, site: usize) -> bool {
        self.is_in_service(site) && self.role(site).is_active_primary()
    }

    pub fn is_filtered(&self, site: usize) -> bool {
        self.testbed.state(site).is_filtered
    }

    /// Returns the site that accepts shared writes in the latest generation. A promoted DR secondary may continue that generation.
    pub fn primary(&self) -> Option<usize> {
        self.all()
            .filter(|site| self.accepts_shared_writes(*site))
            .max_by_key(|site| (self.role(*site).generation, self.dr_role(*site).generation))
    }

    /// Returns the first site of a DR set. All its sites have the same tokens, local mounts and filter.
    pub fn lineage(&self, site: usize) -> usize {
        match self.script.sites[site] {
            SiteKind::DrSecondaryOf(original) => original,
            _ => site,
        }
    }

    /// Returns the other sites of a DR set.
    pub fn dr_peers(&self, site: usize) -> Vec<usize> {
        self.all().filter(|other| *other != site && self.lineage(*other) == self.lineage(site)).collect()
    }

    /// Returns the other site of a DR set that serves clients in the latest generation.
    pub fn dr_primary_of(&self, site: usize) -> Option<usize> {
        self.dr_peers(site).into_iter().filter(|peer| self.is_in_service(*peer)).max_by_key(|peer| self.dr_role(*peer).generation)
    }

    /// Picks a running site for which `fits` holds.
    pub fn pick(&self, rng: &mut Rng, fits: impl Fn(usize) -> bool) -> Option<usize> {
        let sites: Vec<usize> = self.all().filter(|site| self.is_up(*site) && fits(*site)).collect();
        rng.pick(&sites).copied()
    }

    /// Picks a site that accepts shared writes: after a partition, there may be two.
    pub fn pick_primary(&self, rng: &mut Rng) -> Option<usize> {
        self.pick(rng, |site| self.accepts_shared_writes(site))
    }

    /// Picks a site for a client: mostly a primary.
    pub fn pick_for_client(&self, rng: &mut Rng) -> Option<usize> {
        let primary = self.pick_primary(rng).filter(|_| rng.chance(0.6));
        primary.or_else(|| self.pick(rng, |site| self.is_in_service(site) && self.role(site).is_member()))
    }

    /// Returns the numbers of the secrets that a site stores in `scopes`; `None` if rows can't be inspected.
    pub fn stored_secrets(&self, site: usize, scopes: &[Scope]) -> Option<BTreeSet<usize>> {
        let rows: Option<Vec<Vec<String>>> = scopes.iter().map(|scope| self.testbed.rows(site, *scope)).collect();
        Some(rows?.iter().flatten().filter_map(|path| secret_in(path)).collect())
    }

    /// Returns the numbers of the secrets that a site serves in the mount with these paths.
    pub async fn served_secrets(&self, site: usize, paths: &[String]) -> BTreeSet<usize> {
        let mut served = BTreeSet::new();
        for path in paths {
            served.extend(self.call(site, "LIST", path, Value::Null).await.keys().iter().filter_map(|name| secret_in(name)));
        }
        served
    }

    /// Returns secrets that a site has in `scopes`: all that it stores, or else those that it serves.
    pub async fn secrets(&self, site: usize, scopes: &[Scope]) -> BTreeSet<usize> {
        if let Some(stored) = self.stored_secrets(site, scopes) {
            return stored;
        }
        let mounts = self.ledger().mounts.clone();
        let mounts =
            mounts.into_iter().filter(|mount| scopes.contains(&if mount.local_to.is_some() { Scope::Local } else { Scope::Shared }));
        self.served_secrets(site, &mounts.flat_map(|mount| mount.paths).collect::<Vec<_>>()).await
    }
}
