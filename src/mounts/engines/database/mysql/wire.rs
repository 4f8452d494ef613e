//! Packets of the MySQL protocol over a stream.
//!
//! Not here: their content (`login`, `session`).

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use mysql_common::constants::CapabilityFlags;
use mysql_common::io::ParseBuf;
use mysql_common::packets::ErrPacket;
use mysql_common::proto::codec::PacketCodec;
use mysql_common::proto::{MyDeserialize, MySerialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt, empty};
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::super::plugin::{DatabaseError, broken};
use coffer_sdk::external::{ConnectionStream, Connector, TlsTrust};

/// Largest packet, in bytes. Results here have a few rows.
pub(super) const PACKET_BYTES_MAX: usize = 1024 * 1024;
/// Error code of a syntax error, whose text quotes the statement and so may contain a password.
const SYNTAX_ERROR: u16 = 1064;
/// Time limit for closing a connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The packet that closes a connection.
const QUIT: &[u8] = &[1, 0, 0, 0, 1];

pub(super) struct Wire {
    stream: Box<dyn ConnectionStream>,
    codec: PacketCodec,
    received: BytesMut,
}

/// Parses a packet.
pub(super) fn parse<'p, T: MyDeserialize<'p>>(packet: &'p [u8], context: T::Ctx) -> Result<T, DatabaseError> {
    ParseBuf(packet).parse(context).map_err(|_| broken("the server sends an invalid packet: is it MySQL?"))
}

/// Converts an error packet.
pub(super) fn refusal(packet: &[u8], able: CapabilityFlags) -> DatabaseError {
    let message = match parse::<ErrPacket<'_>>(packet, able) {
        Ok(ErrPacket::Error(message)) => message,
        Ok(ErrPacket::Progress(_)) => return broken("the server sends an unexpected progress report"),
        Err(error) => return error,
    };
    let (code, text) = (message.error_code(), message.message_str());
    if code != SYNTAX_ERROR {
        return DatabaseError::Refused(format!("{text} [{code}]"));
    }
    let line = text.rsplit_once(" at line ").map(|(_, line)| format!(" in line {line} of a statement"));
    DatabaseError::Refused(format!("syntax error{} [{code}]", line.unwrap_or_default()))
}

impl Wire {
    pub(super) fn new(stream: Box<dyn ConnectionStream>) -> Self {
        let mut codec = PacketCodec::default();
        codec.max_allowed_packet = PACKET_BYTES_MAX;
        Self { stream, codec, received: BytesMut::new() }
    }

    /// Starts TLS.
    pub(super) async fn secure(&mut self, connector: &Arc<dyn Connector>, host: &str, trust: &TlsTrust) -> Result<(), DatabaseError> {
        if !self.received.is_empty() {
            return Err(broken("the server has sent data before TLS"));
        }
        let plain = std::mem::replace(&mut self.stream, Box::new(empty()));
        self.stream = connector.secure(plain, host, trust).await.map_err(broken)?;
        Ok(())
    }

    /// Sends the next packet of a command.
    pub(super) async fn send(&mut self, packet: &[u8]) -> Result<(), DatabaseError> {
        let mut bytes = BytesMut::new();
        self.codec.encode(&mut &*packet, &mut bytes).map_err(broken)?;
        self.stream.write_all(&bytes).await.map_err(broken)?;
        self.stream.flush().await.map_err(broken)
    }

    /// Serializes and sends the next packet.
    pub(super) async fn send_made(&mut self, packet: &impl MySerialize) -> Result<(), DatabaseError> {
        let mut bytes = Vec::new();
        packet.serialize(&mut bytes);
        self.send(&bytes).await
    }

    /// Sends the first packet of a command.
    pub(super) async fn command(&mut self, packet: &[u8]) -> Result<(), DatabaseError> {
        self.codec.reset_seq_id();
        self.send(packet).await
    }

    /// Receives the next packet.
    pub(super) async fn receive(&mut self) -> Result<Vec<u8>, DatabaseError> {
        let mut packet = Vec::new();
        while !self.codec.decode(&mut self.received, &mut packet).map_err(broken)? {
            if self.stream.read_buf(&mut self.received).await.map_err(broken)? == 0 {
                return Err(broken("the server has closed the connection"));
            }
        }
        Ok(packet)
    }
}

/// Closes the connection properly: servers log a warning otherwise.
impl Drop for Wire {
    fn drop(&mut self) {
        let mut stream = std::mem::replace(&mut self.stream, Box::new(empty()));
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(timeout(CLOSE_TIMEOUT, async move {
                let _ = stream.write_all(QUIT).await;
                let _ = stream.shutdown().await;
            }));
        }
    }
}
