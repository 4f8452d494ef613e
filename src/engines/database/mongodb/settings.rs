//! Settings of a connection to MongoDB.

use percent_encoding::percent_decode_str;

use super::super::connection::ConnectionConfig;
use super::super::plugin::{DatabaseError, client_certificate};
use coffer_sdk::FieldData;
use coffer_sdk::external::TlsTrust;
use coffer_types::Secret;

const PORT: u16 = 27017;
/// Database of users if `connection_url` names none.
const USERS: &str = "admin";

pub(super) struct Settings {
    /// Hosts with their ports. Only the primary of a replica set accepts changes.
    pub(super) servers: Vec<(String, u16)>,
    pub(super) username: String,
    /// Two during a rotation.
    pub(super) passwords: Vec<Secret<String>>,
    /// Database that has the user `username`.
    pub(super) auth_source: String,
    /// Database of static users.
    pub(super) database: String,
    /// Trusted certificates. `None`: no TLS.
    pub(super) trust: Option<TlsTrust>,
}

fn invalid(text: impl Into<String>) -> DatabaseError {
    DatabaseError::Settings(text.into())
}

/// `connection_url`: `mongodb://USER:PASSWORD@HOST:PORT,HOST:PORT/DATABASE?OPTION=VALUE`. User and password may be placeholders.
#[derive(Debug, PartialEq, Eq)]
struct Address<'u> {
    username: &'u str,
    password: &'u str,
    servers: Vec<(String, u16)>,
    database: &'u str,
    options: Vec<(String, &'u str)>,
}

impl<'u> Address<'u> {
    fn parse(url: &'u str) -> Result<Self, DatabaseError> {
        let form = || invalid("connection_url must be mongodb://{{username}}:{{password}}@HOST:PORT/");
        if url.starts_with("mongodb+srv://") {
            return Err(invalid(
                "connection_url with mongodb+srv is not supported: write mongodb:// and list the servers, HOST:PORT,HOST:PORT",
            ));
        }
        let rest = url.strip_prefix("mongodb://").ok_or_else(form)?;
        let (before, options) = rest.split_once('?').unwrap_or((rest, ""));
        let (authority, database) = before.split_once('/').unwrap_or((before, ""));
        let (user, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
        let (username, password) = user.split_once(':').unwrap_or((user, ""));
        let server = |server: &str| {
            let (host, port) = match server.rsplit_once(':') {
                Some((host, port)) if !port.ends_with(']') => (host, port.parse().ok()?),
                _ => (server, PORT),
            };
            let host = host.trim_start_matches('[').trim_end_matches(']');
            (!host.is_empty()).then(|| (host.to_owned(), port))
        };
        let servers = hosts.split(',').map(server).collect::<Option<_>>().ok_or_else(form)?;
        // Names of options are case-insensitive.
        let options = options.split('&').filter_map(|option| option.split_once('=')).map(|(name, value)| (name.to_lowercase(), value));
        Ok(Self { username, password, servers, database, options: options.collect() })
    }

    fn option(&self, names: &[&str]) -> Option<&'u str> {
        self.options.iter().find(|(name, _)| names.contains(&name.as_str())).map(|(_, value)| *value)
    }

    /// Reads whether to use TLS, and which certificates to trust.
    fn trust(&self, details: &FieldData) -> Result<Option<TlsTrust>, DatabaseError> {
        for (option, field) in
            [("tlscafile", "tls_ca"), ("tlscertificatekeyfile", "tls_certificate_key"), ("tlsallowinvalidhostnames", "tls_server_name")]
        {
            if self.option(&[option]).is_some() {
                return Err(invalid(format!("connection_url has the option {option}, which is not supported: set {field}")));
            }
        }
        let text = |field: &str| details.text(field).map(Option::unwrap_or_default);
        let (authorities, name, client_certificate) = (text("tls_ca")?, text("tls_server_name")?, client_certificate(details)?);
        let is_configured = !authorities.is_empty() || client_certificate.is_some();
        let has_tls = match self.option(&["tls", "ssl"]) {
            Some("true") => true,
            Some("false") if is_configured => {
                return Err(invalid("connection_url has tls=false, but tls_ca or a certificate is set: leave out one"));
            }
            Some("false") => false,
            None => is_configured,
            Some(other) => return Err(invalid(format!("connection_url has tls={other}, which must be true or false"))),
        };
        let insecure_skip_verify = self.option(&["tlsinsecure", "tlsallowinvalidcertificates"]) == Some("true");
        Ok(has_tls.then(|| TlsTrust { authorities, client_certificate, name, insecure_skip_verify, ..TlsTrust::default() }))
    }
}

/// Decodes a part of a URL.
fn decode(part: &str) -> String {
    percent_decode_str(part).decode_utf8_lossy().into_owned()
}

impl Settings {
    pub(super) fn read(connection: &ConnectionConfig) -> Result<Self, DatabaseError> {
        let details = connection.details();
        let url = details.text("connection_url")?.unwrap_or_default();
        if url.is_empty() {
            return Err(invalid("connection_url cannot be empty"));
        }
        let address = Address::parse(&url)?;
        let trust = address.trust(&details)?;
        let username = decode(address.username).replace("{{username}}", connection.text("username"));
        let has_certificate = trust.as_ref().is_some_and(|trust| trust.client_certificate.is_some());
        if username.is_empty() && !has_certificate {
            return Err(invalid("connection_url names no user: it needs {{username}}:{{password}}@"));
        }
        let known = [Some(connection.text("password")), connection.next_password.as_deref()].into_iter().flatten();
        let passwords = known.map(|password| Secret::new(decode(address.password).replace("{{password}}", password))).collect();
        let database = if address.database.is_empty() { USERS.to_owned() } else { decode(address.database) };
        let auth_source = address.option(&["authsource"]).map_or_else(|| database.clone(), decode);
        Ok(Self { servers: address.servers, username, passwords, auth_source, database, trust })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn read(url: &str, fields: Value) -> Result<Settings, DatabaseError> {
        let mut details = json!({"connection_url": url, "username": "me", "password": "p@ss%20"});
        details.as_object_mut().unwrap().extend(fields.as_object().cloned().unwrap());
        Settings::read(&serde_json::from_value(json!({"details": details})).unwrap())
    }

    #[test]
    fn a_url_has_servers_a_user_and_databases() {
        let settings =
            read("mongodb://{{username}}:{{password}}@a.example:1,[::1],b/shop?replicaSet=r&authSource=users", json!({})).unwrap();
        let servers: Vec<_> = settings.servers.iter().map(|(host, port)| (host.as_str(), *port)).collect();
        assert_eq!(servers, [("a.example", 1), ("::1", PORT), ("b", PORT)]);
        assert_eq!((settings.username.as_str(), settings.passwords[0].expose().as_str()), ("me", "p@ss%20"));
        assert_eq!((settings.auth_source.as_str(), settings.database.as_str(), settings.trust.is_none()), ("users", "shop", true));
        // A password within the URL is encoded.
        let settings = read("mongodb://a:p%40ss@db", json!({})).unwrap();
        assert_eq!((settings.username.as_str(), settings.passwords[0].expose().as_str()), ("a", "p@ss"));
        assert_eq!((settings.auth_source.as_str(), settings.database.as_str()), ("admin", "admin"));
        for url in [
            "",
            "db",
            "mongodb+srv://a@db",
            "mongodb://db",
            "mongodb://a@",
            "mongodb://a@db:x",
            "mongodb://a@db,",
            "mongodb://a@db?tls=yes",
        ] {
            let error = read(url, json!({})).map(drop).unwrap_err().to_string();
            assert!(error.contains("connection_url"), "{url}: {error}");
        }
    }

    #[test]
    fn certificates_are_verified_unless_an_option_disables_it() {
        let verifies = |options: &str, fields: Value| {
            read(&format!("mongodb://a@db/?{options}"), fields).map(|settings| settings.trust.map(|trust| !trust.insecure_skip_verify))
        };
        for (options, fields, expected) in [
            ("", json!({}), None),
            ("tls=true", json!({}), Some(true)),
            ("ssl=true&tlsInsecure=true", json!({}), Some(false)),
            ("", json!({"tls_ca": "pem"}), Some(true)),
            ("", json!({"tls_certificate_key": "pem"}), Some(true)),
        ] {
            assert_eq!(verifies(options, fields), Ok(expected), "{options}");
        }
        assert!(verifies("tls=false", json!({"tls_ca": "pem"})).is_err() && verifies("tlsCAFile=/a", json!({})).is_err());
    }
}
