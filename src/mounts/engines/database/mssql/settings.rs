//! Settings of a connection to SQL Server.

use super::super::connection::ConnectionConfig;
use super::super::plugin::DatabaseError;
use super::options;
use coffer_sdk::external::{TlsTrust, TlsVersions};
use coffer_types::Secret;

const PORT: u16 = 1433;

/// Use of TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encryption {
    Disabled,
    IfSupported,
    Required,
}

pub(super) struct Settings {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) username: String,
    /// Two during a rotation.
    pub(super) passwords: Vec<Secret<String>>,
    /// Empty: the default of the login.
    pub(super) database: String,
    pub(super) encryption: Encryption,
    pub(super) trust: TlsTrust,
}

fn invalid(text: &str) -> DatabaseError {
    DatabaseError::Settings(format!("connection_url {text}"))
}

/// Parses `[tcp:]HOST[\INSTANCE][,PORT]`.
fn address(server: &str, port: &str) -> Result<(String, u16), DatabaseError> {
    let (server, port) = server.trim_start_matches("tcp:").split_once(',').unwrap_or((server.trim_start_matches("tcp:"), port));
    let (host, instance) = server.split_once('\\').unwrap_or((server, ""));
    let port = match port.trim() {
        "" if instance.is_empty() => PORT,
        "" => return Err(invalid("names an instance: add its port")),
        port => port.parse().map_err(|_| invalid("has an invalid port"))?,
    };
    if host.is_empty() {
        return Err(invalid("must be sqlserver://{{username}}:{{password}}@HOST:1433"));
    }
    let host = if host == "." || host.eq_ignore_ascii_case("(local)") { "localhost" } else { host };
    Ok((host.trim_matches(['[', ']']).to_owned(), port))
}

impl Settings {
    pub(super) fn read(connection: &ConnectionConfig) -> Result<Self, DatabaseError> {
        let options = options::parse(connection.text("connection_url"));
        let option = |name: &str| options.get(name).map_or("", String::as_str);
        let (host, port) = address(option("server"), option("port"))?;
        let username = option("user id").replace("{{username}}", connection.text("username"));
        if username.is_empty() || username.contains('\\') || !option("fedauth").is_empty() {
            return Err(invalid("needs {{username}} and {{password}} of a SQL login: Windows and Entra logins are not supported"));
        }
        if !option("certificate").is_empty() {
            return Err(invalid("has the option certificate, which is not supported: set tls_ca"));
        }
        let (authorities, encrypt) = (connection.text("tls_ca").to_owned(), option("encrypt").to_lowercase());
        let encryption = match encrypt.as_str() {
            "true" | "t" | "1" | "yes" | "mandatory" => Encryption::Required,
            "disable" if !authorities.is_empty() => return Err(invalid("has encrypt=disable, but tls_ca is set: leave out one")),
            "disable" => Encryption::Disabled,
            "" | "false" | "f" | "0" | "no" | "optional" if !authorities.is_empty() => Encryption::Required,
            "" | "false" | "f" | "0" | "no" | "optional" => Encryption::IfSupported,
            _ => return Err(invalid("must have encrypt=true, false or disable")),
        };
        let insecure_skip_verify = match option("trustservercertificate").to_lowercase().as_str() {
            "" => encrypt.is_empty(),
            value => matches!(value, "true" | "t" | "yes" | "1"),
        };
        let name = [connection.text("tls_server_name"), option("hostnameincertificate")].into_iter().find(|name| !name.is_empty());
        let trust = TlsTrust {
            insecure_skip_verify: insecure_skip_verify && authorities.is_empty(),
            authorities,
            name: name.unwrap_or_default().to_owned(),
            client_certificate: None,
            // TLS 1.3 needs version 8 of the protocol.
            versions: TlsVersions::Only12,
        };
        let known = [Some(connection.text("password")), connection.next_password.as_deref()].into_iter().flatten();
        let passwords = known.map(|password| Secret::new(option("password").replace("{{password}}", password))).collect();
        Ok(Self { host, port, username, passwords, database: option("database").to_owned(), encryption, trust })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(url: &str, tls_ca: &str) -> Result<Settings, DatabaseError> {
        let details = json!({ "connection_url": url, "username": "me", "password": "p;@%20", "tls_ca": tls_ca });
        Settings::read(&serde_json::from_value(json!({ "details": details })).unwrap())
    }

    #[test]
    fn a_connection_is_a_url_or_pairs() {
        for url in [
            "sqlserver://{{username}}:{{password}}@db:7/instance?database=a+b",
            "server=db;port=7;user id={{username}};password={{password}};database=a b;app name=vault;",
            r"Data Source=tcp:db\instance,7; UID={{username}}; PWD={{password}}; Initial Catalog=a b",
            "odbc:server=db;port=7;user id={{username}};password={{password}};database={a b};encrypt=0",
            "odbc:app name={x;port=1}}};server={db,7};uid={{{username}}};pwd={{{password}}} ;;database=a b",
            r#"Addr=db,7;User ID="{{username}}";Password="{{password}}";Database="a b";App="x;""port=1""#,
        ] {
            let settings = read(url, "").unwrap();
            let actual = json!([settings.host, settings.port, settings.username, settings.passwords[0].expose(), settings.database]);
            assert_eq!(actual, json!(["db", 7, "me", "p;@%20", "a b"]), "{url}");
        }
        assert_eq!(read("sqlserver://a@[::1]", "").map(|settings| (settings.host, settings.port)), Ok(("::1".to_owned(), PORT)));
        for server in ["(local)", ".", r"(LOCAL)\instance,1433"] {
            assert_eq!(read(&format!("server={server};uid=a"), "").unwrap().host, "localhost");
        }
        assert_eq!(read("odbc:server=db;uid=a;pwd={ b}};c}", "").unwrap().passwords[0].expose(), " b};c");
        for url in ["", "sqlserver://db", "sqlserver://a@db/instance", "sqlserver://a@db:x", "sqlserver://a@db?encrypt=strict"] {
            assert!(read(url, "").is_err(), "{url}");
        }
    }

    #[test]
    fn certificates_are_verified_with_encrypt_or_an_authority() {
        for (query, tls_ca, encryption, is_verified) in [
            ("", "", Encryption::IfSupported, false),
            ("encrypt=1", "", Encryption::Required, true),
            ("encrypt=true", "", Encryption::Required, true),
            ("encrypt=true&TrustServerCertificate=true", "", Encryption::Required, false),
            ("TrustServerCertificate=true", "pem", Encryption::Required, true),
        ] {
            let settings = read(&format!("sqlserver://a@db?{query}"), tls_ca).unwrap();
            assert_eq!((settings.encryption, !settings.trust.insecure_skip_verify), (encryption, is_verified), "{query}");
        }
        assert!(read("sqlserver://a@db?encrypt=disable", "pem").is_err());
    }
}
