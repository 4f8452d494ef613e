//! Interface of secrets engines and auth methods: an [`EngineKind`] describes all mounts of a kind, a table of [`Endpoint`]s handles
//! requests, and an [`Engine`] does background work, revocation and renewal.
//!
//! An auth method is an engine that returns [`Body::Login`]. Only the core creates tokens and leases.
//! Handlers may run more than once for one request, and external tasks must be idempotent. A handler's only effect is what it writes to its
//! `Storage`.
//!
//! Not here: authorization (`core::policy`), storage paths (`barrier::Storage` hides them from engines).

mod alarm_clock;
mod backend;
pub mod base64;
pub mod certificate_path;
pub mod certificate_summary;
#[allow(clippy::unwrap_used, reason = "tests")]
pub mod conformance;
mod current_secret;
pub mod database_plugin;
mod endpoint;
pub mod entity;
mod error;
pub mod external;
mod fields;
#[allow(clippy::unwrap_used, reason = "tests")]
pub mod harness;
pub mod help;
mod host;
pub mod kms;
pub mod kubernetes;
mod listing;
pub mod managed_key;
pub mod migrate;
mod mount;
pub mod mount_identity;
mod nulls;
pub mod openapi;
#[allow(clippy::unwrap_used, reason = "tests")]
pub mod openssl;
mod passwords;
mod path_pattern;
mod reply;
mod request;
mod restore;
pub mod root_rotation;
mod route;
mod stream;
pub mod system;
pub mod task_page;
pub mod toolkit;
pub mod tools;
pub mod totp;
pub mod undo;
pub mod uses;
mod version_change;
#[allow(clippy::unwrap_used, reason = "tests")]
pub mod x509_v1;

use std::collections::BTreeMap;

use async_trait::async_trait;
use serde_json::{Map, Value};

pub use alarm_clock::AlarmClock;
pub use backend::{Backend, Endpoint, EndpointTable, Handler, MountRows, RowAccess, open};
pub use coffer_types::ExactNumbers;
pub use current_secret::{CurrentSecret, SECRET_ROWS};
pub use endpoint::{EndpointOf, HandlerFuture, HasRoute, RouteError, find_endpoint, ready, routes};
pub use entity::Entity;
pub use error::EngineError;
pub use fields::{Field, FieldType, Fields, field_warnings, reject_misspelt_restrictions, reject_unknown_fields};
pub use host::Host;
pub use listing::PAGE_FIELDS;
pub use mount::{EngineKind, LoginRules, Mount, MountClass};
pub use nulls::replace_nulls;
pub use passwords::PasswordGenerator;
pub use passwords::TestPasswords;
pub use path_pattern::Captures;
pub use reply::{AuthInfo, Body, ExternalTask, Grant, LeaseSpec, LeaseTtls, RawBody, Reply, TokenKind, TokenScope, WrapInfo};
pub use request::{Call, Caller, ClientConnection, FieldData, FieldError, Operation, Permissions, Request, SnapshotSource, union};
pub use restore::OnRestore;
pub use route::{Access, CatchUp, CommitFailpoint, ReadScope, Revocation, Rotation, Route, WriteScope};
pub use stream::{ByteStream, ChunkStream, StreamedBody};
pub use version_change::VersionChange;

pub use coffer_barrier::{BarrierError, Page, Placement, Storage};
use coffer_types::{RowKey, Timestamp};

/// Token of a login that is to be renewed.
#[derive(Clone, Copy, Debug)]
pub struct RenewalRequest<'h> {
    /// Metadata from the login.
    pub meta: &'h BTreeMap<String, String>,
    /// Data that the auth method stored for renewals ([`Grant::internal`]).
    pub internal: &'h Map<String, Value>,
    /// Policies of the token.
    pub policies: &'h [String],
    /// Client connection of the renewal.
    pub connection: &'h ClientConnection,
    /// Time of the renewal.
    pub now: Timestamp,
}

/// Context of a periodic function.
#[derive(Debug)]
pub struct PeriodicContext<'d> {
    /// The engine's mount.
    pub mount: &'d Mount,
    /// Current time, the same during one run.
    pub clock: AlarmClock,
    /// Whether the mount is a replica of the primary's: then only cluster-local rows ([`EngineKind::local`]) may be written.
    pub is_copy: bool,
}

/// Secrets engine or auth method of one mount: everything besides handling requests. Most engines implement few of these methods.
#[async_trait]
pub trait Engine: Send + Sync + 'static {
    /// Reports whether names in paths are case-insensitive: policies are then checked for the lower-case path too.
    fn has_case_insensitive_names(&self) -> bool {
        false
    }
    /// Checks whether the token of a login may be renewed: the user must exist and have the same policies. Returns what a login would grant
    /// now, to update the token's TTL, maximum TTL and period, or `None` to leave them unchanged.
    ///
    /// # Errors
    /// If the token may not be renewed, with a text for the client.
    fn check_renewal(&self, holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<Option<Grant>, EngineError> {
        let (_, _) = (holder, storage);
        Ok(None)
    }
    /// Checks with external servers whether the token of a login may be renewed. Called after [`Self::check_renewal`] has succeeded.
    ///
    /// # Errors
    /// If the token may not be renewed, or the check failed, with a text for the client.
    async fn check_renewal_external(&self, holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        let (_, _) = (holder, storage);
        Ok(())
    }
    /// Revokes a lease of this engine. Cluster-local rows may be written even if the mount is a replica.
    ///
    /// # Errors
    /// If the revocation failed; the core retries.
    async fn revoke(&self, lease: &LeaseSpec, due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        let (_, _, _) = (lease, due, storage);
        Ok(())
    }
    /// Returns the TTLs that the role or configuration has now, for the renewal of a lease that a request for `path` has created. `None`
    /// keeps those of the lease.
    ///
    /// # Errors
    /// If the lease can no longer be renewed.
    fn lease_ttls(&self, lease: &LeaseSpec, path: &str, storage: &mut Storage<'_>) -> Result<Option<LeaseTtls>, EngineError> {
        let (_, _, _) = (lease, path, storage);
        Ok(None)
    }
    /// Lease renewal: extends a lease of this engine in an external system until `until`. May run more than once.
    ///
    /// # Errors
    /// If the external system was not updated: the lease is then not renewed.
    async fn renew(&self, lease: &LeaseSpec, until: Timestamp, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        let (_, _, _) = (lease, until, storage);
        Ok(())
    }
    /// Runs an external task of a handler ([`Reply::with_external_task`]). The writes to the storage are committed together with the task's
    /// completion. The task may run more than once, also on another node, so it must be idempotent. `now` is the time of this attempt.
    /// Returns the external system's data for a reply that waits for it ([`Reply::completed_by_task`]).
    ///
    /// # Errors
    /// [`EngineError::Invalid`] if the task can never succeed. The core retries after other errors, except
    /// [`EngineError::RolledBack`].
    async fn run_external_task(
        &self,
        task: &ExternalTask,
        now: Timestamp,
        storage: &mut Storage<'_>,
    ) -> Result<Map<String, Value>, EngineError> {
        let (_, _, _) = (task, now, storage);
        Ok(Map::new())
    }
    /// Returns the next scheduled external task. Called at the same intervals as [`Self::periodic`], until it returns `None`. The task is
    /// stored together with this method's writes, such as the next scheduled time, and then runs like a handler's task.
    ///
    /// # Errors
    /// If storage fails; the core retries at the next interval.
    fn next_external_task(&self, due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<Option<ExternalTask>, EngineError> {
        let (_, _) = (due, storage);
        Ok(None)
    }
    /// Returns the API path of the object whose credential `task` replaces. Such a task is audited even if it runs without a request.
    fn rotated_path(&self, _task: &ExternalTask) -> Option<String> {
        None
    }

    /// Returns the end of the validity of the mount's default issuer, for the health report.
    ///
    /// # Errors
    /// If storage fails.
    fn issuer_expiry(&self, _storage: &mut Storage<'_>) -> Result<Option<Timestamp>, EngineError> {
        Ok(None)
    }
    /// Returns the secret at `path` of a versioned key-value store, unless a read would find none.
    ///
    /// # Errors
    /// If storage fails.
    fn current_secret(&self, _path: &str, _now: Timestamp, _storage: &mut Storage<'_>) -> Result<Option<CurrentSecret>, EngineError> {
        Err(EngineError::Unsupported)
    }
    /// Returns the credentials that can be rotated on a schedule.
    fn root_credential(&self) -> Option<&dyn root_rotation::RootCredential> {
        None
    }
    /// Periodic function: runs a part of the engine's background work ([`EngineKind::interval`]) and reports whether more is left. Called
    /// on the active node only. May run more than once, so its only effect is what it writes to the storage. The next run waits for a
    /// write to the mount, or for the alarm of its [`AlarmClock`].
    ///
    /// # Errors
    /// If the work failed; the core retries at the next interval.
    fn periodic(&self, due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<bool, EngineError> {
        let (_, _) = (due, storage);
        Ok(false)
    }
    /// Returns the next report of this cluster, called `cluster`, for the primary: a replica of a mount cannot write shared rows. The core
    /// passes the report to [`Self::merge_report`] of the same mount at the primary, waits until the resulting writes are replicated, and
    /// calls again until there is no report. Called within an interval after a write to the mount, on the active node only. Writes nothing: a
    /// cluster's progress is a shared row too, so that a failover cannot lose one without the other.
    ///
    /// # Errors
    /// If storage fails; the core retries at the next interval.
    fn report(&self, cluster: &str, storage: &mut Storage<'_>) -> Result<Option<Map<String, Value>>, EngineError> {
        let (_, _) = (cluster, storage);
        Ok(None)
    }
    /// Merges a report of `cluster` into the shared rows. The same report may arrive more than once.
    ///
    /// # Errors
    /// If the report is invalid or unsupported: a secondary may run a later version. The core retries later.
    fn merge_report(&self, cluster: &str, report: &Map<String, Value>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        let (_, _, _) = (cluster, report, storage);
        Err(EngineError::Unsupported)
    }
    /// Upgrades the stored data when the mount's `version` option is raised, in the same transaction. Afterwards this engine serves the
    /// data of the previous version.
    fn upgrade(&self, storage: &mut Storage<'_>, now: Timestamp) {
        let (_, _) = (storage, now);
    }
    /// Cache invalidation: removes cached values of rows that another node or cluster changed. Must not block.
    fn invalidate(&self, changed: &[RowKey]) {
        let _ = changed;
    }
}
