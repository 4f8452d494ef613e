//! The cloud identity of a server or an agent: the credentials that a seal without any would select.

use std::sync::Arc;

use super::settings::Settings;
use super::{ConfigError, SealStanza, aws_credentials, azure_credentials, gcp_ckms};
use crate::server::connector::Network;
use coffer_agent::CloudAccess;
use coffer_sdk::external::credentials::metadata::{Cloud, InstanceIdentity, MetadataService};
use coffer_sdk::external::credentials::{AwsSource, AzureSource, GoogleSource, ServerIdentity};
use coffer_types::Secret;

/// Selects credentials by the environment variables of this process.
#[derive(Clone, Copy, Debug)]
pub struct ProcessIdentity;

impl ProcessIdentity {
    /// Returns this identity with the system's network, for auto-auth.
    pub fn cloud_access(self) -> CloudAccess {
        CloudAccess { identity: Arc::new(self), connector: Arc::new(Network::default()) }
    }
}

fn select<T>(values: &[(&'static str, &str)], source: impl FnOnce(&Settings<'_>) -> Result<T, ConfigError>) -> Result<T, String> {
    let values = values.iter().filter(|(_, value)| !value.is_empty());
    let stanza = SealStanza {
        kind: String::new(),
        name: String::new(),
        priority: None,
        position: ("the environment".to_owned(), 0),
        is_disabled: false,
        texts: values.clone().map(|(name, value)| (*name, Secret::new((*value).to_owned()))).collect(),
    };
    let settings = Settings { stanza: &stanza, env: &|name| std::env::var(name).ok().filter(|value| !value.is_empty()) };
    // The values come from the API, so they must not name a file or a variable.
    let checked = values.clone().try_for_each(|(name, value)| settings.word(name, value).map(drop));
    checked.and_then(|()| source(&settings)).map_err(|error| error.to_string())
}

impl ServerIdentity for ProcessIdentity {
    fn aws(&self, region: &str) -> Result<AwsSource, String> {
        select(&[], |settings| aws_credentials::source(settings, region))
    }

    fn azure(&self, login_host: &str, tenant_id: &str, client_id: &str) -> Result<AzureSource, String> {
        select(&[("tenant_id", tenant_id), ("client_id", client_id)], |settings| azure_credentials::source(settings, login_host))
    }

    fn google(&self) -> Result<GoogleSource, String> {
        select(&[], gcp_ckms::source)
    }
}

impl InstanceIdentity for ProcessIdentity {
    fn metadata_service(&self, cloud: Cloud) -> Result<MetadataService, String> {
        let origin = match cloud {
            Cloud::Aws => select(&[], aws_credentials::metadata_origin)?,
            Cloud::Azure => select(&[], azure_credentials::metadata_origin)?,
            Cloud::Google => select(&[], gcp_ckms::metadata_origin)?,
        };
        Ok(MetadataService { cloud, origin })
    }
}
