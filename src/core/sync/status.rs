//! The status of destinations and associations, for operators.

use std::sync::Arc;

use serde::Serialize;
use serde_json::{Map, Value, json};

use super::SecretsSync;
use super::checks::Examined;
use super::error::{Failure, FailureKind};
use super::rows::{Destination, MountState, SecretId};
use super::worker::{DestinationStatus, Worker};
use coffer_health::SyncFault;
use coffer_sdk::EngineError;
use coffer_types::{Timestamp, Ttl};

/// A credential that expires sooner is a finding.
const EXPIRY_MARGIN: Ttl = Ttl(7 * 24 * 3600);

/// The state of the copies of an association, in Vault's terms.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum SyncStatus {
    Pending,
    /// The destination has confirmed the current values.
    Synced,
    /// The destination has confirmed that it has no value.
    Unsynced,
    ClientSideError,
    ExternalServiceError,
    InternalVaultError,
    /// This node doesn't send.
    Unknown,
}

/// The state of an association.
pub struct AssociationStatus {
    pub status: SyncStatus,
    pub updated: Option<Timestamp>,
    /// May be empty.
    pub error: String,
}

impl Worker {
    fn association_status(&self, secret: &SecretId) -> Result<AssociationStatus, EngineError> {
        // Before the refusals: a task stores its refusal before it ends.
        let has_changes = self.changes.queue.lock().is_pending(secret);
        let Some(Examined { association, basis, record }) = self.examined(&mut self.source.begin()?, secret)? else {
            return Ok(AssociationStatus { status: SyncStatus::Unsynced, updated: Some(self.now()), error: String::new() });
        };
        let (status, error) = if has_changes || record.basis != Some(basis) {
            let failure = self.state.lock().failure.clone();
            match failure {
                Some(Failure { kind: FailureKind::Denied, text, .. }) => (SyncStatus::ClientSideError, text),
                Some(Failure { kind: FailureKind::External, text, .. }) => (SyncStatus::ExternalServiceError, text),
                Some(Failure { kind: FailureKind::Internal, text, .. }) => (SyncStatus::InternalVaultError, text),
                None => (SyncStatus::Pending, self.obstacle().unwrap_or_default()),
            }
        } else if let Some((refused, reason)) = self.refusal_in(secret) {
            (SyncStatus::ClientSideError, format!("{}: {reason}", refused.name()))
        } else if basis.mount == MountState::Enabled && (secret.is_folder() || self.source.read(&self.destination, secret)?.is_some()) {
            (SyncStatus::Synced, String::new())
        } else {
            (SyncStatus::Unsynced, String::new())
        };
        Ok(AssociationStatus { status, updated: Some(Timestamp(record.checked_ms.max(association.updated_ms))), error })
    }

    /// Returns why this node calls no destination.
    fn obstacle(&self) -> Option<String> {
        self.source.permit().err().map(|error| error.to_string())
    }

    fn fault(&self) -> Option<SyncFault> {
        let (status, now) = (self.status(), self.now());
        let is_overdue = status.oldest_change.is_some_and(|since| since.plus(self.destination.max_delay) < now);
        let expires = status.credential_expires.filter(|expires| *expires < now.plus(EXPIRY_MARGIN));
        let (is_refusal, reason) = match (status.failure, status.refusals.first(), expires) {
            (Some(failure), ..) if failure.kind == FailureKind::Denied => (true, failure.text),
            (failure, ..) if is_overdue => {
                (false, self.obstacle().or(failure.map(|failure| failure.text)).unwrap_or_else(|| "it is slow".to_owned()))
            }
            (_, Some((secret, reason)), _) => (true, format!("{}: {reason}", secret.name())),
            (.., Some(expires)) => (true, format!("its token expires at {}", expires.rfc3339())),
            _ => return None,
        };
        let Destination { namespace_path, name, settings, .. } = &self.destination;
        Some(SyncFault { namespace: namespace_path.clone(), kind: settings.kind().to_owned(), name: name.clone(), is_refusal, reason })
    }
}

impl SecretsSync {
    fn worker(&self, destination: &Destination) -> Result<Option<Arc<Worker>>, EngineError> {
        Ok(self.sender.lock().workers()?.find(|worker| worker.destination.id == destination.id).cloned())
    }

    /// Returns the state of an association, with every change that was applied before this call.
    pub fn association_status(&self, destination: &Destination, secret: &SecretId) -> Result<AssociationStatus, EngineError> {
        match self.worker(destination)? {
            Some(worker) => worker.association_status(secret),
            None if self.source.begin()?.exists(&destination.key())? => {
                Ok(AssociationStatus { status: SyncStatus::Unknown, updated: None, error: NOT_SENDING.to_owned() })
            }
            None => Ok(AssociationStatus { status: SyncStatus::Unsynced, updated: Some(self.source.ctx.now()), error: String::new() }),
        }
    }

    /// Returns the field `status` of a destination.
    pub fn destination_status(&self, destination: &Destination) -> Result<Value, EngineError> {
        let worker = self.worker(destination)?;
        let status = worker.as_ref().map_or_else(DestinationStatus::default, |worker| worker.status());
        let obstacle = worker.map_or_else(|| Some(NOT_SENDING.to_owned()), |worker| worker.obstacle());
        let mut refusals = Map::new();
        for (secret, reason) in status.refusals {
            let mount = self.source.mounted(destination, secret.mount_id())?.map(|mounted| mounted.mount.local_path().to_owned());
            refusals.insert(mount.unwrap_or_default() + secret.path(), reason.into());
        }
        let time = |time: Option<Timestamp>| time.map(Timestamp::rfc3339);
        Ok(json!({
            "pending_secrets": status.pending_secrets,
            "pending_checks": status.pending_checks,
            "checked_secrets": status.checked_secrets,
            "refused_secrets": status.refused_secrets,
            "refusals": refusals,
            "delay_seconds": status.oldest_change.map_or(0, |since| self.source.ctx.now().since(since).as_secs()),
            "last_contact": time(status.last_contact),
            "last_check": time(status.last_check),
            "repaired": status.repaired,
            "credential_expires": time(status.credential_expires),
            "is_deleting": destination.ending.is_some(),
            "error": obstacle.or(status.failure.map(|failure| failure.text)).unwrap_or_default(),
        }))
    }

    /// Returns the destinations that need an operator, those of the root namespace first.
    pub fn faults(&self) -> Result<Vec<SyncFault>, EngineError> {
        let workers = Vec::from_iter(self.sender.lock().workers()?.cloned());
        let mut faults = Vec::from_iter(workers.iter().filter_map(|worker| worker.fault()));
        faults.sort();
        Ok(faults)
    }
}

const NOT_SENDING: &str = "this cluster is no primary, and sends nothing";
