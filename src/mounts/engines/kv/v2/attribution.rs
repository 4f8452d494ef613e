//! Attribution: the client that has created or deleted a version.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use coffer_sdk::Call;

/// Longest stored display name, in characters: the record of a key may have one for each version.
const ACTOR_MAX: usize = 128;

/// Client and operation of a change.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, prost::Message)]
pub(super) struct Attribution {
    /// Display name of the token.
    #[serde(rename = "a")]
    #[prost(string, tag = "1")]
    actor: String,
    #[serde(rename = "o")]
    #[prost(string, tag = "2")]
    operation: String,
    #[serde(rename = "e", default, skip_serializing_if = "String::is_empty")]
    #[prost(string, tag = "3")]
    entity_id: String,
    /// Vault's id of a client without an entity.
    #[serde(rename = "c", default, skip_serializing_if = "String::is_empty")]
    #[prost(string, tag = "4")]
    client_id: String,
}

impl Attribution {
    pub(super) fn new(call: &Call<'_>, operation: &str) -> Self {
        let actor = call.caller.display_name.chars().take(ACTOR_MAX).collect();
        Self { actor, operation: operation.to_owned(), entity_id: call.caller.entity_id.clone(), client_id: String::new() }
    }

    /// Returns an attribution that the old server of a move has recorded.
    pub(super) fn moved(actor: String, operation: String, entity_id: String, client_id: String) -> Self {
        let client_id = if client_id == entity_id { String::new() } else { client_id };
        Self { actor, operation, entity_id, client_id }
    }

    /// Returns the value in responses. The id of a client with an entity is that of the entity.
    pub(super) fn to_response_data(&self) -> Value {
        let mut data = json!({ "actor": self.actor, "operation": self.operation });
        if !self.entity_id.is_empty() {
            (data["entity_id"], data["client_id"]) = (json!(self.entity_id), json!(self.entity_id));
        }
        if !self.client_id.is_empty() {
            data["client_id"] = json!(self.client_id);
        }
        data
    }
}
