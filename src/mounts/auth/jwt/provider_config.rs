//! `provider_config`: how a provider encodes the groups of a user.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use coffer_sdk::{EngineError, FieldData};

/// The settings as they were written.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct ProviderConfig(Map<String, Value>);

impl ProviderConfig {
    pub(super) fn parse(data: &FieldData) -> Result<Self, EngineError> {
        let invalid = |reason: &str| EngineError::invalid(format!("invalid provider_config: {reason}"));
        let settings = match data.get("provider_config") {
            None => Map::new(),
            Some(Value::String(text)) if text.is_empty() => Map::new(),
            Some(Value::String(text)) => serde_json::from_str(text).map_err(|_| invalid("must be a JSON object"))?,
            Some(value) => value.as_object().cloned().ok_or_else(|| invalid("must be a JSON object"))?,
        };
        let is_off = |value: &Value| value.is_null() || *value == false || *value == "false" || *value == "";
        if let Some(provider) =
            settings.get("provider").filter(|name| !["azure", "ibmisam", "secureauth"].iter().any(|known| name == known))
        {
            return Err(invalid(&format!("provider {provider} not found in custom providers")));
        }
        match settings.iter().find(|(name, value)| *name != "provider" && !is_off(value)) {
            Some((name, _)) => Err(invalid(&format!("{name} is not supported: groups must be in the token"))),
            None => Ok(Self(settings)),
        }
    }

    /// Returns the character between the groups, for providers that send them as one string.
    pub(super) fn group_separator(&self) -> Option<char> {
        match self.0.get("provider")?.as_str()? {
            "ibmisam" => Some(' '),
            "secureauth" => Some(','),
            _ => None,
        }
    }
}
