//! `role/:name`: rights of new tokens.

use serde::{Deserialize, Serialize};

use coffer_sdk::toolkit::{FromRequest, StoredObject, with_fields};
use coffer_sdk::{Call, EngineError, Storage};

/// Stored role.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Role {
    #[serde(rename = "type")]
    pub(super) kind: String,
    pub(super) policies: Vec<String>,
    pub(super) global: bool,
}

impl StoredObject for Role {
    const PREFIX: &'static str = "role/";
}

impl FromRequest for Role {
    /// Omitted fields keep their values, except that new policies imply the type `client`.
    fn from_request(existing: Option<Self>, call: &Call<'_>, _: &mut Storage<'_>) -> Result<Self, EngineError> {
        let existing = existing.unwrap_or_else(|| Self { kind: "client".to_owned(), policies: Vec::new(), global: false });
        let mut role = with_fields(&existing, super::ROLE, call.data())?;
        if call.data().text("type")?.is_none() && !role.policies.is_empty() {
            role.kind = "client".to_owned();
        }
        match (role.kind.as_str(), role.policies.is_empty()) {
            ("client", false) | ("management", true) => Ok(role),
            ("client", true) => Err(EngineError::invalid("policies cannot be empty when using client tokens")),
            ("management", false) => Err(EngineError::invalid("policies should be empty when using management tokens")),
            _ => Err(EngineError::invalid("type must be \"client\" or \"management\"")),
        }
    }
}
