//! Settings of a connection to PostgreSQL.

use tokio_postgres::Config;
use tokio_postgres::config::{self, SslMode};

use super::super::connection::ConnectionConfig;
use super::super::connection_url;
use super::super::plugin::DatabaseError;
use super::parameters::Parameters;
use coffer_sdk::Host;
use coffer_sdk::external::TlsTrust;
use coffer_types::Secret;

#[derive(Clone)]
pub(super) struct Settings {
    /// Hosts and ports, in the order of attempts.
    pub(super) servers: Vec<(String, u16)>,
    /// Credentials. Two during a rotation.
    pub(super) logins: Vec<Config>,
    pub(super) trust: TlsTrust,
    /// Whether the server gets only hashes of new passwords.
    pub(super) hashes_passwords: bool,
}

fn wrong(text: impl Into<String>) -> DatabaseError {
    DatabaseError::Settings(text.into())
}

impl Settings {
    pub(super) fn read(connection: &ConnectionConfig, host: Host) -> Result<Self, DatabaseError> {
        let details = connection.details();
        let text = |field: &str| details.text(field).map(Option::unwrap_or_default);
        let url = text("connection_url")?;
        if url.is_empty() {
            return Err(wrong("connection_url cannot be empty"));
        }
        let parameters = Parameters::read(&url)?;
        let file = |field: &str, name: &str, path: &Option<String>| match (text(field)?, path) {
            (pem, Some(path)) if pem.is_empty() => pem_file(host, name, path),
            (pem, _) => Ok(pem),
        };
        // With libpq, `system` stands for the authorities of the system, which are also used if none are named here.
        let root = parameters.root_certificate.clone().filter(|path| path != "system");
        let authorities = file("tls_ca", "sslrootcert", &root)?;
        // As with libpq, authorities imply that the certificate is checked.
        let checks = !authorities.is_empty() || parameters.checks_certificate || parameters.root_certificate.is_some();
        let mut trust = TlsTrust { authorities, name: text("tls_server_name")?, insecure_skip_verify: !checks, ..TlsTrust::default() };
        let (username, as_is) = (text("username")?, details.flag("disable_escaping")?.unwrap_or(false));
        // The parser repeats unknown parameters, and takes parts of an unescaped password for such.
        let has_plain_password = as_is || connection_url::password(&parameters.url).is_some();
        let invalid = |error: &dyn std::error::Error| match has_plain_password {
            true => wrong("connection_url is invalid: escape special characters of the password, or write {{password}} in its place"),
            false => wrong(format!("connection_url: {}", chain(error))),
        };
        let login = |password: &str| -> Result<Config, DatabaseError> {
            let url = connection_url::fill(&parameters.url, &username, password, as_is);
            let mut config: Config = url.expose().parse().map_err(|error: tokio_postgres::Error| invalid(&error))?;
            if config.get_application_name().is_none() {
                config.application_name("coffer");
            }
            if !parameters.options.is_empty() {
                let options = [config.get_options().unwrap_or_default(), &parameters.options].join(" ");
                config.options(options.trim_start());
            }
            Ok(config)
        };
        let mut logins = vec![login(&text("password")?)?];
        if let Some(next) = &connection.next_password {
            logins.push(login(next)?);
        }
        let servers = servers(&logins[0])?;
        if checks {
            for login in &mut logins {
                if login.get_ssl_mode() == SslMode::Disable {
                    return Err(wrong("connection_url has sslmode=disable, but there are authorities to trust: leave out one of them"));
                }
                login.ssl_mode(SslMode::Require);
            }
        }
        if logins[0].get_user().is_none() {
            return Err(wrong("connection_url names no user: it needs {{username}}"));
        }
        let (certificate, key) =
            (file("tls_certificate", "sslcert", &parameters.certificate)?, file("private_key", "sslkey", &parameters.key)?);
        if certificate.is_empty() != key.is_empty() {
            return Err(wrong("tls_certificate and private_key belong together: set both or none"));
        }
        trust.client_certificate = (!key.is_empty()).then(|| (certificate, Secret::new(key)));
        let hashes_passwords = match text("password_authentication")?.as_str() {
            "" | "password" => false,
            "scram-sha-256" => true,
            other => return Err(wrong(format!("password_authentication must be password or scram-sha-256, not {other:?}"))),
        };
        Ok(Self { servers, logins, trust, hashes_passwords })
    }

    /// Returns the settings for another database of the server.
    pub(super) fn in_database(&self, name: &str) -> Self {
        let mut other = self.clone();
        for login in &mut other.logins {
            login.dbname(name);
        }
        other
    }
}

/// Reads a file that a parameter of `connection_url` names. No error shows what the file holds.
fn pem_file(host: Host, parameter: &str, path: &str) -> Result<String, DatabaseError> {
    let text = host.read(path).map_err(|error| wrong(format!("connection_url: {parameter}: {error}")))?.expose().clone();
    if text.contains("-----BEGIN ") { Ok(text) } else { Err(wrong(format!("connection_url: {parameter}={path}: has no PEM block"))) }
}

/// Returns hosts with their ports.
fn servers(config: &Config) -> Result<Vec<(String, u16)>, DatabaseError> {
    let ports = config.get_ports();
    let port = |n: usize| ports.get(n).or(ports.first()).copied().unwrap_or(5432);
    let named = config.get_hosts().iter().enumerate().map(|(n, host)| match host {
        config::Host::Tcp(name) => Ok((name.clone(), port(n))),
        config::Host::Unix(_) => Err(wrong("connection_url must name a host and a port: sockets in folders are not used")),
    });
    let servers = named.collect::<Result<Vec<_>, _>>()?;
    if servers.is_empty() { Err(wrong("connection_url names no host")) } else { Ok(servers) }
}

/// Formats an error with its sources.
pub(super) fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(reason) = source {
        text = format!("{text}: {reason}");
        source = reason.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(url: &str) -> Result<Settings, DatabaseError> {
        let stored = json!({"details": {"connection_url": url, "username": "me", "password": "hunter2"}});
        Settings::read(
            &serde_json::from_value(stored).unwrap(),
            Host::of(&coffer_sdk::harness::Harness::new(&crate::database::KIND, &[]).mount),
        )
    }

    #[test]
    fn errors_contain_no_part_of_a_password() {
        for url in
            ["host=db user=me password=my port=hunter3", "postgresql://me:my:hunter3@db:x/app", "host=db user=me password=my 'hunter3"]
        {
            let error = read(url).map(drop).unwrap_err().to_string();
            assert!(!error.contains("hunter"), "{error}");
        }
    }

    #[test]
    fn files_with_authorities_are_read_and_not_returned() {
        let folder = tempfile::tempdir().unwrap();
        let [pem, other] = ["-----BEGIN CERTIFICATE-----", "hunter3"].map(|text| {
            let path = folder.path().join(&text[..5]).display().to_string();
            std::fs::write(&path, text).unwrap();
            path
        });
        let url = |parameters: &str| format!("postgresql://{{{{username}}}}:{{{{password}}}}@db/app?{parameters}");
        let settings = read(&url(&format!("sslrootcert={pem}&search_path=app"))).unwrap();
        assert_eq!((settings.trust.authorities.as_str(), settings.trust.insecure_skip_verify), ("-----BEGIN CERTIFICATE-----", false));
        let login = &settings.in_database("other").logins[0];
        assert_eq!((login.get_options(), login.get_dbname()), (Some("-c search_path=app"), Some("other")));
        assert_eq!((login.get_ssl_mode(), login.get_password()), (SslMode::Require, Some(b"hunter2".as_slice())));
        assert!(
            !read(&url("sslrootcert=system")).unwrap().trust.insecure_skip_verify
                && read(&url("sslmode=allow")).unwrap().trust.insecure_skip_verify
        );
        for path in [other.as_str(), "/no/such/file", "/dev/zero"] {
            let error = read(&url(&format!("sslrootcert={path}"))).map(drop).unwrap_err().to_string();
            assert!(error.contains("sslrootcert") && !error.contains("hunter"), "{error}");
        }
    }
}
