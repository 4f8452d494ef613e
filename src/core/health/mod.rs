//! Collects the facts of all nodes and sites for the rules of `coffer_health`.
//!
//! Not here: the probes of load balancers (`node::health`), calls to other sites (`set::api::health`).

mod monitor;
mod nodes;
mod rollout;
mod site;

use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use coffer_crypto::entropy::random_uuid;
use coffer_health::{Machine, Node, NodeState, Process, Report, Set, Site, SiteState};
use coffer_sdk::EngineError;
use parking_lot::Mutex;

use crate::access::lease::LeaseManager;
use crate::audit::AuditTable;
use crate::base::NodeContext;
use crate::mounts::MountTable;
use crate::node::autopilot::Autopilot;
use crate::node::seal::Seal;
use crate::set::{HealthScope, HealthSource, Replication, Upstream};
use crate::snapshots::auto::AutoSnapshots;
use crate::sync::SecretsSync;

pub use nodes::NODE_REPORT_URI;

/// Dependencies of [`HealthReporter`].
pub(crate) struct HealthDeps {
    pub ctx: Arc<NodeContext>,
    pub upstream: Arc<dyn Upstream>,
    pub seal: Arc<Seal>,
    pub audit: Arc<AuditTable>,
    pub mounts: Arc<MountTable>,
    pub leases: Arc<LeaseManager>,
    pub autopilot: Arc<Autopilot>,
    pub auto_snapshots: Arc<AutoSnapshots>,
    pub(crate) secrets_sync: Arc<SecretsSync>,
    pub replication: Arc<Replication>,
    pub dr_replication: Arc<Replication>,
}

/// Reports the health of this node, and on the active node that of the set.
pub struct HealthReporter {
    deps: HealthDeps,
    instance: OnceLock<String>,
    machine: Mutex<Machine>,
    reload_error: Mutex<Option<String>>,
    renewal_error: Mutex<Option<String>>,
    latest: Mutex<Option<Arc<Report>>>,
    rollout: rollout::RolloutGate,
}

impl HealthReporter {
    pub(crate) fn new(deps: HealthDeps) -> Arc<Self> {
        let reporter = Arc::new(Self {
            deps,
            instance: OnceLock::new(),
            machine: Mutex::default(),
            reload_error: Mutex::default(),
            renewal_error: Mutex::default(),
            latest: Mutex::default(),
            rollout: rollout::RolloutGate::default(),
        });
        for replication in [&reporter.deps.replication, &reporter.deps.dr_replication] {
            replication.set_health_source(Arc::<Self>::downgrade(&reporter));
        }
        reporter
    }

    /// Stores the latest measurements of this node's machine.
    pub fn set_machine(&self, machine: Machine) {
        *self.machine.lock() = machine;
    }

    /// Records the result of this node's last reload.
    pub fn set_reload_error(&self, error: Option<String>) {
        *self.reload_error.lock() = error;
    }

    /// Records the result of the last check of this node's API certificate.
    pub fn set_renewal_error(&self, error: Option<String>) {
        *self.renewal_error.lock() = error;
    }

    /// Returns a random id that changes with each start of the process.
    pub fn instance(&self) -> &str {
        self.instance.get_or_init(|| random_uuid(self.deps.ctx.entropy.as_ref()))
    }

    /// Returns the report of this node about itself. Works while sealed.
    pub fn process(&self) -> Process {
        let HealthDeps { ctx, seal, audit, auto_snapshots, .. } = &self.deps;
        let (status, audit) = (seal.status().ok(), audit.health());
        Process {
            is_removed: status.as_ref().is_some_and(|status| status.removed_from_cluster),
            awaits_migration: status.is_some_and(|status| status.migration),
            lacks_recovery_keys: seal.lacks_shares().unwrap_or(false),
            reload_error: self.reload_error.lock().clone(),
            renewal_error: self.renewal_error.lock().clone(),
            release: coffer_types::release().to_owned(),
            instance: self.instance().to_owned(),
            now_ms: ctx.now().0,
            is_sealed: ctx.keys().is_err(),
            auto_unseal_error: seal.auto_unseal_error(),
            failing_audit_devices: audit.failing.into_keys().collect(),
            truncated_audit_devices: audit.truncated,
            lacks_audit_fallback: audit.lacks_fallback,
            backup_obstacles: auto_snapshots.obstacles(),
            machine: self.machine.lock().clone(),
        }
    }

    /// Queries all nodes and sites.
    ///
    /// # Errors
    /// If this node is sealed, or can't read its storage.
    pub async fn report(&self) -> Result<Arc<Report>, EngineError> {
        let is_copy = !self.deps.replication.site.is_in_service();
        let mut sites = if is_copy { self.sites_from_copy().await? } else { self.sites(HealthScope::Set).await? };
        sites.sort_by(|a, b| a.id.cmp(&b.id));
        self.add_lost_nodes(&mut sites);
        let report = Arc::new(Report::of(Set { observer: self.own_id()?, now_ms: self.deps.ctx.now().0, sites }));
        *self.latest.lock() = Some(report.clone());
        Ok(report)
    }

    /// Returns the newest report, and collects one only if there is none.
    ///
    /// # Errors
    /// As [`Self::report`].
    pub async fn cached_report(&self) -> Result<Arc<Report>, EngineError> {
        let latest = self.latest.lock().clone();
        match latest {
            Some(report) => Ok(report),
            None => self.report().await,
        }
    }

    /// Returns the type of replication in which this cluster has its id and its state.
    fn own_replication(&self) -> &Replication {
        let HealthDeps { ctx, replication, dr_replication, .. } = &self.deps;
        let is_in_performance_set = ctx.store.role().set().is_some() && replication.site.is_in_service();
        if is_in_performance_set { replication } else { dr_replication }
    }

    /// Lists the nodes that a silent site had in the previous report.
    fn add_lost_nodes(&self, sites: &mut [Site]) {
        let Some(latest) = self.latest.lock().clone() else { return };
        for site in sites.iter_mut().filter(|site| site.state == SiteState::Unreachable && site.nodes.is_empty()) {
            let lost = |node: &Node| Node {
                name: node.name.clone(),
                api_address: node.api_address.clone(),
                is_voter: node.is_voter,
                state: NodeState::Unreachable,
                ..Node::default()
            };
            site.nodes.extend(latest.set.site(&site.id).into_iter().flat_map(|before| &before.nodes).map(lost));
        }
    }

    fn own_id(&self) -> Result<String, EngineError> {
        let site = &self.own_replication().site;
        site.own_id(&mut site.begin()?)
    }

    /// Of a DR secondary, which only calls its own set: returns the sites as its primary sees them.
    async fn sites_from_copy(&self) -> Result<Vec<Site>, EngineError> {
        let (own, sites) = tokio::join!(self.own_site(), self.deps.dr_replication.member_health(HealthScope::Set));
        let mut sites = sites?;
        // Other DR secondaries are listed by the primary too, which knows their source.
        sites.sort_by_key(|site| (site.id.clone(), site.copy_of.is_none()));
        sites.dedup_by(|a, b| a.id == b.id);
        let own = own?;
        if !sites.iter().any(|site| site.id == own.id) {
            sites.push(own);
        }
        Ok(sites)
    }
}

#[async_trait]
impl HealthSource for HealthReporter {
    async fn sites(&self, scope: HealthScope) -> Result<Vec<Site>, EngineError> {
        let HealthDeps { replication, dr_replication, .. } = &self.deps;
        let scope = if replication.site.is_in_service() { scope } else { HealthScope::Site };
        let copies =
            async { if scope == HealthScope::Site { Ok(Vec::new()) } else { dr_replication.member_health(HealthScope::Site).await } };
        let others =
            async { if scope == HealthScope::Set { replication.member_health(HealthScope::Copies).await } else { Ok(Vec::new()) } };
        let (own, copies, others) = tokio::try_join!(self.own_site(), copies, others)?;
        let copies: Vec<Site> = copies.into_iter().map(|copy| Site { copy_of: Some(own.id.clone()), ..copy }).collect();
        Ok([vec![own], copies, others].concat())
    }
}
