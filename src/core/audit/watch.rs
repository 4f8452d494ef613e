//! Audit device monitor of the active node: opens replicated devices, retries failed ones, and reports their health.
//!
//! Load balancers send no requests to a node that rejects them, so only this task notices when the devices work again. Standbys forward
//! requests to the active node, so a row reports the failure to them.
//!
//! Not here: the enabled devices (`table`), responses to health checks (`node::health`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::join_all;
use tokio::time::sleep;

use super::table::AuditTable;
use crate::base::{ActiveNodeService, BackgroundTask, NodeContext, StartError, keys};
use coffer_audit::{Event, Phase, show_devices};
use coffer_pool::run_blocking;
use coffer_sdk::{Call, Caller, Request};
use coffer_types::{ApiPath, RequestId, Secret, Timestamp};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Test record, with the path that Vault uses.
pub struct TestEvent {
    request: Request,
    caller: Caller,
    headers: BTreeMap<String, bool>,
}

impl TestEvent {
    /// Creates a record of this node itself.
    pub fn own() -> Self {
        let request = Request::internal(RequestId::new(""), ApiPath::parse("sys/audit/test").expect("it is one"));
        Self { request, caller: Caller::default(), headers: BTreeMap::new() }
    }

    /// Creates a record of the client that enables a device.
    pub fn of(call: &Call<'_>) -> Self {
        let Request { path, data, .. } = Self::own().request;
        Self { request: Request { path, data, token: None, ..call.request.clone() }, caller: call.caller.clone(), headers: BTreeMap::new() }
    }

    /// Returns the audit event.
    pub fn event(&self, now: Timestamp) -> Event<'_> {
        Event::new(Phase::Request, now, &self.request, &self.headers, self.request.operation, &self.caller)
    }
}

/// Service of the active node that opens and monitors the audit devices.
pub struct AuditDeviceMonitor {
    context: Arc<NodeContext>,
    table: Arc<AuditTable>,
    watch: BackgroundTask,
}

impl AuditDeviceMonitor {
    /// Creates the service without starting it.
    pub fn new(context: Arc<NodeContext>, table: Arc<AuditTable>) -> Self {
        Self { context, table, watch: BackgroundTask::default() }
    }
}

#[async_trait]
impl ActiveNodeService for AuditDeviceMonitor {
    fn name(&self) -> &'static str {
        "audit"
    }

    fn runs_on_dr_secondary(&self) -> bool {
        true
    }

    async fn start(&self) -> Result<(), StartError> {
        self.table.fill().await.map_err(|error| StartError::new("audit", error))?;
        let (context, table) = (self.context.clone(), self.table.clone());
        // Two loops, because a hanging disk blocks the retries.
        self.watch.start(async move {
            tokio::join!(report_health(&context, &table), retry_failed(&context, &table));
        });
        Ok(())
    }

    fn on_seal(&self) {
        self.table.empty();
    }

    async fn stop(&self) {
        self.watch.stop().await;
        self.table.empty();
    }
}

/// Opens replicated devices, and reports the health of all.
async fn report_health(context: &NodeContext, table: &Arc<AuditTable>) {
    let mut gauges = DeviceGauges(BTreeSet::new());
    loop {
        let following = table.clone();
        if let Ok(Ok(devices)) = run_blocking(move || following.devices()).await {
            show_devices(&devices.broker, &mut gauges.0);
            notify_standbys(context, devices.broker.health().is_total).await;
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Gauges of the open devices. Cleared when this node is no longer active.
struct DeviceGauges(BTreeSet<String>);

impl Drop for DeviceGauges {
    fn drop(&mut self) {
        show_devices(&coffer_audit::Broker::new(), &mut self.0);
    }
}

/// Stores for the standbys whether requests are rejected. The next check retries a failed write.
async fn notify_standbys(context: &NodeContext, is_blocked: bool) {
    let key = keys::audit_blocked();
    let is_stored = matches!(context.store.get(&key), Ok(Some(_)));
    if is_stored == is_blocked {
        return;
    }
    let written = context.write(|txn| {
        if is_blocked {
            txn.put(key.clone(), Secret::new(Vec::new()));
        } else {
            txn.delete(key.clone());
        }
        Ok(())
    });
    if let Err(error) = written.await {
        tracing::debug!(%error, "failed to report the health of audit devices to standbys, retrying");
    }
}

/// Writes test records to failed devices until they succeed.
async fn retry_failed(context: &NodeContext, table: &Arc<AuditTable>) {
    let record = TestEvent::own();
    loop {
        sleep(CHECK_INTERVAL).await;
        let Ok(devices) = table.open_devices() else { continue };
        let failing = devices.iter().filter(|(_, device)| device.last_error().is_some());
        join_all(failing.map(async |(path, device)| {
            // A file on a disk that was detached must be reopened. If that fails, so does the test record.
            let _ = device.reopen().await;
            let _ = device.retry(path, &record.event(context.now())).await;
        }))
        .await;
    }
}
