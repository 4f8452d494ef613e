//! Stand-in for SQL Server: the protocol with TLS, logins and transactions. It recognizes statements, but has no SQL parser.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Buf;
use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio::io::AsyncWriteExt;
use tokio_rustls::TlsAcceptor;

use super::super::mssql::handshake::HandshakeStream;
use super::super::mssql::wire::{self, ENCRYPT_NOT_SUPPORTED, ENCRYPT_ON, LOGIN, PRELOGIN, RESET_CONNECTION, SQL_BATCH, utf16};
use super::super::statement;
use super::mssql_rows::result_set;
use coffer_sdk::external::ConnectionStream;

const PROCEDURE_CALL: u8 = 3;
const RESPONSE: u8 = 4;
const TRANSACTION_REQUEST: u8 = 14;
const TRANSACTION: [u8; 8] = [1, 2, 3, 4, 5, 6, 7, 8];

#[derive(Default)]
pub struct SqlServer {
    /// Passwords by name.
    pub logins: Mutex<BTreeMap<String, String>>,
    /// Users of databases.
    pub users: Mutex<BTreeSet<String>>,
    /// Login with a session that cannot be closed.
    pub connected: Mutex<Option<String>>,
    /// User that owns a schema.
    pub owner: Mutex<Option<String>>,
    /// Statements that change something, each after the name of its database.
    pub log: Mutex<Vec<String>>,
    pub tls: Option<TlsAcceptor>,
    /// Server and port that logins are redirected to.
    pub route: Option<(&'static str, u16)>,
}

/// Returns TLS for `db.example`, and its certificate.
pub fn tls() -> (TlsAcceptor, CertificateDer<'static>) {
    let identity = rcgen::generate_simple_self_signed(["db.example".to_owned()]).unwrap();
    let (certificate, key) = (identity.cert.der().clone(), PrivateKeyDer::Pkcs8(identity.signing_key.serialize_der().into()));
    let config = ServerConfig::builder_with_provider(default_provider().into()).with_protocol_versions(&[&rustls::version::TLS12]).unwrap();
    (Arc::new(config.with_no_client_auth().with_single_cert(vec![certificate.clone()], key).unwrap()).into(), certificate)
}

/// Encodes bytes with their number, divided by `unit`.
fn counted(bytes: &[u8], unit: usize) -> Vec<u8> {
    [&u16::try_from(bytes.len() / unit).unwrap().to_le_bytes(), bytes].concat()
}

fn token(kind: u8, parts: &[&[u8]]) -> Vec<u8> {
    [vec![kind], counted(&parts.concat(), 1)].concat()
}

/// Encodes an error, or with the number 0 the output of `PRINT`.
fn message(number: u32, text: &str) -> Vec<u8> {
    let (kind, severity) = if number == 0 { (0xAB, 0) } else { (0xAA, 16) };
    token(kind, &[&number.to_le_bytes(), &[1, severity], &counted(&utf16(text), 2), &[0, 0, 1, 0, 0, 0]])
}

async fn send(stream: &mut Box<dyn ConnectionStream>, message: &[u8]) {
    stream.write_all(&wire::packets(RESPONSE, 0, message)).await.unwrap();
    stream.flush().await.unwrap();
}

/// Ends the response to a statement with `DONE`.
fn done(tokens: Vec<u8>, has_more: bool) -> Vec<u8> {
    let status = u8::from(has_more) | if tokens.first() == Some(&0xAA) { 2 } else { 0 };
    [tokens, vec![0xFD, status], vec![0; 11]].concat()
}

/// Returns name, password and database of a login.
fn credentials(login: &[u8]) -> [String; 3] {
    assert_eq!(((&login[..]).get_u32_le() as usize, &login[4..8]), (login.len(), &[4, 0, 0, 0x74][..]));
    [40, 44, 68].map(|position| {
        let (offset, units) = (usize::from((&login[position..]).get_u16_le()), usize::from((&login[position + 2..]).get_u16_le()));
        let plain = |byte: &u8| if position == 44 { (byte ^ 0xA5).rotate_right(4) } else { *byte };
        wire::read_utf16(&mut &login[offset..].iter().map(plain).collect::<Vec<_>>()[..], units).unwrap()
    })
}

impl SqlServer {
    /// Creates a server with the logins `manager` and `legacy`.
    pub fn new() -> Self {
        let logins = Mutex::new(["manager", "legacy"].map(|name| (name.to_owned(), "first".to_owned())).into());
        Self { logins, users: Mutex::new(["legacy".to_owned()].into()), ..Self::default() }
    }

    /// Serves one connection, until the client closes it.
    pub async fn serve(self: Arc<Self>, mut stream: Box<dyn ConnectionStream>) -> Option<()> {
        let ([PRELOGIN, ..], prelogin) = wire::read_message(&mut stream).await.ok()? else { panic!("expected a prelogin") };
        let tls = self.tls.as_ref().filter(|_| wire::encryption_of(&prelogin) == Some(ENCRYPT_ON));
        send(&mut stream, &wire::prelogin(if tls.is_some() { ENCRYPT_ON } else { ENCRYPT_NOT_SUPPORTED })).await;
        if let Some(tls) = tls {
            let (framed, handshake) = HandshakeStream::new(stream);
            stream = Box::new(tls.accept(framed).await.ok()?);
            handshake.finish();
        }
        let ([LOGIN, ..], login) = wire::read_message(&mut stream).await.ok()? else { panic!("expected a login") };
        let [name, password, default_database] = credentials(&login);
        if self.logins.lock().get(&name) != Some(&password) {
            send(&mut stream, &done(message(18_456, &format!("Login failed for user '{name}'.")), false)).await;
            return None;
        }
        let mut tokens = token(0xAD, &[&[1, 0x74, 0, 0, 4, 3], &utf16("SQL"), &[16, 0, 0, 0]]);
        if let Some((server, port)) = self.route {
            tokens.extend(token(
                0xE3,
                &[&[20], &counted(&[&[0][..], &port.to_le_bytes(), &counted(&utf16(server), 2)].concat(), 1), &[0, 0]],
            ));
        }
        send(&mut stream, &done(tokens, false)).await;
        let (mut database, mut transaction) = (default_database.clone(), None);
        while self.route.is_none() {
            let ([kind, status, ..], batch) = wire::read_message(&mut stream).await.ok()?;
            if status & RESET_CONNECTION != 0 {
                database.clone_from(&default_database);
            }
            let descriptor = if transaction.is_some() { TRANSACTION } else { [0; 8] };
            assert_eq!(batch[..22], [&[22, 0, 0, 0, 18, 0, 0, 0, 2, 0][..], &descriptor, &[1, 0, 0, 0]].concat());
            let sql = match (kind, batch[22]) {
                (SQL_BATCH, _) => wire::read_utf16(&mut &batch[22..], batch.len() / 2 - 11).unwrap(),
                (TRANSACTION_REQUEST, 5) => "BEGIN TRANSACTION".to_owned(),
                (TRANSACTION_REQUEST, 7) => "COMMIT TRANSACTION".to_owned(),
                // Only Vault sends queries with parameters. They return no rows.
                (PROCEDURE_CALL, _) => "SET NOCOUNT ON".to_owned(),
                other => panic!("unexpected request {other:?}"),
            };
            let statements = if sql.starts_with("DECLARE @sql") { vec![sql] } else { statement::split(&[sql]) };
            // A variable ends with its batch. An error ends only its statement.
            let is_declared = statements.iter().any(|one| one.starts_with("DECLARE @k"));
            let respond = |(index, one): (usize, &String)| match one.as_str() {
                "EXEC (@k)" if !is_declared => done(message(137, "Must declare the scalar variable \"@k\"."), false),
                one => done(self.execute(one, &mut database, &mut transaction), index + 1 < statements.len()),
            };
            let response: Vec<u8> = statements.iter().enumerate().flat_map(respond).collect();
            send(&mut stream, &response).await;
        }
        None
    }

    /// `transaction`: the logins with the changes of the open transaction.
    fn execute(&self, sql: &str, database: &mut String, transaction: &mut Option<BTreeMap<String, String>>) -> Vec<u8> {
        let mut committed = self.logins.lock();
        let logins = transaction.as_mut().unwrap_or(&mut committed);
        let mut users = self.users.lock();
        let is = |slot: &Mutex<Option<String>>, name: &str| slot.lock().as_deref() == Some(name);
        match sql.split(['\'', '[', ']']).map(str::trim).collect::<Vec<_>>()[..] {
            ["SET NOCOUNT ON" | "EXEC (@k)"] | ["DECLARE @k nvarchar(max) = N", ..] => return Vec::new(),
            ["BEGIN TRANSACTION"] => {
                *transaction = Some(committed.clone());
                return token(0xE3, &[&[8, 8], &TRANSACTION, &[0]]);
            }
            ["COMMIT TRANSACTION"] => {
                *committed = transaction.take().unwrap();
                return token(0xE3, &[&[9, 0, 8], &TRANSACTION]);
            }
            [find, name, ") PRINT", text, ""] if find.starts_with("IF EXISTS") => {
                let exists = if find.contains("database_principals") { users.contains(name) } else { logins.contains_key(name) };
                return if exists { message(0, text) } else { Vec::new() };
            }
            ["select 1" | "SELECT * FROM samples"] => return result_set(),
            ["USE", name, ""] => name.clone_into(database),
            ["CREATE LOGIN", name, ..] if logins.contains_key(name) => return message(15_025, "The server principal already exists."),
            ["CREATE USER", name, "WITH PASSWORD =" | "FOR LOGIN", ..] => _ = users.insert(name.to_owned()),
            ["CREATE LOGIN" | "ALTER LOGIN", name, "WITH PASSWORD =", password, ""] => {
                logins.insert(name.to_owned(), password.to_owned());
            }
            ["DROP LOGIN", name, ""] if is(&self.connected, name) => return message(15_434, "The user is currently logged in."),
            ["DROP USER", name, ""] if is(&self.owner, name) => return message(15_138, "The principal owns a schema."),
            ["DROP LOGIN", name, ""] if logins.remove(name).is_none() => return message(15_151, "The login does not exist."),
            ["DROP USER", name, ""] if !users.remove(name) => return message(15_151, "The user does not exist."),
            ["DECLARE @sql nvarchar(max) = N", ..] => users.retain(|name| !sql.contains(&format!("DROP USER [{name}]"))),
            ["DROP LOGIN" | "DROP USER" | "CREATE USER" | "ALTER LOGIN" | "ALTER USER", ..] => {}
            _ => return message(102, &format!("Incorrect syntax near '{}'.", &sql[..5])),
        }
        self.log.lock().push(format!("{database}: {sql}"));
        Vec::new()
    }
}
