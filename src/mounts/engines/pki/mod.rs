//! `pki`: a certificate authority. Issues certificates, and publishes which ones are revoked.
//!
//! Rows of a mount: `issuer/…`, `key/…`, `private/…`, `role/…`, `revocation-queue/…`, `unified/…` and `config/…` are shared; `certs/…`, `expires/…`, `revoked/…`, `listed/…`,
//! `acme/…` and `cluster/…` are local to each cluster. So all clusters issue certificates of the same authority, and none waits for
//! another.
//!
//! The cryptography is that of libraries: see `x509`.

mod acme;
mod allowed_names;
mod authority;
mod certs;
mod chain;
mod content;
mod crl;
mod endpoints;
mod fetch;
mod fields;
mod format;
mod hand_over;
mod idna;
mod import;
mod intermediate;
mod issue;
mod issuer_cache;
mod issuers;
mod keys;
mod migrate;
mod name_constraints;
mod names;
mod ocsp;
mod page;
mod portable;
mod references;
mod revocation_queue;
mod revoke;
mod role;
mod signer;
mod templates;
#[cfg(test)]
mod tests;
mod tidy;
mod undo;
mod unified;
mod urls;
mod validity;
mod x509;

use std::sync::OnceLock;
use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Map, Value};

use coffer_sdk::migrate::same_lease_data;
use coffer_sdk::{Engine, EngineError, EngineKind, ExternalTask, LeaseSpec, Mount, MountClass, OnRestore, PeriodicContext, Storage, open};
use coffer_types::{RowKey, Timestamp};

/// Interval of tidying, and of revocations that other clusters request.
const INTERVAL: Duration = Duration::from_secs(10);

/// The kind `pki`.
pub static KIND: EngineKind = EngineKind {
    history: undo::HISTORY,
    on_restore: &[
        (certs::CERTS, OnRestore::Final),
        (certs::EXPIRES, OnRestore::Final),
        (revoke::REVOKED, OnRestore::Final),
        (revoke::LISTED, OnRestore::Final),
        (revoke::ISSUERS, OnRestore::Final),
        (revocation_queue::QUEUE, OnRestore::Final),
        ("unified/", OnRestore::Final),
        (keys::PRIVATE, OnRestore::Key),
        (urls::CLUSTER, OnRestore::Replaced),
    ],
    local: &[acme::ROWS, certs::CERTS, certs::EXPIRES, revoke::REVOKED, revoke::LISTED, "cluster/"],
    secrets_survive_move: true,
    api_path: hand_over::api_path,
    merge: hand_over::merge,
    deletion_wins: |row| row.starts_with(revoke::LISTED_COUNT),
    after_hand_over: hand_over::rebuild_lists,
    interval: Some(INTERVAL),
    managed_keys: keys::managed,
    page: Some(&page::PAGE),
    migrate: Some(migrate::migrate),
    migrate_lease: Some(|_, data| same_lease_data(data, issue::SERIAL)),
    ..EngineKind::new("pki", MountClass::Secret, |mount| open(Pki::new(&mount), endpoints::ENDPOINTS))
};

struct Pki {
    signers: issuer_cache::IssuerCache,
    lists: crl::CrlCache,
    acme: acme::Acme,
    first_periodic: OnceLock<Timestamp>,
}

impl Pki {
    fn new(mount: &Mount) -> Self {
        Self {
            signers: issuer_cache::IssuerCache::new(mount.managed_keys.clone()),
            lists: crl::CrlCache::default(),
            acme: acme::Acme::new(mount),
            first_periodic: OnceLock::new(),
        }
    }
}

#[async_trait]
impl Engine for Pki {
    async fn revoke(&self, lease: &LeaseSpec, due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        revoke::end(storage, lease, due.clock.now())
    }

    async fn run_external_task(
        &self,
        intent: &ExternalTask,
        now: Timestamp,
        storage: &mut Storage<'_>,
    ) -> Result<Map<String, Value>, EngineError> {
        self.acme.run_validation(intent, now, storage).await.map(|()| Map::new())
    }

    fn periodic(&self, due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<bool, EngineError> {
        let started = *self.first_periodic.get_or_init(|| due.clock.now());
        Ok(revocation_queue::work(due, storage)? || portable::periodic(due, storage)? || tidy::periodic(due, started, storage)?)
    }

    fn issuer_expiry(&self, storage: &mut Storage<'_>) -> Result<Option<Timestamp>, EngineError> {
        issuers::default_expiry(storage)
    }

    fn report(&self, cluster: &str, storage: &mut Storage<'_>) -> Result<Option<Map<String, Value>>, EngineError> {
        unified::report(cluster, storage)
    }

    fn merge_report(&self, cluster: &str, report: &Map<String, Value>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        unified::merge_report(cluster, report, storage)
    }

    fn invalidate(&self, changed: &[RowKey]) {
        let ids = changed.iter().filter_map(|key| key.path.split_once('/')?.1.strip_prefix(references::ISSUERS.rows));
        ids.for_each(|id| self.signers.forget(id));
    }
}
