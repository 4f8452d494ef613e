//! A MongoDB server, and a small client for it: the package has none.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::ops::{Deref, DerefMut};

use bson::spec::BinarySubtype;
use bson::{Binary, Document, doc};
use rsasl::config::SASLConfig;
use rsasl::mechname::Mechname;
use rsasl::prelude::{SASLClient, State};

use super::{Running, command, folder, require_programs};

pub struct MongoDb {
    running: Running,
}

/// A connection to the server.
pub struct Client(TcpStream);

impl Client {
    pub fn connect(port: u16) -> Result<Self, String> {
        TcpStream::connect(("127.0.0.1", port)).map(Self).map_err(|error| error.to_string())
    }

    /// Runs a command. Returns the response, or the error.
    pub fn call(&mut self, database: &str, mut command: Document) -> Result<Document, String> {
        command.insert("$db", database);
        let document = command.to_vec().unwrap();
        let numbers = [21 + i32::try_from(document.len()).unwrap(), 0, 0, 2013, 0];
        let mut message: Vec<u8> = numbers.iter().flat_map(|number| number.to_le_bytes()).collect();
        message.push(0);
        message.extend(document);
        let mut header = [0; 21];
        let received = self.0.write_all(&message).and_then(|()| self.0.read_exact(&mut header));
        received.map_err(|error| error.to_string())?;
        let response = Document::from_reader(&mut self.0).unwrap();
        if response.get_f64("ok").is_ok_and(|ok| ok == 1.0) { Ok(response) } else { Err(response.get_str("errmsg").unwrap().to_owned()) }
    }

    fn log_in(&mut self, username: &str, password: &str) -> Result<(), String> {
        let config = SASLConfig::with_credentials(None, username.to_owned(), password.to_owned()).unwrap();
        let mut client = SASLClient::new(config).start_suggested(&[Mechname::parse(b"SCRAM-SHA-256").unwrap()]).unwrap();
        let (mut challenge, mut command) =
            (None, doc! { "saslStart": 1, "mechanism": "SCRAM-SHA-256", "options": { "skipEmptyExchange": true } });
        loop {
            let mut payload = Vec::new();
            if let State::Finished(_) = client.step(challenge.as_deref(), &mut payload).unwrap() {
                return Ok(());
            }
            command.insert("payload", Binary { subtype: BinarySubtype::Generic, bytes: payload });
            let response = self.call("admin", command)?;
            challenge = Some(response.get_binary_generic("payload").unwrap().clone());
            command = doc! { "saslContinue": 1, "conversationId": response.get_i32("conversationId").unwrap() };
        }
    }
}

impl MongoDb {
    /// Starts a server with more options.
    pub fn start(options: &[String]) -> Self {
        let [server] = require_programs("mongodb", ["mongod"]);
        let options = options.to_vec();
        let start = move |folder: &std::path::Path, port: u16| {
            let mut server = command(&server, folder);
            server.args(["--dbpath", ".", "--bind_ip", "127.0.0.1", "--nounixsocket", "--port", &port.to_string()]);
            server.args(["--wiredTigerCacheSizeGB", "0.25", "--setParameter", "diagnosticDataCollectionEnabled=false"]).args(&options);
            server
        };
        let is_ready =
            |running: &Running| Client::connect(running.port).is_ok_and(|mut client| client.call("admin", doc! { "hello": 1 }).is_ok());
        Self { running: Running::serve(folder(), start, is_ready) }
    }

    /// Creates the user that Coffer logs in with. Without any user, the server accepts that from its own host.
    pub fn create_manager(&self) {
        let roles = ["userAdminAnyDatabase", "readWriteAnyDatabase"];
        Client::connect(self.port).unwrap().call("admin", doc! { "createUser": "manager", "pwd": "first", "roles": &roles[..] }).unwrap();
    }

    /// Logs in as a user of the database `admin`. Returns the connection, or the error.
    pub fn log_in(&self, username: &str, password: &str) -> Result<Client, String> {
        let mut client = Client::connect(self.port)?;
        client.log_in(username, password).map(|()| client)
    }
}

impl Deref for MongoDb {
    type Target = Running;
    fn deref(&self) -> &Running {
        &self.running
    }
}

impl DerefMut for MongoDb {
    fn deref_mut(&mut self) -> &mut Running {
        &mut self.running
    }
}
