//! `config`: the server, and settings of the issued tokens.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout, timeout_at};

use super::packet::{AccessRequest, Forged, NAS_IDENTIFIER, NAS_PORT, PACKET_BYTES_MAX, USER_NAME, VALUE_BYTES_MAX, Verdict};
use crate::token_fields::{self, TokenFields};
use coffer_crypto::Entropy;
use coffer_sdk::external::{Connector, ExternalError};
use coffer_sdk::toolkit::with_fields;
use coffer_sdk::{Call, EngineError, Field, FieldType, Reply, Storage};
use coffer_types::fields_of;

const ROW: &str = "config";
/// Interval between two copies of a request: datagrams can get lost.
const RETRY_INTERVAL: Duration = Duration::from_secs(3);
/// Longest wait for a response, in seconds.
const READ_TIMEOUT_MAX: u64 = 60;

pub(super) const FIELDS: &[Field] = &[
    Field::new("host", FieldType::Text, "Host of the RADIUS server. Required."),
    Field::new("port", FieldType::Integer, "UDP port of the server.").with_default("1812"),
    Field::new("secret", FieldType::Text, "Secret that Coffer shares with the server. Never returned. Required."),
    Field::new("unregistered_user_policies", FieldType::List, "Policies of users that are not in users/."),
    Field::new("read_timeout", FieldType::Duration, "Longest wait for a response, up to a minute.").with_default("10"),
    Field::new("dial_timeout", FieldType::Duration, "Time limit for resolving the host; 0 for none.").with_default("10"),
    Field::new("nas_port", FieldType::Integer, "Value of the attribute NAS-Port.").with_default("10"),
    Field::new("nas_identifier", FieldType::Text, "Value of the attribute NAS-Identifier. Default: none."),
    Field::new(
        "require_message_authenticator",
        FieldType::Flag,
        "Ignores responses without Message-Authenticator, which can be forged (CVE-2024-3596).",
    )
    .with_default("true"),
];

/// Stored configuration.
#[derive(Clone, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Config {
    host: String,
    port: u16,
    secret: String,
    pub(super) unregistered_user_policies: Vec<String>,
    read_timeout: u64,
    dial_timeout: u64,
    nas_port: u32,
    nas_identifier: String,
    require_message_authenticator: bool,
    pub(super) token: TokenFields,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            host: String::new(),
            port: 1812,
            secret: String::new(),
            unregistered_user_policies: Vec::new(),
            read_timeout: 10,
            dial_timeout: 10,
            nas_port: 10,
            nas_identifier: String::new(),
            require_message_authenticator: true,
            token: TokenFields::default(),
        }
    }
}

impl Config {
    pub(super) fn load(storage: &mut Storage<'_>) -> Result<Option<Self>, EngineError> {
        Ok(storage.get_json(ROW)?)
    }

    /// Loads the configuration.
    ///
    /// # Errors
    /// If the mount is not configured.
    pub(super) fn required(storage: &mut Storage<'_>) -> Result<Self, EngineError> {
        Self::load(storage)?.ok_or_else(|| EngineError::invalid("radius backend not configured"))
    }

    /// Sends a user's password to the server. If all responses were ignored, returns the reason.
    ///
    /// # Errors
    /// If no valid response arrives in time.
    pub(super) async fn authenticate(
        &self,
        username: &str,
        password: &str,
        connector: &dyn Connector,
        entropy: &dyn Entropy,
    ) -> Result<Result<Verdict, Forged>, ExternalError> {
        let port = self.nas_port.to_be_bytes();
        let mut attributes = vec![(USER_NAME, username.as_bytes()), (NAS_PORT, &port)];
        if !self.nas_identifier.is_empty() {
            attributes.push((NAS_IDENTIFIER, self.nas_identifier.as_bytes()));
        }
        let request = AccessRequest::new(&self.secret, password, &attributes, entropy);
        let failed = |why: &dyn std::fmt::Display| ExternalError(format!("{}:{}: {why}", self.host, self.port));
        let dial_timeout = if self.dial_timeout == 0 { Duration::MAX } else { Duration::from_secs(self.dial_timeout) };
        let socket = timeout(dial_timeout, connector.connect_udp(&self.host, self.port)).await;
        let socket = socket.map_err(|_| failed(&"not resolved within dial_timeout"))??;
        let deadline = Instant::now() + Duration::from_secs(self.read_timeout);
        let (mut response, mut ignored) = (vec![0; PACKET_BYTES_MAX], None);
        while Instant::now() < deadline {
            socket.send(&request.bytes).await.map_err(|error| failed(&error))?;
            let next_try = deadline.min(Instant::now() + RETRY_INTERVAL);
            // An invalid response may be forged, so the valid one can still arrive.
            while let Ok(received) = timeout_at(next_try, socket.recv(&mut response)).await {
                let len = received.map_err(|error| failed(&error))?;
                match request.verify(&response[..len], self.require_message_authenticator) {
                    Ok(verdict) => return Ok(Ok(verdict)),
                    Err(forged) => ignored = Some(forged),
                }
            }
        }
        ignored.map(Err).ok_or_else(|| failed(&"no response"))
    }
}

/// Updates the fields that the request contains, without calling the server.
pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let mut config = with_fields(&Config::load(storage)?.unwrap_or_default(), FIELDS, call.data())?;
    config.unregistered_user_policies = token_fields::policies(&config.unregistered_user_policies)?;
    config.token.update(call.data())?;
    let mistakes = [
        (config.host.is_empty(), "config parameter `host` cannot be empty"),
        (config.secret.is_empty(), "config parameter `secret` cannot be empty"),
        (config.port == 0, "port must be from 1 to 65535"),
        (!(1..=READ_TIMEOUT_MAX).contains(&config.read_timeout), "read_timeout must be from 1 to 60 seconds"),
        (config.nas_identifier.len() > VALUE_BYTES_MAX, "nas_identifier must have at most 253 bytes"),
    ];
    if let Some((_, text)) = mistakes.into_iter().find(|(is_mistaken, _)| *is_mistaken) {
        return Err(EngineError::invalid(text));
    }
    storage.put_json(ROW, &config);
    Ok(Reply::empty())
}

/// Returns the configuration without the secret.
pub(super) fn read(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let Some(config) = Config::load(storage)? else { return Ok(Reply::not_found()) };
    let mut fields = fields_of(&config);
    fields.retain(|field, _| !["secret", "token"].contains(&field.as_str()));
    fields.extend(config.token.to_response_data());
    Ok(Reply::data(fields))
}
