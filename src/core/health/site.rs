//! The facts of this cluster.

use coffer_barrier::Txn;
use coffer_health::{Expiry, Settings, Site, Work};
use coffer_sdk::EngineError;
use coffer_sdk::root_rotation::{FailingRotation, failing_paths};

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
/// The number of issuers, of failing rotations and of destinations that a site names.
const NAMES_MAX: usize = 8;
const ERROR_CHARS_MAX: usize = 300;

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
            site.is_upgrade_unfinished = !ctx.store.role().is_secondary() && !ctx.is_upgraded()?;
            site.work = self.work(txn)?;
            (site.issuers, site.expiring_tenant_issuers) = self.issuers(txn);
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
        work.holds_expiry = txn.exists(&keys::expiry_hold())? && !self.deps.ctx.is_held()?;
        for id in crate::jobs::stored_ids(txn, ROWS_MAX)? {
            // A job of a later release may not be readable.
            let Ok(Some(job)) = txn.get_json::<Job>(&keys::job(&id)) else { continue };
            let is_failing = job.state == JobState::Failed || job.state == JobState::Retrying && job.failures >= JOB_FAILURES_MIN;
            work.failing_jobs += usize::from(is_failing);
        }
        for index in portable::SCOPES.map(keys::irrevocable_leases) {
            work.irrevocable_leases += txn.stored_paths(&index, None, ROWS_MAX)?.len();
        }
        work.sync_faults = self.deps.secrets_sync.faults()?;
        work.sync_faults.truncate(NAMES_MAX);
        let rotations = self.failing_rotations(txn)?;
        work.rotation_error = rotations.first().and_then(|first| Some(first.error.as_ref()?.chars().take(ERROR_CHARS_MAX).collect()));
        work.failing_rotations = rotations.into_iter().map(|rotation| rotation.path).collect();
        Ok(work)
    }

    /// Returns the paths of root credentials and static roles that this site fails to rotate.
    fn failing_rotations(&self, txn: &mut Txn) -> Result<Vec<FailingRotation>, EngineError> {
        let may = self.deps.ctx.store.capabilities();
        let router = self.deps.mounts.cached_router();
        let mut rotations = self.deps.leases.failing_rotations(txn, ROWS_MAX)?;
        for mounted in router.all().filter(|mounted| may.may_write(mounted.mount.scope)) {
            let Some((kind, _)) = mounted.engine().filter(|(_, engine)| engine.engine().root_credential().is_some()) else { continue };
            let mount = &mounted.mount;
            let paths = failing_paths(&mut txn.storage(&mount.id, mount.scope, kind.local), NAMES_MAX)?;
            rotations.extend(paths.into_iter().map(|path| (mount.id.to_string(), path)));
        }
        let complete = |(id, rotation): (String, FailingRotation)| {
            router.by_id(&id).map(|mounted| FailingRotation { path: mounted.mount.path.clone() + &rotation.path, error: rotation.error })
        };
        Ok(rotations.into_iter().filter_map(complete).take(NAMES_MAX).collect())
    }

    /// Returns the issuers that this site can replace: a secondary leaves those of shared mounts to its primary.
    fn issuers(&self, txn: &mut Txn) -> (Vec<Expiry>, usize) {
        let may = self.deps.ctx.store.capabilities();
        let router = self.deps.mounts.cached_router();
        let (mut issuers, mut of_tenants) = (Vec::new(), 0);
        for mounted in router.all().filter(|mounted| may.may_write(mounted.mount.scope)) {
            let Some((kind, engine)) = mounted.engine() else { continue };
            let mount = &mounted.mount;
            let Ok(Some(expires)) = engine.engine().issuer_expiry(&mut txn.storage(&mount.id, mount.scope, kind.local)) else { continue };
            if mount.namespace.is_root() {
                issuers.push(Expiry { name: mount.path.clone(), expires_ms: expires.0 });
            } else {
                of_tenants += usize::from(expires.0 < self.deps.ctx.now().0 + coffer_health::ISSUER_MARGIN_MS);
            }
        }
        issuers.sort_by_key(|issuer| issuer.expires_ms);
        issuers.truncate(NAMES_MAX);
        (issuers, of_tenants)
    }
}
