//! Moves in from Vault or OpenBao: translates a backup to a snapshot of Coffer, which a cluster restores.
//!
//! Each kind of record is translated in a file of its own, and the rows of a mount by its engine ([`EngineKind::migrate`]). Ids, accessors,
//! hashes of tokens and the unseal key stay the same. What can't be carried is in the report.
//! Not here: reading the backup (`vault_backup`), restoring the snapshot (`snapshots`).

mod audit;
mod comparison;
mod held_update;
mod identity;
mod leases;
mod mfa;
mod mounts;
mod moved_rows;
mod namespaces;
mod offline;
mod oidc;
mod plugins;
mod policies;
#[cfg(any(test, fuzzing))]
pub mod properties;
mod quotas;
mod remaining;
mod settings;
mod snapshot_sink;
#[cfg(test)]
mod tests;
mod tokens;

use std::io::Write;
use std::sync::Arc;

pub use held_update::{HeldClusterChanges, update_held_cluster};

use crate::node::seal::NewKeys;
use coffer_crypto::Entropy;
use coffer_sdk::EngineKind;
use coffer_types::Timestamp;
use coffer_vault_backup::{BackupError, MigrationReport, UnsealedBackup};
use mounts::CarriedMounts;
use snapshot_sink::SnapshotSink;

/// Translates `backup`, and writes the snapshot to `out`. Also returns the report if losses were found: the caller decides whether to use
/// the snapshot.
///
/// # Errors
/// If the backup is damaged, or `out` cannot be written.
pub fn translate(
    backup: &UnsealedBackup,
    kinds: &'static [&'static EngineKind],
    entropy: Arc<dyn Entropy>,
    now: Timestamp,
    out: &mut dyn Write,
) -> Result<MigrationReport, BackupError> {
    let (unseal_key, shares) = backup.unseal_key()?;
    let keys = NewKeys::new(entropy.as_ref(), unseal_key, (shares.secret_shares, shares.secret_threshold), now);
    let keys = keys.map_err(|error| BackupError::Keys(error.to_owned()))?;
    // A row results in a few rows at most, such as a token with its indexes.
    let values = backup.rows().count().saturating_mul(8);
    let mut sink = SnapshotSink::new(out, &keys, entropy.clone(), now, values)?;
    sink.write(|txn| keys.write(entropy.as_ref(), txn))?;
    sink.write(crate::base::put_upgraded)?;
    let mut report = backup.begin_report();
    let (namespaces, mut carried) = (namespaces::migrate(backup, &mut sink, &mut report)?, CarriedMounts::new());
    let catalog = Arc::new(plugins::migrate(backup, &mut sink, &mut report)?);
    for namespace in &namespaces {
        let passwords = policies::migrate(backup, namespace, &mut sink, &mut report)?;
        carried.extend(mounts::migrate(backup, namespace, kinds, &catalog, &passwords, &mut sink, &mut report)?);
    }
    identity::migrate(backup, &namespaces, &mut sink, &mut report)?;
    mfa::migrate(backup, &namespaces, &mut sink, &mut report)?;
    quotas::migrate(backup, &mut sink, &mut report)?;
    settings::migrate(backup, &mut sink, &mut report)?;
    audit::migrate(backup, &mut sink, &mut report)?;
    tokens::migrate(backup, &namespaces, &carried, &mut sink, &mut report)?;
    leases::migrate(backup, &namespaces, &carried, &mut sink, &mut report)?;
    remaining::report(backup, &namespaces, &mut report)?;
    report.rows = backup.count_outcomes()?;
    sink.finish(&mut report)?;
    Ok(report)
}
