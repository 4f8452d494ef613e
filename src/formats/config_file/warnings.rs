//! Settings without effect. Keys of Vault and OpenBao only warn, so that their files work. Any other key is a mistake.

use std::fmt;
use std::ops::Deref;

use super::ConfigError;

/// Keys of Vault's and OpenBao's programs that neither protect a secret nor deny access.
const FOREIGN_KEYS: &str = include_str!("foreign_keys.txt");

/// Keys without which a program allows more.
const RESTRICTIONS: &str = "chroot_namespace dh_path dh_type disable_replication_status_endpoints disallow_metrics function_denylist gid \
    group max_request_size metrics_only mode perms proxy_protocol_behavior redact_addresses redact_cluster_name redact_version \
    require_request_header role sandbox_path socket_group socket_mode socket_user tls_cipher_suites tls_client_ca_file tls_min_version \
    tls_require_and_verify_client_cert uid user user_lockout wrap_ttl";

/// A key that neither Coffer nor Vault has at its place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownKey {
    name: String,
    file: String,
    line: usize,
}

impl UnknownKey {
    /// Returns the restriction whose name differs from this key by one character.
    pub fn similar_restriction(&self) -> Option<&'static str> {
        RESTRICTIONS.split_whitespace().find(|restriction| strsim::osa_distance(restriction, &self.name) == 1)
    }

    /// Returns the error of a program that doesn't start with this key.
    pub fn to_error(&self) -> ConfigError {
        let remedy = self.similar_restriction().map_or("correct or remove it".to_owned(), |name| format!("did you mean {name}?"));
        ConfigError::at(&self.file, self.line, format!("unknown key {}: {remedy}", self.name))
    }
}

impl fmt::Display for UnknownKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}:{}", self.name, self.file, self.line)
    }
}

/// The warnings of a configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Warnings {
    texts: Vec<String>,
    unknown_keys: Vec<UnknownKey>,
}

impl Warnings {
    /// Adds a warning.
    pub fn push(&mut self, text: String) {
        self.texts.push(text);
    }

    /// Adds a key that was not read.
    pub fn ignore(&mut self, file: &str, name: &str, line: usize) {
        self.push(format!("unknown or unsupported field {name} found in configuration at {file}:{line}"));
        if !FOREIGN_KEYS.split_whitespace().any(|key| key == name) {
            self.unknown_keys.push(UnknownKey { name: name.to_owned(), file: file.to_owned(), line });
        }
    }

    /// Returns the keys that are mistakes.
    pub fn unknown_keys(&self) -> &[UnknownKey] {
        &self.unknown_keys
    }
}

impl Deref for Warnings {
    type Target = [String];

    fn deref(&self) -> &[String] {
        &self.texts
    }
}
