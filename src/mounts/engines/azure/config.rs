//! `config`: the tenant, and the application that Coffer logs in as.

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Azure;
use super::endpoints::CONFIG;
use super::rotation::NextPassword;
use coffer_sdk::mount_identity::{AZURE, CloudLogin, Federation};
use coffer_sdk::toolkit::with_fields;
use coffer_sdk::{Call, EngineError, Reply, Storage};
use coffer_types::text::is_name;
use coffer_types::{Timestamp, Ttl};

pub(super) const ROW: &str = "config";
pub(super) const NO_SECRET: &str = "client_secret is required: write it to config, with client_id";
/// Default of `root_password_ttl`: half a year.
const ROOT_PASSWORD_TTL: Ttl = Ttl(4380 * 3600);

/// Hosts of an Azure cloud.
pub(super) struct Cloud {
    name: &'static str,
    pub(super) login: &'static str,
    pub(super) graph: &'static str,
    pub(super) management: &'static str,
}

const CLOUDS: [Cloud; 3] = [
    Cloud {
        name: "AzurePublicCloud",
        login: "login.microsoftonline.com",
        graph: "graph.microsoft.com",
        management: "management.azure.com",
    },
    Cloud {
        name: "AzureUSGovernmentCloud",
        login: "login.microsoftonline.us",
        graph: "graph.microsoft.us",
        management: "management.usgovcloudapi.net",
    },
    Cloud {
        name: "AzureChinaCloud",
        login: "login.chinacloudapi.cn",
        graph: "microsoftgraph.chinacloudapi.cn",
        management: "management.chinacloudapi.cn",
    },
];

/// Stored configuration.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Config {
    pub(super) subscription_id: String,
    pub(super) tenant_id: String,
    pub(super) client_id: String,
    pub(super) client_secret: String,
    environment: String,
    root_password_ttl: Ttl,
    /// Id of `client_secret`, if Coffer has created it.
    pub(super) key_id: String,
    /// Expiration of `client_secret`, if Coffer has created it.
    pub(super) expires_ms: Option<u64>,
    /// Password of a rotation that is not complete.
    pub(super) next: Option<NextPassword>,
    #[serde(skip_serializing_if = "Federation::is_default")]
    pub(super) federation: Federation,
}

impl Config {
    pub(super) fn load(storage: &mut Storage<'_>) -> Result<Option<Self>, EngineError> {
        Ok(storage.get_json(ROW)?)
    }

    /// Loads a configuration that Coffer can log in with.
    pub(super) fn required(login: &CloudLogin, storage: &mut Storage<'_>) -> Result<Self, EngineError> {
        let config = Self::load(storage)?.unwrap_or_default();
        let is_application = !config.client_secret.is_empty() || config.federation.is_enabled();
        let ids = [("subscription_id", &config.subscription_id), ("tenant_id", &config.tenant_id)].into_iter();
        if let Some((field, _)) = ids.chain(is_application.then_some(("client_id", &config.client_id))).find(|(_, id)| id.is_empty()) {
            return Err(EngineError::invalid(format!("{field} is required: write it to config")));
        }
        if !is_application {
            login.check(&config.federation, NO_SECRET)?;
        }
        Ok(config)
    }

    pub(super) fn store(&self, storage: &mut Storage<'_>) {
        storage.put_json(ROW, self);
    }

    fn named_cloud(&self) -> Option<&'static Cloud> {
        CLOUDS.iter().find(|cloud| cloud.name.eq_ignore_ascii_case(&self.environment))
    }

    pub(super) fn cloud(&self) -> &'static Cloud {
        self.named_cloud().unwrap_or(&CLOUDS[0])
    }

    /// Returns the lifetime of Coffer's next password.
    pub(super) fn password_ttl(&self) -> Ttl {
        if self.root_password_ttl == Ttl::ZERO { ROOT_PASSWORD_TTL } else { self.root_password_ttl }
    }

    fn check(&self) -> Result<(), String> {
        if !self.environment.is_empty() && self.named_cloud().is_none() {
            let names = CLOUDS.map(|cloud| cloud.name).join(", ");
            return Err(format!("no cloud configuration matching the name {:?}: there are {names}", self.environment));
        }
        let ids = [("subscription_id", &self.subscription_id), ("tenant_id", &self.tenant_id), ("client_id", &self.client_id)];
        match ids.iter().find(|(_, id)| !id.is_empty() && !is_name(id, "-.")) {
            Some((field, _)) => Err(format!("{field} may only have letters, digits, hyphens and periods")),
            None => Ok(()),
        }
    }
}

pub(super) fn exists(_: &Azure, _: &Call<'_>, storage: &mut Storage<'_>) -> Result<bool, EngineError> {
    Ok(storage.exists(ROW)?)
}

/// `GET config`. Without a configuration, all values are empty.
pub(super) fn read(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let config = Config::load(storage)?.unwrap_or_default();
    let mut data = json!({
        "subscription_id": config.subscription_id,
        "tenant_id": config.tenant_id,
        "client_id": config.client_id,
        "environment": config.environment,
        "root_password_ttl": config.root_password_ttl,
    });
    if let Some(expires_ms) = config.expires_ms {
        data["root_password_expiration_date"] = Timestamp(expires_ms).rfc3339().into();
    }
    Ok(if storage.exists(ROW)? { config.federation.to_reply(&AZURE, data) } else { Reply::json(data) })
}

/// `POST config`. Omitted fields keep their values. Does not call Azure.
pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let existing = Config::load(storage)?.unwrap_or_else(|| Config { root_password_ttl: ROOT_PASSWORD_TTL, ..Config::default() });
    let mut config = with_fields(&existing, CONFIG, call.data())?;
    // `@file` on the command line includes the line end.
    config.client_secret = config.client_secret.trim().to_owned();
    config.check().map_err(EngineError::Invalid)?;
    let reply = config.federation.update(&AZURE, call.data(), !config.client_secret.is_empty())?;
    // Other credentials cancel a rotation, which would replace and remove them.
    if (&config.client_id, &config.client_secret) != (&existing.client_id, &existing.client_secret) {
        (config.key_id, config.expires_ms, config.next) = (String::new(), None, None);
    }
    config.store(storage);
    Ok(reply)
}

/// `DELETE config`.
pub(super) fn delete(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    storage.delete(ROW);
    Ok(Reply::empty())
}
