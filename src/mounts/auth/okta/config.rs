//! `config`: the organization, and the access to Okta.

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::token_fields::TokenFields;
use coffer_sdk::external::Connector;
use coffer_sdk::external::okta::{OktaClient, check_organization};
use coffer_sdk::{Call, EngineError, Field, FieldType, Reply, Storage};

const ROW: &str = "config";

pub(super) const FIELDS: &[Field] = &[
    Field::new("org_name", FieldType::Text, "Name of the organization: acme for https://acme.okta.com. Required."),
    Field::new(
        "api_token",
        FieldType::Text,
        "API token that can read users and groups. Without it, Okta's groups are ignored. Never returned.",
    ),
    Field::new("base_url", FieldType::Text, "Domain of the organization, such as oktapreview.com or okta-emea.com.")
        .with_default("okta.com"),
    Field::new("bypass_okta_mfa", FieldType::Flag, "Skips Okta's second factor.").with_default("false"),
    Field::new("organization", FieldType::Text, "Deprecated name of org_name."),
    Field::new("production", FieldType::Flag, "Deprecated. Without base_url, false selects oktapreview.com."),
    Field::new("token", FieldType::Text, "Deprecated name of api_token."),
];

/// Stored configuration.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Config {
    org_name: String,
    pub(super) api_token: String,
    base_url: String,
    pub(super) bypasses_mfa: bool,
    pub(super) token: TokenFields,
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
        Self::load(storage)?.ok_or_else(|| EngineError::invalid("Okta backend not configured"))
    }

    /// Returns a client of the organization.
    pub(super) fn client<'a>(&'a self, connector: &'a dyn Connector) -> OktaClient<'a> {
        OktaClient { connector, org_name: &self.org_name, base_url: &self.base_url, api_token: &self.api_token }
    }
}

/// Updates the fields that the request contains, without calling Okta.
pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (mut config, data) = (Config::load(storage)?.unwrap_or_default(), call.data());
    let either =
        |name: &str, older: &str| data.text(name).and_then(|given| given.map_or_else(|| data.text(older), |given| Ok(Some(given))));
    config.org_name = either("org_name", "organization")?.unwrap_or(config.org_name);
    config.api_token = either("api_token", "token")?.map_or(config.api_token, |token| token.trim().to_owned());
    config.base_url = data.text("base_url")?.unwrap_or(config.base_url);
    if data.flag("production")? == Some(false) && config.base_url.is_empty() {
        "oktapreview.com".clone_into(&mut config.base_url);
    }
    config.bypasses_mfa = data.flag("bypass_okta_mfa")?.unwrap_or(config.bypasses_mfa);
    config.token.update(data)?;
    check_organization(&config.org_name, &config.base_url)?;
    storage.put_json(ROW, &config);
    let reply = Reply::empty();
    Ok(if config.api_token.is_empty() { reply.warn("api_token is not set, so Okta's groups are ignored.") } else { reply })
}

/// Returns the configuration without the API token.
pub(super) fn read(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let Some(config) = Config::load(storage)? else { return Ok(Reply::not_found()) };
    let mut fields = config.token.to_response_data();
    fields.insert("org_name".to_owned(), json!(config.org_name));
    fields.insert("organization".to_owned(), json!(config.org_name));
    fields.insert("bypass_okta_mfa".to_owned(), json!(config.bypasses_mfa));
    if !config.base_url.is_empty() {
        fields.insert("base_url".to_owned(), json!(config.base_url));
    }
    Ok(Reply::data(fields))
}
