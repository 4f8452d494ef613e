//! An open connection to a MongoDB server, and its protocol: one document for each command, and one for the response (`OP_MSG`).

use std::sync::Arc;

use bson::{Bson, Document, doc};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufStream};

use super::super::plugin::{DatabaseError, broken};
use super::super::pool;
use super::login;
use super::settings::Settings;
use coffer_sdk::external::{ConnectionStream, Connector};

/// Longest response, in bytes. Responses here describe a server or a few users.
const RESPONSE_BYTES_MAX: usize = 1024 * 1024;
/// Length of a message before its document: five numbers, and the kind of its only section.
const HEADER_BYTES: usize = 21;
/// Number of the protocol's message type.
const OP_MSG: i32 = 2013;
/// Most servers of a replica set to try.
const SERVERS_MAX: usize = 50;

pub(super) struct Session(BufStream<Box<dyn ConnectionStream>>);

impl pool::Session for Session {
    type Settings = Settings;

    /// Logs in to the primary. Other servers of a replica set name it.
    async fn open(settings: &Settings, connector: &Arc<dyn Connector>) -> Result<Self, DatabaseError> {
        let (mut servers, mut tried) = (settings.servers.clone(), 0);
        let mut reason = broken("connection_url names no server");
        while let Some((host, port)) = servers.get(tried).cloned() {
            tried += 1;
            let mut session = match connect(&host, port, settings, connector).await {
                Ok(session) => session,
                Err(error) => {
                    reason = error;
                    continue;
                }
            };
            match session.find_primary().await {
                Ok(None) => {
                    let at_server = |error| match error {
                        DatabaseError::Refused(text) => broken(format!("{host}:{port}: {text}")),
                        other => other,
                    };
                    return login::run(&mut session, settings).await.map(|()| session).map_err(at_server);
                }
                Ok(Some(primary)) => {
                    reason = broken(format!("{host}:{port} is not the primary of its replica set"));
                    let named = primary.rsplit_once(':').and_then(|(host, port)| Some((host.to_owned(), port.parse().ok()?)));
                    servers.extend(named.filter(|named| !servers.contains(named) && servers.len() < SERVERS_MAX));
                }
                Err(error) => reason = error,
            }
        }
        Err(reason)
    }

    /// Fails if the server is no longer the primary, so that the pool finds the next one.
    async fn begin(&mut self) -> Result<(), DatabaseError> {
        match self.find_primary().await? {
            None => Ok(()),
            Some(_) => Err(broken("the server is no longer the primary")),
        }
    }

    async fn commit(&mut self) -> Result<(), DatabaseError> {
        Ok(())
    }
}

async fn connect(host: &str, port: u16, settings: &Settings, connector: &Arc<dyn Connector>) -> Result<Session, DatabaseError> {
    let mut stream = connector.connect(host, port).await.map_err(broken)?;
    if let Some(trust) = &settings.trust {
        stream = connector.secure(stream, host, trust).await.map_err(broken)?;
    }
    Ok(Session(BufStream::new(stream)))
}

impl Session {
    /// Returns the address of the primary, which may be empty, or `None` if it is this server.
    async fn find_primary(&mut self) -> Result<Option<String>, DatabaseError> {
        let server = self.call("admin", doc! { "hello": 1 }).await?;
        let is_primary = server.get_bool("isWritablePrimary").unwrap_or(false);
        Ok((!is_primary).then(|| server.get_str("primary").unwrap_or_default().to_owned()))
    }

    /// Runs a command in a database and returns the response.
    pub(super) async fn call(&mut self, database: &str, mut command: Document) -> Result<Document, DatabaseError> {
        command.insert("$db", database);
        let document = command.to_vec().map_err(broken)?;
        let len = i32::try_from(HEADER_BYTES + document.len()).map_err(broken)?;
        // Length, request id, id of the request that this responds to, type, flags.
        for number in [len, 0, 0, OP_MSG, 0] {
            self.0.write_i32_le(number).await.map_err(broken)?;
        }
        self.0.write_u8(0).await.map_err(broken)?;
        self.0.write_all(&document).await.map_err(broken)?;
        self.0.flush().await.map_err(broken)?;

        let senseless = || broken("the server sends an invalid response: is it MongoDB?");
        let mut numbers = [0; 5];
        for number in &mut numbers {
            *number = self.0.read_i32_le().await.map_err(broken)?;
        }
        let [len, _, _, kind, _] = numbers;
        let len = usize::try_from(len).ok().filter(|len| (HEADER_BYTES..=RESPONSE_BYTES_MAX).contains(len)).ok_or_else(senseless)?;
        if (kind, self.0.read_u8().await.map_err(broken)?) != (OP_MSG, 0) {
            return Err(senseless());
        }
        let mut document = vec![0; len - HEADER_BYTES];
        self.0.read_exact(&mut document).await.map_err(broken)?;
        let response = Document::from_reader(document.as_slice()).map_err(|_| senseless())?;
        let is_done = [Some(&Bson::Double(1.0)), Some(&Bson::Int32(1))].contains(&response.get("ok"));
        // A change that has not reached a majority of the replica set can get lost.
        let error = if is_done { response.get_document("writeConcernError").ok() } else { Some(&response) };
        let Some(error) = error else { return Ok(response) };
        let (text, code) = (error.get_str("errmsg").unwrap_or("no reason given"), error.get_i32("code").unwrap_or_default());
        Err(DatabaseError::Refused(format!("{text} [{code}]")))
    }
}
