//! Enabled audit devices: their rows, and the devices opened from them.
//!
//! Changed rows are applied to the broker before the next record is written. A device that cannot be opened stays in the broker as a failed
//! one, so that requests are rejected unless another device accepts their records.
//!
//! Not here: records and how they are distributed (`coffer_audit`), the API (`api::audit`), retries of failed devices (`watch`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::{Instant, timeout};

use crate::base::{NodeContext, RowValue, RowVersion, keys, prove_sync};
use crate::mounts::{MountTableError, all_paths};
use coffer_audit as audit;
use coffer_audit::{AuditDevice, AuditError, AuditHealth, Broker, Device, Event, Hasher, LastResort, RetryOpen};
use coffer_pool::{run_blocking, run_with_timeout};
use coffer_types::Scope;

/// Time limit for opening a device, and for a trial. A slower device has failed.
const OPEN_MAX: Duration = Duration::from_secs(3);

/// Delay before a standby opens failed devices again.
const REOPEN_PAUSE: Duration = Duration::from_secs(30);

/// Stored audit device, as the operator enabled it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditRow {
    /// Name of the device type.
    #[serde(rename = "type")]
    pub kind: String,
    /// Description for operators.
    pub description: String,
    /// Options of the type, and options that all types have.
    pub options: BTreeMap<String, String>,
    /// Key of the HMAC for values in its records, in hexadecimal.
    pub salt: String,
}

impl std::fmt::Debug for AuditRow {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "AuditRow({})", self.kind)
    }
}

/// An enabled device.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EnabledDevice {
    /// Scope of the row: local devices are not replicated.
    pub scope: Scope,
    /// Stored device.
    pub row: AuditRow,
}

/// Open devices.
#[derive(Default)]
pub struct ActiveDevices {
    /// Whether a standby has opened the devices, for the reads that it serves.
    is_standby: bool,
    /// Distributes the records.
    pub broker: Broker,
    /// Rows of the devices in the broker, by path with the final slash.
    enabled: ArcSwap<BTreeMap<String, EnabledDevice>>,
}

/// Audit devices of this node. The active node opens them when it starts, and a standby for its first read.
pub struct AuditTable {
    context: Arc<NodeContext>,
    kinds: &'static [&'static audit::AuditDeviceKind],
    /// `None` while this node is not active. A request that began earlier continues with its devices.
    devices: ArcSwapOption<ActiveDevices>,
    /// Version of the devices' rows.
    rows: RowVersion,
    /// Version that the broker has.
    opened: AtomicU64,
    replacing: Mutex<()>,
    /// On a standby: when a device was last found to have failed. Locked while the devices are opened.
    opening: AsyncMutex<Option<Instant>>,
    /// On a standby: whether the active node rejects requests.
    is_blocked: RowValue<bool>,
    /// Destination of records that no device accepts.
    pub last_resort: LastResort,
}

prove_sync!(AuditTable: context, kinds, devices, rows, opened, replacing, opening, is_blocked, last_resort);

impl AuditTable {
    /// Creates a table without open devices.
    pub fn new(context: Arc<NodeContext>, kinds: &'static [&'static audit::AuditDeviceKind], last_resort: LastResort) -> Self {
        let rows = [Scope::Shared, Scope::Local].map(|scope| keys::audit_devices(scope).into());
        Self {
            rows: RowVersion::new(&context.caches, "audit devices", rows),
            is_blocked: RowValue::new(&context.caches, "failure of audit devices", [keys::audit_blocked().into()]),
            context,
            kinds,
            devices: ArcSwapOption::empty(),
            opened: AtomicU64::new(0),
            replacing: Mutex::default(),
            opening: AsyncMutex::default(),
            last_resort,
        }
    }

    /// Returns the devices, with all changes that were applied before this call.
    ///
    /// # Errors
    /// While this node is not active, or if rows cannot be read: requests must be rejected then, as they would not be audited.
    pub fn devices(&self) -> Result<Arc<ActiveDevices>, MountTableError> {
        let devices = self.devices.load_full().ok_or(MountTableError::NotActive)?;
        if self.rows.current() != self.opened.load(Ordering::Acquire) {
            self.refresh(&devices)?;
        }
        Ok(devices)
    }

    /// Returns the enabled devices, by path with the final slash.
    ///
    /// # Errors
    /// As [`Self::devices`].
    pub fn enabled(&self) -> Result<Arc<BTreeMap<String, EnabledDevice>>, MountTableError> {
        Ok(self.devices()?.enabled.load_full())
    }

    /// Returns the open devices without a refresh from the rows.
    ///
    /// # Errors
    /// While this node is not active.
    pub fn open_devices(&self) -> Result<audit::DeviceMap, MountTableError> {
        self.devices.load().as_ref().map(|devices| devices.broker.devices()).ok_or(MountTableError::NotActive)
    }

    /// Opens all devices when this node becomes active.
    ///
    /// # Errors
    /// While sealed, or if rows cannot be read.
    pub async fn fill(self: &Arc<Self>) -> Result<(), MountTableError> {
        self.devices.store(Some(self.open_all(false).await?));
        Ok(())
    }

    async fn open_all(self: &Arc<Self>, is_standby: bool) -> Result<Arc<ActiveDevices>, MountTableError> {
        let table = self.clone();
        // Opening a file on a hanging disk blocks. This node must then be able to cancel the start and transfer leadership.
        let opened = run_blocking(move || {
            let devices = ActiveDevices { is_standby, ..ActiveDevices::default() };
            table.refresh(&devices).map(|()| devices)
        });
        opened.await.map_err(|_| MountTableError::NotActive)?.map(Arc::new)
    }

    /// Opens the devices on a standby, and reopens them if one has failed. Returns whether all of them work: otherwise the active node must
    /// record the requests.
    pub async fn open_on_standby(self: &Arc<Self>) -> bool {
        let is_usable =
            || self.devices().is_ok_and(|devices| devices.broker.devices().values().all(|device| device.last_error().is_none()));
        if is_usable() {
            return true;
        }
        let Ok(mut failed) = self.opening.try_lock() else { return false };
        if failed.is_some_and(|at| at.elapsed() < REOPEN_PAUSE) {
            return false;
        }
        let devices = self.open_all(true).await;
        let Ok(devices) = devices else { return false };
        // The node may have become active.
        self.devices.rcu(|current| match current {
            Some(active) if !active.is_standby => active.clone(),
            _ => devices.clone(),
        });
        if self.context.is_sealed() {
            self.empty();
        }
        let is_usable = is_usable();
        *failed = (!is_usable).then(Instant::now);
        is_usable
    }

    /// Closes all devices when this node is no longer active, or is sealed.
    pub fn empty(&self) {
        self.devices.store(None);
    }

    /// Reopens all files, after log rotation has moved them. Returns the errors.
    pub async fn reopen(&self) -> Vec<String> {
        let Some(devices) = self.devices.load_full() else { return Vec::new() };
        devices.broker.reopen().await
    }

    /// Returns the failed devices. A standby reports only whether the active node rejects requests.
    pub fn health(&self) -> AuditHealth {
        match self.devices.load().as_ref() {
            Some(devices) if !devices.is_standby => devices.broker.health(),
            _ => {
                let read = || Some(matches!(self.context.store.get(&keys::audit_blocked()), Ok(Some(_))));
                AuditHealth { is_total: ***self.is_blocked.get(read), ..AuditHealth::default() }
            }
        }
    }

    /// Opens the device of `row` and writes a record of `event` to it, to check whether the device can be enabled on this node.
    ///
    /// # Errors
    /// If the device fails. Texts are Vault's.
    pub async fn test(&self, row: &AuditRow, event: &Event<'_>) -> Result<(), AuditError> {
        let (kinds, opened) = (self.kinds, row.clone());
        let test = async {
            let device = run_blocking(move || open(kinds, &opened)).await.map_err(|error| AuditError::Open(error.to_string()))??;
            let is_skipped = row.options.get("skip_test").is_some_and(|text| text == "true");
            if is_skipped { Ok(()) } else { device.test(event).await }
        };
        timeout(OPEN_MAX, test).await.unwrap_or(Err(AuditError::Hangs))
    }

    fn refresh(&self, devices: &ActiveDevices) -> Result<(), MountTableError> {
        let _replacing = self.replacing.lock();
        // Read the version before the rows: a later change then causes another refresh.
        let version = self.rows.current();
        let rows = self.read_rows()?;
        let ActiveDevices { broker, enabled: followed, .. } = devices;
        let old = followed.load_full();
        for path in old.keys().filter(|path| !rows.contains_key(*path)) {
            tracing::info!(path, "audit device closed");
            broker.remove(path);
        }
        let is_open = |path: &String, enabled: &EnabledDevice| old.get(path).is_some_and(|known| known == enabled);
        for (path, enabled) in rows.iter().filter(|(path, enabled)| !is_open(path, enabled)) {
            let opened = open(self.kinds, &enabled.row);
            let device = opened.unwrap_or_else(|problem| {
                let consequence = match devices.is_standby {
                    true => "this standby forwards all requests",
                    false => "requests are refused unless another device accepts their records",
                };
                tracing::error!(device = path, %problem, consequence, "failed to open an audit device");
                late(self.kinds, enabled.row.clone(), problem)
            });
            broker.add(path, device);
        }
        followed.store(Arc::new(rows));
        self.opened.store(version, Ordering::Release);
        Ok(())
    }

    fn read_rows(&self) -> Result<BTreeMap<String, EnabledDevice>, MountTableError> {
        let mut txn = self.context.begin()?;
        let mut rows = BTreeMap::new();
        // Read local rows last: they replace shared ones with the same path.
        for scope in [Scope::Shared, Scope::Local] {
            let prefix = keys::audit_devices(scope);
            for key in all_paths(&txn, &prefix)? {
                if let Some(row) = txn.get_json(&key)? {
                    rows.insert(format!("{}/", &key.path[prefix.path.len()..]), EnabledDevice { scope, row });
                }
            }
        }
        Ok(rows)
    }
}

fn hasher(row: &AuditRow) -> Result<Hasher, AuditError> {
    let salt = hex::decode(&row.salt).map_err(|_| AuditError::Options("the device's salt is damaged".to_owned()))?;
    Ok(Hasher::new(&salt, audit::Options::parse(&row.options)?))
}

fn open(kinds: &'static [&'static audit::AuditDeviceKind], row: &AuditRow) -> Result<Device, AuditError> {
    let (hasher, selection, place) = (hasher(row)?, audit::Selection::parse(&row.options)?, row.clone());
    let writer = run_with_timeout(OPEN_MAX, move || open_writer(kinds, &place)).unwrap_or(Err(AuditError::Hangs));
    Ok(Device::new(hasher, writer?).with_selection(selection))
}

fn open_writer(kinds: &[&audit::AuditDeviceKind], row: &AuditRow) -> Result<Arc<dyn AuditDevice>, AuditError> {
    match kinds.iter().find(|kind| kind.name == row.kind) {
        Some(kind) => (kind.open)(&row.options),
        None => Err(AuditError::Options(format!("unknown backend type: \"{}\"", row.kind))),
    }
}

/// Creates a failed device that is opened again at each retry. Without a valid HMAC key or filter, it is never opened.
fn late(kinds: &'static [&'static audit::AuditDeviceKind], row: AuditRow, problem: AuditError) -> Device {
    let strict = audit::Options { log_raw: false, hmac_accessor: true, elide_list_responses: false };
    let hashes = hasher(&row).unwrap_or_else(|_| Hasher::new(&[0; 32], strict));
    let selection = audit::Selection::parse(&row.options).unwrap_or_default();
    let open = move || hasher(&row).and(audit::Selection::parse(&row.options)).and_then(|_| open_writer(kinds, &row));
    Device::new_failing(hashes, Arc::new(RetryOpen::new(problem.clone(), open)), problem).with_selection(selection)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestNode;
    use coffer_barrier::Txn;

    /// On a secondary, one entry can contain the primary's removal and its new device.
    #[tokio::test]
    async fn a_device_that_was_replaced_at_its_path_is_closed() {
        let (node, folder) = (TestNode::new(), tempfile::tempdir().unwrap());
        let table = Arc::new(AuditTable::new(node.context.clone(), audit::ALL, LastResort::new(None)));
        let enable = async |name: &str| {
            let options = [("file_path".to_owned(), folder.path().join(name).display().to_string())].into();
            let row = AuditRow { kind: "file".to_owned(), description: String::new(), options, salt: "00".to_owned() };
            let write = |txn: &mut Txn| {
                txn.put_json(keys::audit_device(Scope::Shared, "file"), &row);
                Ok(())
            };
            node.context.write(write).await.unwrap();
        };
        enable("one.log").await;
        table.fill().await.unwrap();
        enable("two.log").await;
        assert_eq!(table.devices().unwrap().broker.devices().len(), 1);
        assert!(folder.path().join("two.log").exists(), "the new device is open");
        let disable = |txn: &mut Txn| {
            txn.delete(keys::audit_device(Scope::Shared, "file"));
            Ok(())
        };
        node.context.write(disable).await.unwrap();
        assert!(table.devices().unwrap().broker.devices().is_empty());
    }
}
