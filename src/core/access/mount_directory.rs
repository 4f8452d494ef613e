//! Interface to the mounts, for leases and tokens.

use std::sync::Arc;

use async_trait::async_trait;
use serde_json::{Map, Value};

use super::stored_lease::{Lease, Origin};
use super::ttl::TtlLimits;
use coffer_barrier::Txn;
use coffer_plugin::TokenRenewal;
use coffer_sdk::{EngineError, ExternalTask, Grant, LeaseSpec, RenewalRequest};
use coffer_types::{Namespace, Timestamp, Ttl};

/// Properties of a mount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MountInfo {
    /// Namespace of the mount.
    pub namespace: Arc<Namespace>,
    /// Accessor, as in `auth_userpass_2a7c9b10`.
    pub accessor: String,
    /// Path within the namespace, with the final slash, and for auth methods with `auth/`.
    pub path: String,
    /// Type of the engine.
    pub kind: String,
    /// Whether the mount is local to this cluster.
    pub is_local: bool,
}

/// An engine's response to the renewal of a lease.
pub struct Renewed {
    /// The new terms.
    pub spec: LeaseSpec,
    /// Data for the client.
    pub data: Option<Map<String, Value>>,
}

/// Interface to the mounts that leases and tokens use. The mount table implements it.
#[async_trait]
pub trait MountDirectory: Send + Sync + 'static {
    /// Revokes `lease` through the engine that issued it. The engine writes in `txn`.
    ///
    /// # Errors
    /// If the revocation failed and must be retried.
    async fn revoke(&self, lease: &Lease, txn: &mut Txn) -> Result<(), EngineError>;
    /// Notifies the engine that issued `lease` that it is renewed until `until`.
    ///
    /// # Errors
    /// If the engine refuses the renewal.
    async fn renew(&self, lease: &Lease, until: Timestamp, txn: &mut Txn) -> Result<(), EngineError> {
        let (_, _, _) = (lease, until, txn);
        Ok(())
    }
    /// Returns the present terms of `lease`; `None` if they are unchanged. An external plugin renews the lease in this call.
    ///
    /// # Errors
    /// If the engine refuses the renewal.
    async fn renewal_terms(&self, lease: &Lease, increment: Ttl, txn: &mut Txn) -> Result<Option<Renewed>, EngineError> {
        let (_, _, _) = (lease, increment, txn);
        Ok(None)
    }
    /// Reports whether the complete `path` is below a local mount.
    fn is_local_path(&self, _path: &str) -> bool {
        false
    }
    /// See [`Engine::rotated_path`](coffer_sdk::Engine::rotated_path).
    ///
    /// # Errors
    /// If the mounts cannot be read.
    fn rotated_path(&self, _mount_id: &str, _task: &ExternalTask) -> Result<Option<String>, EngineError> {
        Ok(None)
    }
    /// Returns the path of a mount, for the log.
    fn path_of(&self, _mount_id: &str) -> Option<String> {
        None
    }
    /// Stores the error of a task that rotates a root credential with its configuration, or removes it after a success.
    ///
    /// # Errors
    /// If storage cannot be read.
    fn record_rotation(
        &self,
        _mount_id: &str,
        _task: &ExternalTask,
        _error: Option<&EngineError>,
        _txn: &mut Txn,
    ) -> Result<(), EngineError> {
        Ok(())
    }
    /// Returns what the external plugin of this mount grants to a token now. `None` for built-in methods.
    ///
    /// # Errors
    /// If the plugin refuses the renewal.
    async fn renew_token_at_plugin(&self, mount_id: &str, renewal: TokenRenewal<'_>) -> Result<Option<Grant>, EngineError> {
        let (_, _) = (mount_id, renewal);
        Ok(None)
    }
    /// Runs an external task through the engine of the mount `mount_id`: see [`coffer_sdk::Engine::run_external_task`]. Succeeds if the
    /// mount no longer exists.
    ///
    /// # Errors
    /// If the task failed.
    async fn run_external_task(
        &self,
        mount_id: &str,
        task_id: &str,
        intent: &ExternalTask,
        now: Timestamp,
        txn: &mut Txn,
    ) -> Result<Map<String, Value>, EngineError>;
    /// Returns the current TTL limits of the mount with this id, wherever it is now. If it no longer exists, returns those of the mount at
    /// `path`, a complete path such as `auth/userpass/login/a`.
    fn limits(&self, mount_id: &str, path: &str) -> Option<TtlLimits>;
    /// Returns the mount with this id or accessor.
    fn facts(&self, id: &str) -> Option<MountInfo> {
        let _ = id;
        None
    }
    /// Reports whether the mount with this id no longer exists. `false` on nodes that aren't active, which don't know their mounts.
    fn is_gone(&self, mount_id: &str) -> bool;
    /// Reports whether the mount is gone, and its engine is not open for revocations either.
    fn is_closed(&self, mount_id: &str) -> bool {
        self.is_gone(mount_id)
    }
    /// Reports whether the mount has left its path since `origin`, so that a job revokes what it had issued there.
    fn is_retired(&self, origin: Origin<'_>) -> bool {
        let _ = origin;
        false
    }
    /// Reports whether an undo has restored the mount or its namespace since `origin`.
    fn precedes_undo(&self, origin: Origin<'_>) -> bool {
        let _ = origin;
        false
    }
    /// Checks whether a token from this mount may be renewed: see [`coffer_sdk::Engine::check_renewal`].
    ///
    /// # Errors
    /// If not, with a text for the client.
    fn check_renewal(&self, mount_id: &str, holder: &RenewalRequest<'_>, txn: &mut Txn) -> Result<Option<Grant>, EngineError> {
        let (_, _, _) = (mount_id, holder, txn);
        Ok(None)
    }
    /// Checks the same with an external system: see [`coffer_sdk::Engine::check_renewal_external`].
    ///
    /// # Errors
    /// As [`Self::check_renewal`].
    async fn ask_renewal(&self, mount_id: &str, holder: &RenewalRequest<'_>, txn: &mut Txn) -> Result<(), EngineError> {
        let (_, _, _) = (mount_id, holder, txn);
        Ok(())
    }
}
