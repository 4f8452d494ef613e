//! Settings of a connection to Redis.

use super::super::connection::ConnectionConfig;
use super::super::plugin::DatabaseError;
use coffer_sdk::external::TlsTrust;
use coffer_types::Secret;

const PORT: u16 = 6379;

pub(super) struct Settings {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) username: String,
    /// Two during a rotation.
    pub(super) passwords: Vec<Secret<String>>,
    /// Trusted certificates. `None`: no TLS.
    pub(super) trust: Option<TlsTrust>,
}

impl Settings {
    pub(super) fn read(connection: &ConnectionConfig) -> Result<Self, DatabaseError> {
        let invalid = |text: &str| DatabaseError::Settings(text.to_owned());
        let details = connection.details();
        // Terraform sends "0" for a certificate that is not set.
        let authorities = details.text("ca_cert")?.filter(|text| text != "0").unwrap_or_default();
        let has_tls = details.flag("tls")?.unwrap_or(!authorities.is_empty());
        if !has_tls && !authorities.is_empty() {
            return Err(invalid("there is a ca_cert, but tls is false: leave out one of them"));
        }
        let insecure_skip_verify = details.flag("insecure_tls")?.unwrap_or(false);
        Ok(Self {
            host: connection.required_text("host")?,
            port: connection.port(PORT)?,
            username: connection.required_text("username")?,
            passwords: connection.passwords()?,
            trust: has_tls.then(|| TlsTrust { authorities, insecure_skip_verify, ..TlsTrust::default() }),
        })
    }
}
