//! One open connection to a MySQL server.

use std::sync::Arc;

use mysql_common::constants::{CapabilityFlags, StatusFlags};
use mysql_common::io::ParseBuf;
use mysql_common::packets::{CommonOkPacket, HandshakePacket, OkPacketDeserializer, OldEofPacket, SslRequest};

use super::super::plugin::{DatabaseError, broken};
use super::super::pool;
use super::login::{self, Login};
use super::settings::{Settings, Tls};
use super::wire::{PACKET_BYTES_MAX, Wire, parse, refusal};
use coffer_sdk::external::Connector;

/// Capabilities of the client. With multiple statements, the server splits a text.
const ABLE: CapabilityFlags = CapabilityFlags::CLIENT_PROTOCOL_41
    .union(CapabilityFlags::CLIENT_LONG_PASSWORD)
    .union(CapabilityFlags::CLIENT_TRANSACTIONS)
    .union(CapabilityFlags::CLIENT_SECURE_CONNECTION)
    .union(CapabilityFlags::CLIENT_PLUGIN_AUTH)
    .union(CapabilityFlags::CLIENT_MULTI_STATEMENTS)
    .union(CapabilityFlags::CLIENT_MULTI_RESULTS);
/// utf8mb4_general_ci, which all servers know.
const COLLATION: u8 = 45;
/// The command that is followed by statements.
const QUERY: u8 = 3;
/// Most rows of one result that are stored.
const ROWS_MAX: usize = 1000;
/// UTC, and lock timeouts below the client's time limit: the server does not notice that the client has cancelled, and would still create
/// the user.
const SET_UP: &str = "SET time_zone = '+00:00', lock_wait_timeout = 5, innodb_lock_wait_timeout = 5";

pub(super) struct Session(Wire);

impl pool::Session for Session {
    type Settings = Settings;

    async fn open(settings: &Settings, connector: &Arc<dyn Connector>) -> Result<Self, DatabaseError> {
        let mut reason = broken("there is no password");
        for password in &settings.passwords {
            reason = match log_in(settings, password.expose(), connector).await {
                Ok(session) => return Ok(session),
                // The other password may be valid.
                Err(DatabaseError::Refused(text)) => broken(format!("{}:{}: {text}", settings.host, settings.port)),
                Err(error) => return Err(error),
            };
        }
        Err(reason)
    }

    async fn begin(&mut self) -> Result<(), DatabaseError> {
        self.rows("START TRANSACTION").await.map(drop)
    }

    async fn commit(&mut self) -> Result<(), DatabaseError> {
        self.rows("COMMIT").await.map(drop)
    }
}

async fn log_in(settings: &Settings, password: &str, connector: &Arc<dyn Connector>) -> Result<Session, DatabaseError> {
    let mut wire = Wire::new(connector.connect(&settings.host, settings.port).await.map_err(broken)?);
    let greeting = wire.receive().await?;
    if greeting.first() == Some(&0xff) {
        return Err(refusal(&greeting, CapabilityFlags::empty()));
    }
    let greeting: HandshakePacket<'_> = parse(&greeting, ())?;
    let mut able = ABLE & greeting.capabilities();
    let has_tls = greeting.capabilities().contains(CapabilityFlags::CLIENT_SSL);
    let is_secure = match settings.tls {
        Tls::Never => false,
        Tls::IfOffered => has_tls,
        Tls::Always if has_tls => true,
        Tls::Always => return Err(broken(format!("{}:{} offers no TLS", settings.host, settings.port))),
    };
    if is_secure {
        able |= CapabilityFlags::CLIENT_SSL;
        wire.send_made(&SslRequest::new(able, PACKET_BYTES_MAX as u32, COLLATION)).await?;
        wire.secure(connector, &settings.host, &settings.trust).await?;
    }
    let database = settings.database.as_deref();
    let login = Login { username: &settings.username, password, database, is_secure, nonce: greeting.nonce() };
    login::run(&mut wire, &greeting, able, login).await?;
    let mut session = Session(wire);
    session.rows(SET_UP).await?;
    Ok(session)
}

impl Session {
    /// Runs statements and returns the first column of their results. After an error, the rest is not run.
    pub(super) async fn rows(&mut self, sql: &str) -> Result<Vec<String>, DatabaseError> {
        self.0.command(&[&[QUERY], sql.as_bytes()].concat()).await?;
        let mut rows = Vec::new();
        loop {
            let packet = self.0.receive().await?;
            let status = match packet.first() {
                Some(0x00) => parse::<OkPacketDeserializer<'_, CommonOkPacket>>(&packet, ABLE)?.into_inner().status_flags(),
                Some(0xff) => return Err(refusal(&packet, ABLE)),
                // A request for a local file, which this client does not offer.
                Some(0xfb) | None => return Err(broken("the server sends an invalid response")),
                Some(_) => {
                    self.until_end(|_| ()).await?;
                    self.until_end(|row| {
                        let first = ParseBuf(row).checked_eat_lenenc_str().unwrap_or_default();
                        if rows.len() < ROWS_MAX {
                            rows.push(String::from_utf8_lossy(first).into_owned());
                        }
                    })
                    .await?
                }
            };
            if !status.contains(StatusFlags::SERVER_MORE_RESULTS_EXISTS) {
                return Ok(rows);
            }
        }
    }

    /// Passes on packets until the end of a list.
    async fn until_end(&mut self, mut take: impl FnMut(&[u8]) + Send) -> Result<StatusFlags, DatabaseError> {
        loop {
            let packet = self.0.receive().await?;
            match packet.first() {
                Some(0xfe) if packet.len() < 9 => {
                    return Ok(parse::<OkPacketDeserializer<'_, OldEofPacket>>(&packet, ABLE)?.into_inner().status_flags());
                }
                Some(0xff) => return Err(refusal(&packet, ABLE)),
                _ => take(&packet),
            }
        }
    }
}
