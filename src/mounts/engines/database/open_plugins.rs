//! Cache of opened databases and their connection pools.
//!
//! An entry is valid only for the revision of the configuration that it was opened from. A replaced pool closes its connections once no
//! operation uses them.

use std::sync::Arc;

use quick_cache::sync::Cache;

use super::connection::{self, ConnectionConfig};
use super::external::External;
use super::plugin::{self, Plugin};
use coffer_sdk::database_plugin::DatabasePlugins;
use coffer_sdk::external::Connector;
use coffer_sdk::toolkit::StoredObject;
use coffer_sdk::{EngineError, Host, Mount, Storage};
use coffer_types::Revision;

/// Most databases of one mount in the cache.
const OPEN_MAX: usize = 1024;

pub(super) struct OpenPlugins {
    cache: Cache<Box<str>, (Revision, Arc<dyn Plugin>)>,
    connector: Arc<dyn Connector>,
    host: Host,
    catalog: Option<Arc<dyn DatabasePlugins>>,
}

impl OpenPlugins {
    pub(super) fn new(mount: &Mount) -> Self {
        Self {
            cache: Cache::new(OPEN_MAX),
            connector: mount.connector.clone(),
            host: Host::of(mount),
            catalog: mount.database_plugins.clone(),
        }
    }

    /// Returns the database of the connection `name`.
    pub(super) fn open(&self, storage: &mut Storage<'_>, name: &str) -> Result<Arc<dyn Plugin>, EngineError> {
        let revision = storage.revision(&ConnectionConfig::row(name))?;
        if let Some((_, plugin)) = self.cache.get(name).filter(|(read_at, _)| Some(*read_at) == revision) {
            return Ok(plugin);
        }
        let plugin = self.open_new(name, &connection::required(storage, name)?)?;
        if let Some(revision) = revision {
            self.cache.insert(name.into(), (revision, plugin.clone()));
        }
        Ok(plugin)
    }

    /// Opens a database with settings that may not be stored yet.
    pub(super) fn open_new(&self, name: &str, connection: &ConnectionConfig) -> Result<Arc<dyn Plugin>, EngineError> {
        if connection.is_external {
            return Ok(Arc::new(self.external(connection)?));
        }
        let opened =
            plugin::find(&connection.plugin_name).and_then(|product| (product.open)(connection, self.connector.clone(), self.host));
        opened.map_err(|error| error.of(name))
    }

    pub(super) fn external(&self, connection: &ConnectionConfig) -> Result<External, EngineError> {
        Ok(External::new(self.catalog.clone().ok_or(EngineError::Unsupported)?, connection.clone()))
    }

    /// Drops the connection `name` from the cache.
    pub(super) fn close(&self, name: &str) {
        self.cache.remove(name);
    }
}
