//! An open connection to a Cassandra node, and version 4 of its native protocol. Rows of results are ignored.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, BufMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::super::plugin::{DatabaseError, broken};
use super::super::pool;
use super::settings::Settings;
use coffer_sdk::external::{ConnectionStream, Connector};

/// Longest response, in bytes.
const RESPONSE_BYTES_MAX: u32 = 1024 * 1024;
const VERSION: u8 = 4;
/// Consistency level of a query that one node answers.
const ONE: u16 = 1;
/// Bit of the version in responses.
const RESPONSE: u8 = 0x80;
/// Flag of a response whose body begins with warnings.
const HAS_WARNINGS: u8 = 0x08;

// Opcodes.
const ERROR: u8 = 0x00;
const STARTUP: u8 = 0x01;
const READY: u8 = 0x02;
const AUTHENTICATE: u8 = 0x03;
const OPTIONS: u8 = 0x05;
const SUPPORTED: u8 = 0x06;
const QUERY: u8 = 0x07;
const RESULT: u8 = 0x08;
const AUTH_RESPONSE: u8 = 0x0F;
const AUTH_SUCCESS: u8 = 0x10;

/// Error codes of a cluster that is unavailable, overloaded, bootstrapping or slow.
const TRANSIENT: Range<u32> = 0x1000..0x2000;

pub(super) struct Session {
    stream: Box<dyn ConnectionStream>,
    consistency: u16,
}

fn malformed() -> DatabaseError {
    broken("the server sends an invalid response: is it Cassandra 2.2 or later, and does it expect TLS?")
}

/// Encodes bytes with their length.
fn long_bytes(bytes: &[u8]) -> Result<Vec<u8>, DatabaseError> {
    Ok([&u32::try_from(bytes.len()).map_err(broken)?.to_be_bytes(), bytes].concat())
}

fn read_string(body: &mut &[u8]) -> Option<String> {
    let length = body.try_get_u16().ok()?;
    Some(String::from_utf8_lossy(body.split_off(..usize::from(length))?).into_owned())
}

fn read_error(flags: u8, mut body: &[u8]) -> Option<DatabaseError> {
    if flags & HAS_WARNINGS != 0 {
        for _ in 0..body.try_get_u16().ok()? {
            read_string(&mut body)?;
        }
    }
    let (code, text) = (body.try_get_u32().ok()?, read_string(&mut body)?);
    Some(match code {
        // The text of a syntax error quotes parts of the statement, which may be parts of a password.
        0x2000 => DatabaseError::Refused(format!("syntax error in {}", text.split(' ').take(2).collect::<Vec<_>>().join(" "))),
        _ if TRANSIENT.contains(&code) => DatabaseError::Unreachable(text),
        _ => DatabaseError::Refused(text),
    })
}

impl pool::Session for Session {
    type Settings = Settings;

    async fn open(settings: &Settings, connector: &Arc<dyn Connector>) -> Result<Self, DatabaseError> {
        let mut reason = String::new();
        for (host, port) in &settings.servers {
            for password in &settings.passwords {
                let login = timeout(settings.connect_timeout, Self::log_in(settings, connector.as_ref(), (host, *port), password.expose()));
                match login.await.unwrap_or_else(|_| Err(broken(format!("{host}:{port}: no response within connect_timeout")))) {
                    Ok(session) => return Ok(session),
                    // The other password may be valid.
                    Err(DatabaseError::Refused(text)) => reason = format!("{host}:{port}: {text}"),
                    Err(error) => {
                        reason = error.to_string();
                        break;
                    }
                }
            }
        }
        Err(broken(reason))
    }

    async fn begin(&mut self) -> Result<(), DatabaseError> {
        self.request(OPTIONS, &[], &[SUPPORTED]).await.map(drop)
    }

    async fn commit(&mut self) -> Result<(), DatabaseError> {
        Ok(())
    }
}

impl Session {
    async fn log_in(
        settings: &Settings,
        connector: &dyn Connector,
        (host, port): (&str, u16),
        password: &str,
    ) -> Result<Self, DatabaseError> {
        let mut stream = connector.connect(host, port).await.map_err(broken)?;
        if let Some(trust) = &settings.trust {
            stream = connector.secure(stream, host, trust).await.map_err(broken)?;
        }
        let mut session = Self { stream, consistency: settings.consistency };
        // A map with one entry.
        if session.request(STARTUP, b"\0\x01\0\x0bCQL_VERSION\0\x053.0.0", &[READY, AUTHENTICATE]).await?.0 == AUTHENTICATE {
            // SASL PLAIN (RFC 4616).
            let token = long_bytes(format!("\0{}\0{password}", settings.username).as_bytes())?;
            session.request(AUTH_RESPONSE, &token, &[AUTH_SUCCESS]).await?;
        }
        if !settings.datacenter.is_empty() {
            // The only value of the only row ends the response.
            let response = session.select("SELECT data_center FROM system.local", ONE).await?;
            if !response.ends_with(&long_bytes(settings.datacenter.as_bytes())?) {
                return Err(broken(format!("{host}:{port} is not in the local_datacenter {:?}", settings.datacenter)));
            }
        }
        Ok(session)
    }

    /// Runs one statement.
    pub(super) async fn query(&mut self, statement: &str) -> Result<(), DatabaseError> {
        self.select(statement, self.consistency).await.map(drop)
    }

    /// Runs one statement and returns the body of the response.
    async fn select(&mut self, statement: &str, consistency: u16) -> Result<Vec<u8>, DatabaseError> {
        let mut body = long_bytes(statement.as_bytes())?;
        body.put_u16(consistency);
        // Flags: there are no values.
        body.put_u8(0);
        self.request(QUERY, &body, &[RESULT]).await.map(|(_, body)| body)
    }

    /// Sends a frame and returns opcode and body of the response. The opcode must be one of the `expected`.
    async fn request(&mut self, opcode: u8, body: &[u8], expected: &[u8]) -> Result<(u8, Vec<u8>), DatabaseError> {
        // No flags, and stream 0: there is one request at a time.
        let frame = [&[VERSION, 0, 0, 0, opcode][..], &long_bytes(body)?].concat();
        self.stream.write_all(&frame).await.map_err(broken)?;
        self.stream.flush().await.map_err(broken)?;

        let mut header = [0; 9];
        self.stream.read_exact(&mut header).await.map_err(broken)?;
        let [version, flags, _, _, opcode, length @ ..] = header;
        let length = u32::from_be_bytes(length);
        if version != RESPONSE | VERSION || length > RESPONSE_BYTES_MAX {
            return Err(malformed());
        }
        let mut body = vec![0; length as usize];
        self.stream.read_exact(&mut body).await.map_err(broken)?;
        match opcode {
            ERROR => Err(read_error(flags, &body).unwrap_or_else(malformed)),
            _ if expected.contains(&opcode) => Ok((opcode, body)),
            _ => Err(malformed()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the frame of a query, and its result with this response.
    async fn exchange(response: &[u8]) -> (String, Result<(), DatabaseError>) {
        let (ours, mut theirs) = tokio::io::duplex(4096);
        theirs.write_all(response).await.unwrap();
        theirs.shutdown().await.unwrap();
        let result = Session { stream: Box::new(ours), consistency: 4 }.query("LIST ROLES").await;
        let mut request = Vec::new();
        theirs.read_to_end(&mut request).await.unwrap();
        (hex::encode(request), result)
    }

    #[tokio::test]
    async fn a_query_is_encoded_as_by_the_python_driver() {
        let expected = "0400000007000000110000000a4c49535420524f4c4553000400".to_owned();
        assert_eq!(exchange(b"\x84\0\0\0\x08\0\0\0\x04\0\0\0\x01").await, (expected, Ok(())));
    }

    #[tokio::test]
    async fn errors_follow_warnings_and_invalid_responses_are_rejected() {
        let warned = b"\x84\x08\0\0\0\0\0\0\x0d\0\x01\0\x01w\0\0\x22\0\0\x02no";
        assert_eq!(exchange(warned).await.1, Err(DatabaseError::Refused("no".to_owned())));
        for response in
            [&b"HTTP/1.1 400 Bad"[..], b"\x84\0\0\0\x08\xff\0\0\0", b"\x84\0\0\0\x02\0\0\0\0", b"\x84\0\0\0\0\0\0\0\x06\0\0\x22\0\0\x09"]
        {
            assert_eq!(exchange(response).await.1, Err(malformed()), "{response:?}");
        }
        assert!(matches!(exchange(&warned[..12]).await.1, Err(DatabaseError::Unreachable(_))));
    }
}
