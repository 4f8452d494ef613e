//! Database plugins: one instance for each connection of the engine.

use std::sync::Arc;

use async_trait::async_trait;
use serde_json::{Map, Value};
use tokio::runtime::Handle;
use tokio::time::timeout;
use tonic::transport::Channel;

use crate::process::{GRACE, InstanceId, Process};
use crate::wire::database::database_client::DatabaseClient;
use crate::wire::database::json::Kind;
use crate::wire::database::{self as wire, Array, Empty, Json, Object, UpdateUserRequest};
use crate::{PluginEntry, PluginHost, PluginType, Probe, StartError};
use coffer_sdk::EngineError;
use coffer_sdk::database_plugin::{DatabaseSession, UserRequest};
use coffer_types::Timestamp;

/// Integers up to this one are exact as floats.
const EXACT_MAX: f64 = (1_u64 << 53) as f64;

struct Session {
    process: Arc<Process>,
    id: InstanceId,
    runtime: Handle,
}

impl PluginHost {
    /// Creates an instance of a database plugin, which is closed on drop.
    ///
    /// # Errors
    /// If the process doesn't start.
    pub async fn database(&self, entry: &PluginEntry) -> Result<Arc<dyn DatabaseSession>, StartError> {
        let process = self.process(entry).await?;
        Ok(Arc::new(Session { id: process.next_id(), process, runtime: Handle::current() }))
    }
}

pub(crate) async fn probe(process: &Process) -> Result<Probe, StartError> {
    let id = process.next_id();
    process.call(DatabaseClient::new(process.channel.clone()).r#type(id.request(Empty {}))).await?;
    Ok(Probe { kind: PluginType::Database, version: process.version(id).await? })
}

impl Session {
    fn client(&self) -> DatabaseClient<Channel> {
        DatabaseClient::new(self.process.channel.clone())
    }

    async fn update_user(&self, request: UpdateUserRequest) -> Result<(), EngineError> {
        self.process.call(self.client().update_user(self.id.request(request))).await.map(drop)
    }
}

#[async_trait]
impl DatabaseSession for Session {
    fn is_open(&self) -> bool {
        self.process.is_running()
    }

    async fn initialize(&self, config: Map<String, Value>, verify_connection: bool) -> Result<Map<String, Value>, EngineError> {
        let request = self.id.request(wire::Configuration { config: Some(config.into()), verify_connection });
        Ok(self.process.call(self.client().initialize(request)).await?.config.unwrap_or_default().into())
    }

    async fn new_user(&self, user: &UserRequest) -> Result<String, EngineError> {
        let request = self.id.request(wire::NewUserRequest {
            username_parts: Some(wire::UsernameParts { display_name: user.display_name.clone(), role_name: user.role_name.clone() }),
            password: user.password.clone(),
            expiration: timestamp(Timestamp(user.until_ms)),
            statements: statements(&user.creation),
            rollback_statements: statements(&user.rollback),
        });
        Ok(self.process.call(self.client().new_user(request)).await?.name)
    }

    async fn set_password(&self, username: &str, password: &str, commands: &[String]) -> Result<(), EngineError> {
        let password = Some(wire::NewPassword { password: password.to_owned(), statements: statements(commands) });
        self.update_user(UpdateUserRequest { username: username.to_owned(), password, expiration: None }).await
    }

    async fn set_expiration(&self, username: &str, until: Timestamp, commands: &[String]) -> Result<(), EngineError> {
        let expiration = Some(wire::NewExpiration { expiration: timestamp(until), statements: statements(commands) });
        self.update_user(UpdateUserRequest { username: username.to_owned(), password: None, expiration }).await
    }

    async fn delete_user(&self, username: &str, commands: &[String]) -> Result<(), EngineError> {
        let request = self.id.request(wire::DeleteUserRequest { username: username.to_owned(), statements: statements(commands) });
        self.process.call(self.client().delete_user(request)).await.map(drop)
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let (mut client, request, process) = (self.client(), self.id.request(Empty {}), self.process.clone());
        self.runtime.spawn(async move {
            drop(timeout(GRACE, client.close(request)).await);
            drop(process);
        });
    }
}

fn statements(commands: &[String]) -> Option<wire::Statements> {
    Some(wire::Statements { commands: commands.to_vec() })
}

fn timestamp(time: Timestamp) -> Option<wire::Timestamp> {
    Some(wire::Timestamp { seconds: time.secs().cast_signed() })
}

impl From<Map<String, Value>> for Object {
    fn from(fields: Map<String, Value>) -> Self {
        Self { fields: fields.into_iter().map(|(name, value)| (name, encode(value))).collect() }
    }
}

impl From<Object> for Map<String, Value> {
    fn from(object: Object) -> Self {
        object.fields.into_iter().map(|(name, json)| (name, decode(json))).collect()
    }
}

fn encode(value: Value) -> Json {
    let kind = match value {
        Value::Null => Kind::Null(0),
        Value::Bool(flag) => Kind::Flag(flag),
        Value::Number(number) => Kind::Number(number.as_f64().unwrap_or_default()),
        Value::String(text) => Kind::Text(text),
        Value::Array(items) => Kind::Array(Array { items: items.into_iter().map(encode).collect() }),
        Value::Object(fields) => Kind::Object(fields.into()),
    };
    Json { kind: Some(kind) }
}

fn decode(json: Json) -> Value {
    match json.kind {
        None | Some(Kind::Null(_)) => Value::Null,
        Some(Kind::Flag(flag)) => flag.into(),
        Some(Kind::Number(number)) if number.fract() == 0.0 && number.abs() <= EXACT_MAX => (number as i64).into(),
        Some(Kind::Number(number)) => number.into(),
        Some(Kind::Text(text)) => text.into(),
        Some(Kind::Array(array)) => array.items.into_iter().map(decode).collect(),
        Some(Kind::Object(object)) => Value::Object(object.into()),
    }
}
