//! `credential_type` and `credential_config` of roles.
//!
//! As in Vault, a dynamic role can have the type `rsa_private_key`, although the plugins create users with passwords only: requests for
//! its credentials fail.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use coffer_sdk::{EngineError, FieldData};
use coffer_types::object;

const RSA: &str = "rsa_private_key";
const KEY_BITS: [u32; 3] = [2048, 3072, 4096];
const KEY_FORMAT: &str = "pkcs8";

/// Settings of a role's credentials.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct CredentialConfig {
    /// Empty: that of the connection.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) password_policy: String,
    /// `None`: the credentials are passwords.
    #[serde(skip_serializing_if = "Option::is_none")]
    rsa_key: Option<RsaKeyConfig>,
}

/// The fields are those of the API.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct RsaKeyConfig {
    key_bits: u32,
    format: String,
}

fn invalid(reason: &str) -> EngineError {
    EngineError::invalid(format!("credential_config validation failed: {reason}"))
}

impl RsaKeyConfig {
    /// Removes its settings from `settings`.
    fn take(settings: &mut BTreeMap<String, String>) -> Result<Self, EngineError> {
        let key_bits = match settings.remove("key_bits").as_deref() {
            None | Some("0") => KEY_BITS[0],
            Some(text) => {
                text.parse().ok().filter(|bits| KEY_BITS.contains(bits)).ok_or_else(|| invalid(&format!("invalid key_bits: {text}")))?
            }
        };
        let format = settings.remove("format").unwrap_or_else(|| KEY_FORMAT.to_owned());
        if format.eq_ignore_ascii_case(KEY_FORMAT) {
            Ok(Self { key_bits, format })
        } else {
            Err(invalid(&format!("invalid format: {format}")))
        }
    }
}

impl CredentialConfig {
    /// Omitted fields keep their values, but another type begins with its default settings.
    pub(super) fn update(&mut self, data: &FieldData) -> Result<(), EngineError> {
        let is_rsa = match data.text("credential_type")?.as_deref() {
            None => self.rsa_key.is_some(),
            Some("" | "password") => false,
            Some(RSA) => true,
            Some("client_certificate") => {
                return Err(EngineError::invalid(
                    "credential_type \"client_certificate\" is not supported: no database plugin of Coffer can use it, only password",
                ));
            }
            Some(other) => return Err(EngineError::invalid(format!("invalid credential_type {other:?}"))),
        };
        let is_same_type = is_rsa == self.rsa_key.is_some();
        let Some(mut settings) = data.text_map("credential_config")?.or_else(|| (!is_same_type).then(BTreeMap::new)) else { return Ok(()) };
        settings.retain(|_, value| !value.is_empty());
        *self = match is_rsa {
            true => Self { rsa_key: Some(RsaKeyConfig::take(&mut settings)?), ..Self::default() },
            false => Self { password_policy: settings.remove("password_policy").unwrap_or_default(), rsa_key: None },
        };
        let kind = if is_rsa { "RSA keys" } else { "passwords" };
        settings.keys().next().map_or(Ok(()), |name| Err(invalid(&format!("{kind} have no setting {name}"))))
    }

    /// Checks that the credentials are passwords, which all plugins require.
    pub(super) fn check_supported(&self) -> Result<(), EngineError> {
        if self.rsa_key.is_some() { Err(EngineError::invalid(format!("unsupported credential_type: {RSA:?}"))) } else { Ok(()) }
    }

    /// Returns both fields of the API.
    pub(super) fn to_response_data(&self) -> Map<String, Value> {
        object(match &self.rsa_key {
            Some(rsa_key) => json!({ "credential_type": RSA, "credential_config": rsa_key }),
            None => json!({ "credential_type": "password", "credential_config": self }),
        })
    }
}
