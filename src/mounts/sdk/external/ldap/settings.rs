//! Configuration of a directory's servers: addresses, TLS trust and timeouts.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use url::Url;

use super::super::{TlsTrust, TlsVersions};
use crate::Field;
use crate::FieldType::{Duration as Length, Flag, Text};
use coffer_types::{Secret, pem};

/// Maximum request timeout in seconds.
const REQUEST_SECS_MAX: u64 = 600;
/// Maximum number of servers in one directory.
const SERVERS_MAX: usize = 16;

/// Fields of [`LdapConfig`].
pub const FIELDS: &[Field] = &[
    Field::new(
        "url",
        Text,
        "URLs of the directory's servers, separated by commas: ldap://HOST or ldaps://HOST. The first reachable one is used.",
    )
    .with_default("ldap://127.0.0.1"),
    Field::new("starttls", Flag, "Starts TLS on connections to ldap:// URLs."),
    Field::new("certificate", Text, "Trusted certificate authorities in PEM. Default: those of the operating system."),
    Field::new("client_tls_cert", Text, "Client certificate in PEM."),
    Field::new("client_tls_key", Text, "Private key of client_tls_cert in PEM. Never returned."),
    Field::new("tls_min_version", Text, "Minimum TLS version: tls10 to tls13. Versions below tls12 are accepted here, but never used.")
        .with_default("tls12"),
    Field::new("tls_max_version", Text, "Maximum TLS version: tls12 or tls13.").with_default("tls12"),
    Field::new("insecure_tls", Flag, "Accepts any server certificate."),
    Field::new("request_timeout", Length, "Timeout of a request, at most 10 minutes.").with_default("90"),
    Field::new("connection_timeout", Length, "Timeout of a connection attempt to each server.").with_default("30"),
];

/// Stored configuration of a directory, part of an engine's configuration.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LdapConfig {
    url: String,
    pub(super) starttls: bool,
    certificate: String,
    client_tls_cert: String,
    client_tls_key: String,
    tls_min_version: String,
    tls_max_version: String,
    insecure_tls: bool,
    /// Timeout in seconds, as is the next field.
    request_timeout: u64,
    pub(super) connection_timeout: u64,
}

/// Address of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Server {
    pub(super) host: String,
    pub(super) port: u16,
    /// Whether TLS starts with the connection (`ldaps://`).
    pub(super) is_tls: bool,
}

impl LdapConfig {
    /// Validates the configuration.
    ///
    /// # Errors
    /// With the first invalid field.
    pub fn check(&self) -> Result<(), String> {
        self.servers()?;
        self.tls_versions()?;
        self.check_certificates()?;
        if !(1..=REQUEST_SECS_MAX).contains(&self.request_timeout) {
            return Err(format!("request_timeout must be from 1 to {REQUEST_SECS_MAX} seconds"));
        }
        if self.connection_timeout == 0 {
            return Err("connection_timeout must be at least 1 second".to_owned());
        }
        Ok(())
    }

    /// Returns the request timeout.
    pub fn request_timeout(&self) -> Duration {
        Duration::from_secs(self.request_timeout)
    }

    pub(super) fn servers(&self) -> Result<Vec<Server>, String> {
        let servers = self.url.split(',').map(str::trim).filter(|url| !url.is_empty()).map(server).collect::<Result<Vec<_>, _>>()?;
        match servers.len() {
            0 => Err("url must name a server, as in ldaps://ldap.example.com".to_owned()),
            1..=SERVERS_MAX => Ok(servers),
            _ => Err(format!("url may name {SERVERS_MAX} servers at most")),
        }
    }

    fn tls_versions(&self) -> Result<TlsVersions, String> {
        let version = |field: &str, text: &str| {
            let known = ["tls10", "tls11", "tls12", "tls13"].iter().position(|known| *known == text);
            known.ok_or_else(|| format!("invalid '{field}': it must be one of tls10, tls11, tls12 and tls13"))
        };
        let (least, most) = (version("tls_min_version", &self.tls_min_version)?, version("tls_max_version", &self.tls_max_version)?);
        match (least, most) {
            (least, most) if least > most => Err("'tls_max_version' must be greater than or equal to 'tls_min_version'".to_owned()),
            (_, 0 | 1) => Err("invalid 'tls_max_version': nothing older than tls12 is spoken".to_owned()),
            (3, _) => Ok(TlsVersions::Only13),
            (_, 2) => Ok(TlsVersions::Only12),
            _ => Ok(TlsVersions::All),
        }
    }

    fn check_certificates(&self) -> Result<(), String> {
        let check = |field: &str, text: &str| match pem::certificates(text.as_bytes()) {
            Ok(_) => Ok(()),
            Err(error) => Err(format!("{field} must be a certificate in PEM: {error}")),
        };
        if !self.certificate.is_empty() {
            check("certificate", &self.certificate)?;
        }
        match (self.client_tls_cert.is_empty(), self.client_tls_key.is_empty()) {
            (true, true) => Ok(()),
            (false, false) => {
                check("client_tls_cert", &self.client_tls_cert)?;
                let key = pem::private_key(self.client_tls_key.as_bytes());
                key.map(drop).map_err(|error| format!("client_tls_key must be a private key in PEM: {error}"))
            }
            _ => Err("both client_tls_cert and client_tls_key must be set".to_owned()),
        }
    }

    /// Returns the TLS trust settings.
    pub(super) fn trust(&self) -> Result<TlsTrust, String> {
        let client_certificate =
            (!self.client_tls_key.is_empty()).then(|| (self.client_tls_cert.clone(), Secret::new(self.client_tls_key.clone())));
        Ok(TlsTrust {
            authorities: self.certificate.clone(),
            client_certificate,
            insecure_skip_verify: self.insecure_tls,
            versions: self.tls_versions()?,
            ..TlsTrust::default()
        })
    }
}

fn server(text: &str) -> Result<Server, String> {
    let wrong = || format!("invalid LDAP scheme in url {text:?}: it must begin with ldap:// or ldaps://");
    let url = Url::parse(text).map_err(|error| format!("url {text:?}: {error}"))?;
    let is_tls = match url.scheme() {
        "ldap" => false,
        "ldaps" => true,
        _ => return Err(wrong()),
    };
    let host = url.host_str().filter(|host| !host.is_empty()).ok_or_else(|| format!("url {text:?} names no host"))?;
    let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
    Ok(Server { host, port: url.port().unwrap_or(if is_tls { 636 } else { 389 }), is_tls })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::FieldData;
    use crate::toolkit::parse_fields;

    fn settings(fields: Value) -> LdapConfig {
        let first = FieldData(FIELDS.iter().map(|field| (field.name.to_owned(), field.default.into())).collect());
        let mut all = parse_fields(FIELDS, &first).unwrap();
        all.extend(parse_fields(FIELDS, &FieldData(fields.as_object().cloned().unwrap())).unwrap());
        serde_json::from_value(Value::Object(all)).unwrap()
    }

    #[test]
    fn servers_are_tried_in_their_order() {
        let server = |host: &str, port, is_tls| Server { host: host.to_owned(), port, is_tls };
        let servers = settings(json!({ "url": "ldaps://a.example, ldap://b.example:3389,ldap://[::1]" })).servers().unwrap();
        assert_eq!(servers, [server("a.example", 636, true), server("b.example", 3389, false), server("::1", 389, false)]);
    }

    #[test]
    fn invalid_fields_are_named() {
        settings(json!({})).check().unwrap();
        let many = "ldap://a,".repeat(17);
        for (fields, part) in [
            (json!({ "url": "" }), "url must name a server"),
            (json!({ "url": "http://a" }), "invalid LDAP scheme in url"),
            (json!({ "url": "ldap.example" }), "url \"ldap.example\""),
            (json!({ "url": "ldap://" }), "names no host"),
            (json!({ "url": many }), "16 servers at most"),
            (json!({ "tls_min_version": "tls14" }), "invalid 'tls_min_version'"),
            (json!({ "tls_max_version": "tls11", "tls_min_version": "tls10" }), "invalid 'tls_max_version'"),
            (json!({ "tls_min_version": "tls13" }), "'tls_max_version' must be greater than or equal to 'tls_min_version'"),
            (json!({ "client_tls_cert": "x" }), "both client_tls_cert and client_tls_key must be set"),
            (json!({ "client_tls_cert": "x", "client_tls_key": "x" }), "client_tls_cert must be a certificate in PEM"),
            (json!({ "certificate": "x" }), "certificate must be a certificate in PEM"),
            (json!({ "request_timeout": 601 }), "request_timeout must be"),
            (json!({ "connection_timeout": 0 }), "connection_timeout must be"),
        ] {
            let error = settings(fields).check().unwrap_err();
            assert!(error.contains(part), "{error}");
        }
    }

    #[test]
    fn insecure_tls_versions_are_never_used() {
        for (least, most, expected) in [
            ("tls10", "tls12", TlsVersions::Only12),
            ("tls12", "tls12", TlsVersions::Only12),
            ("tls12", "tls13", TlsVersions::All),
            ("tls13", "tls13", TlsVersions::Only13),
        ] {
            assert_eq!(settings(json!({ "tls_min_version": least, "tls_max_version": most })).tls_versions(), Ok(expected));
        }
    }
}
