//! A connection to the primary, by MongoDB's own driver. The driver reaches each server through a [`Relay`].

use std::sync::Arc;
use std::time::Duration;

use bson::{Document, doc};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use mongodb::Client;
use mongodb::error::ErrorKind;
use mongodb::options::{ClientOptions, Credential, ServerAddress, ServerMonitoringMode};
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::super::plugin::{DatabaseError, broken};
use super::super::pool;
use super::relay::Relay;
use super::settings::{Deployment, Server, Settings, parse_server};
use coffer_sdk::external::Connector;

/// Most servers of a replica set to try.
const SERVERS_MAX: usize = 50;
/// Time for an idle connection to respond, so that another primary can be found within the timeout of an operation.
const IDLE_CHECK_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) struct Session {
    client: Client,
    relay: Arc<Relay>,
    /// `HOST:PORT`.
    address: String,
    /// Database of the user that is logged in.
    pub(super) auth_source: String,
    is_reused: bool,
}

impl pool::Session for Session {
    type Settings = Settings;

    async fn open(settings: &Settings, connector: &Arc<dyn Connector>) -> Result<Self, DatabaseError> {
        let deployment = settings.deployment().await?;
        let primary = find_primary(settings, &deployment, connector).await?;
        let mut reason = String::new();
        for credential in settings.credentials(&deployment) {
            let session = Self::new(&primary, Some(credential), settings, &deployment, connector)?;
            match session.call("admin", doc! { "ping": 1 }).await {
                // The other password may be valid.
                Err(DatabaseError::Refused(text)) => reason = format!("{}: {text}", session.address),
                result => return result.map(|_| session),
            }
        }
        Err(broken(reason))
    }

    /// Fails if the server is no longer the primary, so that the pool finds the next one.
    async fn begin(&mut self) -> Result<(), DatabaseError> {
        if !std::mem::replace(&mut self.is_reused, true) {
            return Ok(());
        }
        match timeout(IDLE_CHECK_TIMEOUT, self.other_primary()).await.map_err(broken)?? {
            None => Ok(()),
            Some(_) => Err(broken("the server is no longer the primary")),
        }
    }

    async fn commit(&mut self) -> Result<(), DatabaseError> {
        Ok(())
    }
}

/// Queries all servers concurrently, so that one that hangs delays nothing. Other members of a replica set name the primary.
async fn find_primary(settings: &Settings, deployment: &Deployment, connector: &Arc<dyn Connector>) -> Result<Server, DatabaseError> {
    let query = |server: Server| async move {
        let result = async { Session::new(&server, None, settings, deployment, connector)?.other_primary().await }.await;
        (server, result)
    };
    let mut servers: Vec<Server> = deployment.servers.iter().take(SERVERS_MAX).cloned().collect();
    let mut queries: FuturesUnordered<_> = servers.iter().cloned().map(query).collect();
    let mut reasons = Vec::new();
    while let Some(((host, port), result)) = queries.next().await {
        match result {
            Ok(None) => return Ok((host, port)),
            Ok(Some(primary)) => {
                reasons.push(format!("{host}:{port} is not the primary of its replica set"));
                let is_new = |named: &Server| !settings.is_direct && !servers.contains(named) && servers.len() < SERVERS_MAX;
                if let Some(named) = parse_server(&primary).filter(is_new) {
                    servers.push(named.clone());
                    queries.push(query(named));
                }
            }
            Err(error) => reasons.push(error.to_string()),
        }
    }
    Err(broken(reasons.join("; ")))
}

impl Session {
    /// Creates the driver's client for one server. The first command logs in.
    fn new(
        server: &Server,
        credential: Option<Credential>,
        settings: &Settings,
        deployment: &Deployment,
        connector: &Arc<dyn Connector>,
    ) -> Result<Self, DatabaseError> {
        let relay = Arc::new(Relay::start(server.clone(), settings.trust.clone(), connector.clone())?);
        let auth_source = credential.as_ref().and_then(|credential| credential.source.clone()).unwrap_or_default();
        let mut options = ClientOptions::default();
        options.hosts = vec![ServerAddress::Unix { path: relay.path.clone() }];
        // In both modes the driver connects to no address that a server names.
        (options.load_balanced, options.direct_connection) = (Some(deployment.is_load_balanced), Some(!deployment.is_load_balanced));
        options.repl_set_name.clone_from(&deployment.replica_set);
        options.app_name = Some(settings.app_name.clone());
        options.credential = credential;
        (options.connect_timeout, options.server_selection_timeout) = (Some(settings.connect_timeout), Some(settings.connect_timeout));
        (options.max_pool_size, options.server_monitoring_mode) = (Some(1), Some(ServerMonitoringMode::Poll));
        let client = Client::with_options(options).map_err(|error| DatabaseError::Settings(format!("connection_url: {}", error.kind)))?;
        Ok(Self { client, relay, address: format!("{}:{}", server.0, server.1), auth_source, is_reused: false })
    }

    /// Returns the address of the primary, which may be empty, or `None` if it is this server.
    async fn other_primary(&self) -> Result<Option<String>, DatabaseError> {
        let server = self.call("admin", doc! { "hello": 1 }).await?;
        let is_primary = server.get_bool("isWritablePrimary").unwrap_or(false);
        Ok((!is_primary).then(|| server.get_str("primary").unwrap_or_default().to_owned()))
    }

    /// Runs a command in a database and returns the response.
    pub(super) async fn call(&self, database: &str, command: Document) -> Result<Document, DatabaseError> {
        let database = self.client.database(database);
        let response = tokio::select! {
            biased;
            // Boxed: the driver's future is large.
            response = Box::pin(database.run_command(command).into_future()) => response.map_err(|error| self.explain(&error.kind))?,
            failure = self.relay.failure() => return Err(failure),
        };
        // A change that has not reached enough members of the replica set can get lost.
        let Ok(error) = response.get_document("writeConcernError") else { return Ok(response) };
        let (text, code) = (error.get_str("errmsg").unwrap_or("no reason given"), error.get_i32("code").unwrap_or_default());
        Err(DatabaseError::Refused(format!("{text} [{code}]")))
    }

    /// Converts an error by its kind alone: the driver's complete text has the server's response.
    fn explain(&self, error: &ErrorKind) -> DatabaseError {
        match error {
            ErrorKind::Command(error) => DatabaseError::Refused(format!("{} [{}]", error.message, error.code)),
            ErrorKind::Authentication { message, .. } => DatabaseError::Refused(message.clone()),
            other => broken(format!("{}: {other}", self.address).replace(&*self.relay.path.to_string_lossy(), &self.address)),
        }
    }
}

impl Drop for Session {
    /// Stops the driver before the relay, so that the driver never logs in at a name that another process could bind.
    fn drop(&mut self) {
        let (client, relay) = (self.client.clone(), self.relay.clone());
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(async move {
                client.shutdown().immediate(true).await;
                drop(relay);
            });
        }
    }
}
