//! Settings of a connection to MySQL.

use super::super::connection::ConnectionConfig;
use super::super::plugin::{DatabaseError, client_certificate};
use coffer_sdk::FieldData;
use coffer_sdk::external::TlsTrust;
use coffer_types::Secret;

const PORT: u16 = 3306;

pub(super) struct Settings {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) database: Option<String>,
    pub(super) username: String,
    /// Two during a rotation.
    pub(super) passwords: Vec<Secret<String>>,
    pub(super) tls: Tls,
    pub(super) trust: TlsTrust,
}

/// Use of TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tls {
    Never,
    IfOffered,
    Always,
}

fn wrong(text: impl Into<String>) -> DatabaseError {
    DatabaseError::Settings(text.into())
}

/// `connection_url`, as Go's driver reads it: `USER:PASSWORD@tcp(HOST:PORT)/DATABASE?tls=…`. User and password are still places for them.
#[derive(Debug, PartialEq, Eq)]
struct Address<'u> {
    username: &'u str,
    password: &'u str,
    host: &'u str,
    port: u16,
    database: &'u str,
    tls: Option<&'u str>,
}

impl<'u> Address<'u> {
    fn read(url: &'u str) -> Result<Self, DatabaseError> {
        let form = || wrong("connection_url must be {{username}}:{{password}}@tcp(HOST:PORT)/");
        let (before, after) = url.rsplit_once('/').ok_or_else(form)?;
        let (user, server) = before.rsplit_once('@').unwrap_or(("", before));
        let (username, password) = user.split_once(':').unwrap_or((user, ""));
        let server = match server.split_once('(') {
            Some(("tcp", address)) => address.strip_suffix(')').ok_or_else(form)?,
            Some(("unix", _)) => return Err(wrong("connection_url must name a host and a port: sockets in folders are not used")),
            None if server.is_empty() || server == "tcp" => "127.0.0.1",
            _ => return Err(form()),
        };
        let (host, port) = match server.rsplit_once(':') {
            Some((host, port)) if !port.ends_with(']') => (host, port.parse().map_err(|_| form())?),
            _ => (server, PORT),
        };
        let host = host.trim_start_matches('[').trim_end_matches(']');
        if host.is_empty() {
            return Err(wrong("connection_url names no host"));
        }
        let (database, parameters) = after.split_once('?').unwrap_or((after, ""));
        let tls = parameters.split('&').find_map(|parameter| parameter.strip_prefix("tls="));
        Ok(Self { username, password, host, port, database, tls })
    }
}

/// Reads when to use TLS, and which certificates to trust.
fn trust(details: &FieldData, requested: Option<&str>) -> Result<(Tls, TlsTrust), DatabaseError> {
    let text = |field: &str| details.text(field).map(Option::unwrap_or_default);
    let (authorities, name, client) = (text("tls_ca")?, text("tls_server_name")?, client_certificate(details)?);
    let is_configured = !authorities.is_empty() || client.is_some();
    let skips = details.flag("tls_skip_verify")?.unwrap_or(false);
    let (tls, insecure_skip_verify) = match requested {
        Some("false") if is_configured => {
            return Err(wrong("connection_url has tls=false, but tls_ca or a certificate is set: leave out one"));
        }
        Some("false") => (Tls::Never, true),
        Some("true") => (Tls::Always, skips),
        Some("skip-verify") => (Tls::Always, true),
        None | Some("preferred") if !is_configured => (Tls::IfOffered, true),
        None | Some("preferred") => (Tls::Always, skips),
        Some(other) => return Err(wrong(format!("connection_url has tls={other}, which must be true, false, skip-verify or preferred"))),
    };
    Ok((tls, TlsTrust { authorities, client_certificate: client, name, insecure_skip_verify, ..TlsTrust::default() }))
}

impl Settings {
    pub(super) fn read(connection: &ConnectionConfig) -> Result<Self, DatabaseError> {
        let details = connection.details();
        let url = details.text("connection_url")?.unwrap_or_default();
        if url.is_empty() {
            return Err(wrong("connection_url cannot be empty"));
        }
        let address = Address::read(&url)?;
        let username = address.username.replace("{{username}}", connection.text("username"));
        if username.is_empty() {
            return Err(wrong("connection_url names no user: it needs {{username}}"));
        }
        let known = [Some(connection.text("password")), connection.next_password.as_deref()].into_iter().flatten();
        let passwords = known.map(|password| Secret::new(address.password.replace("{{password}}", password))).collect();
        let (tls, trust) = trust(&details, address.tls)?;
        let database = Some(address.database).filter(|name| !name.is_empty()).map(str::to_owned);
        Ok(Self { host: address.host.to_owned(), port: address.port, database, username, passwords, tls, trust })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_as_go_writes_them() {
        let address = |host, port, database, tls| Address { username: "{{username}}", password: "{{password}}", host, port, database, tls };
        for (server, expected) in [
            ("tcp(db.example:3307)/shop?parseTime=true&tls=true", address("db.example", 3307, "shop", Some("true"))),
            ("tcp(db.example)/", address("db.example", PORT, "", None)),
            ("tcp([::1]:3307)/", address("::1", 3307, "", None)),
            ("tcp([::1])/", address("::1", PORT, "", None)),
            ("/shop", address("127.0.0.1", PORT, "shop", None)),
        ] {
            assert_eq!(Address::read(&format!("{{{{username}}}}:{{{{password}}}}@{server}")), Ok(expected), "{server}");
        }
        // The last @ ends the password, which may have others.
        let fixed = Address::read("me:p@ss:/word@tcp(db)/").unwrap();
        assert_eq!((fixed.username, fixed.password, fixed.host), ("me", "p@ss:/word", "db"));
        for url in ["db.example", "me@db.example:3306/", "me@tcp(db/", "me@tcp(db:x)/", "me@tcp(:1)/", "me@unix(/run/mysqld.sock)/"] {
            assert!(Address::read(url).is_err(), "{url}");
        }
    }

    #[test]
    fn certificates_are_checked_if_authorities_are_set() {
        let checked = |requested, fields: &[&str]| {
            let details = fields.iter().map(|field| ((*field).to_owned(), serde_json::json!("true"))).collect();
            trust(&FieldData(details), requested).map(|(tls, trust)| (tls, !trust.insecure_skip_verify))
        };
        for (requested, fields, expected) in [
            (None, &[] as &[&str], (Tls::IfOffered, false)),
            (None, &["tls_ca"], (Tls::Always, true)),
            (Some("preferred"), &["tls_certificate_key"], (Tls::Always, true)),
            (Some("true"), &[], (Tls::Always, true)),
            (Some("true"), &["tls_skip_verify"], (Tls::Always, false)),
            (Some("skip-verify"), &["tls_ca"], (Tls::Always, false)),
            (Some("false"), &[], (Tls::Never, false)),
        ] {
            assert_eq!(checked(requested, fields), Ok(expected), "{requested:?} {fields:?}");
        }
        assert!(checked(Some("false"), &["tls_ca"]).is_err() && checked(Some("yes"), &[]).is_err());
        assert!(checked(None, &["private_key"]).is_err());
    }
}
