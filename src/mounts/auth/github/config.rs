//! `config`: the organization, the API, and settings of the issued tokens.

use serde::{Deserialize, Serialize};
use serde_json::json;
use url::Url;

use super::GitHub;
use super::api::Api;
use crate::token_fields::TokenFields;
use coffer_sdk::{Call, EngineError, Reply, Storage};

const ROW: &str = "config";

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Config {
    pub(super) organization: String,
    pub(super) organization_id: i64,
    /// URL of the API, or empty for GitHub's.
    pub(super) base_url: String,
    pub(super) token: TokenFields,
}

impl Config {
    fn load(storage: &mut Storage<'_>) -> Result<Option<Self>, EngineError> {
        Ok(storage.get_json(ROW)?)
    }

    pub(super) fn required(storage: &mut Storage<'_>) -> Result<Self, EngineError> {
        Self::load(storage)?.ok_or_else(|| EngineError::invalid("configuration has not been set"))
    }
}

pub(super) fn read(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let Some(config) = Config::load(storage)? else { return Ok(Reply::not_found()) };
    let mut fields = config.token.to_response_data();
    fields.insert("organization".to_owned(), json!(config.organization));
    fields.insert("organization_id".to_owned(), json!(config.organization_id));
    fields.insert("base_url".to_owned(), json!(config.base_url));
    Ok(Reply::data(fields))
}

pub(super) async fn write(github: &GitHub, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let data = call.data();
    let before = Config::load(storage)?.unwrap_or_default();
    let mut config = before.clone();
    config.organization = data.text("organization")?.unwrap_or(config.organization);
    if config.organization.is_empty() {
        return Err(EngineError::invalid("organization is a required parameter"));
    }
    if let Some(url) = data.text("base_url")?.filter(|url| !url.is_empty()) {
        let is_fine = Url::parse(&url).is_ok_and(|url| matches!(url.scheme(), "http" | "https") && url.has_host());
        if !is_fine {
            return Err(EngineError::invalid("error parsing given base_url: it must be as https://github.example.com/api/v3"));
        }
        config.base_url = if url.ends_with('/') { url } else { url + "/" };
    }
    config.token.update(data)?;
    // The stored id belongs to the former organization and server.
    let is_same = (&config.organization, &config.base_url) == (&before.organization, &before.base_url);
    config.organization_id = data.integer("organization_id")?.unwrap_or(if is_same { config.organization_id } else { 0 });
    if config.organization_id == 0 {
        let result = Api::new(github, &config, None).organization(&config.organization).await;
        config.organization_id = result.map_err(|why| {
            EngineError::AsFailure(format!("unable to fetch the organization_id, you must manually set it in the config: {why}"))
        })?;
    }
    storage.put_json(ROW, &config);
    Ok(Reply::empty())
}
