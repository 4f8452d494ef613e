//! Sends each record to the audit devices that select it. Requests fail closed: if none of them accepts the record, they are rejected.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use arc_swap::ArcSwap;
use futures::future::join_all;

use super::{AuditError, Device, Event, Phase, Selection, metrics};

/// Devices by path, such as `file/`.
pub type DeviceMap = Arc<BTreeMap<String, Device>>;

/// The failed devices of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditHealth {
    /// The failed devices by path, with their errors.
    pub failing: BTreeMap<String, String>,
    /// Reports whether all devices have failed, apart from those with a filter: then requests are refused.
    pub is_total: bool,
    /// Reports whether there are devices, and each has a filter.
    pub lacks_fallback: bool,
    /// The paths of the devices that have deleted records early.
    pub truncated: Vec<String>,
}

/// All enabled devices.
#[derive(Default)]
pub struct Broker(ArcSwap<BTreeMap<String, Device>>);

impl Broker {
    /// A broker without devices.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds or replaces the device at `path`.
    pub fn add(&self, path: &str, device: Device) {
        self.0.rcu(|devices| {
            let mut devices = BTreeMap::clone(devices);
            devices.insert(path.to_owned(), device.clone());
            devices
        });
    }

    /// Removes the device at `path`.
    pub fn remove(&self, path: &str) {
        self.0.rcu(|devices| {
            let mut devices = BTreeMap::clone(devices);
            devices.remove(path);
            devices
        });
    }

    /// Removes all devices, because this node no longer serves.
    pub fn clear(&self) {
        self.0.store(Arc::default());
    }

    /// The failed devices, with their errors.
    pub fn health(&self) -> AuditHealth {
        let devices = self.0.load();
        let failing = devices.iter().filter_map(|(path, device)| Some((path.clone(), device.last_error()?.to_string())));
        let failing: BTreeMap<_, _> = failing.collect();
        let has_filter = |device: &Device| matches!(*device.selection, Selection::Filter(_));
        let are_all_filtered = devices.values().all(has_filter);
        let mut needed = devices.iter().filter(|(_, device)| are_all_filtered || !has_filter(device));
        let is_total = !failing.is_empty() && needed.all(|(path, _)| failing.contains_key(path));
        let truncated = devices.iter().filter(|(_, device)| device.is_truncated()).map(|(path, _)| path.clone()).collect();
        AuditHealth { is_total, failing, truncated, lacks_fallback: are_all_filtered && !devices.is_empty() }
    }

    /// Paths of all devices.
    pub fn paths(&self) -> Vec<String> {
        self.0.load().keys().cloned().collect()
    }

    /// Hashes `text` as the device at `path` does.
    pub fn hash(&self, path: &str, text: &str) -> Option<String> {
        self.0.load().get(path).map(|device| device.hasher.hash(text))
    }

    /// The devices that are enabled now.
    pub fn devices(&self) -> DeviceMap {
        self.0.load_full()
    }

    /// Reopens all files, which may have been moved away. Returns the errors of devices that keep writing to their former file.
    pub async fn reopen(&self) -> Vec<String> {
        let (devices, mut errors) = (self.0.load_full(), Vec::new());
        for (path, device) in devices.iter() {
            if let Err(problem) = device.reopen().await {
                tracing::error!(%path, %problem, "failed to reopen an audit file");
                errors.push(format!("audit device {path}: {problem}"));
            }
        }
        errors
    }
}

/// Writes the record of `event` to the `devices` that select it, and to the fallback if none of them has written it. Returns `false`
/// if there are devices, but none for this record.
///
/// # Errors
/// If there are such devices and all of them failed.
pub async fn log(devices: &DeviceMap, event: &Event<'_>) -> Result<bool, AuditError> {
    if devices.is_empty() {
        return Ok(true);
    }
    let began = Instant::now();
    let mut taken = write(devices, event, |selection| selection.includes(event)).await;
    if !taken.contains(&true) {
        taken.extend(write(devices, event, |selection| matches!(selection, Selection::Fallback)).await);
    }
    let name = if event.phase == Phase::Request { metrics::LOG_REQUEST } else { metrics::LOG_RESPONSE };
    ::metrics::histogram!(name).record(coffer_telemetry::millis(began.elapsed()));
    if taken.is_empty() || taken.contains(&true) {
        return Ok(!taken.is_empty());
    }
    let counter = if event.phase == Phase::Request { metrics::LOG_REQUEST_FAILURE } else { metrics::LOG_RESPONSE_FAILURE };
    ::metrics::counter!(counter).increment(1);
    Err(AuditError::NobodyTookIt)
}

/// Writes a record to the chosen devices, and reports for each whether it has accepted the record.
async fn write(devices: &DeviceMap, event: &Event<'_>, is_chosen: impl Fn(&Selection) -> bool) -> Vec<bool> {
    let mut writes = Vec::with_capacity(devices.len());
    for (path, device) in devices.iter().filter(|(_, device)| is_chosen(&device.selection)) {
        writes.push(async move { device.record(path, event).await.is_ok() });
    }
    join_all(writes).await
}
