//! Leases of credentials, such as database users: the new cluster revokes them when they expire. Until it goes live, it is held, because the
//! old server may revoke them too.
//!
//! Leases that the new engine can't revoke become irrevocable, so they stay listed.

use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::mounts::{CarriedMounts, mount_of};
use super::snapshot_sink::SnapshotSink;
use super::tokens::SALT;
use crate::access::Lease;
use crate::access::lease::LeaseManager;
use crate::access::token::id::token_key;
use crate::access::ttl::TtlTerms;
use crate::base::{Hold, keys};
use coffer_crypto::mac::MacKey;
use coffer_plugin::LeaseState;
use coffer_types::{Secret, fields_of};
use coffer_vault_backup::{BackupError, MigrationReport, Namespace, UnsealedBackup, seconds, timestamp};

pub(super) const LEASES: &str = "sys/expire/id/";
/// Name of the secret's type among the data of a lease.
const SECRET_TYPE: &str = "secret_type";

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceLease {
    lease_id: String,
    client_token: String,
    path: String,
    data: Value,
    /// `None` for the lease of a token.
    secret: Option<SourceSecret>,
    issue_time: String,
    expire_time: String,
    last_renewal_time: String,
    #[serde(rename = "revokeErr")]
    revoke_error: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceSecret {
    /// In nanoseconds, like `max_ttl`.
    lease: u64,
    max_ttl: u64,
    renewable: bool,
    internal_data: Option<Map<String, Value>>,
}

pub(super) fn migrate(
    backup: &UnsealedBackup,
    namespaces: &[Namespace],
    mounts: &CarriedMounts,
    sink: &mut SnapshotSink<'_>,
    report: &mut MigrationReport,
) -> Result<(), BackupError> {
    let hold = Hold { since_ms: sink.now.0 };
    sink.write(|txn| txn.put_json(keys::hold(), &hold))?;
    let hashes = MacKey::new(backup.get(SALT)?.unwrap_or_default().expose());
    for namespace in namespaces {
        for row in backup.scan(&namespace.row(LEASES)) {
            let mut source: SourceLease = row?.json()?;
            // Leases of tokens are carried with the tokens.
            let Some(secret) = source.secret.take() else { continue };
            let token = Secret::new(std::mem::take(&mut source.client_token));
            source.lease_id = namespace.complete(&source.lease_id);
            source.path = namespace.complete(&source.path);
            let lease = Lease { token_key: token_key(&hashes, token.expose()), ..lease_of(source, secret, mounts) };
            if lease.is_irrevocable {
                report.change(&lease.id, format!("the lease is irrevocable: {}", lease.revoke_error));
            }
            sink.write(|txn| LeaseManager::write_new(txn, lease))?;
            report.carry("leases");
        }
    }
    Ok(())
}

fn lease_of(source: SourceLease, secret: SourceSecret, mounts: &CarriedMounts) -> Lease {
    let mount = mount_of(mounts, &source.path);
    let internal = match mount.and_then(|mount| mount.path_in_plugin(&source.path)) {
        Some(path) => {
            Some(fields_of(&LeaseState { path, data: source.data.to_string(), internal_data: json!(secret.internal_data).to_string() }))
        }
        None => mount.and_then(|mount| {
            let mut data = secret.internal_data.unwrap_or_default();
            mount.migrate_lease?(data.remove(SECRET_TYPE).as_ref().and_then(Value::as_str).unwrap_or_default(), data)
        }),
    };
    let revoke_error = match (&internal, source.revoke_error.filter(|error| !error.is_empty())) {
        (_, Some(error)) => error,
        (None, _) => "Coffer can't revoke these credentials of the old server: remove them by hand".to_owned(),
        _ => String::new(),
    };
    let issued_ms = timestamp(&source.issue_time).unwrap_or_default().0;
    // Without an expiration, the secret is valid until it is revoked.
    let expires_ms = timestamp(&source.expire_time).map_or(u64::MAX, |time| time.0);
    Lease {
        id: source.lease_id,
        path: source.path,
        mount_id: mount.map(|mount| mount.id.clone()).unwrap_or_default(),
        mount_accessor: mount.map(|mount| mount.accessor.clone()).unwrap_or_default(),
        issued_ms,
        expires_ms,
        due_ms: expires_ms,
        renewed_ms: timestamp(&source.last_renewal_time).map(|time| time.0),
        terms: TtlTerms { default_secs: seconds(secret.lease), max_secs: seconds(secret.max_ttl), ..TtlTerms::default() },
        renewable: secret.renewable,
        internal: internal.unwrap_or_default(),
        is_irrevocable: !revoke_error.is_empty(),
        revoke_error,
        ..Lease::default()
    }
}
