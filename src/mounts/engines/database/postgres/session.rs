//! One open connection to a PostgreSQL server.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::timeout;
use tokio_postgres::error::{ErrorPosition, SqlState};
use tokio_postgres::{Client, Config, Connection, Error, SimpleQueryMessage};

use super::super::plugin::DatabaseError;
use super::super::pool;
use super::settings::{Settings, chain};
use super::wire::{PostgresStream, Tls};
use coffer_sdk::external::Connector;

/// Begins a transaction with UTC and time limits, whatever the server's settings are. Without the idle limit, which some forks lack, a
/// node that hangs or is cut off would keep a user locked against its successor.
const BEGIN: &str = "BEGIN; SET LOCAL TIME ZONE 'UTC'; SET LOCAL statement_timeout = '10s'; \
    SELECT pg_catalog.set_config(name, '5s', true) FROM pg_catalog.pg_settings WHERE name = 'idle_in_transaction_session_timeout'";
/// Time limit for closing a connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Session {
    client: Client,
    /// Dropping it closes the connection.
    _open: oneshot::Sender<()>,
}

impl pool::Session for Session {
    type Settings = Settings;

    /// Connects to the first server that accepts the login and writes.
    async fn open(settings: &Settings, connector: &Arc<dyn Connector>) -> Result<Self, DatabaseError> {
        let mut reason = DatabaseError::Unreachable("connection_url names no server".to_owned());
        for (host, port) in &settings.servers {
            match Self::open_to(host, *port, settings, connector).await {
                Ok(session) if settings.servers.len() == 1 || session.takes_writes().await => return Ok(session),
                Ok(_) => reason = DatabaseError::Unreachable(format!("{host}:{port} accepts no writes")),
                Err(error) => reason = error,
            }
        }
        Err(reason)
    }

    async fn begin(&mut self) -> Result<(), DatabaseError> {
        self.run(BEGIN).await
    }

    async fn commit(&mut self) -> Result<(), DatabaseError> {
        self.run("COMMIT").await
    }
}

impl Session {
    async fn open_to(host: &str, port: u16, settings: &Settings, connector: &Arc<dyn Connector>) -> Result<Self, DatabaseError> {
        let mut reason = DatabaseError::Unreachable("there is no password".to_owned());
        for login in &settings.logins {
            let stream = connector.connect(host, port).await.map_err(|error| DatabaseError::Unreachable(error.0))?;
            let tls = Tls { connector: connector.clone(), host: host.to_owned(), trust: settings.trust.clone() };
            let failed = match connect(login, PostgresStream(stream), tls).await {
                Ok(session) => return Ok(session),
                Err(error) => error,
            };
            reason = DatabaseError::Unreachable(format!("{host}:{port}: {}", text_of(&failed)));
            if failed.code() != Some(&SqlState::INVALID_PASSWORD) {
                break;
            }
        }
        Err(reason)
    }

    async fn takes_writes(&self) -> bool {
        self.rows("SHOW transaction_read_only").await.is_ok_and(|rows| rows == [["off"]])
    }

    /// Runs statements.
    pub(super) async fn run(&self, sql: &str) -> Result<(), DatabaseError> {
        self.client.batch_execute(sql).await.map_err(|error| told(&error))
    }

    /// Returns the rows of a query as text.
    pub(super) async fn rows(&self, sql: &str) -> Result<Vec<Vec<String>>, DatabaseError> {
        let messages = self.client.simple_query(sql).await.map_err(|error| told(&error))?;
        let rows = messages.iter().filter_map(|message| match message {
            SimpleQueryMessage::Row(row) => Some((0..row.len()).map(|n| row.get(n).unwrap_or_default().to_owned()).collect()),
            _ => None,
        });
        Ok(rows.collect())
    }
}

async fn connect(login: &Config, stream: PostgresStream, tls: Tls) -> Result<Session, Error> {
    let (client, connection) = login.connect_raw(stream, tls).await?;
    let (open, closed) = oneshot::channel();
    tokio::spawn(carry(connection, closed));
    Ok(Session { client, _open: open })
}

/// Drives the connection, and closes it once the session is dropped.
async fn carry(connection: Connection<PostgresStream, PostgresStream>, closed: oneshot::Receiver<()>) {
    tokio::pin!(connection);
    tokio::select! {
        _ = &mut connection => {}
        _ = closed => {
            let _ = timeout(CLOSE_TIMEOUT, &mut connection).await;
        }
    }
}

fn told(error: &Error) -> DatabaseError {
    match error.as_db_error() {
        Some(_) => DatabaseError::Refused(text_of(error)),
        None => DatabaseError::Unreachable(text_of(error)),
    }
}

/// Returns the server's message, if there is one. A syntax error quotes the statement, which may contain a password, so its text is left out.
fn text_of(error: &Error) -> String {
    let Some(text) = error.as_db_error() else { return chain(error) };
    if text.code() == &SqlState::SYNTAX_ERROR {
        let at = match text.position() {
            Some(ErrorPosition::Original(at)) => format!(" at character {at} of a statement"),
            _ => String::new(),
        };
        return format!("syntax error{at} [42601]");
    }
    let detail = text.detail().map(|detail| format!(" ({})", detail.lines().next().unwrap_or_default()));
    format!("{}{} [{}]", text.message(), detail.unwrap_or_default(), text.code().code())
}
