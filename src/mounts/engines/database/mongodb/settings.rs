//! Settings of a connection to MongoDB.

use std::time::Duration;

use bson::Document;
use mongodb::options::{AuthMechanism, ClientOptions, Credential, ServerAddress};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::super::connection::ConnectionConfig;
use super::super::plugin::{DatabaseError, broken};
use super::statement::{ADMIN, write_concern};
use super::url::{Url, invalid};
use coffer_sdk::external::TlsTrust;
use coffer_types::Secret;

const PORT: u16 = 27017;
/// Default and maximum of the time for a server's first response.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Database of users that log in with a certificate or through LDAP.
const EXTERNAL: &str = "$external";

/// Host and port.
pub(super) type Server = (String, u16);

/// Servers, and the options that `mongodb+srv` may read from DNS.
#[derive(Clone)]
pub(super) struct Deployment {
    /// Only the primary of a replica set accepts changes.
    pub(super) servers: Vec<Server>,
    pub(super) replica_set: Option<String>,
    pub(super) is_load_balanced: bool,
    auth_source: Option<String>,
}

pub(super) struct Settings {
    deployment: Deployment,
    /// URL without credentials, with which the driver looks up the servers of `mongodb+srv`.
    srv_url: Option<String>,
    pub(super) username: String,
    /// Two during a rotation.
    passwords: Vec<Secret<String>>,
    /// `None`: the kind of SCRAM that the user has.
    mechanism: Option<AuthMechanism>,
    /// Database of static users.
    pub(super) database: String,
    /// Trusted certificates. `None`: no TLS.
    pub(super) trust: Option<TlsTrust>,
    /// Whether only the servers of the URL may be used.
    pub(super) is_direct: bool,
    pub(super) app_name: String,
    pub(super) connect_timeout: Duration,
    pub(super) write_concern: Document,
}

/// Parses `HOST` or `HOST:PORT`.
pub(super) fn parse_server(text: &str) -> Option<Server> {
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, port.parse().ok()?),
        _ => (text, PORT),
    };
    Some((host.trim_matches(['[', ']']).to_owned(), port)).filter(|(host, _)| !host.is_empty())
}

/// Returns how to log in. Other mechanisms would use the credentials of Coffer's host.
fn mechanism(url: &Url, trust: Option<&TlsTrust>) -> Result<Option<AuthMechanism>, DatabaseError> {
    let has_certificate = trust.is_some_and(|trust| trust.client_certificate.is_some());
    let mechanism = match url.option("authmechanism").map(str::to_uppercase).as_deref() {
        None | Some("DEFAULT") => None,
        Some("SCRAM-SHA-1") => Some(AuthMechanism::ScramSha1),
        Some("SCRAM-SHA-256") => Some(AuthMechanism::ScramSha256),
        Some("PLAIN") => Some(AuthMechanism::Plain),
        Some("MONGODB-X509") if has_certificate => None,
        Some(_) => return Err(invalid("must have authMechanism=SCRAM-SHA-256, SCRAM-SHA-1, PLAIN, or MONGODB-X509 with a certificate")),
    };
    Ok(if has_certificate { Some(AuthMechanism::MongoDbX509) } else { mechanism })
}

/// The placeholder user makes the driver report the `authSource` of the TXT record.
fn srv_url(url: &Url) -> Option<String> {
    let (name, _) = url.servers.first().filter(|_| url.is_srv)?;
    let option = |option: &str| Some(format!("{option}={}", utf8_percent_encode(url.option(option)?, NON_ALPHANUMERIC)));
    let options = ["srvservicename", "srvmaxhosts", "replicaset", "loadbalanced", "authsource"].into_iter().filter_map(option);
    let database = utf8_percent_encode(&url.database, NON_ALPHANUMERIC);
    Some(format!("mongodb+srv://user@{name}/{database}?{}", options.collect::<Vec<_>>().join("&")))
}

impl Settings {
    pub(super) fn read(connection: &ConnectionConfig) -> Result<Self, DatabaseError> {
        let url = Url::parse(&connection.required_text("connection_url")?)?;
        let trust = url.trust(&connection.details())?;
        let mechanism = mechanism(&url, trust.as_ref())?;
        let username = url.username.replace("{{username}}", connection.text("username"));
        if username.is_empty() && mechanism != Some(AuthMechanism::MongoDbX509) {
            return Err(invalid("names no user: it needs {{username}}:{{password}}@"));
        }
        let known = [Some(connection.text("password")), connection.next_password.as_deref()].into_iter().flatten();
        let timeouts = ["connecttimeoutms", "serverselectiontimeoutms"].into_iter().filter_map(|name| url.option(name)?.parse().ok());
        Ok(Self {
            deployment: Deployment {
                servers: url.servers.clone(),
                replica_set: url.option("replicaset").map(str::to_owned),
                is_load_balanced: url.flag("loadbalanced")?.unwrap_or(false),
                auth_source: url.option("authsource").map(str::to_owned),
            },
            srv_url: srv_url(&url),
            username,
            passwords: known.map(|password| Secret::new(url.password.replace("{{password}}", password))).collect(),
            mechanism,
            database: if url.database.is_empty() { ADMIN.to_owned() } else { url.database.clone() },
            trust,
            is_direct: url.flag("directconnection")?.unwrap_or(url.option("connect") == Some("direct")),
            app_name: url.option("appname").unwrap_or("coffer").to_owned(),
            connect_timeout: timeouts.filter(|ms| *ms > 0).map(Duration::from_millis).fold(CONNECT_TIMEOUT, Duration::min),
            write_concern: write_concern(&connection.details().text("write_concern")?.unwrap_or_default())?,
        })
    }

    /// Returns the servers: those of the URL, or those that DNS has now.
    pub(super) async fn deployment(&self) -> Result<Deployment, DatabaseError> {
        let Some(url) = &self.srv_url else { return Ok(self.deployment.clone()) };
        let options = ClientOptions::parse(url).await.map_err(|error| broken(error.kind))?;
        let server = |address| if let ServerAddress::Tcp { host, port } = address { Some((host, port.unwrap_or(PORT))) } else { None };
        Ok(Deployment {
            servers: options.hosts.into_iter().filter_map(server).collect(),
            replica_set: options.repl_set_name,
            is_load_balanced: options.load_balanced.unwrap_or(false),
            auth_source: options.credential.and_then(|credential| credential.source),
        })
    }

    /// Returns the logins to try, in order.
    pub(super) fn credentials(&self, deployment: &Deployment) -> Vec<Credential> {
        let mut credential = Credential::default();
        (credential.mechanism, credential.source) = (self.mechanism.clone(), Some(EXTERNAL.to_owned()));
        match self.mechanism {
            // The server reads the name from the certificate.
            Some(AuthMechanism::MongoDbX509) => return vec![credential],
            Some(AuthMechanism::Plain) => {}
            _ => credential.source = Some(deployment.auth_source.as_ref().unwrap_or(&self.database).clone()),
        }
        let with_password = |password: &Secret<String>| {
            let mut credential = credential.clone();
            (credential.username, credential.password) = (Some(self.username.clone()), Some(password.expose().clone()));
            credential
        };
        self.passwords.iter().map(with_password).collect()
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
        let parts = |url: &str| {
            let settings = read(url, json!({})).unwrap();
            let login = settings.credentials(&settings.deployment).remove(0);
            json!([settings.deployment.servers, login.username, login.password, login.source, settings.database])
        };
        assert_eq!(
            parts("mongodb://{{username}}:{{password}}@a.example:1,[::1],b/shop?compressors=zlib&authSource=users"),
            json!([[["a.example", 1], ["::1", PORT], ["b", PORT]], "me", "p@ss%20", "users", "shop"])
        );
        // A password within the URL is encoded.
        assert_eq!(parts("mongodb://a:p%40ss@db"), json!([[["db", PORT]], "a", "p@ss", "admin", "admin"]));
        for url in ["", "db", "mongodb+srv://a@db:1", "mongodb://db", "mongodb://a@", "mongodb://a@db:x", "mongodb://a@db?tls=yes"] {
            let error = read(url, json!({})).map(drop).unwrap_err().to_string();
            assert!(error.contains("connection_url"), "{url}: {error}");
        }
    }

    #[test]
    fn files_and_credentials_of_the_host_are_refused() {
        for option in ["tlsCAFile=/a", "tlsCertificateKeyFile=/a", "authMechanism=MONGODB-AWS", "authMechanism=MONGODB-OIDC", "proxyHost=a"]
        {
            assert!(read(&format!("mongodb://a@db/?{option}"), json!({})).is_err(), "{option}");
        }
    }

    #[test]
    fn a_name_in_dns_implies_tls_and_is_looked_up_without_the_password() {
        let settings = read("mongodb+srv://{{username}}:{{password}}@a.b.example/shop?w=majority&replicaSet=r", json!({})).unwrap();
        assert_eq!(settings.srv_url.as_deref(), Some("mongodb+srv://user@a.b.example/shop?replicaset=r"));
        assert!(settings.trust.is_some() && mongodb::options::ConnectionString::parse(settings.srv_url.unwrap()).is_ok());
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
        assert!(verifies("tls=false", json!({"tls_ca": "pem"})).is_err());
    }
}
