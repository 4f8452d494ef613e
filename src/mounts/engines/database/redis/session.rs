//! An open connection to a Redis server, and its protocol (RESP2).

use std::sync::Arc;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use super::super::plugin::{DatabaseError, broken};
use super::super::pool;
use super::settings::Settings;
use coffer_sdk::external::{ConnectionStream, Connector};

/// Longest response, in bytes. Responses here are a line, or the rules of one user.
const RESPONSE_BYTES_MAX: u64 = 1024 * 1024;

pub(super) struct Session(BufReader<Box<dyn ConnectionStream>>);

impl pool::Session for Session {
    type Settings = Settings;

    async fn open(settings: &Settings, connector: &Arc<dyn Connector>) -> Result<Self, DatabaseError> {
        let (host, port) = (&settings.host, settings.port);
        let mut stream = connector.connect(host, port).await.map_err(broken)?;
        if let Some(trust) = &settings.trust {
            stream = connector.secure(stream, host, trust).await.map_err(broken)?;
        }
        let mut session = Self(BufReader::new(stream));
        let mut reason = broken("there is no password");
        for password in &settings.passwords {
            reason = match session.call(&["AUTH", &settings.username, password.expose()]).await {
                Ok(_) => return Ok(session),
                // The other password may be valid.
                Err(DatabaseError::Refused(text)) => broken(format!("{host}:{port}: {text}")),
                Err(error) => return Err(error),
            };
        }
        Err(reason)
    }

    /// Any response shows that the connection is open: not every user may call PING.
    async fn begin(&mut self) -> Result<(), DatabaseError> {
        match self.call(&["PING"]).await {
            Err(error @ DatabaseError::Unreachable(_)) => Err(error),
            _ => Ok(()),
        }
    }

    async fn commit(&mut self) -> Result<(), DatabaseError> {
        Ok(())
    }
}

impl Session {
    /// Sends a command and returns the response. A list is returned as an empty text.
    pub(super) async fn call(&mut self, words: &[&str]) -> Result<Option<String>, DatabaseError> {
        let mut command = format!("*{}\r\n", words.len());
        for word in words {
            command += &format!("${}\r\n{word}\r\n", word.len());
        }
        self.0.write_all(command.as_bytes()).await.map_err(broken)?;
        self.0.flush().await.map_err(broken)?;

        let senseless = || broken("the server sends an invalid response: is it Redis?");
        let mut response = (&mut self.0).take(RESPONSE_BYTES_MAX);
        let (mut first, mut left) = (None, 1_u64);
        while left > 0 {
            left -= 1;
            let mut line = Vec::new();
            response.read_until(b'\n', &mut line).await.map_err(broken)?;
            if line.is_empty() {
                return Err(broken("the server has closed the connection"));
            }
            let line = String::from_utf8_lossy(&line);
            let (kind, text) = line.strip_suffix("\r\n").and_then(|line| line.split_at_checked(1)).ok_or_else(senseless)?;
            let len = || text.parse::<i64>().map(|len| u64::try_from(len).ok()).map_err(|_| senseless());
            let value = match kind {
                "+" | ":" => Some(text.to_owned()),
                "-" => return Err(DatabaseError::Refused(text.to_owned())),
                "$" => match len()? {
                    Some(len) => {
                        let mut bytes = Vec::new();
                        let read = (&mut response).take(len + 2).read_to_end(&mut bytes).await.map_err(broken)?;
                        if read as u64 != len + 2 {
                            return Err(senseless());
                        }
                        bytes.truncate(read - 2);
                        Some(String::from_utf8_lossy(&bytes).into_owned())
                    }
                    None => None,
                },
                "*" => len()?.map(|len| {
                    left = left.saturating_add(len);
                    String::new()
                }),
                _ => return Err(senseless()),
            };
            first.get_or_insert(value);
        }
        Ok(first.flatten())
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    async fn answered(response: &str) -> Result<Option<String>, DatabaseError> {
        let (ours, mut theirs) = tokio::io::duplex(4096);
        theirs.write_all(response.as_bytes()).await.unwrap();
        let mut session = Session(BufReader::new(Box::new(ours)));
        let answered = session.call(&["ACL", "GETUSER", "ä"]).await;
        let mut requested = vec![0; 64];
        let len = theirs.read(&mut requested).await.unwrap();
        assert_eq!(std::str::from_utf8(&requested[..len]).unwrap(), "*3\r\n$3\r\nACL\r\n$7\r\nGETUSER\r\n$2\r\nä\r\n");
        answered
    }

    #[tokio::test]
    async fn one_response_is_read_completely() {
        for (response, expected) in [
            ("+OK\r\n", Ok(Some("OK".to_owned()))),
            (":1\r\n", Ok(Some("1".to_owned()))),
            ("$5\r\na\r\nbc\r\n", Ok(Some("a\r\nbc".to_owned()))),
            ("$-1\r\n", Ok(None)),
            ("*-1\r\n", Ok(None)),
            ("*2\r\n$1\r\na\r\n*2\r\n*0\r\n:7\r\n", Ok(Some(String::new()))),
            ("-ERR no\r\n", Err(DatabaseError::Refused("ERR no".to_owned()))),
        ] {
            assert_eq!(answered(response).await, expected, "{response:?}");
        }
        for response in ["HTTP/1.1 400\r\n", "\r\n", "$x\r\n", "$9999999999\r\n", "*9999999999\r\n", "+no end"] {
            let (ours, mut theirs) = tokio::io::duplex(4096);
            theirs.write_all(response.as_bytes()).await.unwrap();
            theirs.shutdown().await.unwrap();
            let requested = Session(BufReader::new(Box::new(ours))).call(&["PING"]).await;
            assert!(matches!(requested, Err(DatabaseError::Unreachable(_))), "{response:?}: {requested:?}");
        }
    }
}
