//! HTTP client for the API of a registry. Reads certificates for each call, so that renewed ones are used.

use std::path::PathBuf;
use std::time::Duration;

use http::Request;
use http_body_util::Full;
use rustls::ClientConfig;

use crate::server::connector::trusted_by_system;
use crate::server::http_client::exchange;
use coffer_outbound::ClientSettings;
use coffer_tls::{self as tls, ClientIdentity, TrustedServers};

/// Timeout of a call.
const CALL_MAX: Duration = Duration::from_secs(3);
/// Maximum size of a response, in bytes: a list of 500 pods.
const RESPONSE_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Maximum length of an error text from the registry.
const ERROR_BYTES_MAX: usize = 300;

/// Address and TLS settings of a registry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RegistryClient {
    /// URL without a slash at the end: `http://127.0.0.1:8500`.
    pub url: String,
    /// PEM file with certificate authorities. Default: those of the operating system.
    pub ca_file: Option<PathBuf>,
    /// PEM files with client certificate and key.
    pub client_files: Option<(PathBuf, PathBuf)>,
    /// Whether to skip verification of the server certificate.
    pub skips_verify: bool,
}

impl RegistryClient {
    /// Sends `body` to `path` with these headers, and returns the response.
    ///
    /// # Errors
    /// With a text for the operator, if the registry rejects the request or cannot be reached.
    pub async fn send(&self, method: &str, path: &str, headers: &[(&str, &str)], body: String) -> Result<String, String> {
        let tls = self.url.starts_with("https:").then(|| self.client_config()).transpose()?;
        let request = Request::builder().method(method).uri(format!("{}{path}", self.url));
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let request = request.body(Full::from(body)).map_err(|error| format!("{}: {error}", self.url))?;
        let response = exchange(ClientSettings::direct(tls, CALL_MAX), request, RESPONSE_BYTES_MAX, CALL_MAX).await;
        let response = response.map_err(|error| format!("{}: {error}", self.url))?;
        let text = String::from_utf8_lossy(response.body());
        if response.status().is_success() {
            return Ok(text.into_owned());
        }
        let text: String = text.trim().chars().take(ERROR_BYTES_MAX).collect();
        Err(format!("{} returned status {} for {method} {path}: {text}", self.url, response.status().as_u16()))
    }

    fn client_config(&self) -> Result<ClientConfig, String> {
        let text = |error: tls::FileError| error.to_string();
        let servers = match &self.ca_file {
            _ if self.skips_verify => TrustedServers::Any,
            Some(file) => TrustedServers::Certificates(tls::certificates(file).map_err(text)?),
            None => trusted_by_system()?,
        };
        let identity = match &self.client_files {
            Some((cert, key)) => {
                Some(ClientIdentity { chain: tls::certificates(cert).map_err(text)?, key: tls::private_key(key).map_err(text)? })
            }
            None => None,
        };
        tls::client_config(servers, identity, rustls::DEFAULT_VERSIONS)
    }
}
