//! Connections that an external plugin serves. The plugin checks their settings, and chooses the names of new users.

use std::sync::Arc;

use async_trait::async_trait;
use serde_json::{Map, Value};
use tokio::sync::Mutex;

use super::connection::ConnectionConfig;
use super::plugin::{DatabaseError, NewUser, Plugin, with_timeout};
use coffer_sdk::EngineError;
use coffer_sdk::database_plugin::{DatabasePlugins, DatabaseSession, UserRequest};
use coffer_types::Timestamp;

type Session = Arc<dyn DatabaseSession>;

pub(super) struct External {
    catalog: Arc<dyn DatabasePlugins>,
    connection: ConnectionConfig,
    session: Mutex<Option<Session>>,
}

impl External {
    pub(super) fn new(catalog: Arc<dyn DatabasePlugins>, connection: ConnectionConfig) -> Self {
        Self { catalog, connection, session: Mutex::default() }
    }

    /// Also returns the settings as the plugin wants them stored.
    pub(super) async fn connect(&self, verifies: bool) -> Result<(Session, Map<String, Value>), DatabaseError> {
        // During a rotation, only a login shows which password is valid.
        if self.connection.next_password.is_some() {
            let mut rotated = self.connection.clone();
            rotated.take_next_password();
            if let Ok(connected) = self.initialize(&rotated, true).await {
                return Ok(connected);
            }
        }
        self.initialize(&self.connection, verifies).await
    }

    async fn initialize(&self, connection: &ConnectionConfig, verifies: bool) -> Result<(Session, Map<String, Value>), DatabaseError> {
        let session = self.catalog.open(&connection.plugin_name, &connection.plugin_version).await;
        let session = session.map_err(|error| DatabaseError::PluginDown(error.to_string()))?;
        let details = self.run(session.initialize(connection.details().0, verifies)).await?;
        Ok((session, details))
    }

    async fn session(&self) -> Result<Session, DatabaseError> {
        let mut cached = self.session.lock().await;
        match cached.clone().filter(|session| session.is_open() && self.connection.next_password.is_none()) {
            Some(session) => Ok(session),
            None => Ok(cached.insert(self.connect(false).await?.0).clone()),
        }
    }

    async fn run<T>(&self, call: impl Future<Output = Result<T, EngineError>>) -> Result<T, DatabaseError> {
        let result = with_timeout(async { call.await.map_err(|error| DatabaseError::Refused(error.to_string())) }).await;
        let next_password = self.connection.next_password.as_deref().unwrap_or_default();
        result.map_err(|error| error.redact(self.connection.text("password")).redact(next_password))
    }
}

#[async_trait]
impl Plugin for External {
    async fn verify(&self) -> Result<(), DatabaseError> {
        self.connect(true).await.map(drop)
    }

    /// The protocol has no such query.
    async fn has_user(&self, _: &str) -> Result<bool, DatabaseError> {
        self.session().await.map(|_| true)
    }

    async fn create_user(&self, _: &NewUser) -> Result<(), DatabaseError> {
        Err(DatabaseError::changed_plugin())
    }

    async fn create_unnamed_user(&self, user: &UserRequest) -> Result<String, DatabaseError> {
        self.run(self.session().await?.new_user(user)).await.map_err(|error| error.redact(&user.password))
    }

    async fn set_password(&self, username: &str, password: &str, statements: &[String]) -> Result<(), DatabaseError> {
        self.run(self.session().await?.set_password(username, password, statements)).await.map_err(|error| error.redact(password))
    }

    async fn set_expiration(&self, username: &str, until: Timestamp, statements: &[String]) -> Result<(), DatabaseError> {
        self.run(self.session().await?.set_expiration(username, until, statements)).await
    }

    async fn delete_user(&self, username: &str, statements: &[String]) -> Result<(), DatabaseError> {
        self.run(self.session().await?.delete_user(username, statements)).await
    }
}
