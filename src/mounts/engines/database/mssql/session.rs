//! An open connection to SQL Server.

use std::sync::Arc;

use tokio::io::AsyncWriteExt;

use super::super::plugin::{DatabaseError, broken};
use super::super::pool;
use super::handshake::HandshakeStream;
use super::settings::{Encryption, Settings};
use super::wire::{self, ENCRYPT_NOT_SUPPORTED, ENCRYPT_ON, LOGIN, PRELOGIN, RESET_CONNECTION, Response, SQL_BATCH, malformed};
use coffer_sdk::external::{ConnectionStream, Connector};

/// Numbers of syntax errors. Their texts quote parts of the statement, which may be parts of a password.
const SYNTAX_ERRORS: [u32; 4] = [102, 103, 105, 156];

pub(super) struct Session {
    stream: Box<dyn ConnectionStream>,
    /// Descriptor of the open transaction, or zero.
    transaction: u64,
}

fn refused((number, text): &(u32, String)) -> DatabaseError {
    DatabaseError::Refused(format!("{} [{number}]", if SYNTAX_ERRORS.contains(number) { "syntax error" } else { text }))
}

impl pool::Session for Session {
    type Settings = Settings;

    async fn open(settings: &Settings, connector: &Arc<dyn Connector>) -> Result<Self, DatabaseError> {
        let mut reason = String::new();
        for password in &settings.passwords {
            match Self::log_in(settings, connector.as_ref(), password.expose()).await {
                // The other password may be valid.
                Err(DatabaseError::Refused(text)) => reason = text,
                result => return result,
            }
        }
        Err(broken(format!("{}:{}: {reason}", settings.host, settings.port)))
    }

    /// Resets the session, in which an operator's statements may have selected another database. Begins no transaction: `KILL` can't run in
    /// one.
    async fn begin(&mut self) -> Result<(), DatabaseError> {
        self.request(SQL_BATCH, RESET_CONNECTION, &wire::batch(self.transaction, "SET NOCOUNT ON")).await.map(drop)
    }

    async fn commit(&mut self) -> Result<(), DatabaseError> {
        Ok(())
    }
}

impl Session {
    /// Connects and negotiates TLS, which then protects everything, not only the login.
    async fn connect(settings: &Settings, connector: &dyn Connector, host: &str, port: u16) -> Result<Self, DatabaseError> {
        let mut session = Self { stream: connector.connect(host, port).await.map_err(broken)?, transaction: 0 };
        let requested = if settings.encryption == Encryption::Disabled { ENCRYPT_NOT_SUPPORTED } else { ENCRYPT_ON };
        let offered = wire::encryption_of(&session.exchange(PRELOGIN, 0, &wire::prelogin(requested)).await?).ok_or_else(malformed)?;
        match (settings.encryption, offered) {
            (Encryption::Required, ENCRYPT_NOT_SUPPORTED) => Err(broken(format!("{host}:{port} does not support TLS"))),
            (_, ENCRYPT_NOT_SUPPORTED) => Ok(session),
            (Encryption::Disabled, _) => Err(broken(format!("{host}:{port} requires TLS, but connection_url has encrypt=disable"))),
            _ => {
                let (stream, handshake) = HandshakeStream::new(session.stream);
                let stream = connector.secure(Box::new(stream), host, &settings.trust).await.map_err(broken)?;
                handshake.finish();
                Ok(Self { stream, transaction: 0 })
            }
        }
    }

    /// Logs in. Follows one redirection, as the gateways of Azure SQL send it.
    async fn log_in(settings: &Settings, connector: &dyn Connector, password: &str) -> Result<Self, DatabaseError> {
        let (mut server, mut port) = (settings.host.clone(), settings.port);
        for _ in 0..2 {
            let login = wire::login(&settings.username, password, &server, &settings.database)?;
            let mut session = Self::connect(settings, connector, server.split('\\').next().unwrap_or_default(), port).await?;
            match session.request(LOGIN, 0, &login).await? {
                Response { route: Some(route), .. } => (server, port) = route,
                Response { is_logged_in: true, .. } => return Ok(session),
                _ => return Err(malformed()),
            }
        }
        Err(broken("the server redirects the login more than once"))
    }

    /// Runs a batch and returns its messages.
    pub(super) async fn batch(&mut self, sql: &str) -> Result<Vec<String>, DatabaseError> {
        Ok(self.request(SQL_BATCH, 0, &wire::batch(self.transaction, sql)).await?.messages)
    }

    /// Runs a batch and returns all its errors, each with its number.
    pub(super) async fn errors_of(&mut self, sql: &str) -> Result<Vec<(u32, DatabaseError)>, DatabaseError> {
        let response = self.send(SQL_BATCH, 0, &wire::batch(self.transaction, sql)).await?;
        Ok(response.errors.iter().map(|error| (error.0, refused(error))).collect())
    }

    async fn exchange(&mut self, kind: u8, status: u8, message: &[u8]) -> Result<Vec<u8>, DatabaseError> {
        self.stream.write_all(&wire::packets(kind, status, message)).await.map_err(broken)?;
        self.stream.flush().await.map_err(broken)?;
        Ok(wire::read_message(&mut self.stream).await?.1)
    }

    async fn send(&mut self, kind: u8, status: u8, message: &[u8]) -> Result<Response, DatabaseError> {
        let response = Response::parse(&self.exchange(kind, status, message).await?).ok_or_else(malformed)?;
        self.transaction = response.transaction.unwrap_or(self.transaction);
        Ok(response)
    }

    /// Fails with the first error of the response.
    async fn request(&mut self, kind: u8, status: u8, message: &[u8]) -> Result<Response, DatabaseError> {
        let response = self.send(kind, status, message).await?;
        response.errors.first().map(refused).map_or(Ok(response), Err)
    }
}
