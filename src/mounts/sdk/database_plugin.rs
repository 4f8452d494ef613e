//! External database plugins, as the database engine sees them.
//!
//! Not here: their processes (`plugin`), the catalog (`core::mounts::plugins`).

use std::sync::Arc;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::EngineError;
use coffer_types::Timestamp;

/// The database plugins of the catalog.
#[async_trait]
pub trait DatabasePlugins: Send + Sync + 'static {
    /// Returns the version for a connection that requests `version`, which may be empty. `None` if the product is built in or unknown.
    ///
    /// # Errors
    /// If that version is not registered, or another one is pinned.
    fn select(&self, name: &str, version: &str) -> Result<Option<String>, EngineError>;

    /// Creates an instance for one connection.
    ///
    /// # Errors
    /// [`EngineError::PluginDown`] if the plugin doesn't start.
    async fn open(&self, name: &str, version: &str) -> Result<Arc<dyn DatabaseSession>, EngineError>;
}

/// A user whose name the plugin chooses.
#[derive(Clone, Serialize, Deserialize)]
pub struct UserRequest {
    /// Display name of the caller.
    pub display_name: String,
    /// Name of the role.
    pub role_name: String,
    /// Password of the user.
    pub password: String,
    /// Expiration in milliseconds since the epoch.
    pub until_ms: u64,
    /// Statements that create the user.
    pub creation: Vec<String>,
    /// Statements that undo a failed creation.
    pub rollback: Vec<String>,
}

/// An instance of a database plugin. Error texts come from the plugin, and may contain passwords.
#[async_trait]
pub trait DatabaseSession: Send + Sync + 'static {
    /// Reports whether the plugin's process is still running.
    fn is_open(&self) -> bool;
    /// Configures the instance, before any other call. Returns the configuration to store.
    async fn initialize(&self, config: Map<String, Value>, verify_connection: bool) -> Result<Map<String, Value>, EngineError>;
    /// Creates a user, and returns its name. Not idempotent.
    async fn new_user(&self, user: &UserRequest) -> Result<String, EngineError>;
    /// Changes the password of a user.
    async fn set_password(&self, username: &str, password: &str, statements: &[String]) -> Result<(), EngineError>;
    /// Changes the expiration of a user.
    async fn set_expiration(&self, username: &str, until: Timestamp, statements: &[String]) -> Result<(), EngineError>;
    /// Removes a user.
    async fn delete_user(&self, username: &str, statements: &[String]) -> Result<(), EngineError>;
}
