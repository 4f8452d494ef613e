//! `config`: the Microsoft Entra tenant, and the access to Azure Resource Manager.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::cloud_rotation::NextSecret;
use coffer_sdk::external::RetryPolicy;
use coffer_sdk::mount_identity::{AZURE, AzureLogin, Federation};
use coffer_sdk::{Call, EngineError, Field, FieldData, FieldType, Reply, Storage};
use coffer_types::Ttl;

/// Row of the configuration.
pub(super) const ROW: &str = "config";

pub(super) const FIELDS: &[Field] = &[
    Field::new("tenant_id", FieldType::Text, "Id of the Microsoft Entra tenant. Required."),
    Field::new(
        "resource",
        FieldType::Text,
        "Audience of the tokens: the value of resource in the client's request to the metadata service. Required.",
    ),
    Field::new("environment", FieldType::Text, "Azure cloud: AzurePublicCloud, AzureUSGovernmentCloud or AzureChinaCloud.")
        .with_default("AzurePublicCloud"),
    Field::new("client_id", FieldType::Text, "Client id of an application that can read resources, for roles that are bound to resources."),
    Field::new("client_secret", FieldType::Text, "Client secret of that application. Never returned. Default: the identity of the server."),
    Field::new("login_url", FieldType::Text, "URL of Microsoft Entra. Default: that of the environment."),
    Field::new("management_url", FieldType::Text, "URL of Azure Resource Manager. Default: that of the environment."),
    Field::new("max_retries", FieldType::Integer, "Retries of a lookup while Azure is busy.").with_default("3"),
    Field::new("retry_delay", FieldType::Duration, "Delay before the first retry. Doubles for each further one.").with_default("4s"),
    Field::new("max_retry_delay", FieldType::Duration, "Longest delay before a retry.").with_default("60s"),
    Field::new("root_password_ttl", FieldType::Duration, "Lifetime of the client secrets that rotations create.").with_default("4380h"),
];

/// Azure cloud. The clouds are independent of each other.
struct Environment {
    name: &'static str,
    login: &'static str,
    graph: &'static str,
    management: &'static str,
    /// Audience of tokens for Azure Resource Manager.
    audience: &'static str,
}

const ENVIRONMENTS: [Environment; 3] = [
    Environment {
        name: "AzurePublicCloud",
        login: "https://login.microsoftonline.com",
        graph: "https://graph.microsoft.com",
        management: "https://management.azure.com",
        audience: "https://management.azure.com",
    },
    Environment {
        name: "AzureUSGovernmentCloud",
        login: "https://login.microsoftonline.us",
        graph: "https://graph.microsoft.us",
        management: "https://management.usgovcloudapi.net",
        audience: "https://management.core.usgovcloudapi.net",
    },
    Environment {
        name: "AzureChinaCloud",
        login: "https://login.chinacloudapi.cn",
        graph: "https://microsoftgraph.chinacloudapi.cn",
        management: "https://management.chinacloudapi.cn",
        audience: "https://management.core.chinacloudapi.cn",
    },
];

/// Stored configuration.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Config {
    tenant_id: String,
    pub(super) resource: String,
    environment: String,
    pub(super) client_id: String,
    pub(super) client_secret: String,
    login_url: String,
    management_url: String,
    max_retries: Option<i64>,
    retry_delay: Option<Ttl>,
    max_retry_delay: Option<Ttl>,
    #[serde(skip_serializing_if = "Option::is_none")]
    root_password_ttl: Option<Ttl>,
    #[serde(skip_serializing_if = "Federation::is_default")]
    pub(super) federation: Federation,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) next: Option<NextSecret>,
}

fn chosen<'a>(own: &'a str, usual: &'a str) -> &'a str {
    if own.is_empty() { usual } else { own.trim_end_matches('/') }
}

impl Config {
    /// Updates the fields that `data` contains.
    fn update(&mut self, data: &FieldData) -> Result<Reply, EngineError> {
        let previous = (self.client_id.clone(), self.client_secret.clone());
        for (name, target) in [
            ("tenant_id", &mut self.tenant_id),
            ("resource", &mut self.resource),
            ("environment", &mut self.environment),
            ("client_id", &mut self.client_id),
            ("client_secret", &mut self.client_secret),
            ("login_url", &mut self.login_url),
            ("management_url", &mut self.management_url),
        ] {
            if let Some(given) = data.text(name)? {
                // `@file` on the command line includes the line end.
                given.trim().clone_into(target);
            }
        }
        self.max_retries = data.integer("max_retries")?.or(self.max_retries);
        self.retry_delay = data.ttl("retry_delay")?.or(self.retry_delay);
        self.max_retry_delay = data.ttl("max_retry_delay")?.or(self.max_retry_delay);
        self.root_password_ttl = data.ttl("root_password_ttl")?.or(self.root_password_ttl);
        // Other credentials cancel a rotation, which would replace them.
        self.next.take_if(|_| (&self.client_id, &self.client_secret) != (&previous.0, &previous.1));
        let reply = self.federation.update(&AZURE, data, !self.client_secret.is_empty())?;
        self.check().map(|()| reply).map_err(EngineError::Invalid)
    }

    pub(super) fn password_ttl(&self) -> Ttl {
        self.root_password_ttl.filter(|ttl| *ttl != Ttl::ZERO).unwrap_or(Ttl(4380 * 3600))
    }

    pub(super) fn retry_policy(&self) -> RetryPolicy {
        RetryPolicy {
            retries: self.max_retries.map_or(3, |retries| u32::try_from(retries.min(10)).unwrap_or(0)),
            first_delay: Duration::from_secs(self.retry_delay.map_or(4, |delay| delay.0)),
            max_delay: Duration::from_secs(self.max_retry_delay.map_or(60, |delay| delay.0)),
        }
    }

    fn check(&self) -> Result<(), String> {
        if self.tenant_id.is_empty() {
            return Err("tenant_id is required".to_owned());
        }
        if !self.tenant_id.chars().all(|c| c.is_ascii_alphanumeric() || "-.".contains(c)) {
            return Err(format!("invalid tenant_id {:?}: must be a UUID or a domain", self.tenant_id));
        }
        if self.resource.is_empty() {
            return Err("resource is required".to_owned());
        }
        if !self.environment.is_empty() && !ENVIRONMENTS.iter().any(|known| known.name.eq_ignore_ascii_case(&self.environment)) {
            let names = ENVIRONMENTS.map(|known| known.name).join(", ");
            return Err(format!("no cloud configuration matching the name {:?}: there are {names}", self.environment));
        }
        if self.client_id.is_empty() && (!self.client_secret.is_empty() || self.federation.is_enabled()) {
            return Err("client_id is required with client_secret or identity_token_audience".to_owned());
        }
        let urls = [("login_url", &self.login_url), ("management_url", &self.management_url)];
        match urls.iter().find(|(_, url)| !url.is_empty() && !url.starts_with("https://") && !url.starts_with("http://")) {
            Some((name, _)) => Err(format!("{name} must begin with http:// or https://")),
            None => Ok(()),
        }
    }

    fn environment(&self) -> &'static Environment {
        ENVIRONMENTS.iter().find(|known| known.name.eq_ignore_ascii_case(&self.environment)).unwrap_or(&ENVIRONMENTS[0])
    }

    /// Returns the tenant's URL for metadata and tokens.
    pub(super) fn tenant_url(&self) -> String {
        format!("{}/{}", chosen(&self.login_url, self.environment().login), self.tenant_id)
    }

    /// Returns the URL of Azure Resource Manager.
    pub(super) fn management_url(&self) -> &str {
        chosen(&self.management_url, self.environment().management)
    }

    /// Returns the audience of tokens for Azure Resource Manager.
    pub(super) fn management_resource(&self) -> &str {
        chosen(&self.management_url, self.environment().audience)
    }

    pub(super) fn graph_url(&self) -> &'static str {
        self.environment().graph
    }

    pub(super) fn login(&self) -> AzureLogin<'_> {
        let (Self { tenant_id, client_id, client_secret, .. }, default_url) = (self, self.environment().login);
        let (login_url, default_host) = (chosen(&self.login_url, default_url), default_url.trim_start_matches("https://"));
        AzureLogin { login_url, default_host, tenant_id, client_id, client_secret }
    }
}

pub(super) fn read(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let Some(config) = storage.get_json::<Config>(ROW)? else { return Ok(Reply::not_found()) };
    // As in Vault, delays are returned in nanoseconds.
    let (policy, nanoseconds) = (config.retry_policy(), |delay: Duration| delay.as_secs().saturating_mul(1_000_000_000));
    let data = json!({
        "max_retries": config.max_retries.unwrap_or(3),
        "max_retry_delay": nanoseconds(policy.max_delay),
        "retry_delay": nanoseconds(policy.first_delay),
        "client_id": config.client_id,
        "environment": config.environment,
        "login_url": config.login_url,
        "management_url": config.management_url,
        "resource": config.resource,
        "tenant_id": config.tenant_id,
        "root_password_ttl": config.password_ttl(),
    });
    Ok(config.federation.to_reply(&AZURE, data))
}

/// Does not call Azure, which may not be reachable yet.
pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let mut config: Config = storage.get_json(ROW)?.unwrap_or_default();
    let reply = config.update(call.data())?;
    storage.put_json(ROW, &config);
    Ok(reply)
}

pub(super) fn delete(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    storage.delete(ROW);
    Ok(Reply::empty())
}
