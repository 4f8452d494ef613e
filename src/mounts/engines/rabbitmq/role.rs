//! `roles/:name`: permissions of new users. RabbitMQ validates the patterns.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use coffer_sdk::toolkit::{FromRequest, StoredObject};
use coffer_sdk::{Call, EngineError, FieldError, Storage};
use coffer_types::explain_json_error;

/// Stored role.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Role {
    /// Separated by commas.
    pub(super) tags: String,
    /// By virtual host.
    pub(super) vhosts: BTreeMap<String, Permissions>,
    /// By virtual host and exchange.
    pub(super) vhost_topics: BTreeMap<String, BTreeMap<String, TopicPermissions>>,
}

/// Patterns for names of queues and exchanges. An empty pattern matches none.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Permissions {
    configure: String,
    write: String,
    read: String,
}

/// Patterns for routing keys.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct TopicPermissions {
    pub(super) write: String,
    pub(super) read: String,
}

impl StoredObject for Role {
    const PREFIX: &'static str = "roles/";
}

impl FromRequest for Role {
    /// Omitted fields become empty.
    fn from_request(_: Option<Self>, call: &Call<'_>, _: &mut Storage<'_>) -> Result<Self, EngineError> {
        let text = |field: &str| Ok::<_, FieldError>(call.data().text(field)?.unwrap_or_default());
        let (tags, vhosts) = (text("tags")?, text("vhosts")?);
        if tags.is_empty() && vhosts.is_empty() {
            return Err(EngineError::invalid("both tags and vhosts not specified"));
        }
        Ok(Self { tags, vhosts: parse("vhosts", &vhosts)?, vhost_topics: parse("vhost_topics", &text("vhost_topics")?)? })
    }
}

/// Parses the JSON in `field`.
fn parse<T: DeserializeOwned + Default>(field: &str, text: &str) -> Result<T, EngineError> {
    if text.is_empty() {
        return Ok(T::default());
    }
    serde_json::from_str(text).map_err(|error| EngineError::Invalid(format!("failed to unmarshal {field}: {}", explain_json_error(&error))))
}
