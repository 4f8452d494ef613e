//! The catalog as the database engine sees it.

use std::sync::Arc;

use async_trait::async_trait;

use super::catalog;
use crate::base::{NodeContext, WriteError};
use coffer_plugin::{PluginHost, PluginType, StartError};
use coffer_sdk::EngineError;
use coffer_sdk::database_plugin::{DatabasePlugins, DatabaseSession};
use coffer_types::Scope;

pub(super) struct Databases {
    pub context: Arc<NodeContext>,
    pub host: Arc<PluginHost>,
}

#[async_trait]
impl DatabasePlugins for Databases {
    fn select(&self, name: &str, version: &str) -> Result<Option<String>, EngineError> {
        let mut txn = self.context.begin().map_err(WriteError::from)?;
        Ok(catalog::select(&mut txn, PluginType::Database, name, version)?.map(|entry| entry.version))
    }

    async fn open(&self, name: &str, version: &str) -> Result<Arc<dyn DatabaseSession>, EngineError> {
        self.context.permit_external_change(Scope::Local).await?;
        let entry = catalog::resolve(&mut self.context.begin().map_err(WriteError::from)?, PluginType::Database, name, version);
        async { self.host.database(&entry?).await }.await.map_err(|error: StartError| error.unavailable(name))
    }
}
