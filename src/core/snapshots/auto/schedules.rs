//! The schedules that concern this cluster: its own, and those of its set.

use coffer_barrier::Txn;
use coffer_health::Backup;
use coffer_sdk::{EngineError, FieldData};
use coffer_types::Ttl;
use serde_json::{Map, Value, json};

use super::config::{self, AutoConfig, Owner, StorageTarget};
use super::status::Status;
use super::{AutoSnapshots, CONFIGS_MAX};
use crate::base::keys;
use coffer_snapshot::SnapshotFile;

/// Longest name of a configuration, in bytes.
const NAME_BYTES_MAX: usize = 128;

/// A configuration, as this cluster would run it.
pub(super) struct Schedule {
    pub name: String,
    pub owner: Owner,
    pub interval: Ttl,
    /// The reason why this cluster can't run it, otherwise the configuration with the credentials.
    pub config: Result<AutoConfig, String>,
}

impl Schedule {
    fn read(txn: &mut Txn, owner: Owner, name: &str) -> Result<Option<Self>, EngineError> {
        let Some(mut fields) = config::stored(txn, owner.key(name))? else { return Ok(None) };
        let mut lacks_credentials = false;
        if owner == Owner::Set {
            let credentials = config::stored(txn, keys::auto_snapshot_credentials(name))?;
            lacks_credentials = credentials.is_none();
            fields.0.extend(credentials.unwrap_or_default().0);
        }
        let interval = fields.ttl("interval")?.unwrap_or(Ttl::ZERO);
        let config = match AutoConfig::of(&fields) {
            _ if owner == Owner::Set && txn.exists(&keys::auto_snapshot(name))? => Err(NAME_TAKEN.to_owned()),
            Ok(AutoConfig { storage: StorageTarget::S3(_), .. }) if lacks_credentials => {
                Err("it has no credentials for the bucket".to_owned())
            }
            config => config.map_err(|error| error.to_string()),
        };
        Ok(Some(Self { name: name.to_owned(), owner, interval, config }))
    }
}

const NAME_TAKEN: &str = "the set and the cluster can't both have a configuration of this name: delete one";

impl AutoSnapshots {
    /// Names of all configurations of `owner`.
    ///
    /// # Errors
    /// If they can't be read.
    pub fn list(&self, txn: &Txn, owner: Owner) -> Result<Vec<String>, EngineError> {
        Ok(txn.children(&owner.folder(), None, CONFIGS_MAX)?)
    }

    /// Creates or changes the configuration `name`.
    ///
    /// # Errors
    /// If the configuration is invalid, or a node of the set could not run it.
    pub fn configure(&self, txn: &mut Txn, owner: Owner, name: &str, sent: &FieldData) -> Result<(), EngineError> {
        if name.len() > NAME_BYTES_MAX || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte)) {
            return Err(EngineError::invalid("the name of a configuration has letters, digits, dots and dashes"));
        }
        let is_new = !txn.exists(&owner.key(name))?;
        if is_new && self.list(txn, owner)?.len() >= CONFIGS_MAX {
            return Err(EngineError::Invalid(format!("there are already {CONFIGS_MAX} configurations, the maximum")));
        }
        if is_new && self.schedule(txn, name)?.is_some() {
            return Err(EngineError::invalid(NAME_TAKEN));
        }
        config::change(txn, owner, name, sent)
    }

    /// The configuration `name`, without its secrets.
    ///
    /// # Errors
    /// If it can't be read.
    pub fn show(&self, txn: &mut Txn, owner: Owner, name: &str) -> Result<Option<Map<String, Value>>, EngineError> {
        config::stored(txn, owner.key(name))?.map(|fields| config::shown(&fields)).transpose()
    }

    /// Removes the configuration `name`. Saved snapshots stay.
    pub fn remove(&self, txn: &mut Txn, owner: Owner, name: &str) {
        txn.delete(owner.key(name));
        if owner == Owner::Cluster {
            txn.delete(keys::auto_snapshot_status(name));
        }
    }

    /// Replaces this cluster's credentials for the set's configuration `name`.
    ///
    /// # Errors
    /// If the credentials are invalid, or the configuration doesn't exist.
    pub fn set_credentials(&self, txn: &mut Txn, name: &str, sent: &FieldData) -> Result<(), EngineError> {
        if !txn.exists(&keys::set_snapshot(name))? {
            return Err(EngineError::Invalid(format!(
                "the set has no configuration {name:?}: write snapshot-auto/set-config/{name} first"
            )));
        }
        config::replace_credentials(txn, name, sent)
    }

    /// The public part of this cluster's credentials for the set's configuration `name`.
    ///
    /// # Errors
    /// If they can't be read.
    pub fn show_credentials(&self, txn: &mut Txn, name: &str) -> Result<Option<Map<String, Value>>, EngineError> {
        let Some(fields) = config::stored(txn, keys::auto_snapshot_credentials(name))? else { return Ok(None) };
        Ok(Some(coffer_types::object(json!({ "aws_access_key_id": fields.text("aws_access_key_id")?.unwrap_or_default() }))))
    }

    /// Status of the configuration `name` in this cluster.
    ///
    /// # Errors
    /// If it can't be read.
    pub fn status(&self, txn: &mut Txn, name: &str) -> Result<Option<Map<String, Value>>, EngineError> {
        let Some(schedule) = self.schedule(txn, name)? else { return Ok(None) };
        let running = self.running.lock().get(name).copied();
        let mut status = Status::read(txn, name)?.to_response_data(schedule.interval, running);
        if !self.is_responsible(schedule.owner) {
            status.insert("next_snapshot_start".to_owned(), json!(""));
        }
        Ok(Some(status))
    }

    /// Returns the snapshots of the configuration `name` that the active node finds at its destination.
    ///
    /// # Errors
    /// If the destination can't be listed.
    pub async fn saved(&self, txn: &mut Txn, name: &str) -> Result<Option<Vec<SnapshotFile>>, EngineError> {
        let Some(Schedule { owner, config, .. }) = self.schedule(txn, name)? else { return Ok(None) };
        self.list_saved(name, owner, config.map_err(EngineError::Invalid)?).await.map(Some).map_err(EngineError::Invalid)
    }

    pub(crate) fn health(&self, txn: &mut Txn) -> Result<Vec<Backup>, EngineError> {
        let mut backups = Vec::new();
        for Schedule { name, owner, interval, config } in self.schedules(txn)? {
            let status = Status::read(txn, &name)?;
            let checked = self.destinations.lock().get(&name).cloned().unwrap_or_default();
            let is_local = matches!(config, Ok(AutoConfig { storage: StorageTarget::Local { .. }, .. }));
            let obstacle = config.err().or(checked.obstacle);
            // A running snapshot removes older ones before it stores its status.
            let is_newest =
                |url: &String| status.saved.as_ref().is_some_and(|saved| saved.url == *url) && !self.running.lock().contains_key(&name);
            let missing = checked.missing.filter(is_newest).map(|url| format!("its newest file is gone, {url}"));
            let verified_ms = status.verified_ms.filter(|_| missing.is_none());
            let error = [status.error, status.verify_error].into_iter().find(|error| !error.is_empty()).or(missing);
            backups.push(Backup {
                name,
                follows_primary: owner == Owner::Set,
                is_local,
                interval_ms: interval.0.saturating_mul(1000),
                verified_ms,
                error: obstacle.clone().or(error),
                obstacle,
            });
        }
        Ok(backups)
    }

    pub(super) fn schedules(&self, txn: &mut Txn) -> Result<Vec<Schedule>, EngineError> {
        let mut schedules = Vec::new();
        for owner in [Owner::Cluster, Owner::Set] {
            for name in self.list(txn, owner)? {
                schedules.extend(Schedule::read(txn, owner, &name)?);
            }
        }
        Ok(schedules)
    }

    pub(super) fn schedule(&self, txn: &mut Txn, name: &str) -> Result<Option<Schedule>, EngineError> {
        match Schedule::read(txn, Owner::Cluster, name)? {
            None => Schedule::read(txn, Owner::Set, name),
            own => Ok(own),
        }
    }

    /// Reports whether this cluster runs the schedules of `owner` now.
    pub(super) fn is_responsible(&self, owner: Owner) -> bool {
        owner == Owner::Cluster || self.ctx.store.capabilities().shared_writes
    }
}
