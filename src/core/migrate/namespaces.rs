//! Namespaces of OpenBao, with their ids: tokens, entities and leases have them as a suffix.

use super::snapshot_sink::SnapshotSink;
use crate::base::{NamespaceRow, hash_unlock_key, keys};
use coffer_types::NamespaceId;
use coffer_vault_backup::{BackupError, MigrationReport, Namespace, UnsealedBackup};

/// Returns the id that a namespace has in both servers.
pub(super) fn id_of(namespace: &Namespace) -> NamespaceId {
    NamespaceId::new(&namespace.id)
}

/// Returns the carried namespaces, parents before their children: the root namespace is the first.
pub(super) fn migrate(
    backup: &UnsealedBackup,
    sink: &mut SnapshotSink<'_>,
    report: &mut MigrationReport,
) -> Result<Vec<Namespace>, BackupError> {
    let (mut carried, mut left_out): (Vec<Namespace>, Vec<String>) = (Vec::new(), Vec::new());
    for namespace in backup.namespaces()? {
        if namespace.has_own_seal {
            report.lose(&namespace.path, "the namespace has unseal keys of its own, and is not carried, nor any namespace below it");
        } else if namespace.tainted {
            report.change(&namespace.path, "the namespace was being deleted, and is not carried");
        }
        if namespace.has_own_seal || namespace.tainted || left_out.iter().any(|path| namespace.path.starts_with(path)) {
            backup.count(&namespace.rows)?;
            left_out.push(namespace.path);
            continue;
        }
        if !namespace.is_root() {
            let row = NamespaceRow {
                id: id_of(&namespace),
                custom_metadata: namespace.custom_metadata.clone().unwrap_or_default(),
                unlock_key_hash: Some(&namespace.unlock_key).filter(|key| !key.is_empty()).map(|key| hash_unlock_key(key)),
                ..NamespaceRow::default()
            };
            sink.write(|txn| txn.put_json(keys::namespace(namespace.path.trim_end_matches('/')), &row))?;
            report.carry("namespaces");
        }
        carried.push(namespace);
    }
    Ok(carried)
}
