//! Values of a `seal` stanza, completed by the environment.

use std::fmt::Display;
use std::net::{IpAddr, Ipv6Addr};

use zeroize::Zeroizing;

use super::{ConfigError, Env, SealStanza};
use coffer_outbound::host_and_port;
use coffer_types::{Secret, parse_lenient_bool, split_credentials, without_credentials};

/// Address at which the agent of EKS Pod Identity listens on each node.
const EKS_POD_IDENTITY: Ipv6Addr = Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x23);

/// A stanza and the environment.
///
/// As in Vault, variables that only seals read override the stanza ([`Self::env_first`]). Credentials of the stanza have priority over
/// general variables ([`Self::own_first`]), because a server may be started from an operator's shell.
pub(super) struct Settings<'s> {
    pub(super) stanza: &'s SealStanza,
    pub(super) env: Env<'s>,
}

impl Settings<'_> {
    pub(super) fn wrong(&self, text: impl Into<String>) -> ConfigError {
        self.stanza.wrong(text)
    }

    pub(super) fn subject(&self) -> String {
        if self.stanza.kind.is_empty() { "the cloud identity".to_owned() } else { format!("{:?}", self.stanza) }
    }

    /// Returns a value of the stanza.
    pub(super) fn own(&self, name: &str) -> Option<String> {
        self.stanza.texts.iter().find(|(key, _)| *key == name).map(|(_, value)| value.expose().clone())
    }

    /// Returns the value of the first variable that is set.
    pub(super) fn variable(&self, variables: &[&str]) -> Option<String> {
        variables.iter().find_map(|variable| (self.env)(variable))
    }

    /// Returns the value of the first variable that is set, or else of the stanza.
    pub(super) fn env_first(&self, name: &str, variables: &[&str]) -> Option<String> {
        self.variable(variables).or_else(|| self.own(name))
    }

    /// Returns the value of the stanza, or else of the first variable that is set.
    pub(super) fn own_first(&self, name: &str, variables: &[&str]) -> Option<String> {
        self.own(name).or_else(|| self.variable(variables))
    }

    /// Returns an error that names the key and the variable, if there is no value.
    pub(super) fn needed(&self, value: Option<String>, name: &str, variable: &str) -> Result<String, ConfigError> {
        value.ok_or_else(|| self.wrong(format!("{} needs {name}, there or in {variable}", self.subject())))
    }

    pub(super) fn flag(&self, value: Option<String>, name: &str) -> Result<bool, ConfigError> {
        match value {
            None => Ok(false),
            Some(text) => parse_lenient_bool(&text).ok_or_else(|| self.wrong(format!("{name} must be true or false, but is {text:?}"))),
        }
    }

    /// Checks the URL of a service, and removes credentials and the final slash.
    pub(super) fn url(&self, name: &str, url: &str) -> Result<String, ConfigError> {
        if !url.starts_with("http://") && !url.starts_with("https://") {
            return Err(self.wrong(format!("{name} {:?} must start with http:// or https://", without_credentials(url))));
        }
        Ok(split_credentials(url.trim_end_matches('/')).0)
    }

    /// Checks a name that becomes part of a URL.
    pub(super) fn word(&self, name: &str, value: &str) -> Result<String, ConfigError> {
        if value.is_empty() || !value.chars().all(|c| c.is_ascii_alphanumeric() || "-_.:".contains(c)) {
            return Err(self.wrong(format!("{name} {value:?} has invalid characters")));
        }
        Ok(value.to_owned())
    }

    /// Checks the URL of a service that has no path.
    pub(super) fn origin(&self, name: &str, url: &str) -> Result<String, ConfigError> {
        let url = self.url(name, url)?;
        let parsed = url.parse::<http::Uri>().ok();
        if parsed.is_none_or(|parsed| parsed.path() != "/" || parsed.query().is_some()) {
            return Err(self.wrong(format!("{name} {url:?} must be a scheme and a host, without a path")));
        }
        Ok(url)
    }

    /// Checks the URL of a service that receives or issues credentials: without TLS, it must be on this machine or its link.
    pub(super) fn private_url(&self, name: &str, url: &str) -> Result<String, ConfigError> {
        let url = self.url(name, url)?;
        let host = url.parse().map(|url| host_and_port(&url).0.to_owned()).map_err(|_| self.wrong(format!("{name} is not a valid URL")))?;
        let is_local = match host.parse() {
            Ok(IpAddr::V4(address)) => address.is_loopback() || address.is_link_local(),
            Ok(IpAddr::V6(address)) => address.is_loopback() || address == EKS_POD_IDENTITY,
            Err(_) => host == "localhost",
        };
        if !is_local && !url.starts_with("https://") {
            return Err(
                self.wrong(format!("{name} must start with https://, because {host} is neither a loopback nor a link-local address"))
            );
        }
        Ok(url)
    }

    /// Reads text without surrounding blanks, also from the file or variable that `value` names.
    pub(super) fn text_of(&self, name: &str, value: &str) -> Result<Secret<String>, ConfigError> {
        let bytes = self.looked_up(name, value)?;
        let text = str::from_utf8(&bytes).map_err(|_| self.wrong(format!("{name} must be text")))?;
        Ok(Secret::new(text.trim().to_owned()))
    }

    /// Reads the file or variable of a value such as `file://…` or `env://…`.
    pub(super) fn looked_up(&self, name: &str, value: &str) -> Result<Zeroizing<Vec<u8>>, ConfigError> {
        if let Some(path) = value.strip_prefix("file://") {
            let read = std::fs::read(path).map(Zeroizing::new);
            return read.map_err(|error: std::io::Error| self.failed_to_read(name, path, &error));
        }
        if let Some(variable) = value.strip_prefix("env://") {
            let content = std::env::var(variable).map(|value| Zeroizing::new(value.into_bytes()));
            return content.map_err(|_| self.wrong(format!("{name}: the variable {variable} is not set")));
        }
        Ok(Zeroizing::new(value.as_bytes().to_vec()))
    }

    fn failed_to_read(&self, name: &str, path: &str, error: &dyn Display) -> ConfigError {
        self.wrong(format!("{name}: cannot read {path}: {error}"))
    }
}
