//! `listener`: addresses of the agent for clients.

use std::path::PathBuf;
use std::time::Duration;

use super::{mode, owner};
use crate::file::Owner;
use coffer_config_file::{ConfigError, NO_CIPHER_SUITE, Stanza, StanzaReader, Warnings};
use coffer_tls::CipherSuites;
use coffer_types::limits::BODY_BYTES_MAX;

/// Restrictions of a server's listener that the agent doesn't enforce.
pub const SERVER_ONLY: &[&str] = &[
    "x_forwarded_for_reject_not_authorized",
    "x_forwarded_for_reject_not_present",
    "x_forwarded_for_authorized_addrs",
    "proxy_protocol_behavior",
    "proxy_protocol_authorized_addrs",
    "redact_addresses",
    "redact_cluster_name",
    "redact_version",
    "disable_replication_status_endpoints",
    "max_json_depth",
    "max_json_string_value_length",
    "max_json_object_entry_count",
    "max_json_array_element_count",
    "max_json_token",
    "chroot_namespace",
    "disable_unauthed_rekey_endpoints",
    "disable_unauthed_generate_root_endpoints",
];

/// The stanza `listener`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// Address to bind.
    pub listen_address: ListenAddress,
    /// Certificate and key; `None` for plain HTTP.
    pub tls: Option<Tls>,
    /// Whether requests need the header of Vault's clients, which protects against request forgery.
    pub requires_header: bool,
    /// Whether the listener serves only metrics.
    pub only_metrics: bool,
    /// Whether `/agent/v1/quit` ends the agent.
    pub may_quit: bool,
    /// Largest body of a request, in bytes.
    pub request_bytes_max: usize,
    /// Longest header with a token, in bytes.
    pub token_bytes_max: Option<usize>,
    /// Time limit for the response to a request.
    pub request_duration_max: Option<Duration>,
}

/// Address of a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListenAddress {
    /// `host:port`.
    Tcp(String),
    /// A socket in the file system.
    Unix {
        /// Path of the socket.
        path: PathBuf,
        /// Mode of the socket.
        mode: Option<u32>,
        /// Owner of the socket.
        owner: Owner,
    },
}

/// TLS files of a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tls {
    /// PEM: certificate and chain.
    pub cert_file: PathBuf,
    /// PEM: private key.
    pub key_file: PathBuf,
    /// PEM: authorities of client certificates, which are then required.
    pub client_ca_file: Option<PathBuf>,
    /// Accepted suites. Not empty.
    pub suites: CipherSuites,
}

/// Reads the stanza.
pub fn read(warnings: &mut Warnings, file: &str, block: &Stanza) -> Result<Listener, ConfigError> {
    let invalid = |text: String| Err(ConfigError::at(file, block.line, text));
    let mut fields = StanzaReader::of(file, block);
    let kind = fields.text("type")?.unwrap_or_else(|| block.label.clone());
    let address = fields.address("address")?;
    let listen_address = match (kind.as_str(), address) {
        ("tcp", address) => {
            let address = address.unwrap_or_else(|| "127.0.0.1:8200".to_owned());
            let port = address.rsplit_once(':').map(|(_, port)| port.parse::<u16>());
            if !matches!(port, Some(Ok(_))) {
                return invalid(format!("address {address:?} must be a host and a port, such as 127.0.0.1:8100"));
            }
            ListenAddress::Tcp(address)
        }
        ("unix", Some(path)) => ListenAddress::Unix {
            path: path.into(),
            mode: mode(&mut fields, file, "socket_mode")?,
            owner: owner(&mut fields, &["socket_user"], &["socket_group"])?,
        },
        ("unix", None) => return invalid("listener \"unix\" needs an address: the socket path".to_owned()),
        (other, _) => return invalid(format!("listener {other:?} is not supported: \"tcp\" and \"unix\" are")),
    };
    let is_plain = fields.flag("tls_disable")?.unwrap_or(false);
    let mut path = |name: &str| Ok::<_, ConfigError>(fields.text(name)?.map(PathBuf::from));
    let (cert_file, key_file, client_ca_file) = (path("tls_cert_file")?, path("tls_key_file")?, path("tls_client_ca_file")?);
    let demands_cert = fields.flag("tls_require_and_verify_client_cert")?.unwrap_or(false);
    let suites = fields.cipher_suites(warnings)?;
    if suites.is_empty() {
        return Err(ConfigError::at(file, block.line, NO_CIPHER_SUITE));
    }
    let tls = match (cert_file, key_file) {
        _ if is_plain => None,
        (Some(cert_file), Some(key_file)) => {
            if demands_cert && client_ca_file.is_none() {
                return invalid("tls_require_and_verify_client_cert needs tls_client_ca_file".to_owned());
            }
            Some(Tls { cert_file, key_file, client_ca_file: client_ca_file.filter(|_| demands_cert), suites })
        }
        (None, None) if matches!(listen_address, ListenAddress::Unix { .. }) => None,
        _ => return invalid("listener needs tls_cert_file and tls_key_file, or tls_disable = true".to_owned()),
    };
    if demands_cert && tls.is_none() {
        return invalid("tls_require_and_verify_client_cert needs TLS: set tls_cert_file and tls_key_file, without tls_disable".to_owned());
    }
    fields.refuse(SERVER_ONLY, "remove it, and let the server or a load balancer enforce it")?;
    let request_bytes = fields.bound("max_request_size")?.filter(|bytes| *bytes > 0).and_then(|bytes| usize::try_from(bytes).ok());
    let request_bytes_max = request_bytes.unwrap_or(BODY_BYTES_MAX);
    let request_duration_max = fields.ttl("max_request_duration")?.filter(|ttl| ttl.0 > 0).map(|ttl| ttl.duration());
    let token_bytes_max = fields.bound("max_token_header_size")?.filter(|bytes| *bytes > 0).and_then(|bytes| usize::try_from(bytes).ok());
    let mut only_metrics = match fields.text("role")?.as_deref() {
        None | Some("default") => false,
        Some("metrics_only") => true,
        Some(other) => return invalid(format!("role must be default or metrics_only, but is {other:?}")),
    };
    let requires_header = fields.flag("require_request_header")?.unwrap_or(false);
    fields.finish(warnings);
    let mut may_quit = false;
    for inner in &block.blocks {
        match inner.name.as_str() {
            "agent_api" | "proxy_api" => {
                let mut fields = StanzaReader::of(file, inner);
                may_quit |= fields.flag("enable_quit")?.unwrap_or(false);
                fields.finish(warnings);
            }
            "telemetry" => {
                let mut fields = StanzaReader::of(file, inner);
                only_metrics |= fields.flag("metrics_only")?.unwrap_or(false);
                fields.refuse(&["disallow_metrics"], "every listener of the agent serves its metrics")?;
                fields.finish(warnings);
            }
            name => warnings.ignore(file, name, inner.line),
        }
    }
    Ok(Listener { listen_address, tls, requires_header, only_metrics, may_quit, request_bytes_max, token_bytes_max, request_duration_max })
}
