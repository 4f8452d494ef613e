//! `config`: access to Google Cloud, entity aliases and metadata.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::cloud_rotation::NextSecret;
use crate::login_metadata::{ChosenMetadata, MetadataNames};
use coffer_sdk::external::oauth::ServiceAccount;
use coffer_sdk::mount_identity::{Federation, GOOGLE};
use coffer_sdk::{Call, EngineError, Field, FieldData, FieldType, Reply, Storage};

/// Row of the configuration.
pub(super) const ROW: &str = "config";

pub(super) const FIELDS: &[Field] = &[
    Field::refused("google_certs_endpoint", FieldType::Text, "Not supported, nor by Vault. Use custom_endpoint.")
        .with_default("https://www.googleapis.com/oauth2/v3/certs"),
    Field::new(
        "credentials",
        FieldType::Text,
        "JSON key file of a service account for calls to Google Cloud. The private key is never returned. Default: the identity of the server.",
    ),
    Field::new("iam_alias", FieldType::Text, "Name of the entity alias for roles of type iam: role_id or unique_id.").with_default(ROLE_ID),
    Field::new("gce_alias", FieldType::Text, "Name of the entity alias for roles of type gce: role_id or instance_id.")
        .with_default(ROLE_ID),
    Field::new("iam_metadata", FieldType::List, "Metadata of tokens for roles of type iam: a list of names, or default."),
    Field::new("gce_metadata", FieldType::List, "Metadata of tokens for roles of type gce: a list of names, or default."),
    Field::new("custom_endpoint", FieldType::Map, "Addresses that replace those of Google's services: api, iam, crm and compute."),
];

const ROLE_ID: &str = "role_id";

/// Names of metadata for roles of type `iam`.
pub(super) const OF_ACCOUNTS: MetadataNames =
    MetadataNames { usual: &["project_id", "role", "service_account_id", "service_account_email"], more: &[] };
/// Names of metadata for roles of type `gce`.
pub(super) const OF_INSTANCES: MetadataNames = MetadataNames {
    usual: &[
        "instance_creation_timestamp",
        "instance_id",
        "instance_name",
        "project_id",
        "project_number",
        "role",
        "service_account_id",
        "service_account_email",
        "zone",
    ],
    more: &[],
};

/// Google's services with their URLs.
const SERVICES: [(&str, &str); 4] = [
    ("api", "https://www.googleapis.com"),
    ("iam", "https://iam.googleapis.com"),
    ("crm", "https://cloudresourcemanager.googleapis.com"),
    ("compute", "https://compute.googleapis.com"),
];

pub(super) fn credentials(text: &str) -> Result<ServiceAccount, EngineError> {
    ServiceAccount::parse(text).map_err(|reason| EngineError::Invalid(format!("failed to read credentials: {reason}")))
}

/// Stored configuration.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Config {
    pub(super) credentials: Option<ServiceAccount>,
    iam_alias: String,
    gce_alias: String,
    pub(super) iam_metadata: ChosenMetadata,
    pub(super) gce_metadata: ChosenMetadata,
    /// URLs by name of the service.
    endpoints: Map<String, Value>,
    #[serde(skip_serializing_if = "Federation::is_default")]
    pub(super) federation: Federation,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) next: Option<NextSecret>,
}

impl Config {
    /// Updates the fields that `data` contains.
    fn update(&mut self, data: &FieldData) -> Result<(), EngineError> {
        if let Some(given) = data.text("credentials")? {
            let key = if given.trim().is_empty() { None } else { Some(credentials(&given)?) };
            // Another key cancels a rotation, which would replace it.
            self.next.take_if(|_| json!(key) != json!(self.credentials));
            self.credentials = key;
        }
        for (name, target, other) in [("iam_alias", &mut self.iam_alias, "unique_id"), ("gce_alias", &mut self.gce_alias, "instance_id")] {
            let Some(given) = data.text(name)? else { continue };
            if !["", ROLE_ID, other].contains(&given.as_str()) {
                return Err(EngineError::Invalid(format!("invalid {name}: must be one of: {other}, {ROLE_ID}")));
            }
            *target = given;
        }
        self.iam_metadata.update(data, "iam_metadata", &OF_ACCOUNTS)?;
        self.gce_metadata.update(data, "gce_metadata", &OF_INSTANCES)?;
        let endpoints = data.text_map("custom_endpoint")?;
        if endpoints.as_ref().is_some_and(std::collections::BTreeMap::is_empty) {
            self.endpoints.clear();
        }
        for (name, url) in endpoints.into_iter().flatten() {
            if !SERVICES.iter().any(|(known, _)| *known == name) {
                let text = format!("invalid custom endpoint type {name:?}. Available types are: 'api', 'iam', 'crm', 'compute'");
                return Err(EngineError::Invalid(text));
            }
            self.endpoints.insert(name, url.into());
        }
        Ok(())
    }

    /// Returns the URL of one of Google's services.
    pub(super) fn endpoint(&self, service: &str) -> String {
        let own = self.endpoints.get(service).and_then(Value::as_str).filter(|url| !url.is_empty());
        let usual = SERVICES.iter().find(|(name, _)| *name == service).map_or("", |(_, url)| url);
        // In Vault, the endpoint of `compute` includes the API's base path.
        let url = own.unwrap_or(usual).trim_end_matches('/').trim_end_matches("/compute/v1");
        if url.contains("://") { url.to_owned() } else { format!("https://{url}") }
    }

    /// Reports whether entity aliases are service accounts instead of roles.
    pub(super) fn names_accounts(&self) -> bool {
        self.iam_alias == "unique_id"
    }

    /// Reports whether entity aliases are instances instead of roles.
    pub(super) fn names_instances(&self) -> bool {
        self.gce_alias == "instance_id"
    }
}

pub(super) fn read(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let Some(config) = storage.get_json::<Config>(ROW)? else { return Ok(Reply::not_found()) };
    let alias = |alias: &str| if alias.is_empty() { ROLE_ID.to_owned() } else { alias.to_owned() };
    let mut fields = Map::new();
    if let Some(credentials) = &config.credentials {
        let values = [
            ("client_email", &credentials.client_email),
            ("client_id", &credentials.client_id),
            ("private_key_id", &credentials.private_key_id),
            ("project_id", &credentials.project_id),
        ];
        fields.extend(values.into_iter().filter(|(_, text)| !text.is_empty()).map(|(name, text)| (name.to_owned(), text.as_str().into())));
    }
    fields.insert("iam_alias".to_owned(), alias(&config.iam_alias).into());
    fields.insert("gce_alias".to_owned(), alias(&config.gce_alias).into());
    fields.insert("iam_metadata".to_owned(), json!(config.iam_metadata.show(&OF_ACCOUNTS)));
    fields.insert("gce_metadata".to_owned(), json!(config.gce_metadata.show(&OF_INSTANCES)));
    if !config.endpoints.is_empty() {
        fields.insert("custom_endpoint".to_owned(), Value::Object(config.endpoints));
    }
    Ok(config.federation.to_reply(&GOOGLE, fields.into()))
}

/// Does not call Google, which may not be reachable yet.
pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let mut config: Config = storage.get_json(ROW)?.unwrap_or_default();
    config.update(call.data())?;
    let reply = config.federation.update(&GOOGLE, call.data(), config.credentials.is_some())?;
    storage.put_json(ROW, &config);
    Ok(reply)
}
