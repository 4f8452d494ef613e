//! The facts of this cluster.

use coffer_barrier::Txn;
use coffer_health::{Expiry, Settings, Site, Work};
use coffer_sdk::EngineError;

use super::{HealthDeps, HealthReporter};
use crate::base::{keys, portable};
use crate::history::HistoryConfig;
use crate::jobs::{Job, JobState};
use crate::node::autopilot;
use crate::node::drill::Drill;

/// Bounds the rows that one report reads for each fact.
const ROWS_MAX: usize = 1000;
/// A job that has failed less often may have met a failover or a restart.
const JOB_FAILURES_MIN: u32 = 3;
/// The number of issuers in a report: those that expire first.
const ISSUERS_MAX: usize = 8;

impl HealthReporter {
    pub(super) async fn own_site(&self) -> Result<Site, EngineError> {
        let (site, peers) = {
            let mut txn = self.deps.replication.site.begin()?;
            (self.stored_facts(&mut txn)?, self.deps.autopilot.peers(&autopilot::settings(&mut txn)?))
        };
        Ok(Site { nodes: self.nodes(peers).await, ..site })
    }

    fn stored_facts(&self, txn: &mut Txn) -> Result<Site, EngineError> {
        let HealthDeps { ctx, replication, dr_replication, auto_snapshots, .. } = &self.deps;
        let mut site = self.own_replication().own_health()?;
        site.drill_until_ms = txn.get_json::<Drill>(&keys::drill())?.map(|drill| drill.end_ms).filter(|end| *end > ctx.now().0);
        site.backups = auto_snapshots.health(txn)?;
        for replication in [replication, dr_replication] {
            replication.add_duties(&mut site);
        }
        // A DR secondary has the rows of its primary, which reports them.
        if replication.site.is_in_service() {
            site.settings = Some(self.settings(txn)?);
            site.work = self.work(txn)?;
            site.issuers = self.issuers(txn);
            if ctx.store.dr_role().is_primary() {
                site.dr_token_expires_ms = txn.get_json(&keys::dr_token_expiry())?;
            }
        }
        Ok(site)
    }

    fn settings(&self, txn: &mut Txn) -> Result<Settings, EngineError> {
        Ok(Settings {
            history: HistoryConfig::read(txn)?.is_enabled(),
            audit_devices: self.deps.audit.enabled().map_or(0, |devices| devices.len()),
            ..self.deps.replication.health_settings()
        })
    }

    fn work(&self, txn: &mut Txn) -> Result<Work, EngineError> {
        let mut work = Work { is_held: self.deps.ctx.hold_warning()?.is_some(), ..Work::default() };
        for id in txn.children(&keys::jobs(), None, ROWS_MAX)? {
            // A job of a later release may not be readable.
            let Ok(Some(job)) = txn.get_json::<Job>(&keys::job(&id)) else { continue };
            let is_failing = job.state == JobState::Failed || job.state == JobState::Retrying && job.failures >= JOB_FAILURES_MIN;
            work.failing_jobs += usize::from(is_failing);
        }
        for index in portable::SCOPES.map(keys::irrevocable_leases) {
            work.irrevocable_leases += txn.stored_paths(&index, None, ROWS_MAX)?.len();
        }
        Ok(work)
    }

    /// Returns the issuers that this site can replace: a secondary leaves those of shared mounts to its primary.
    fn issuers(&self, txn: &mut Txn) -> Vec<Expiry> {
        let may = self.deps.ctx.store.capabilities();
        let router = self.deps.mounts.cached_router();
        let mut issuers = Vec::new();
        for mounted in router.all().filter(|mounted| may.may_write(mounted.mount.scope)) {
            let Some((kind, engine)) = mounted.engine() else { continue };
            let mount = &mounted.mount;
            let Ok(Some(expires)) = engine.engine().issuer_expiry(&mut txn.storage(&mount.id, mount.scope, kind.local)) else { continue };
            issuers.push(Expiry { name: format!("{}{}", mount.namespace.path, mount.path), expires_ms: expires.0 });
        }
        issuers.sort_by_key(|issuer| issuer.expires_ms);
        issuers.truncate(ISSUERS_MAX);
        issuers
    }
}
