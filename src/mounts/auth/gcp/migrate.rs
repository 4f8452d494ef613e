//! Moves in the configuration and roles from Vault.

use serde_json::{Map, Value, json};

use super::role::OF_IAM;
use crate::{login_metadata, roles};
use coffer_sdk::migrate::MountImport;
use coffer_vault_backup::BackupError;

/// Names of endpoints in the row, and in `custom_endpoint`.
const ENDPOINTS: [(&str, &str); 4] = [
    ("api_custom_endpoint", "api"),
    ("compute_custom_endpoint", "compute"),
    ("crm_custom_endpoint", "crm"),
    ("iam_custom_endpoint", "iam"),
];
/// Google's token endpoint, which rows don't contain.
const TOKEN_URI: &str = "https://oauth2.googleapis.com/token";

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    import.configure("config", |stored| {
        if let Some(Value::Object(credentials)) = stored.get_mut("credentials") {
            credentials.entry("token_uri").or_insert_with(|| TOKEN_URI.into());
            let text = Value::Object(std::mem::take(credentials)).to_string();
            stored.insert("credentials".to_owned(), text.into());
        }
        login_metadata::rename_stored(stored, ["iam", "gce"]);
        let endpoints = ENDPOINTS.iter().filter_map(|(row, name)| Some(((*name).to_owned(), stored.remove(*row)?)));
        let endpoints: Map<String, Value> = endpoints.filter(|(_, url)| *url != "").collect();
        stored.insert("custom_endpoint".to_owned(), endpoints.into());
    })?;
    roles::migrate(import, "GCP logins", |_, _, stored| {
        let kind = stored.remove("role_type").unwrap_or_default();
        if kind == "iam" {
            // The row omits false, which isn't the default.
            stored.entry("allow_gce_inference").or_insert(Value::Bool(false));
        } else {
            OF_IAM.iter().for_each(|name| drop(stored.remove(*name)));
        }
        stored.insert("type".to_owned(), kind);
        if let Some(Value::Object(labels)) = stored.remove("bound_labels") {
            let labels: Vec<String> = labels.iter().map(|(name, value)| format!("{name}:{}", value.as_str().unwrap_or_default())).collect();
            stored.insert("bound_labels".to_owned(), json!(labels));
        }
        Map::new()
    })
}
