//! Connects replication with the core: implements the interfaces of `core::replication` and `replication` with each other.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use serde_json::{Map, Value, json};

use super::join_client::{get, post};
use coffer_cluster as cluster;
use coffer_core::node::seal::join::JoinTarget;
use coffer_core::replication::activation::claim::CLAIM;
use coffer_core::replication::failover::fence::{FenceError, PromotionAck, PromotionNotice};
use coffer_core::replication::failover::history::HistoryResponse;
use coffer_core::replication::filter::SecondaryFilter;
use coffer_core::replication::{PortCheckError, PrimaryClient, Replication, ReplicationLinks, SyncStatus};
use coffer_core::{AuditTrialResponse, BootstrapPackage, Core, CoreObserver};
use coffer_crypto::cert::PeerCredentials;
use coffer_raft::ApplyObserver;
use coffer_replication::RowFilter;
use coffer_replication::{AuditReport, AuditTrial, AuditTrialResult, ControlPlane, Feed, ReplicationHandle};
use coffer_state_machine::{AppliedEntry, Op, WalLog};
use coffer_types::{Clock, Generation, Secret, WalIndex};

/// Interface of the replication streams for the core.
pub struct Streams {
    /// The streams.
    pub handle: ReplicationHandle,
    /// Clock for ages in the status.
    pub clock: Arc<dyn Clock>,
}

#[async_trait]
impl ReplicationLinks for Streams {
    fn start(&self) {
        self.handle.start();
    }
    async fn stop(&self) {
        self.handle.stop().await;
    }
    fn look_again(&self) {
        self.handle.reconnect();
    }
    fn cut(&self, secondary_id: &str) {
        self.handle.cut(secondary_id);
    }
    fn describe(&self) -> Map<String, Value> {
        self.handle.describe(self.clock.now())
    }
    fn wholeness(&self) -> SyncStatus {
        let (is_comparing, records_behind) = self.handle.catching_up();
        let (is_connected, behind_ms) = self.handle.last_in_sync(self.clock.now());
        SyncStatus { is_comparing, is_connected, records_behind, behind_ms, generation: self.handle.latest_known_generation() }
    }

    fn lost_for(&self) -> Option<Duration> {
        self.handle.disconnected_for()
    }

    fn times_linked(&self) -> u64 {
        self.handle.link_count()
    }

    fn is_drained(&self) -> bool {
        self.handle.is_drained()
    }

    fn acknowledged(&self, secondary_id: &str) -> Option<WalIndex> {
        self.handle.acknowledged(secondary_id)
    }

    fn has_feature(&self, secondary_id: &str, feature: &str) -> bool {
        self.handle.has_feature(secondary_id, feature)
    }

    async fn try_audit(&self, kind: &str, options: &BTreeMap<String, String>) -> BTreeMap<String, AuditTrialResponse> {
        let answered = self.handle.try_audit(kind, options).await.into_iter();
        let convert = |tried| match tried {
            AuditTrialResult::Works => AuditTrialResponse::Works,
            AuditTrialResult::Fails(why) => AuditTrialResponse::Fails(why),
            AuditTrialResult::Older => AuditTrialResponse::Unknown("unsupported by its version".to_owned()),
        };
        answered.map(|(secondary, tried)| (secondary, convert(tried))).collect()
    }
}

/// Record of the primary for the streams of one log, backed by the core. Empty until the core is attached.
pub struct PrimaryRecordAdapter(WalLog, OnceLock<Weak<Core>>);

impl PrimaryRecordAdapter {
    /// Creates the record for the streams of `log`.
    pub fn new(log: WalLog) -> Self {
        Self(log, OnceLock::new())
    }
    /// Sets the core. Holds a weak reference.
    pub fn attach(&self, core: &Arc<Core>) {
        let _ = self.1.set(Arc::downgrade(core));
    }
    fn core(&self) -> Option<Arc<Core>> {
        self.1.get().and_then(Weak::upgrade)
    }
    fn replication(&self) -> Option<Arc<Replication>> {
        let core = self.core()?;
        Some(match self.0 {
            WalLog::Performance => core.replication().clone(),
            WalLog::Dr => core.dr_replication().clone(),
        })
    }
}

#[async_trait]
impl ControlPlane for PrimaryRecordAdapter {
    fn addrs(&self) -> Vec<String> {
        self.replication().map(|replication| replication.primary_addrs()).unwrap_or_default()
    }
    async fn learned(&self, addrs: Vec<String>) {
        if let Some(replication) = self.replication() {
            replication.learned(addrs).await;
        }
    }
    fn configured_addrs(&self) -> Option<Vec<String>> {
        self.replication().and_then(|replication| replication.configured_cluster_addrs())
    }
    fn filter(&self, id: &str) -> Result<Option<Arc<dyn RowFilter>>, String> {
        let replication = self.replication().ok_or("this node stops")?;
        Ok(replication.filter_of(id)?.map(|filter| Arc::new(Selected(filter)) as Arc<dyn RowFilter>))
    }
    async fn learned_filter(&self, filter: Bytes) {
        if let Some(replication) = self.replication() {
            replication.learned_filter(&filter).await;
        }
    }
    fn promotions(&self) -> Bytes {
        self.replication().map(|replication| replication.promotions_told()).unwrap_or_default()
    }
    async fn set_aside(&self, promotions: Bytes, history_start: WalIndex) -> Result<(), String> {
        let replication = self.replication().ok_or("this node stops")?;
        replication.preserve_diverged_writes(&promotions, history_start).await.map_err(|error| error.to_string())
    }
    fn diverged_writes(&self) -> u64 {
        self.replication().map(|replication| replication.diverged_writes()).unwrap_or_default()
    }
    fn audit_report(&self) -> AuditReport {
        let trouble = self.core().map(|core| core.audit_health()).unwrap_or_default();
        AuditReport { failing: trouble.failing, is_blocked: trouble.is_total, tried: None }
    }
    async fn try_audit(&self, trial: &AuditTrial) -> Result<(), String> {
        match self.core() {
            Some(core) => match core.audit_trials().for_primary(trial.kind.clone(), trial.options.clone()).await {
                AuditTrialResponse::Works => Ok(()),
                AuditTrialResponse::Fails(why) | AuditTrialResponse::Unknown(why) => Err(why),
            },
            None => Err("this node stops".to_owned()),
        }
    }
}

/// The paths filter of a secondary, for its stream.
struct Selected(SecondaryFilter);

impl RowFilter for Selected {
    fn id(&self) -> [u8; 32] {
        self.0.id()
    }
    fn encoded(&self) -> Bytes {
        self.0.encoded()
    }
    fn selects(&self, path: &str) -> bool {
        self.0.selects(path)
    }
    fn reduce(&self, ops: Vec<Op>) -> Result<Vec<Op>, &'static str> {
        self.0.reduce(ops)
    }
}

/// Calls to a primary: over HTTP first, then over mutual TLS.
pub struct ToPrimary;

#[async_trait]
impl PrimaryClient for ToPrimary {
    async fn unwrap(&self, target: &JoinTarget, token: &Secret<String>, claim: &Secret<String>) -> Result<Value, String> {
        let (target, token) = (target.clone(), token.clone());
        let body = json!({ (CLAIM): claim.expose() });
        let call = tokio::task::spawn_blocking(move || post(&target, "sys/wrapping/unwrap", Some(&token), &body));
        call.await.map_err(|error| error.to_string())?
    }
    async fn bootstrap(&self, addrs: &[String], identity: &PeerCredentials) -> Result<BootstrapPackage, String> {
        cluster::bootstrap(addrs, identity).await.map_err(|error| error.to_string())
    }
    async fn look(&self, target: &JoinTarget, path: &str, token: Option<&Secret<String>>) -> Result<Value, String> {
        let (target, path, token) = (target.clone(), path.to_owned(), token.cloned());
        let call = tokio::task::spawn_blocking(move || get(&target, &path, token.as_ref()));
        call.await.map_err(|error| error.to_string())?
    }
    async fn probe(&self, addr: &str) -> Result<(), PortCheckError> {
        cluster::probe(addr).await
    }
    async fn fence(&self, addrs: &[String], identity: &PeerCredentials, notice: &PromotionNotice) -> Result<PromotionAck, FenceError> {
        cluster::send_promotion_notice(addrs, identity, notice).await
    }
    async fn history(&self, addrs: &[String], identity: &PeerCredentials, wals: &[WalIndex]) -> Result<HistoryResponse, FenceError> {
        cluster::request_history(addrs, identity, wals).await
    }
    async fn greet(&self, addrs: &[String], identity: &PeerCredentials, generation: Generation) -> Result<(), String> {
        cluster::announce_generation(addrs, identity, generation).await.map_err(|error| error.to_string())
    }
}

/// All observers of applied entries. The core is notified first, so that streams never read stale caches.
pub struct Observers {
    /// Invalidates caches of changed rows.
    pub core: Arc<CoreObserver>,
    /// Wake the streams, for each log.
    pub feeds: [Arc<Feed>; 2],
}

impl ApplyObserver for Observers {
    fn applied(&self, applied: &AppliedEntry) {
        self.core.applied(applied);
        self.feeds.iter().for_each(|feed| feed.applied(applied));
    }
    fn replaced(&self) {
        self.core.replaced();
        self.feeds.iter().for_each(|feed| feed.replaced());
    }
}
