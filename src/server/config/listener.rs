//! `listener "tcp"` and `listener "unix"`: address, certificates and limits.
//!
//! Not here: binding and certificates (`http`).

use std::path::PathBuf;
use std::time::Duration;

use super::read::{put, set};
use super::{Config, ConfigError, custom_headers, restrictions};
use coffer_config_file::{NO_CIPHER_SUITE, SocketConfig, Stanza, StanzaReader};
use coffer_core::UnauthenticatedAccess;
use coffer_http::{ClientCerts, CustomHeaders, Decoder, ForwardedCert, ForwardedFor, MetricsAccess, ProxyProtocol, Redaction, ShapeLimits};
use coffer_tls::CipherSuites;
use coffer_types::limits::TTL_SECS_MAX;
use coffer_types::{ApiPath, Cidr, Ttl};

const REDACTIONS: [(&str, Redaction); 4] = [
    ("redact_addresses", Redaction::Addresses),
    ("redact_cluster_name", Redaction::ClusterName),
    ("redact_version", Redaction::Version),
    ("disable_replication_status_endpoints", Redaction::ReplicationStatus),
];

const HEADERS: &str = "custom_response_headers";

/// Restrictions that only a TCP listener can enforce.
const TCP_RESTRICTIONS: &[&str] = &[
    "tls_cert_file",
    "tls_require_and_verify_client_cert",
    "proxy_protocol_behavior",
    "x_forwarded_for_reject_not_authorized",
    "x_forwarded_for_reject_not_present",
];

/// Stanza `listener`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// Address to listen on, or the path of `socket`.
    pub address: String,
    /// Settings of a Unix socket; `None` for TCP.
    pub socket: Option<SocketConfig>,
    /// Address of the cluster port. Default: the same host with the next port.
    pub cluster_address: Option<String>,
    /// Certificate and key; `None` for plain HTTP.
    pub tls: Option<Tls>,
    /// Maximum body size.
    pub max_request_bytes: u64,
    /// Maximum duration of a request. Default: the global setting.
    pub max_request_duration: Option<Duration>,
    /// Timeout for receiving the headers.
    pub read_header_timeout: Duration,
    /// Timeout for receiving a body.
    pub read_timeout: Duration,
    /// Idle timeout between requests.
    pub idle_timeout: Duration,
    /// Timeout for a client that reads nothing of its response. Default: the idle timeout.
    pub write_timeout: Option<Duration>,
    /// Whether `sys/metrics` requires no token on this listener.
    pub unauthenticated_metrics: bool,
    /// Whether metrics, other paths or both are served.
    pub metrics_access: MetricsAccess,
    /// A further path of `sys/metrics`.
    pub metrics_path: Option<String>,
    /// Stanza `custom_response_headers`.
    pub custom_headers: CustomHeaders,
    /// Operations of `enable_unauthenticated_access` that this listener forbids.
    pub needs_token_for: UnauthenticatedAccess,
    /// Load balancers that may set the client's address in a header.
    pub forwarded_for: ForwardedFor,
    /// Path of the only namespace that is served, without slashes at the ends; empty for all.
    pub chroot_namespace: String,
    /// Redactions for clients without a valid token.
    pub redactions: Vec<Redaction>,
    /// Load balancers that may send the client's address before its data.
    pub proxy_protocol: ProxyProtocol,
    /// Limits for tokens and JSON.
    pub shape: ShapeLimits,
}

impl Default for Listener {
    fn default() -> Self {
        Self {
            address: "127.0.0.1:8200".to_owned(),
            socket: None,
            cluster_address: None,
            tls: None,
            max_request_bytes: coffer_types::limits::BODY_BYTES_MAX as u64,
            max_request_duration: None,
            read_header_timeout: Duration::from_secs(10),
            read_timeout: Duration::from_secs(30),
            idle_timeout: Duration::from_secs(300),
            write_timeout: None,
            unauthenticated_metrics: false,
            metrics_access: MetricsAccess::default(),
            metrics_path: None,
            custom_headers: CustomHeaders::default(),
            needs_token_for: UnauthenticatedAccess::default(),
            forwarded_for: ForwardedFor::default(),
            chroot_namespace: String::new(),
            redactions: Vec::new(),
            proxy_protocol: ProxyProtocol::Off,
            shape: ShapeLimits::default(),
        }
    }
}

impl Listener {
    /// Returns the label of the stanza.
    pub fn kind(&self) -> &'static str {
        if self.socket.is_some() { "unix" } else { "tcp" }
    }
}

/// Certificate and key of a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tls {
    /// PEM: certificate and chain.
    pub cert_file: PathBuf,
    /// PEM: private key.
    pub key_file: PathBuf,
    /// Cipher suites and versions.
    pub suites: CipherSuites,
    /// Whether clients must present a certificate.
    pub client_certs: ClientCerts,
}

/// Parses a `listener` stanza.
///
/// # Errors
/// The first invalid setting.
pub fn read(config: &mut Config, file: &str, block: &Stanza) -> Result<Listener, ConfigError> {
    let mut listener = Listener::default();
    let mut fields = StanzaReader::of(file, block);
    match block.label.as_str() {
        "tcp" => read_tcp(config, file, block, &mut fields, &mut listener)?,
        "unix" => read_unix(file, block, &mut fields, &mut listener)?,
        other => return Err(ConfigError::at(file, block.line, format!("listener {other:?} is not supported: \"tcp\" and \"unix\" are"))),
    }
    match fields.bound("max_request_size")? {
        Some(0) => config.warnings.push(format!(
            "max_request_size cannot be disabled: the limit is {} bytes, in the listener at {file}:{}",
            listener.max_request_bytes, block.line
        )),
        Some(bytes) => listener.max_request_bytes = bytes,
        None => {}
    }
    set(&mut listener.max_request_duration, fields.ttl("max_request_duration")?.filter(|ttl| ttl.0 > 0).map(|ttl| ttl.duration()));
    put(&mut listener.read_header_timeout, timeout(&mut fields, "http_read_header_timeout")?);
    put(&mut listener.read_timeout, timeout(&mut fields, "http_read_timeout")?);
    put(&mut listener.idle_timeout, timeout(&mut fields, "http_idle_timeout")?);
    listener.write_timeout = timeout(&mut fields, "http_write_timeout")?;
    let chroot = fields.text("chroot_namespace")?.unwrap_or_default();
    listener.chroot_namespace = match chroot.trim_matches('/') {
        "" | "root" => String::new(),
        path if ApiPath::parse(path).is_ok() => path.to_owned(),
        _ => return Err(ConfigError::at(file, block.line, format!("chroot_namespace {chroot:?} is not the path of a namespace"))),
    };
    for (name, redaction) in REDACTIONS {
        listener.redactions.extend((fields.flag(name)? == Some(true)).then_some(redaction));
    }
    listener.shape = restrictions::shape_limits(&mut fields, &mut config.warnings)?;
    listener.needs_token_for = restrictions::needs_token_for(&mut fields, &mut config.warnings)?;
    let headers_in_list = fields.any(HEADERS);
    fields.finish(&mut config.warnings);
    if let Some(field) = headers_in_list {
        custom_headers::read(&mut listener.custom_headers, &mut config.warnings, file, field.line, &field.value)?;
    }
    for inner in &block.blocks {
        match inner.name.as_str() {
            "telemetry" => read_telemetry(config, file, inner, &mut listener)?,
            HEADERS => custom_headers::read(&mut listener.custom_headers, &mut config.warnings, file, inner.line, &inner.to_json())?,
            name => config.warnings.ignore(file, name, inner.line),
        }
    }
    Ok(listener)
}

fn read_tcp(
    config: &mut Config,
    file: &str,
    block: &Stanza,
    fields: &mut StanzaReader<'_>,
    listener: &mut Listener,
) -> Result<(), ConfigError> {
    let mut address = |name: &str, port: u16| {
        let address = fields.address(name)?.map(|address| {
            let invalid =
                || ConfigError::at(file, block.line, format!("{name} {address:?} must be a host and a port, such as 127.0.0.1:{port}"));
            bind_address(&address, port).ok_or_else(invalid)
        });
        address.transpose()
    };
    put(&mut listener.address, address("address", 8200)?);
    set(&mut listener.cluster_address, address("cluster_address", 8201)?);
    listener.forwarded_for = forwarded_for(fields, file, block.line)?;
    if listener.forwarded_for.client_cert.is_some() && listener.forwarded_for.authorized.is_empty() {
        config.warnings.push(format!(
            "x_forwarded_for_client_cert_header has no trusted sender, in the listener at {file}:{}: x_forwarded_for_authorized_addrs must name \
             the proxies",
            block.line
        ));
    }
    let is_plain = fields.flag("tls_disable")?.unwrap_or(false);
    let cert_file = fields.text("tls_cert_file")?;
    let key_file = fields.text("tls_key_file")?;
    let suites = fields.cipher_suites(&mut config.warnings)?;
    let asks_clients = !fields.flag("tls_disable_client_certs")?.unwrap_or(false);
    let client_ca_file = fields.text("tls_client_ca_file")?.map(PathBuf::from);
    let requires_cert = fields.flag("tls_require_and_verify_client_cert")?.unwrap_or(false);
    if is_plain && requires_cert {
        return Err(ConfigError::at(file, block.line, "tls_require_and_verify_client_cert contradicts tls_disable"));
    }
    if !is_plain {
        let (Some(cert_file), Some(key_file)) = (cert_file, key_file) else {
            return Err(ConfigError::at(file, block.line, "listener needs tls_cert_file and tls_key_file, or tls_disable = true"));
        };
        let invalid = |text: &str| Err(ConfigError::at(file, block.line, text));
        if suites.is_empty() {
            return invalid(NO_CIPHER_SUITE);
        }
        let client_certs = match (asks_clients, requires_cert, client_ca_file) {
            (true, false, _) => ClientCerts::Asked,
            (false, false, _) => ClientCerts::Unasked,
            (true, true, Some(authorities)) => ClientCerts::Required(authorities),
            (true, true, None) => return invalid("tls_require_and_verify_client_cert needs tls_client_ca_file"),
            (false, true, _) => return invalid("tls_require_and_verify_client_cert contradicts tls_disable_client_certs"),
        };
        listener.tls = Some(Tls { cert_file: cert_file.into(), key_file: key_file.into(), suites, client_certs });
    }
    listener.proxy_protocol = restrictions::proxy_protocol(fields, file, block.line, &mut config.warnings)?;
    Ok(())
}

fn read_unix(file: &str, block: &Stanza, fields: &mut StanzaReader<'_>, listener: &mut Listener) -> Result<(), ConfigError> {
    let path = fields.text("address")?;
    listener.address =
        path.ok_or_else(|| ConfigError::at(file, block.line, "listener \"unix\" needs the path of the socket in address"))?;
    listener.socket = Some(SocketConfig::read(listener.address.clone().into(), fields)?);
    fields.accept_true(&["tls_disable"]);
    fields.refuse(TCP_RESTRICTIONS, "a Unix socket has neither TLS nor addresses, so restrict it with socket_mode")
}

fn read_telemetry(config: &mut Config, file: &str, block: &Stanza, listener: &mut Listener) -> Result<(), ConfigError> {
    let mut fields = StanzaReader::of(file, block);
    put(&mut listener.unauthenticated_metrics, fields.flag("unauthenticated_metrics_access")?);
    listener.metrics_access = match (fields.flag("metrics_only")?, fields.flag("disallow_metrics")?) {
        (Some(true), Some(true)) => return Err(ConfigError::at(file, block.line, "metrics_only contradicts disallow_metrics")),
        (Some(true), _) => MetricsAccess::Only,
        (_, Some(true)) => MetricsAccess::Denied,
        _ => listener.metrics_access,
    };
    let path = |text: &str| (text.starts_with('/') && !text.contains('?')).then(|| text.to_owned());
    set(&mut listener.metrics_path, fields.known_text("metrics_path", path, "a path such as /metrics")?);
    fields.finish(&mut config.warnings);
    Ok(())
}

/// Reads `x_forwarded_for_*`. Clients without the header, or from addresses that may not send it, are rejected only if that is configured:
/// probes and command lines connect without a load balancer.
fn forwarded_for(fields: &mut StanzaReader<'_>, file: &str, line: usize) -> Result<ForwardedFor, ConfigError> {
    let networks = fields.texts("x_forwarded_for_authorized_addrs")?;
    let authorized = networks.iter().map(|text| text.parse()).collect::<Result<Vec<Cidr>, _>>();
    let decoders = fields.texts("x_forwarded_for_client_cert_header_decoders")?;
    let decoders = decoders.iter().map(|name| name.parse()).collect::<Result<Vec<Decoder>, _>>();
    let decoders =
        decoders.map_err(|error| ConfigError::at(file, line, format!("x_forwarded_for_client_cert_header_decoders: {error}")))?;
    let header = fields.text("x_forwarded_for_client_cert_header")?.filter(|name| !name.is_empty());
    let header = header.map(|name| name.parse()).transpose();
    let header = header.map_err(|_| ConfigError::at(file, line, "x_forwarded_for_client_cert_header is not a valid header name"))?;
    Ok(ForwardedFor {
        authorized: authorized.map_err(|error| ConfigError::at(file, line, format!("x_forwarded_for_authorized_addrs: {error}")))?,
        hop_skips: usize::try_from(fields.number("x_forwarded_for_hop_skips")?.unwrap_or(0)).unwrap_or(usize::MAX),
        reject_not_authorized: fields.flag("x_forwarded_for_reject_not_authorized")?.unwrap_or(false),
        reject_not_present: fields.flag("x_forwarded_for_reject_not_present")?.unwrap_or(false),
        client_cert: header.map(|header| ForwardedCert { header, decoders }),
    })
}

/// Parses a timeout. Zero disables it, as in Vault.
fn timeout(fields: &mut StanzaReader<'_>, name: &str) -> Result<Option<Duration>, ConfigError> {
    Ok(fields.ttl(name)?.map(|ttl| if ttl.0 == 0 { Ttl(TTL_SECS_MAX) } else { ttl }.duration()))
}

/// Parses the address to listen on, with the default port. Returns `None` if the address is invalid.
pub fn bind_address(address: &str, port: u16) -> Option<String> {
    with_port(&with_host(address.trim()), port)
}

/// Adds a host: an address without one means all addresses of this machine, as in Go.
fn with_host(address: &str) -> String {
    match address.strip_prefix(':') {
        Some(port) if port.parse::<u16>().is_ok() => format!("{}:{port}", everywhere()),
        _ => address.to_owned(),
    }
}

/// Returns the host for all addresses: IPv6, which accepts IPv4 too, if the kernel supports it.
fn everywhere() -> &'static str {
    if std::net::UdpSocket::bind("[::]:0").is_ok() { "[::]" } else { "0.0.0.0" }
}

/// Returns `host:port` for a host without port. `None` if host or port is invalid.
fn with_port(address: &str, usual: u16) -> Option<String> {
    let usual = usual.to_string();
    let (host, port) = match address.rsplit_once(':') {
        Some((host, port)) if !host.contains(':') || host.ends_with(']') => (host, port),
        _ => (address, usual.as_str()),
    };
    let is_number = host.bytes().all(|byte| byte.is_ascii_digit());
    let is_whole = !is_number && (!host.contains(':') || (host.starts_with('[') && host.ends_with(']')));
    (is_whole && port.parse::<u16>().is_ok()).then(|| format!("{host}:{port}"))
}

#[cfg(test)]
mod tests {
    use super::super::{SHAPE, read::merge};
    use super::*;
    use coffer_config_file::parse;

    #[test]
    fn an_address_without_port_has_the_default_port() {
        for (address, expected) in [
            ("a", Some("a:8200")),
            ("a:1", Some("a:1")),
            ("[::1]:1", Some("[::1]:1")),
            ("[::1]", Some("[::1]:8200")),
            ("a:99999", None),
            ("a:b", None),
            (":1", None),
            ("::1", None),
            ("8200", None),
            ("8200:8200", None),
        ] {
            assert_eq!(with_port(address, 8200).as_deref(), expected, "{address}");
        }
    }

    #[test]
    fn load_balancers_may_be_a_list_or_a_text() {
        let read = |text: &str| {
            let mut config = Config::default();
            merge(&mut config, "c", &parse("c", &format!("listener \"tcp\" {{ tls_disable = 1\n{text} }}"), &SHAPE)?)?;
            assert_eq!(*config.warnings, [""; 0]);
            Ok::<_, ConfigError>(config.listeners[0].forwarded_for.clone())
        };
        let authorized = ["10.0.0.0/8", "::1"].map(|text| text.parse().unwrap()).to_vec();
        for text in [r#""10.0.0.0/8, ::1""#, r#"["10.0.0.0/8", "::1"]"#] {
            let expected = ForwardedFor { authorized: authorized.clone(), hop_skips: 1, ..ForwardedFor::default() };
            assert_eq!(read(&format!("x_forwarded_for_authorized_addrs = {text}\nx_forwarded_for_hop_skips = \"1\"")), Ok(expected));
        }
        assert_eq!(read(""), Ok(ForwardedFor::default()));
        let error = read("x_forwarded_for_authorized_addrs = \"10.0.0.0/64\"").unwrap_err().to_string();
        assert_eq!(error, "c:1: x_forwarded_for_authorized_addrs: \"10.0.0.0/64\" is not an address or a CIDR block");
    }

    #[test]
    fn client_certificates_are_requested_by_default() {
        let read = |text: &str| {
            let mut config = Config::default();
            let text = format!("listener \"tcp\" {{ tls_cert_file = \"c\"\ntls_key_file = \"k\"\n{text} }}");
            merge(&mut config, "c", &parse("c", &text, &SHAPE)?)?;
            let listener = config.listeners.remove(0);
            Ok::<_, ConfigError>((listener.tls.unwrap().client_certs, listener.forwarded_for.client_cert, config.warnings.len()))
        };
        let (off, required, authorities) =
            ("tls_disable_client_certs = true\n", "tls_require_and_verify_client_cert = true\n", "tls_client_ca_file = \"ca\"\n");
        let whole = [required, authorities].concat();
        for (text, expected) in [
            ("", Ok(ClientCerts::Asked)),
            (authorities, Ok(ClientCerts::Asked)),
            (off, Ok(ClientCerts::Unasked)),
            (&whole, Ok(ClientCerts::Required("ca".into()))),
            (required, Err("needs tls_client_ca_file")),
            (&[off, &whole].concat(), Err("contradicts")),
        ] {
            match (read(text), expected) {
                (Ok((got, None, 0)), Ok(expected)) => assert_eq!(got, expected, "{text}"),
                (Err(error), Err(part)) => assert!(error.to_string().contains(part), "{error}"),
                (got, _) => panic!("{text}: {got:?}"),
            }
        }
        let header = "x_forwarded_for_client_cert_header = \"X-Client-Cert\"\nx_forwarded_for_client_cert_header_decoders = \"URL,DER\"\n";
        let (_, forwarded, warnings) = read(header).unwrap();
        let expected = ForwardedCert { header: "x-client-cert".parse().unwrap(), decoders: vec![Decoder::Url, Decoder::Pem] };
        assert_eq!((forwarded, warnings), (Some(expected), 1), "nobody is named who may send it");
        assert!(read(&header.replace("DER", "PEM")).unwrap_err().to_string().contains("URL, BASE64 or DER"));
    }

    #[test]
    fn an_address_without_host_means_all_addresses() {
        assert_eq!(with_host(":0"), format!("{}:0", everywhere()));
        assert!(std::net::TcpListener::bind(with_host(":0")).is_ok());
        for address in ["a:1", "::1", "[::1]:1", ":b"] {
            assert_eq!(with_host(address), address);
        }
    }
}
