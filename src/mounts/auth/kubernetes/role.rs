//! Roles: service accounts that can log in, and settings of the issued tokens.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::account::Account;
use crate::roles::StoredRole;
use crate::token_fields::TokenFields;
use coffer_sdk::kubernetes::Selector;
use coffer_sdk::{Call, EngineError, Field, FieldType};
use coffer_types::text::glob;

pub(super) const FIELDS: &[Field] = &[
    Field::new(
        "bound_service_account_names",
        FieldType::List,
        "Names of service accounts that can log in. A * matches any text. Required.",
    ),
    Field::new(
        "bound_service_account_namespaces",
        FieldType::List,
        "Namespaces of the service accounts. A * matches any text. Required unless bound_service_account_namespace_selector is set.",
    ),
    Field::new(
        "bound_service_account_namespace_selector",
        FieldType::Text,
        "Selects further namespaces by label: a LabelSelector as JSON or YAML.",
    ),
    Field::new(
        "audience",
        FieldType::Text,
        "Audience that tokens must be issued for. Empty: any audience that the Kubernetes API accepts.",
    ),
    Field::new("alias_name_source", FieldType::Text, "Name of the entity alias: serviceaccount_uid or serviceaccount_name.")
        .with_default("serviceaccount_uid"),
];

/// Name of the entity alias.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum AliasNameSource {
    /// A recreated account is a new user.
    #[default]
    ServiceaccountUid,
    /// A recreated account is the same user.
    ServiceaccountName,
}

/// Stored role.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Role {
    names: Vec<String>,
    namespaces: Option<Vec<String>>,
    namespace_selector: String,
    pub(super) audience: String,
    alias_name_source: AliasNameSource,
    pub(super) token: TokenFields,
}

impl Role {
    /// Reports whether the role accepts the account's name, in any namespace.
    pub(super) fn names(&self, account: &Account) -> bool {
        self.names.iter().any(|name| glob(name, &account.name))
    }

    /// Reports whether the role names the account's namespace.
    pub(super) fn names_namespace(&self, account: &Account) -> bool {
        self.namespaces.iter().flatten().any(|namespace| glob(namespace, &account.namespace))
    }

    /// Returns the selector of further namespaces, if there is one.
    pub(super) fn selector(&self) -> Option<Selector> {
        Selector::parse(&self.namespace_selector)
    }

    /// Returns the name of the entity alias.
    pub(super) fn alias(&self, account: &Account) -> String {
        match self.alias_name_source {
            AliasNameSource::ServiceaccountUid => account.uid.clone(),
            AliasNameSource::ServiceaccountName => format!("{}/{}", account.namespace, account.name),
        }
    }

    fn check(&self) -> Result<(), String> {
        const SELECTOR: &str = "bound_service_account_namespace_selector";
        let namespaces = self.namespaces.as_deref().unwrap_or_default();
        if self.names.is_empty() {
            return Err("\"bound_service_account_names\" can not be empty".to_owned());
        }
        if namespaces.is_empty() && self.namespace_selector.is_empty() {
            return Err(format!("\"bound_service_account_namespaces\" can not be empty if \"{SELECTOR}\" is not set"));
        }
        if [&self.names, namespaces].iter().any(|names| names.len() > 1 && names.iter().any(|name| name == "*")) {
            return Err("can not mix \"*\" with values".to_owned());
        }
        if !self.namespace_selector.is_empty() && self.selector().is_none() {
            return Err(format!("invalid \"{SELECTOR}\" configured"));
        }
        Ok(())
    }
}

impl StoredRole for Role {
    /// An update without a selector removes the selector, as in Vault.
    fn update(&mut self, call: &Call<'_>) -> Result<(), EngineError> {
        let data = call.data();
        self.token.update_by_all_names(data)?;
        self.names = data.texts("bound_service_account_names")?.unwrap_or(std::mem::take(&mut self.names));
        self.namespaces = data.texts("bound_service_account_namespaces")?.or(self.namespaces.take());
        self.namespace_selector = data.text("bound_service_account_namespace_selector")?.unwrap_or_default();
        self.audience = data.text("audience")?.unwrap_or(std::mem::take(&mut self.audience));
        if let Some(source) = data.text("alias_name_source")?.filter(|source| !source.is_empty()) {
            let error = |_| EngineError::invalid("invalid alias_name_source, must be one of: serviceaccount_uid, serviceaccount_name");
            self.alias_name_source = serde_json::from_value(source.into()).map_err(error)?;
        }
        self.check().map_err(EngineError::Invalid)
    }

    fn token(&self) -> &TokenFields {
        &self.token
    }

    fn show(&self) -> Map<String, Value> {
        let mut fields = Map::new();
        if let Value::Object(own) = json!({
            "alias_name_source": self.alias_name_source,
            "bound_service_account_names": self.names,
            "bound_service_account_namespace_selector": self.namespace_selector,
            "bound_service_account_namespaces": self.namespaces,
        }) {
            fields.extend(own);
        }
        if !self.audience.is_empty() {
            fields.insert("audience".to_owned(), self.audience.clone().into());
        }
        fields
    }
}
