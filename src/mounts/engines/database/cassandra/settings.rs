//! Settings of a connection to Cassandra.

use std::time::Duration;

use serde_json::Value;

use super::super::connection::ConnectionConfig;
use super::super::plugin::DatabaseError;
use coffer_sdk::external::{TlsTrust, TlsVersions};
use coffer_types::{Secret, pem};

const PORT: u16 = 9042;
/// Default of `connect_timeout`. Further nodes can be tried within the timeout of an operation.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Consistency levels with their numbers in the protocol.
const CONSISTENCIES: [(&str, u16); 9] = [
    ("ANY", 0),
    ("ONE", 1),
    ("TWO", 2),
    ("THREE", 3),
    ("QUORUM", 4),
    ("ALL", 5),
    ("LOCAL_QUORUM", 6),
    ("EACH_QUORUM", 7),
    ("LOCAL_ONE", 10),
];

pub(super) struct Settings {
    /// Hosts with their ports. Each node accepts all statements.
    pub(super) servers: Vec<(String, u16)>,
    pub(super) username: String,
    /// Two during a rotation.
    pub(super) passwords: Vec<Secret<String>>,
    pub(super) consistency: u16,
    /// Time to connect and log in to one node.
    pub(super) connect_timeout: Duration,
    /// Empty: any.
    pub(super) datacenter: String,
    /// Trusted certificates. `None`: no TLS.
    pub(super) trust: Option<TlsTrust>,
}

fn invalid(text: impl Into<String>) -> DatabaseError {
    DatabaseError::Settings(text.into())
}

/// Parses `HOST` or `HOST:PORT`. An IPv6 address with a port is in brackets.
fn server(text: &str, default_port: u16) -> Option<(String, u16)> {
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !host.contains(':') || host.ends_with(']') => (host, port.parse().ok()?),
        _ => (text, default_port),
    };
    Some((host.trim_matches(['[', ']']).to_owned(), port)).filter(|(host, _)| !host.is_empty())
}

/// Returns authorities, client certificate and key in PEM, each of which may be empty.
fn certificates(connection: &ConnectionConfig) -> Result<[String; 3], DatabaseError> {
    if let json @ [_, ..] = connection.text("pem_json").as_bytes() {
        let issued: Value = serde_json::from_slice(json).map_err(|_| invalid("pem_json is not JSON"))?;
        let issued = issued.get("data").unwrap_or(&issued);
        let chain = issued["ca_chain"].as_array().into_iter().flatten().chain([&issued["issuing_ca"]]).filter_map(Value::as_str);
        let text = |field: &str| issued[field].as_str().unwrap_or_default().to_owned();
        return Ok([chain.collect::<Vec<_>>().join("\n"), text("certificate"), text("private_key")]);
    }
    let blocks = pem::blocks(connection.text("pem_bundle").as_bytes()).map_err(|error| invalid(format!("pem_bundle: {error}")))?;
    let encoded = |label: &'static str| {
        blocks.iter().filter(move |block| block.label.ends_with(label)).map(|block| pem::encode(&block.label, &block.der))
    };
    let (mut certificates, key) = (encoded("CERTIFICATE"), encoded("PRIVATE KEY").next().unwrap_or_default());
    // With a key, the first certificate is the client's.
    let own = if key.is_empty() { None } else { certificates.next() };
    Ok([certificates.collect(), own.unwrap_or_default(), key])
}

fn trust(connection: &ConnectionConfig) -> Result<Option<TlsTrust>, DatabaseError> {
    let (details, [authorities, certificate, key]) = (connection.details(), certificates(connection)?);
    if certificate.is_empty() != key.is_empty() {
        return Err(invalid("a client certificate and its private key belong together: pem_bundle or pem_json has only one"));
    }
    let has_certificates = !authorities.is_empty() || !key.is_empty();
    if !has_certificates && ["pem_bundle", "pem_json"].iter().any(|field| !connection.text(field).is_empty()) {
        return Err(invalid("pem_bundle or pem_json has no certificate"));
    }
    let trust = TlsTrust {
        client_certificate: (!key.is_empty()).then(|| (format!("{certificate}\n{authorities}"), Secret::new(key))),
        authorities,
        name: connection.text("tls_server_name").to_owned(),
        insecure_skip_verify: details.flag("insecure_tls")?.unwrap_or(false),
        versions: if connection.text("tls_min_version") == "tls13" { TlsVersions::Only13 } else { TlsVersions::All },
    };
    Ok((has_certificates || details.flag("tls")?.unwrap_or(false)).then_some(trust))
}

fn connect_timeout(connection: &ConnectionConfig) -> Result<Duration, DatabaseError> {
    let timeout = match connection.text("connect_timeout").strip_suffix("ms").map(str::parse) {
        Some(Ok(milliseconds)) => Some(Duration::from_millis(milliseconds)),
        _ => connection.details().ttl("connect_timeout")?.map(|ttl| ttl.duration()),
    };
    Ok(timeout.filter(|timeout| !timeout.is_zero()).unwrap_or(CONNECT_TIMEOUT))
}

impl Settings {
    pub(super) fn read(connection: &ConnectionConfig) -> Result<Self, DatabaseError> {
        let (hosts, port) = (connection.details().texts("hosts")?.unwrap_or_default(), connection.port(PORT)?);
        let servers = hosts.iter().map(|host| server(host, port)).collect::<Option<Vec<_>>>().filter(|servers| !servers.is_empty());
        let level = Some(connection.text("consistency")).filter(|level| !level.is_empty()).unwrap_or("QUORUM");
        let consistency = CONSISTENCIES.iter().find(|(name, _)| name.eq_ignore_ascii_case(level));
        let unknown = || invalid(format!("consistency must be one of: {}", CONSISTENCIES.map(|(name, _)| name).join(", ")));
        Ok(Self {
            servers: servers.ok_or_else(|| invalid("hosts must be a list of HOST or HOST:PORT"))?,
            username: connection.required_text("username")?,
            passwords: connection.passwords()?,
            consistency: consistency.ok_or_else(unknown)?.1,
            connect_timeout: connect_timeout(connection)?,
            datacenter: connection.text("local_datacenter").to_owned(),
            trust: trust(connection)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(fields: Value) -> Result<Settings, DatabaseError> {
        let mut details = json!({ "hosts": "a", "username": "me", "password": "secret" });
        details.as_object_mut().unwrap().extend(coffer_types::object(fields));
        Settings::read(&serde_json::from_value(json!({ "details": details })).unwrap())
    }

    #[test]
    fn hosts_have_their_own_port_or_the_common_one() {
        let settings = read(json!({ "hosts": "a, b:1,::1,[::2]:2", "port": 7 })).unwrap();
        assert_eq!(json!(settings.servers), json!([["a", 7], ["b", 1], ["::1", 7], ["::2", 2]]));
        for fields in [json!({ "hosts": "" }), json!({ "hosts": "a:b" }), json!({ "consistency": "most" }), json!({ "password": "" })] {
            assert!(read(fields.clone()).is_err(), "{fields}");
        }
    }

    #[test]
    fn certificates_enable_tls() {
        let [own, key, authority] =
            [("CERTIFICATE", b"a"), ("EC PRIVATE KEY", b"b"), ("CERTIFICATE", b"c")].map(|(label, der)| pem::encode(label, der));
        let issued = json!({ "data": { "certificate": own, "private_key": key, "ca_chain": [authority] } });
        for fields in [json!({ "pem_bundle": format!("{key}{own}{authority}") }), json!({ "pem_json": issued.to_string() })] {
            let trust = read(fields).unwrap().trust.unwrap();
            let (chain, private_key) = trust.client_certificate.unwrap();
            assert!(
                chain.starts_with(&own) && *private_key.expose() == key && trust.authorities == authority && !trust.insecure_skip_verify
            );
        }
        assert!(read(json!({ "pem_bundle": authority })).unwrap().trust.is_some_and(|trust| trust.client_certificate.is_none()));
        assert!(read(json!({})).unwrap().trust.is_none() && read(json!({ "tls": true })).unwrap().trust.is_some());
        assert!(read(json!({ "pem_bundle": key })).is_err() && read(json!({ "pem_bundle": "ca.pem" })).is_err());
    }
}
