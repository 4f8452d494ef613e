//! `config/access`: address of Nomad, the token that creates others, and the length of their names.

use serde::{Deserialize, Serialize};
use serde_json::json;

use coffer_sdk::toolkit::ApiAccess;
use coffer_sdk::{Call, EngineError, Reply, Storage};

/// The row of [`ApiAccess`].
const ROW: &str = "config/access";
/// Number of random characters that a shortened name keeps: a token is found by its name.
const UNIQUE_CHARS: usize = 16;

/// Stored access.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Access {
    #[serde(flatten)]
    api: ApiAccess,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    max_token_name_length: Option<usize>,
}

impl Access {
    /// Shortens a name, which ends with random characters, to `max_token_name_length`.
    ///
    /// # Errors
    /// If there is no access.
    pub(super) fn shorten(storage: &mut Storage<'_>, name: &str) -> Result<String, EngineError> {
        ApiAccess::required(storage)?;
        let mut name: Vec<char> = name.chars().collect();
        let limit = storage.get_json::<Self>(ROW)?.and_then(|access| access.max_token_name_length);
        if let Some(limit) = limit.filter(|limit| (UNIQUE_CHARS..name.len()).contains(limit)) {
            name.drain(limit - UNIQUE_CHARS..name.len() - UNIQUE_CHARS);
        }
        Ok(name.into_iter().collect())
    }
}

/// `GET config/access`.
pub(super) fn read(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let Some(Access { api, max_token_name_length }) = storage.get_json(ROW)? else { return Ok(Reply::not_found()) };
    Ok(Reply::json(json!({
        "address": api.address,
        "ca_cert": api.ca_cert,
        "client_cert": api.client_cert,
        "max_token_name_length": max_token_name_length.unwrap_or(0),
    })))
}

/// `POST config/access`. Omitted fields keep their values.
pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let stored: Access = storage.get_json(ROW)?.unwrap_or_default();
    let address = call.data().text("address")?.unwrap_or_else(|| stored.api.address.clone());
    if address.is_empty() {
        return Err(EngineError::invalid("missing address"));
    }
    let max_token_name_length = match call.data().integer("max_token_name_length")?.map(usize::try_from) {
        None => stored.max_token_name_length,
        Some(Ok(0)) => None,
        Some(Ok(limit @ UNIQUE_CHARS..)) => Some(limit),
        Some(_) => {
            return Err(EngineError::invalid(format!("max_token_name_length must be at least {UNIQUE_CHARS}, so that names are unique")));
        }
    };
    storage.put_json(ROW, &Access { api: stored.api.updated(&address, call.data())?, max_token_name_length });
    Ok(Reply::empty())
}
