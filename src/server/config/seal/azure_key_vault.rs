//! `seal "azurekeyvault"`.

use std::sync::Arc;

use super::settings::Settings;
use super::{Config, ConfigError, azure_credentials};
use crate::server::connector::Network;
use coffer_core::node::seal::{AzureKeyVault, Unsealer};
use coffer_sdk::external::credentials::{AzureIdentity, CredentialCache};
use coffer_sdk::kms::azure::ENVIRONMENTS;
use coffer_types::SystemClock;

pub(super) const KEYS: &[&str] = &["tenant_id", "client_id", "client_secret", "environment", "resource", "vault_name", "key_name"];

const VAULT: &str = "VAULT_AZUREKEYVAULT_VAULT_NAME";
const KEY: &str = "VAULT_AZUREKEYVAULT_KEY_NAME";

pub(super) fn unsealer(settings: &Settings<'_>, _: &Config) -> Result<Arc<dyn Unsealer>, ConfigError> {
    Ok(Arc::new(azure_key_vault(settings)?))
}

fn azure_key_vault(settings: &Settings<'_>) -> Result<AzureKeyVault, ConfigError> {
    let environment = settings.own_first("environment", &["AZURE_ENVIRONMENT"]).unwrap_or_else(|| ENVIRONMENTS[0].0.to_owned());
    let known = ENVIRONMENTS.iter().find(|(name, _, _)| name.eq_ignore_ascii_case(&environment));
    let (_, login, domain) = known.ok_or_else(|| {
        let names = ENVIRONMENTS.map(|(name, _, _)| name).join(", ");
        settings.wrong(format!("environment {environment:?} is unknown, there are {names}"))
    })?;
    let resource = settings.own_first("resource", &["AZURE_AD_RESOURCE"]).unwrap_or_else(|| (*domain).to_owned());
    let resource = settings.word("resource", &resource)?;
    let vault = settings.needed(settings.env_first("vault_name", &[VAULT]), "vault_name", VAULT)?;
    let key = settings.needed(settings.env_first("key_name", &[KEY]), "key_name", KEY)?;
    Ok(AzureKeyVault {
        vault_url: format!("https://{}.{resource}", settings.word("vault_name", &vault)?),
        key_name: settings.word("key_name", &key)?,
        credentials: CredentialCache::new(AzureIdentity {
            source: azure_credentials::source(settings, login)?,
            resource: format!("https://{resource}"),
        }),
        clock: Arc::new(SystemClock),
        connector: Arc::new(Network::default()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::config::seal::testing::with_settings;
    use coffer_sdk::external::credentials::AzureSource;

    fn all(name: &str) -> Option<String> {
        let value = match name {
            "AZURE_TENANT_ID" => "env-tenant",
            "AZURE_CLIENT_ID" => "env-id",
            "AZURE_CLIENT_SECRET" => "env-secret",
            "AZURE_ENVIRONMENT" => "AZURECHINACLOUD",
            VAULT => "env-vault",
            KEY => "env-key",
            _ => return None,
        };
        Some(value.to_owned())
    }

    #[track_caller]
    fn check(stanza: &str, env: fn(&str) -> Option<String>, expected: [&str; 6]) {
        with_settings("azurekeyvault", stanza, &env, |settings| {
            let seal = azure_key_vault(settings).unwrap();
            let AzureIdentity { source, resource } = seal.credentials.source();
            let AzureSource::ClientSecret { token_url, client_id, client_secret } = source else { panic!("{source:?}") };
            let actual = [&seal.vault_url, &seal.key_name, token_url, resource, client_id, client_secret.expose()];
            assert_eq!(actual, expected);
        });
    }

    #[test]
    fn values_come_from_the_stanza_and_the_environment() {
        let china = "https://login.chinacloudapi.cn/env-tenant/oauth2/v2.0/token";
        check("", all, ["https://env-vault.vault.azure.cn", "env-key", china, "https://vault.azure.cn", "env-id", "env-secret"]);
        let stanza = "tenant_id = \"t\" client_id = \"id\" client_secret = \"secret\" vault_name = \"v\" key_name = \"k\" resource = \"managedhsm.azure.net\"";
        let public = "https://login.microsoftonline.com/t/oauth2/v2.0/token";
        check(stanza, |_| None, ["https://v.managedhsm.azure.net", "k", public, "https://managedhsm.azure.net", "id", "secret"]);
    }

    #[test]
    fn errors_name_missing_and_invalid_values() {
        for (stanza, part) in [
            ("", "needs vault_name, there or in VAULT_AZUREKEYVAULT_VAULT_NAME"),
            ("environment = \"moon\"", "environment \"moon\" is unknown"),
            ("tenant_id = \"t\" vault_name = \"a/b\" key_name = \"k\"", "vault_name \"a/b\" has invalid characters"),
        ] {
            with_settings("azurekeyvault", stanza, &|_| None, |settings| {
                let error = azure_key_vault(settings).unwrap_err().to_string();
                assert!(error.contains(part), "{error}: {part}");
            });
        }
    }
}
