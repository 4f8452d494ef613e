//! Errors of API calls, with the texts of Vault's client: scripts search for `Code: 404`.
//!
//! Not here: sending calls (`client`).

use serde_json::Value;

use super::failure::Failure;
use super::{route, socket};
use coffer_outbound::{DialError, Route, SendError};

const DIAL_FAILED: &str = "dial tcp";

/// Error of an API call.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The server returned an error.
    #[error("{}", error_text(*status, head, body))]
    Refused {
        /// HTTP status.
        status: u16,
        /// Description of the request: namespace and URL.
        head: String,
        /// Response body.
        body: Vec<u8>,
    },
    /// A control group has deferred the call.
    #[error("the request has not run: it needs approval")]
    Deferred,
    /// No server responded.
    #[error("{0}")]
    Unreachable(String),
    /// The call was printed instead of sent.
    #[error("{0}")]
    Printed(String),
    /// The settings of this client are invalid.
    #[error("{}", .0.text)]
    Local(Failure),
}

impl CallError {
    /// Returns the HTTP status of an error response.
    pub fn status(&self) -> Option<u16> {
        if let Self::Refused { status, .. } = self { Some(*status) } else { None }
    }
    /// Reports whether the server has rejected the call itself, and is not just behind or busy.
    pub fn is_rejection(&self) -> bool {
        self.status().is_some_and(|status| status < 500 && !matches!(status, 412 | 429))
    }
    /// Reports whether no connection was established, so that the call has not run.
    pub fn is_unsent(&self) -> bool {
        matches!(self, Self::Unreachable(text) if text.contains(DIAL_FAILED) || text.contains(socket::DIAL_FAILED))
    }
    /// Returns the id of the job that continues the call.
    pub fn job_id(&self) -> Option<String> {
        if let Self::Refused { status: 500, body, .. } = self { job_id_in(body) } else { None }
    }
    /// Converts the error to a failure, with a prefix that describes the operation.
    pub fn during(self, operation: &str) -> Failure {
        Failure::from(self).during(operation)
    }
}

/// Returns the id of the job that an error response names.
pub fn job_id_in(body: &[u8]) -> Option<String> {
    let (_, rest) = std::str::from_utf8(body).ok()?.split_once("status is at sys/jobs/")?;
    Some(rest.chars().take_while(char::is_ascii_hexdigit).collect())
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Printed(text) => Self::output(text),
            CallError::Local(failure) => failure,
            other => Self { status: other.status(), ..Self::remote(other.to_string()) },
        }
    }
}

/// Creates the error for a connection problem, with the texts of Go's client for common ones.
pub fn unreachable(route: &Route, method: &str, url: &str, error: &SendError) -> CallError {
    let verb = match method {
        "GET" => "Get",
        "PUT" => "Put",
        "POST" => "Post",
        "PATCH" => "Patch",
        "DELETE" => "Delete",
        other => other,
    };
    let dial_failed = match route {
        Route::Direct => DIAL_FAILED.to_owned(),
        Route::Proxy(_) => format!("proxyconnect tcp: {DIAL_FAILED}"),
        Route::Socket(_) => socket::DIAL_FAILED.to_owned(),
    };
    let reason = match error {
        SendError::Dial(DialError::Connect { address, kind: std::io::ErrorKind::ConnectionRefused, .. }) => {
            format!("{dial_failed} {address}: connect: connection refused")
        }
        SendError::Dial(DialError::Connect { address, reason, .. }) => format!("{dial_failed} {address}: connect: {reason}"),
        SendError::Dial(DialError::Lookup { host, .. }) => format!("{dial_failed}: lookup {host}: no such host"),
        SendError::Dial(DialError::Tls { reason, .. }) | SendError::Broken(reason) => {
            explain_tls(reason, url).unwrap_or_else(|| error.to_string())
        }
        SendError::Dial(DialError::Tunnel { .. } | DialError::Forbidden { .. }) => error.to_string(),
    };
    CallError::Unreachable(format!("{verb} {url:?}: {reason}"))
}

/// A server rejects the client's certificate only after the handshake, so any error may be one of TLS.
fn explain_tls(reason: &str, url: &str) -> Option<String> {
    if reason.contains("invalid peer certificate") {
        return Some(unverified(reason));
    }
    if reason.contains("InvalidContentType") {
        let advice =
            format!("The server speaks plain HTTP. If that is intended:\n\n    export VAULT_ADDR='http://{}'", route::host_and_port(url));
        return Some(format!("http: server gave HTTP response to HTTPS client\n\n{advice}"));
    }
    let (alert, advice) = if reason.contains("alert: CertificateRequired") {
        ("certificate required", "The server requires a client certificate: set VAULT_CLIENT_CERT and VAULT_CLIENT_KEY.")
    } else if reason.contains("alert: UnknownCA") {
        ("unknown certificate authority", "The server does not trust the issuer of VAULT_CLIENT_CERT.")
    } else {
        return None;
    };
    Some(format!("remote error: tls: {alert}\n\n{advice}"))
}

fn unverified(reason: &str) -> String {
    if reason.contains("CaUsedAsEndEntity") {
        return "tls: failed to verify certificate: it belongs to a certificate authority\n\nThe server presents a CA certificate as server certificate, as \
                `openssl req -x509` creates it. Set VAULT_CACERT to a file with this certificate to trust it."
            .to_owned();
    }
    let advice = "\n\nIf a private certificate authority has issued it, set VAULT_CACERT to a file with the authority's certificate.";
    format!("tls: failed to verify certificate: {reason}{}", if reason.contains("UnknownIssuer") { advice } else { "" })
}

fn error_text(status: u16, head: &str, body: &[u8]) -> String {
    let errors = serde_json::from_slice::<Value>(body).ok().and_then(|value| match value.get("errors") {
        Some(Value::Array(errors)) => {
            Some(errors.iter().map(|error| error.as_str().map_or_else(|| error.to_string(), str::to_owned)).collect::<Vec<_>>())
        }
        _ => None,
    });
    let mut text = format!("Error making API request.\n\n{head}Code: {status}. ");
    match errors {
        Some(errors) => {
            text.push_str("Errors:\n\n");
            let lines: Vec<String> = errors.iter().map(|error| format!("* {error}")).collect();
            text.push_str(&lines.join("\n"));
        }
        None => text.push_str(&format!("Raw Message:\n\n{}", String::from_utf8_lossy(body))),
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ca_certificate_as_server_certificate_is_explained() {
        let text = unverified("invalid peer certificate: Other(OtherError(CaUsedAsEndEntity))");
        assert!(
            text.starts_with("tls: failed to verify certificate: it belongs to a certificate authority\n") && text.contains("VAULT_CACERT"),
            "{text}"
        );
        assert_eq!(unverified("Expired"), "tls: failed to verify certificate: Expired");
    }

    #[test]
    fn error_texts_match_vaults_client() {
        let head = "URL: PUT http://a/v1/x\n";
        assert_eq!(
            error_text(403, head, br#"{"errors":["permission denied","other"]}"#),
            "Error making API request.\n\nURL: PUT http://a/v1/x\nCode: 403. Errors:\n\n* permission denied\n* other"
        );
        assert_eq!(
            error_text(502, head, b"<html>"),
            "Error making API request.\n\nURL: PUT http://a/v1/x\nCode: 502. Raw Message:\n\n<html>"
        );
    }
}
