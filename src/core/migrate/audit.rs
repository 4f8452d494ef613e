//! Audit devices with their salts, so that equal values have equal hashes in old and new records.

use super::snapshot_sink::SnapshotSink;
use crate::audit::AuditRow;
use crate::base::keys;
use coffer_audit::{Options, Selection};
use coffer_types::Scope;
use coffer_vault_backup::{BackupError, MigrationReport, MountTable, Namespace, UnsealedBackup};

pub(super) fn migrate(backup: &UnsealedBackup, sink: &mut SnapshotSink<'_>, report: &mut MigrationReport) -> Result<(), BackupError> {
    // Vault keeps the salt of a disabled device.
    backup.skip("audit/");
    for device in backup.mounts(&Namespace::ROOT, MountTable::Audit)? {
        let subject = format!("sys/audit/{}", device.path);
        let salt = backup.get(&format!("{}salt", device.rows))?;
        if !coffer_audit::ALL.iter().any(|kind| kind.name == device.kind) {
            report.lose(subject, format!("Coffer has no audit device of type {:?}, so the device receives no records", device.kind));
            continue;
        }
        let Some(salt) = salt else {
            report.lose(subject, "the backup has no salt of the device, so the device receives no records: enable it again");
            continue;
        };
        let options = device.options.unwrap_or_default();
        if let Err(error) = Options::parse(&options).and_then(|_| Selection::parse(&options)) {
            report.lose(subject, format!("{error}, so the device receives no records: enable it again with other options"));
            continue;
        }
        let row = AuditRow { kind: device.kind, description: device.description, options, salt: hex::encode(salt.expose()) };
        let scope = if device.local { Scope::Local } else { Scope::Shared };
        sink.write(|txn| txn.put_json(keys::audit_device(scope, device.path.trim_end_matches('/')), &row))?;
        report.carry("audit devices");
        report.change(subject, "all nodes must be able to open the device: if none can be opened, the cluster rejects requests");
    }
    Ok(())
}
