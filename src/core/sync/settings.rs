//! The types of destinations, and their settings.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use url::{Host, Url};

use super::named::{AwsSettings, KubernetesSettings, NamingRule};
use super::remote_kv::VaultSettings;
use coffer_sdk::{EngineError, FieldData};
use coffer_types::{fields_of, without_credentials};

/// Maximum size of all settings. A bundle of public authorities has a quarter of it.
const BYTES_MAX: usize = 1024 * 1024 / 2;

/// The names of all types.
pub const KINDS: [&str; 3] = ["aws-sm", "kubernetes", "vault"];

/// Stored settings. They have no `Debug`, because they contain credentials.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Settings {
    AwsSm(AwsSettings),
    Kubernetes(KubernetesSettings),
    Vault(VaultSettings),
}

impl Settings {
    /// Returns the empty settings of a type.
    pub fn of(kind: &str) -> Option<Self> {
        let all =
            [Self::AwsSm(AwsSettings::default()), Self::Kubernetes(KubernetesSettings::default()), Self::Vault(VaultSettings::default())];
        all.into_iter().find(|settings| settings.kind() == kind)
    }

    pub fn kind(&self) -> &'static str {
        match self {
            Self::AwsSm(_) => KINDS[0],
            Self::Kubernetes(_) => KINDS[1],
            Self::Vault(_) => KINDS[2],
        }
    }

    /// Returns these settings with the fields of a request.
    pub fn updated(&self, data: &FieldData) -> Result<Self, EngineError> {
        let updated = match self {
            Self::AwsSm(settings) => Self::AwsSm(settings.updated(data)?),
            Self::Kubernetes(settings) => Self::Kubernetes(settings.updated(data)?),
            Self::Vault(settings) => Self::Vault(settings.updated(data)?),
        };
        if serde_json::to_vec(&updated).is_ok_and(|json| json.len() > BYTES_MAX) {
            return Err(EngineError::Invalid(format!("the fields of a destination can have {BYTES_MAX} bytes")));
        }
        Ok(updated)
    }

    /// Returns how new associations name their copies; `None` if a copy has the path of its secret.
    pub fn naming(&self) -> Option<NamingRule> {
        match self {
            Self::AwsSm(settings) => Some(settings.naming()),
            Self::Kubernetes(settings) => Some(settings.naming()),
            Self::Vault(_) => None,
        }
    }

    /// Reports whether a check can tell which copies differ. Otherwise it sends them all.
    pub fn can_read_copies(&self) -> bool {
        !matches!(self, Self::AwsSm(_))
    }

    /// Reports whether the copies are in the same place with both settings.
    pub fn has_place_of(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::AwsSm(one), Self::AwsSm(other)) => one.has_place_of(other),
            (Self::Kubernetes(one), Self::Kubernetes(other)) => one.has_place_of(other),
            (Self::Vault(one), Self::Vault(other)) => one.has_place_of(other),
            _ => false,
        }
    }

    /// Returns the stored secret of the login; `None` if the server's own identity logs in.
    pub fn credential(&self) -> Option<&str> {
        let credential = match self {
            Self::AwsSm(settings) => settings.credential(),
            Self::Kubernetes(settings) => settings.credential(),
            Self::Vault(settings) => settings.credential(),
        };
        Some(credential).filter(|credential| !credential.is_empty())
    }

    /// Reports whether the login is a token that must be renewed.
    pub fn has_token(&self) -> bool {
        matches!(self, Self::Vault(settings) if settings.has_token())
    }

    /// Returns `connection_details`: the fields that are set, without the secrets.
    pub fn to_response_data(&self) -> Map<String, Value> {
        match self {
            Self::AwsSm(settings) => settings.to_response_data(),
            Self::Kubernetes(settings) => settings.to_response_data(),
            Self::Vault(settings) => settings.to_response_data(),
        }
    }

    /// Returns the fields that Vault lists in `options`.
    pub fn options(&self) -> Map<String, Value> {
        let mut options = if let Self::AwsSm(settings) = self { settings.options() } else { Map::new() };
        options.extend(self.naming().map(|naming| ("secret_name_template".to_owned(), naming.template.into())));
        options
    }
}

pub(super) fn is_sent(data: &FieldData, field: &str) -> bool {
    data.text(field).is_ok_and(|text| text.is_some_and(|text| !text.is_empty()))
}

/// Returns the fields of `settings` that are set, with asterisks for the `secrets`.
pub(super) fn masked(settings: &impl Serialize, secrets: &[&str]) -> Map<String, Value> {
    let mut fields = fields_of(settings);
    fields.retain(|_, value| value != "");
    fields.iter_mut().filter(|(name, _)| secrets.contains(&name.as_str())).for_each(|(_, value)| *value = "*****".into());
    fields
}

pub(super) fn check_address(address: &str) -> Result<(), EngineError> {
    let text = || format!("{:?} must be a URL such as https://shop.example:8200. Only loopback may use http", without_credentials(address));
    if is_safe_address(address) { Ok(()) } else { Err(EngineError::Invalid(text())) }
}

fn is_safe_address(address: &str) -> bool {
    let Ok(url) = Url::parse(address) else { return false };
    let is_loopback = match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => return false,
    };
    let is_plain = !address.contains(['@', '?', '#', '\\']) && address.parse::<http::Uri>().is_ok();
    is_plain && (url.scheme() == "https" || url.scheme() == "http" && is_loopback)
}
