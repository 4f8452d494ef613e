//! Servers of one LDAP directory, with failover: all have the same entries.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::time::timeout;

use super::super::{Connector, ExternalError, TlsTrust};
use super::settings::Server;
use super::{Connection, LdapConfig};

/// Servers of one directory.
pub struct Servers {
    servers: Vec<Server>,
    /// Index of the last server that responded: the next connection tries it first.
    last_good: AtomicUsize,
    starts_tls: bool,
    trust: TlsTrust,
    /// Timeout for each server.
    patience: Duration,
    connector: Arc<dyn Connector>,
}

impl Servers {
    /// Creates the list without connecting.
    ///
    /// # Errors
    /// If [`LdapConfig::check`] fails.
    pub fn new(settings: &LdapConfig, connector: Arc<dyn Connector>) -> Result<Self, String> {
        Ok(Self {
            servers: settings.servers()?,
            last_good: AtomicUsize::new(0),
            starts_tls: settings.starttls,
            trust: settings.trust()?,
            patience: Duration::from_secs(settings.connection_timeout),
            connector,
        })
    }

    /// Connects to the first server that responds.
    ///
    /// # Errors
    /// If no server responds, with the error of each.
    pub async fn connect(&self) -> Result<Connection, ExternalError> {
        let (first, mut reasons) = (self.last_good.load(Ordering::Relaxed), Vec::new());
        for at in (first..self.servers.len()).chain(0..first) {
            let server = &self.servers[at];
            match timeout(self.patience, self.connect_to(server)).await {
                Ok(Ok(connection)) => {
                    self.last_good.store(at, Ordering::Relaxed);
                    return Ok(connection);
                }
                Ok(Err(error)) => reasons.push(error.0),
                Err(_) => {
                    reasons.push(format!("{}:{}: no connection within {} seconds", server.host, server.port, self.patience.as_secs()))
                }
            }
        }
        Err(ExternalError::new(reasons.join("; ")))
    }

    async fn connect_to(&self, server: &Server) -> Result<Connection, ExternalError> {
        let mut stream = self.connector.connect(&server.host, server.port).await?;
        if !server.is_tls && !self.starts_tls {
            return Ok(Connection::new(stream));
        }
        if !server.is_tls {
            stream = Connection::new(stream).start_tls().await?;
        }
        Ok(Connection::new(self.connector.secure(stream, &server.host, &self.trust).await?))
    }
}
